"""Tests of `integrations/comfyui` that do not need ComfyUI."""

import importlib
import sys
from io import BytesIO
from pathlib import Path
from unittest.mock import Mock

import av
import numpy as np
import pytest
import torch
from stylization import stylize, stylize_images

from tests.clips import make_clip, moving
from tests.pipeline.helpers import SKIPPED_STAGES, fast_toml
from tests.scenes import procedural_image
from vidstyle import __version__
from vidstyle.config.settings import Settings
from vidstyle.errors import MediaError, OutOfMemoryError, UsageError
from vidstyle.progress import ignore_progress


@pytest.fixture
def options(tmp_path):
    preset = tmp_path / "fast.toml"
    preset.write_text(fast_toml(**SKIPPED_STAGES))
    return {"preset": str(preset), "style": torch.from_numpy(moving(0)[None] / 255).float()}


@pytest.fixture
def all_stages(options):
    Path(options["preset"]).write_text(fast_toml())


@pytest.mark.slow
def test_video_keeps_audio_and_reports_progress(tmp_path, options, all_stages):
    video = make_clip(tmp_path / "video.mp4", 2, audio="aac")
    events = []
    with torch.inference_mode():  # as in ComfyUI
        output = stylize(video, "out.mp4", tmp_path, lambda *event: events.append(event), **options)
    with av.open(output) as container:
        assert [stream.type for stream in container.streams] == ["video", "audio"]
        assert sum(1 for _ in container.decode(video=0)) == 2
    fractions = [fraction for fraction, _ in events]
    assert fractions == sorted(fractions)
    assert fractions[-1] == 1
    previews = [image for _, image in events if image is not None]
    assert previews[-1].shape == (1, 3, 48, 64)


def test_another_strength_reuses_the_stylized_frames(tmp_path, options, monkeypatch):
    arguments = make_clip(tmp_path / "video.mp4", 1), "out.mp4", tmp_path, ignore_progress
    full = stylize(*arguments, **options)
    monkeypatch.setattr("stylization.NodeProgress.step", lambda *_: pytest.fail("optimised again"))
    half = stylize(*arguments, strength=0.5, **options)
    assert half.read_bytes() != full.read_bytes()


def has_saved_frame(root):
    return any(root.glob("*/*.vidstyle/frames/[!.]*.png"))


@pytest.mark.slow
def test_cancelled_job_resumes(tmp_path, options):
    video = make_clip(tmp_path / "video.mp4", 3)
    fractions = []

    def cancel(fraction, image):
        if has_saved_frame(tmp_path):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        stylize(video, "out.mp4", tmp_path, cancel, **options)
    stylize(video, "out.mp4", tmp_path, lambda fraction, _: fractions.append(fraction), **options)
    assert next(fraction for fraction in fractions if fraction > 0.1) >= 1 / 3


@pytest.mark.parametrize("as_video", [True, False])
def test_images_are_stylized_only_inside_mask(options, all_stages, as_video, sam):
    images = torch.stack([torch.from_numpy(moving(index) / 255).float() for index in range(2)])
    mask = torch.zeros(1, 48, 64)
    mask[..., :32] = 1
    options["style"] = torch.cat([options["style"]] * 2)  # the mask applies to the whole batch
    output = stylize_images(images, ignore_progress, mask=mask, as_video=as_video, **options)
    column_differences = (output - images).abs().mean(dim=(0, 1, 3))
    assert column_differences[:30].min() > 0.001
    assert column_differences[40:].max() < 0.001


@pytest.mark.parametrize("count", [2, 4])
def test_wrong_number_of_masks_is_refused(options, count):
    images, mask = torch.zeros(3, 48, 64, 3), torch.ones(count, 48, 64)
    with pytest.raises(UsageError, match=f"got {count} masks for 3 images"):
        stylize_images(images, ignore_progress, mask=mask, **options)


def test_names_and_frame_rate_reach_the_stylizer(options, monkeypatch):
    stylizer = Mock(**{"return_value.video.return_value": [torch.zeros(3, 4, 4)]})
    monkeypatch.setattr("vidstyle.Stylizer", stylizer)
    inputs = {"select": "people, dog", "invert": True, "fps": 60}
    inputs |= {"preserve_brightness": 0.7, "preserve_skin": 0.2, "motifs": True}
    inputs |= {"preserve_faces": 0.4}
    stylize_images(torch.zeros(1, 4, 4, 3), ignore_progress, **inputs, **options)
    settings = Settings.load(stylizer.call_args.kwargs.pop("preset"), **stylizer.call_args.kwargs)
    assert (settings.selected_names, settings.mask_invert) == (["person", "dog"], True)
    assert (settings.preserve_brightness, settings.preserve_skin) == (0.7, 0.2)
    assert (settings.motifs, settings.preserve_faces) == (True, 0.4)
    assert stylizer.return_value.video.call_args.kwargs["fps"] == 60


@pytest.mark.slow
def test_job_resumes_on_cpu_after_running_out_of_memory(tmp_path, options):
    arguments = make_clip(tmp_path / "video.mp4", 3), "out.mp4", tmp_path

    def fill_gpu(fraction, image):
        if has_saved_frame(tmp_path):
            raise torch.OutOfMemoryError

    with pytest.raises(OutOfMemoryError, match=r"set device to cpu .* lower output size"):
        stylize(*arguments, fill_gpu, **options)
    (workspace,) = tmp_path.glob("*/out.mp4.vidstyle")
    assert stylize(*arguments, ignore_progress, device="cpu", **options).parent == workspace.parent
    with pytest.raises(UsageError, match=r"^device: cuda:99 is not available"):
        stylize(*arguments, ignore_progress, device="cuda:99", **options)


def test_placeholder_mask_is_ignored(options):
    """ComfyUI's "Load Image" outputs an empty 64×64 mask for opaque images."""
    images = torch.from_numpy(moving(0)[None] / 255).float()
    placeholder = torch.zeros(1, 64, 64)
    output = stylize_images(images, ignore_progress, mask=placeholder, as_video=False, **options)
    assert (output - images).abs().mean() > 0.001


@pytest.mark.slow  # needs the extra `dev`
def test_errors_use_node_input_labels(tmp_path, options):
    arguments = make_clip(tmp_path / "video.mp4", 1), "out.mp4", tmp_path, ignore_progress
    square = torch.ones(1, 50, 50)
    with pytest.raises(UsageError, match=r"^mask: the mask has a different aspect ratio \(50×50\)"):
        stylize(*arguments, mask=square, **options)
    with pytest.raises(UsageError, match=r"^mask: the mask has 2 images; .* \(1\), black where"):
        stylize(*arguments, mask=torch.ones(2, 48, 64), **options)
    with pytest.raises(UsageError, match=r"^output size: must be at least 16, not 6"):
        stylize(*arguments, size=6, **options)
    with pytest.raises(UsageError, match=r"^preserve colours: must be at most 1, not 2"):
        stylize(*arguments, preserve_color=2, **options)
    batch = torch.cat([options["style"]] * 2)
    with pytest.raises(UsageError, match=r"^second style: must be a single image when a mask"):
        stylize(*arguments, mask=square, second_style=batch, **options)


@pytest.mark.parametrize("name", ["pyproject.toml", "requirements.txt"])
def test_nodes_pin_this_version(name):
    """They import modules that are not public."""
    text = (Path(__file__).parents[1] / "integrations/comfyui" / name).read_text("utf-8")
    assert f"vidstyle[tracking]=={__version__}" in text


@pytest.mark.slow
@pytest.mark.parametrize("as_video", [True, False])
def test_render_size_applies_to_video_frames_only(options, as_video, caplog):
    images = torch.from_numpy(moving(0) / 255).float().expand(2, -1, -1, -1)
    output = stylize_images(images, ignore_progress, as_video, render_size=32, **options)
    assert output.shape == images.shape
    assert ("stylizing at 32×24" in caplog.text) == as_video


def test_warnings_use_node_input_labels(tmp_path, options, all_stages, caplog):
    framed = np.pad(procedural_image(240, 300), ((30, 30), (30, 30), (0, 0)), constant_values=255)
    options["style"] = torch.from_numpy(framed[None] / 255).float()
    video = make_clip(tmp_path / "video.mp4", 1)
    stylize(video, "out.mp4", tmp_path, ignore_progress, render_size=32, **options)
    assert "the style: cropping a plain border" in caplog.messages
    assert "; render size 64 is sharper" in caplog.text
    images = torch.from_numpy(moving(0) / 255).float().expand(2, -1, -1, -1)
    stylize_images(images, ignore_progress, as_video=False, invert=True, **options)
    assert "ignoring invert mask" in caplog.text
    assert "--" not in caplog.text


@pytest.mark.parametrize("select", ["320,180", "unicorn"])
def test_unknown_name_gets_advice_that_the_nodes_can_follow(tmp_path, options, select):
    advice = r"^select: unknown object .* such as person or dog, or connect a mask$"
    with pytest.raises(UsageError, match=advice):
        stylize(Path("video.mp4"), "out.mp4", tmp_path, ignore_progress, select=select, **options)
    with pytest.raises(UsageError, match=advice):
        stylize_images(torch.zeros(1, 48, 64, 3), ignore_progress, select=select, **options)


def test_absent_object_gets_advice_that_the_nodes_can_follow(tmp_path, options, sam, monkeypatch):
    for module in "tracking.named", "pipeline.job.tracked_masks":
        monkeypatch.setattr(f"vidstyle.{module}.detect", lambda *_: [])
    video = make_clip(tmp_path / "video.mp4", 1)
    with pytest.raises(UsageError, match=r"Choose another name, or connect a mask$"):
        stylize(video, "out.mp4", tmp_path, ignore_progress, select="zebra", **options)


class VideoFromFile:
    """Stands in for ComfyUI's class, which opens the file with PyAV whenever it is asked."""

    def __init__(self, file):
        self.get_stream_source = lambda: file
        self.get_duration = self.save_to = lambda *_: av.open(file).close()


@pytest.mark.parametrize("is_in_memory", [False, True])
@pytest.mark.parametrize("suffix", ["mp4", "mkv"])
def test_corrupt_video_gets_our_own_message(tmp_path, monkeypatch, suffix, is_in_memory):
    comfy = Mock(ComfyExtension=object, get_temp_directory=lambda: tmp_path)
    comfy.io.ComfyNode, comfy.InputImpl.VideoFromFile = object, VideoFromFile
    for name in "folder_paths", "comfy", "comfy_api.latest":
        monkeypatch.setitem(sys.modules, name, comfy)
    nodes = importlib.reload(importlib.import_module("integrations.comfyui"))
    file = make_clip(tmp_path / f"video.{suffix}", 2)
    file.write_bytes(file.read_bytes()[:100])
    video = VideoFromFile(BytesIO(file.read_bytes()) if is_in_memory else str(file))
    with pytest.raises(MediaError, match=r"^video: cannot read .*; if it plays, export it again$"):
        nodes.StylizeVideo.execute(video)
