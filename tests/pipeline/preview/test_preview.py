"""Tests of the `--preview` contact sheet."""

from dataclasses import replace
from types import SimpleNamespace

import cv2
import numpy as np
import pytest
from PIL import Image, ImageDraw

from tests.clips import make_clip
from tests.costs import measure_cost
from tests.pipeline.helpers import CHEAP_KEYWORDS, fast_settings, fast_toml, make_style, write_png
from tests.scenes import Scene
from vidstyle import cli
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import read_style
from vidstyle.networks.weights import load_vgg
from vidstyle.ops.resize import resize
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.preview.previews import preview
from vidstyle.progress import Progress

PRESETS = {"one": fast_settings(), "two": fast_settings(**CHEAP_KEYWORDS, preserve_color=1.0)}


@pytest.mark.slow
def test_sheet_shows_middle_frame_with_every_preset(tmp_path):
    """The audio starts two seconds before the video."""
    style = make_style(tmp_path / "style.png")
    red, blue = (np.full((48, 64, 3), color, np.uint8) for color in ((200, 30, 30), (30, 30, 200)))
    images = [red, red, blue, blue]
    clip = make_clip(tmp_path / "late.mov", images, rate=10, pts=[20, 21, 22, 23], audio="aac")
    preview(clip, [style], PRESETS, tmp_path / "sheet.png", Progress())
    with Image.open(tmp_path / "sheet.png") as sheet:
        assert sheet.width > 4 * 200  # source, style and both presets
        r, _, b = sheet.getpixel((40, 40))
    assert b > r


def test_each_preset_shows_the_middle_of_its_own_range(tmp_path):
    presets = {end: Settings.load(style_weight=0, end=end) for end in ("1f", "6f")}
    preview(make_clip(tmp_path / "clip.mp4", 6), [], presets, tmp_path / "sheet.png", Progress())
    assert (tmp_path / "sheet.png").exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("styles", "labels"),
    [
        ("styles", ["blue.png, balanced", "red.png, balanced"]),
        ("styles/blue.png styles/red.png --preset draft", ["blue.png", "red.png", "draft"]),
    ],
)
def test_sheet_has_a_labelled_tile_per_style(styles, labels, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_clip(tmp_path / "clip.mp4", 1)
    (tmp_path / "styles").mkdir()
    for color in ("blue", "red"):
        Image.new("RGB", (64, 48), color).save(f"styles/{color}.png")
    captions = []
    monkeypatch.setattr(ImageDraw.ImageDraw, "text", lambda *args, **_: captions.append(args[2]))
    (tmp_path / "fast.toml").write_text(fast_toml())  # --preview refuses --keyframe-iterations
    assert cli.main(f"clip.mp4 {styles} --preview --config fast.toml".split()) == 0
    assert [caption.splitlines()[0] for caption in captions] == ["source", *labels]
    with Image.open("clip.preview.png") as sheet:
        assert [np.argmax(sheet.getpixel((x, 40))) for x in (270, 494)] == [2, 0]


def test_preview_of_single_frame_10_bit_video(tmp_path):
    style = make_style(tmp_path / "style.png")
    clip = make_clip(tmp_path / "short.mp4", 1, pix_fmt="yuv420p10le")
    preview(clip, [style], PRESETS, tmp_path / "sheet.png", Progress())
    assert (tmp_path / "sheet.png").exists()


def test_preview_refines_rough_mask_to_be_tracked(tmp_path, sam):
    scene = Scene(size=(192, 256), disc_start=(0.5, 0.5), disc_radius=0.25)
    clip = make_clip(tmp_path / "clip.mp4", [scene.frame(0)])
    rough = cv2.dilate(scene.on_disc(0).astype(np.uint8), np.ones((15, 15)))
    write_png(tmp_path / "rough.png", 255 * rough)
    mask = {"mask": [str(tmp_path / "rough.png")], "mask_track": True}
    style = write_png(tmp_path / "red.png", np.full((64, 64, 3), (250, 20, 20), np.uint8))
    preview(clip, [style], {"one": fast_settings(**mask)}, tmp_path / "sheet.png", Progress())
    sheet = cv2.imread(str(tmp_path / "sheet.png")).astype(int)
    left = 24 + 2 * (256 + 24)  # after source and style
    change = np.abs(sheet[24:216, left : left + 256] - sheet[24:216, 24:280]).max(axis=2) > 30
    on_disc = scene.on_disc(0)
    assert (change & on_disc).sum() > 0.8 * (change | on_disc).sum()


def test_time_of_a_preview_leaves_out_the_download_of_the_network(tmp_path, monkeypatch):
    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)

    def download(*arguments):
        clock.now += 600
        return load_vgg(*arguments)

    monkeypatch.setattr("vidstyle.pipeline.job.job_inputs.time", clock)
    monkeypatch.setattr("vidstyle.engine.load_vgg", download)
    image = make_style(tmp_path / "style.png")
    inputs = JobInputs(
        prepare_job(Job.create(image, [image], tmp_path / "out.png", fast_settings()))
    )
    assert inputs.stylize_frame(0).seconds == 0
    assert clock.now > 0


@pytest.mark.slow
def test_estimated_cost_is_close_to_actual_cost(tmp_path):
    """Uses a pan, since a static camera costs less. Steps stand for time only at full width."""
    relative_cost = pytest.importorskip("vidstyle.studio.estimate").relative_cost
    style = make_style(tmp_path / "style.png")
    panorama = np.random.default_rng(0).integers(0, 256, (24, 40, 3), dtype=np.uint8)
    panorama = panorama.repeat(4, axis=0).repeat(4, axis=1)
    images = [np.ascontiguousarray(panorama[:, left : left + 128]) for left in (0, 4, 8, 12)]
    clip = make_clip(tmp_path / "clip.mp4", images)
    settings = Settings.load(working_size=64, iterations=4, network_width="full")
    source = open_source(clip, settings)
    frame = next(source.frames())
    downscaled = replace(frame, image=resize(frame.rgb, (48, 64)))
    engine = Engine([read_style(style)], settings)
    single_frame, cost = measure_cost(next, engine.stylize_shot([downscaled]))
    _, actual = measure_cost(list, engine.stylize_shot(source.frames()))
    estimate = cost * relative_cost(single_frame, source.info, settings)
    assert estimate == pytest.approx(actual, rel=0.5)


def test_corrupt_clip_does_not_end_the_sheet_of_a_batch(tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "in").mkdir()
    for name in "a.mp4", "b.png":
        (tmp_path / "in" / name).write_bytes(b"corrupt")
    (tmp_path / "looks.toml").write_text('style_weight = 0\n[[shots]]\nat = "1f"\nstrength = 0.5')
    command = ["in", "--batch", "--preview-shots", "--config", "looks.toml"]
    assert cli.main(command) == 1
    assert not (tmp_path / "in.shots.png").exists()
    make_clip(tmp_path / "in" / "c.mp4", 2)
    make_style(tmp_path / "in" / "photo.png")
    caplog.clear()
    assert cli.main(command) == 1
    assert (tmp_path / "in.shots.png").exists()
    assert [message.split(":")[0] for message in caplog.messages] == ["a.mp4", "b.png"]
