"""Tests for the public `Stylizer`, and for keywords that are named like the flags."""

import errno
import itertools
import pickle
import runpy
import tracemalloc
from concurrent.futures import wait
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image
from tqdm import tqdm

import vidstyle
from tests.pipeline.helpers import (
    SKIPPED_STAGES,
    fast_keywords,
    make_symlink,
    read_stack,
    write_png,
)
from tests.scenes import procedural_image
from tests.temporal.portraits import OTHER_PORTRAIT
from vidstyle import (
    BatchError,
    Stylizer,
    UsageError,
    WorkspaceError,
    blocks,
    cli,
    stylize,
    stylize_batch,
)
from vidstyle.concurrency import TaskQueue
from vidstyle.config.sections import FLAG_TABLE, FlowSettings, OptimizeSettings, TemporalSettings
from vidstyle.config.settings import Settings
from vidstyle.networks import weights
from vidstyle.ops.resize import resize
from vidstyle.pipeline.preview.previews import preview
from vidstyle.shots.cuts import split_shots

STYLE, OTHER_STYLE = (procedural_image(32, 32, seed=seed) for seed in (3, 4))
SCENES = [procedural_image(40, 64, seed=seed) for seed in (1, 2)]
FRAMES = [scene[:, shift : shift + 48] for scene in SCENES for shift in range(3)]
PHOTO = FRAMES[0]
FAST = fast_keywords(
    style_layers="relu1_1", content_layers="relu1_1", iterations=2, working_size=32
)
"""Single layers, which also serve as flags, and a working size below the size of the frames."""
LEAN = FAST | SKIPPED_STAGES


@pytest.fixture(autouse=True)
def loaded_models(network, tmp_path, monkeypatch):
    """Writes the input files, and records the requests for a network instead of loading it."""
    monkeypatch.chdir(tmp_path)
    Path("frames").mkdir()
    mask = np.zeros_like(PHOTO)
    mask[8:32, 8:32] = 255
    images = {"style": STYLE, "other": OTHER_STYLE, "photo": PHOTO, "mask": mask}
    for name, image in (images | {f"frames/{i}": one for i, one in enumerate(FRAMES)}).items():
        Image.fromarray(image).save(f"{name}.png")
    requests = []
    monkeypatch.setattr("vidstyle.engine.load_vgg", lambda *a: requests.append(a) or network)
    return requests


@pytest.mark.slow
def test_image_and_video_with_a_cut_match_the_command(monkeypatch):
    keywords = FAST | {"size": 40, "strength": 0.8, "mask": "mask.png", "init": "other.png"}
    flags = [f"--{key.replace('_', '-')}={value}" for key, value in keywords.items()]
    for source, output in (("photo.png", "out.png"), ("frames", "out/")):
        argv = [source, "style.png", "-o", output, "--preset", "draft", "--recolor-style", *flags]
        assert cli.main(argv) == 0
    stylizer = Stylizer("style.png", preset="draft", recolor_style=True, **keywords)
    np.testing.assert_array_equal(stylizer(PHOTO), read_stack(Path("out.png"))[0])
    shots = []
    monkeypatch.setattr(
        "vidstyle.stylizer.streaming.split_shots",
        lambda frames: (shots.append(shot.first) or shot for shot in split_shots(frames)),
    )
    np.testing.assert_array_equal(list(stylizer.video(iter(FRAMES))), read_stack(Path("out")))
    assert shots == [0, 3]


@pytest.mark.slow
def test_result_has_the_kind_of_the_input():
    tensor = torch.tensor(PHOTO).permute(2, 0, 1)
    stylizer = Stylizer(torch.tensor(STYLE).permute(2, 0, 1) / 255, device="cpu", **LEAN)
    expected = Stylizer("style.png", device=torch.device("cpu"), **LEAN)(PHOTO)
    for image in ("photo.png", Path("photo.png"), Image.fromarray(PHOTO)):
        assert stylizer(image) == Image.fromarray(expected)
    for image, scale in ((PHOTO.astype(np.uint16) * 257, 1 / 257), (PHOTO / 255, 255)):
        result = stylizer(image)
        assert result.dtype == image.dtype
        assert np.abs(result * scale - expected).mean() < 1
    floats = (tensor / 255).requires_grad_()
    for image, scale in ((torch.stack([tensor] * 2), 1), (floats, 255), (floats[None].half(), 255)):
        with torch.inference_mode():
            result = stylizer(image)
        assert (result.shape, result.dtype) == (image.shape, image.dtype)
        assert np.abs(result.float().movedim(-3, -1).numpy() * scale - expected).mean() < 2
    rgba = np.dstack([PHOTO, PHOTO[..., 0]])
    np.testing.assert_array_equal(stylizer(rgba)[..., 3], rgba[..., 3])


@pytest.mark.slow
def test_mask_in_memory_matches_mask_file():
    mask = np.array(Image.open("mask.png"))[..., 0] > 0
    expected = Stylizer(STYLE, mask="mask.png", **LEAN)(PHOTO)
    stylizer = Stylizer(STYLE, **LEAN)
    for given in (mask, [mask], torch.tensor(mask).half()):
        np.testing.assert_array_equal(stylizer(PHOTO, mask=given), expected)
    first, second = stylizer.video(FRAMES[:2], mask=np.stack([mask, ~mask]))
    np.testing.assert_array_equal(first[~mask], FRAMES[0][~mask])
    np.testing.assert_array_equal(second[mask], FRAMES[1][mask])
    invalid = {"0, 1": 255 * mask, "aspect": mask.T, "2 masks": [mask, mask], "array": "mask.png"}
    for message, given in invalid.items():
        with pytest.raises(UsageError, match=message):
            stylizer(PHOTO, mask=given)


@pytest.mark.slow
def test_keyframe_in_memory_matches_keyframe_file():
    overlay = np.zeros((40, 48, 4), np.uint8)
    overlay[8:32, 8:32] = 255, 0, 0, 255
    Image.fromarray(overlay).save("1.png")
    output = stylize("frames", "style.png", "out/", keyframes="1.png", **FAST)
    steps = []
    results = Stylizer(STYLE, **FAST).video(FRAMES, keyframes={1: overlay}, on_step=steps.append)
    np.testing.assert_array_equal(list(results), read_stack(output))
    assert 3 in {step.frame for step in steps}  # the second shot has no user keyframe


@pytest.mark.slow
@pytest.mark.parametrize("follow_light", [True, False])
def test_frames_of_a_long_shot_do_not_stay_in_memory(follow_light, monkeypatch):
    monkeypatch.setattr("vidstyle.media.user_inputs.spool._MAX_UNSPOOLED_BYTES", 1)
    image = np.tile(PHOTO, (8, 8, 1))

    def measure_peak(count):
        tracemalloc.start()
        stylizer = Stylizer(STYLE, style_weight=0, follow_light=follow_light)
        for _ in stylizer.video(itertools.repeat(image, count)):
            pass
        peak = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        return peak

    assert measure_peak(300) - measure_peak(100) < 10 * image.nbytes


@pytest.mark.slow
@pytest.mark.parametrize("recolor_style", [False, True])
def test_large_originals_wait_on_disk(recolor_style, monkeypatch):
    monkeypatch.setattr("vidstyle.media.user_inputs.spool._MAX_UNSPOOLED_BYTES", 1)
    image = np.tile(PHOTO, (16, 16, 1))
    stylizer = Stylizer(STYLE, **LEAN, render_size=32, strength=0.5, recolor_style=recolor_style)
    next(stylizer.video([image]))  # loads modules, whose memory must not count
    tracemalloc.start()
    next(stylizer.video(itertools.repeat(image, 60)))
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 35 * image.nbytes  # the detection of cuts reads up to 24 frames ahead


def test_full_temporary_directory_is_reported(monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("tempfile.SpooledTemporaryFile.write", fail)
    with pytest.raises(WorkspaceError, match="No space left on device; set TMPDIR"):
        next(Stylizer(STYLE, style_weight=0).video(FRAMES))


def test_independent_frames_do_not_wait_for_the_end_of_their_shot():
    results = Stylizer(STYLE, **LEAN, temporal_weight=0).video(itertools.repeat(PHOTO))
    assert next(results).shape == PHOTO.shape


def test_video_is_lazy():
    stylizer = Stylizer(STYLE, **LEAN, keyframe_interval=2)
    results = stylizer.video(itertools.cycle(FRAMES))
    assert next(results).shape == PHOTO.shape
    results.close()
    assert list(stylizer.video([])) == []


@pytest.mark.parametrize(
    ("frames", "message"),
    [
        ("clip.mp4", "for a video file"),
        (["frames"], "not a single image"),
        ([None], "got NoneType"),
        ([PHOTO[..., 0]], r"\(H, W, 3 or 4\)"),
        ([torch.tensor(PHOTO)], r"\(C, H, W\)"),
        ([PHOTO.astype(np.int32)], "got int32"),
        ([PHOTO.astype(float)], r"in \[0, 1\]"),
        ([PHOTO * np.nan], r"in \[0, 1\]"),
        ([Image.new("I;16", (8, 8))], "mode I;16"),
        ([PHOTO, STYLE], "frame 1 is 32×32"),
    ],
)
def test_invalid_frames_are_refused(frames, message):
    with pytest.raises(UsageError, match=message):
        list(Stylizer(STYLE, **FAST).video(frames))


MASKED = {"mask": "mask.png"}
APPLIED = {
    "style_weight": 3,
    "style_loss": "gram",
    "style_layers": "relu2_1",
    "style_scale": 0.5,
    "motifs": True,
    "crop_style": False,
    "style_blend": (1, 3),
    "recolor_style": True,
    "content_weight": 5,
    "content_layers": "relu1_2",
    "color_transfer": False,
    "saliency": False,
    "patches": False,
    "contours": False,
    "outlines": False,
    "frame_iterations": 0,
    "coarse_to_fine": False,
    "refine": False,
    "keep_bars": False,
    "follow_light": False,
    "mask": Path("mask.png"),
    "mask_invert": True,
    "mask_feather": 4,
    "mask_blend": "poisson",
    "temporal_weight": 0,
    "keyframe_interval": 1,
    "long_term_frames": (1, 2),
    "flow": "none",
    "optimizer": "adam",
    "keyframe_iterations": 3,
    "iterations": 8,
    "network_width": "pruned",
    "bfloat16": False,
    "init": Path("other.png"),
    "tv_weight": 9,
    "preserve_color": 1,
    "preserve_brightness": 1,
    "preserve_skin": 0,
    "preserve_faces": 0,
    "strength": 0.5,
    "size": 32,
    "working_size": 40,
    "render_size": 32,
    "model": "vgg19",
    "seed": 1,
    "cuts": "1f",
    "shots": [{"at": "0f", "style_scale": 2}],
}
REFUSED = {
    "style_schedule": "0s: style.png",
    "style_fade": 2,
    "keyframes": "photo.png",
    "select": "1,1",
    "mask_track": True,
    "loop": True,
    "codec": "ffv1",
    "codec_profile": "hq",
    "crf": 1,
    "pix_fmt": "yuv444p",
    "start": 1,
    "end": 1,
    "fps": 1,
    "workspace": "work",
    "device": "cuda:99",
}
PREREQUISITES = {
    "mask_invert": MASKED,
    "mask_feather": MASKED,
    "mask_blend": MASKED,
    "content_layers": {"iterations": 8},
    "seed": {"init": "noise"},
    "keyframe_iterations": {"keyframe_interval": 1},
    "long_term_frames": {"keyframe_interval": 1, "refine": False},
    "coarse_to_fine": {"size": 128, "working_size": 128},
}
"""Settings without which another has no effect."""
NEED_ALL_STAGES = {
    "color_transfer",
    "saliency",
    "contours",
    "outlines",
    "frame_iterations",
    "preserve_skin",
    "preserve_faces",
}


def write_inputs(info):
    """Writes frames and styles on which a setting acts, and returns the paths of the files."""
    name = info.keyword
    styles = [STYLE, OTHER_STYLE] if name == "style_blend" else [STYLE]
    if name == "crop_style":
        styles = [np.pad(np.tile(STYLE, (2, 2, 1)), ((20, 20), (20, 20), (0, 0)))]
    video_sections = TemporalSettings, FlowSettings, OptimizeSettings
    needs_video = info.section in video_sections or name in ("cuts", "contours")
    frames = FRAMES[:2] if needs_video else FRAMES[:1]
    if name in ("frame_iterations", "long_term_frames"):  # need a change that passes
        frames = [FRAMES[0], FRAMES[3], FRAMES[0]]
    if name == "keep_bars":
        frames = [np.pad(FRAMES[0], ((8, 8), (0, 0), (0, 0)))]
    if name in ("preserve_skin", "preserve_faces"):
        frames = [resize(OTHER_PORTRAIT, (64, 64))]
    if name == "follow_light":
        frames = [0 * FRAMES[0]]
    Path("in").mkdir()
    return (
        [write_png(Path(f"in/{index}.png"), frame) for index, frame in enumerate(frames)],
        [write_png(Path(f"style{index}.png"), style) for index, style in enumerate(styles)],
    )


def read_preview(styles, keywords):
    """Returns the part of a contact sheet that begins with the stylized first frame."""
    settings = Settings.load(**keywords, start="0f", end="1f")
    preview(Path("in"), styles, {"": settings}, Path("sheet.png"), vidstyle.Progress())
    margin, stride = 24, 224
    return read_stack(Path("sheet.png"))[0, margin:, margin + (1 + len(styles)) * stride :]


@pytest.mark.parametrize("name", REFUSED)
def test_settings_for_files_are_refused(name):
    with pytest.raises(UsageError, match=f"^{FLAG_TABLE[name].flag}: "):
        Stylizer(STYLE, **{name: REFUSED[name]})


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in FLAG_TABLE if name not in REFUSED])
def test_every_setting_acts_alike_in_memory_in_a_job_and_in_a_preview(
    name, loaded_models, monkeypatch
):
    monkeypatch.setattr("vidstyle.nst.style_bank.has_native_bfloat16", lambda _: name == "bfloat16")
    monkeypatch.setattr("vidstyle.pipeline.plan.fingerprint.hash_weights", str)
    frames, styles = write_inputs(FLAG_TABLE[name])

    def run(frames, keywords):
        results = Stylizer(styles, **keywords).video(frames)
        return np.stack([*results]).tolist(), loaded_models.pop()

    unchanged = (FAST if name in NEED_ALL_STAGES else LEAN) | PREREQUISITES.get(name, {})
    if "full run" not in FLAG_TABLE[name].needs:
        unchanged["network_width"] = "full"  # with `auto`, a preview saves work
    changed = unchanged | {name: APPLIED[name]}
    in_memory = run(frames, changed)
    assert in_memory != run(frames, unchanged)

    output = stylize("in", styles, "out/", **changed)
    assert (read_stack(output).tolist(), loaded_models.pop()) == in_memory

    if "full run" not in FLAG_TABLE[name].needs:
        (expected,), _ = run(frames[:1], changed) if frames[1:] else in_memory
        height, width, _ = np.shape(expected)
        np.testing.assert_array_equal(read_preview(styles, changed)[:height, :width], expected)


def test_keywords_override_the_preset_in_stylize_and_stylize_batch():
    Path("a.toml").write_text('style_weight = 0\nsize = 32\nend = "1f"')
    output = stylize("frames", [], "out/", preset="a.toml", size=24)
    assert read_stack(output).shape == (1, 20, 24, 3)
    outputs = stylize_batch("frames", [], "batch", preset="draft", style_weight=0, size=24)
    assert read_stack(outputs[0]).shape == (1, 20, 24, 3)


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"stylescale": 2}, "did you mean style_scale"),
        ({"prest": "draft"}, "did you mean preset"),
        ({"preset": ["draft", 3]}, "^--preset: must be a path"),
        ({"style_scale": -1}, "^--style-scale: must be at least 0.25"),
        ({"style_blend": (1, 2)}, "^--style-blend: got 2 weights"),
        ({"size": (32, 32)}, "^--size: must be an integer"),
        ({"init": PHOTO}, "^--init: must be a string, not ndarray$"),
    ],
)
def test_invalid_keywords_are_refused(keywords, message):
    with pytest.raises(UsageError, match=message):
        Stylizer(STYLE, **keywords)
    for function in (stylize, stylize_batch):
        with pytest.raises(UsageError, match=message):
            function("frames", "style.png", "out/", **keywords)


@pytest.mark.parametrize(("style", "is_flat"), [(STYLE, False), (0 * STYLE + (9, 80, 200), True)])
def test_flat_style_gets_a_warning(style, is_flat, caplog):
    Stylizer([OTHER_STYLE, style.astype(np.uint8)])
    assert ("style 2 is one flat colour" in caplog.text) == is_flat


def test_error_during_stylization_names_the_flag():
    with pytest.raises(UsageError, match=r"^--style-layers: VGG-16 has no relu4_4"):
        Stylizer(STYLE, style_layers="relu4_4")(PHOTO)


def test_warnings_and_batch_errors_name_the_flag(caplog):
    stylize("frames", [], "out.mkv", style_weight=0, codec="ffv1", crf=1)
    assert "out.mkv: ffv1 ignores --crf" in caplog.messages
    with pytest.raises(BatchError):
        stylize_batch("frames", "style.png", "batch", style_layers="relu4_4")
    assert caplog.messages[-1].startswith("5.png: --style-layers: VGG-16 has no relu4_4")


def test_error_in_a_settings_file_names_its_key_despite_keywords():
    Path("a.toml").write_text("style_scal = 2")
    with pytest.raises(UsageError, match=r"a\.toml: .* did you mean style_scale"):
        Stylizer(STYLE, preset="a.toml", size=32)


@contextmanager
def default_dtype(dtype):
    previous = torch.get_default_dtype()
    torch.set_default_dtype(dtype)
    try:
        yield
    finally:
        torch.set_default_dtype(previous)


@contextmanager
def unusual_torch_state():
    with (
        torch.inference_mode(),
        torch.autocast("cpu"),
        torch.device("meta"),
        default_dtype(torch.float64),
    ):
        yield


def torch_state():
    new = torch.empty(0)
    modes = new.is_inference(), torch.is_grad_enabled(), torch.is_autocast_enabled("cpu")
    return new.dtype, new.device, modes, torch.get_rng_state().tolist()


@pytest.mark.slow
def test_torch_state_of_the_caller_is_ignored_and_preserved():
    def run():
        state = torch_state()
        stylizer = Stylizer(STYLE, init="noise", **FAST)
        results = [stylizer(PHOTO)]
        for frame in stylizer.video(FRAMES[:3]):
            assert torch_state() == state
            results.append(frame)
        output = stylize("photo.png", "style.png", "out.png", overwrite=True, **FAST)
        assert torch_state() == state
        return [*results, *read_stack(output)]

    with unusual_torch_state():  # first, so that this state could reach the caches
        unusual = run()
    with torch.no_grad():
        without_gradients = run()
    np.testing.assert_array_equal([unusual, without_gradients], 2 * [run()])


@pytest.mark.slow
@pytest.mark.parametrize(
    "keywords", [{}, {"preset": "ruder", "model": "vgg16"}, {"mask": "mask.png"}], ids=str
)
def test_background_threads_ignore_the_default_dtype(keywords, monkeypatch):
    """They go on between two results, while the dtype of the caller applies."""
    submit = TaskQueue.submit

    def finish_under_float64(*arguments, **keywords):
        with default_dtype(torch.float64):
            future = submit(*arguments, **keywords)
            wait([future])
        return future

    def run():
        return [*Stylizer([STYLE, OTHER_STYLE], **FAST, **keywords).video(FRAMES[:3])]

    with monkeypatch.context() as patch:
        patch.setattr(TaskQueue, "submit", finish_under_float64)
        results = run()
    np.testing.assert_array_equal(results, run())


def test_first_pretrained_vgg_ignores_the_torch_state_of_the_caller(network):
    with unusual_torch_state():
        module = runpy.run_path(weights.__file__)  # a first import, with empty caches
        first = module["pretrained_vgg"]()
    image = torch.rand(1, 3, 16, 16, requires_grad=True)
    for loaded in (first, module["load_vgg"]()):
        features = loaded(image, ["relu1_2"])["relu1_2"]
        features.sum().backward()
        assert torch.equal(features, network(image, ["relu1_2"])["relu1_2"])


@pytest.mark.slow
def test_stylizer_is_pickled_without_its_network():
    stylizer = Stylizer(STYLE, init="other.png", **LEAN)
    unused = pickle.dumps(stylizer)
    expected = stylizer(PHOTO)
    for pickled in (unused, pickle.dumps(stylizer)):
        assert len(pickled) < 20_000
        np.testing.assert_array_equal(pickle.loads(pickled)(PHOTO), expected)


class LabeledStylizer(Stylizer):
    def __init__(self, label):
        super().__init__(STYLE, init="other.png", recolor_style=True, **LEAN)
        self.label = label


class SlottedStylizer(LabeledStylizer):
    __slots__ = ("label",)


@pytest.mark.slow
@pytest.mark.parametrize("subclass", [LabeledStylizer, SlottedStylizer])
def test_pickled_stylizer_keeps_its_class_attributes_and_images(subclass):
    stylizer = subclass("oil")
    expected = stylizer(PHOTO)
    Path("other.png").unlink()
    restored = pickle.loads(pickle.dumps(stylizer))
    assert type(restored) is subclass
    assert restored.label == "oil"
    np.testing.assert_array_equal(restored(PHOTO), expected)


@pytest.mark.slow
def test_other_public_objects_are_pickled_whole(network):
    errors = [error("message") for error in vidstyle.VidstyleError.__subclasses__()]
    settings = Settings.load("draft", end="2f", select=["1,2"])
    for original in (*errors, settings, network):
        restored = pickle.loads(pickle.dumps(original))
        assert repr(restored) == repr(original)
        assert vars(restored).keys() == vars(original).keys()
    assert pickle.loads(pickle.dumps(settings)).input_paths == settings.input_paths


@pytest.mark.parametrize("function", [stylize, stylize_batch])
@pytest.mark.parametrize("position", range(3))
def test_image_in_place_of_a_path_is_refused(function, position):
    arguments = ["frames", "style.png", "out/"]
    for image in (Image.fromarray(STYLE), STYLE, [STYLE], torch.tensor(STYLE), None):
        arguments[position] = image
        with pytest.raises(UsageError, match=r"takes paths, .* use vidstyle\.Stylizer"):
            function(*arguments)


class CustomPath:
    """An `os.PathLike` that is iterable, like `py.path.local`, and whose `str` is no path."""

    def __init__(self, name):
        self.name = name

    def __fspath__(self):
        return self.name

    def __iter__(self):
        return iter(())


@pytest.mark.slow
@pytest.mark.parametrize("path", [str, Path, CustomPath])
def test_every_path_argument_is_read_alike(path, tmp_path, monkeypatch):
    for variable in ("HOME", "USERPROFILE"):
        monkeypatch.setenv(variable, str(tmp_path))
    Path("a.toml").write_text("size = 32")
    make_symlink(Path("vgg.safetensors"), weights.weights_file())
    Path("frames/backward_2_1.flo").touch()
    names = {"mask": "mask.png", "init": "other.png", "model": "vgg.safetensors"}
    names |= dict.fromkeys(("flow", "keyframes", "workspace"), "frames")
    for keyword, name in names.items():
        expected = Settings.load(**{keyword: str(tmp_path / name)})
        assert Settings.load(**{keyword: path(f"~/{name}")}) == expected
    settings = Settings.load(path("~/a.toml"), mask=[path("~/mask.png")])
    assert settings.input_paths == [tmp_path / "mask.png", tmp_path / "a.toml"]
    blocks.pretrained_vgg(path("~/vgg.safetensors"))

    photo, style = path("~/photo.png"), path("~/style.png")
    keywords = LEAN | {"preset": path("~/a.toml")}
    stylizer = Stylizer(style, **keywords)
    output = stylize(photo, style, path("~/out/a.png"), **keywords)
    np.testing.assert_array_equal(stylizer(photo), read_stack(output)[0])
    outputs = stylize_batch(path("~/out"), style, path("~/batch"), **keywords)
    assert outputs == [tmp_path / "batch/a.png"]
    with pytest.raises(UsageError, match="expected an iterable of frames"):
        stylizer.video(photo)


@pytest.mark.slow
@pytest.mark.parametrize("style", ["1.png", "copy.png", "flipped.png"])
def test_letterboxed_keyframe_as_the_style_matches_the_command(style):
    painting = np.random.default_rng(0).integers(60, 255, PHOTO.shape, np.uint8)
    painting[:4] = painting[-4:] = 0
    for name, image in {"1": painting, "copy": painting, "flipped": painting[::-1]}.items():
        write_png(Path(f"{name}.png"), image)
    output = stylize("frames", style, "out/", keyframes="1.png", **LEAN)
    stylizer = Stylizer(style, **LEAN)
    still = stylizer(PHOTO)
    results = stylizer.video(FRAMES, keyframes={1: painting})
    np.testing.assert_array_equal([*results], read_stack(output))
    np.testing.assert_array_equal(stylizer(PHOTO), still)


def test_keyframes_do_not_discard_the_prepared_styles(loaded_models):
    stylizer = Stylizer(STYLE, **LEAN)
    stylizer(PHOTO)
    loaded_models.clear()
    list(stylizer.video([PHOTO], keyframes={0: 255 - PHOTO}))
    assert not loaded_models


@pytest.mark.slow
@pytest.mark.parametrize("grade", [12, 28])
def test_graded_keyframe_is_used_and_an_unedited_one_skipped_by_the_command(grade):
    graded = (FRAMES[0] + np.array([grade, grade, -grade])).clip(0, 255).astype(np.uint8)
    keyframes = {0: graded, 1: FRAMES[1]}
    files = [write_png(Path(f"{index}.png"), image) for index, image in keyframes.items()]
    expected = read_stack(stylize("frames", "style.png", "out/", keyframes=files, end="3f", **LEAN))
    results = [*Stylizer(STYLE, **LEAN).video(FRAMES[:3], keyframes={0: graded})]
    np.testing.assert_array_equal(results, expected)
    np.testing.assert_array_equal(results[0], graded)


def test_stylizer_obeys_an_unedited_keyframe():
    (result,) = Stylizer(STYLE, **LEAN).video(FRAMES[:1], keyframes={0: FRAMES[0]})
    np.testing.assert_array_equal(result, FRAMES[0])


@pytest.mark.slow
def test_keyframes_without_a_style_match_the_command():
    keyframes = {index: 255 - FRAMES[index] for index in (0, 2)}
    files = [write_png(Path(f"{index}.png"), image) for index, image in keyframes.items()]
    expected = read_stack(stylize("frames", [], "out/", keyframes=files, **FAST))
    stylizer = Stylizer([], **FAST)
    np.testing.assert_array_equal([*stylizer.video(FRAMES, keyframes=keyframes)], expected)
    with pytest.raises(UsageError, match="no style image given"):
        stylizer(PHOTO)


@pytest.mark.slow
def test_tiny_mask_can_select_between_two_styles():
    """Bicubic enlargement overshoots, which gave a style a negative weight."""
    mask = np.array(5 * [[1.0, 1, 1, 0, 0, 0]])
    assert Stylizer([STYLE, PHOTO], **FAST)(PHOTO, mask=mask).std() > 10


@pytest.mark.parametrize("total", [None, 1])
def test_frames_may_have_no_length_or_a_wrong_one(total, caplog):
    frame = procedural_image(32, 32, seed=1)
    paintings = {0: frame[::-1], 1: 255 - frame}
    frames = tqdm((frame for _ in range(2)), total=total, disable=True)
    *_, last = Stylizer([], **LEAN).video(frames, keyframes=paintings)
    np.testing.assert_allclose(last, paintings[1], atol=1)
    assert "outside the video" not in caplog.text
