"""Tests of the size and the bit depth at which a video is stylized."""

import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import cv2
import numpy as np
import pytest
from PIL import Image

from tests.clips import Display, make_clip, quadrants, read_frames
from tests.pipeline.helpers import (
    Interrupted,
    Recorder,
    cheap_keywords,
    fast_keywords,
    fast_settings,
    make_style,
    plan_only,
    read_files,
    read_stack,
    write_png,
)
from tests.scenes import procedural_image
from vidstyle import Progress, Stylizer, stylize
from vidstyle.config.loading import preset_file
from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import choose_render_format
from vidstyle.ops.resize import enlarge
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.workspace.frame_store import FrameStore

GRAIN = np.random.default_rng(0).integers(0, 40, (64, 128, 1), np.uint8)
SCENE = procedural_image(64, 128, seed=1) // 2 + GRAIN + 60
FRAMES = np.stack([SCENE[:, 2 * index : 2 * index + 96] for index in range(4)])
"""A pan of 96×64 pixels, whose grain does not survive shrinking."""
LEFT = np.broadcast_to(np.arange(96) < 47, (64, 96))
"""A mask whose edge lies inside a pixel of the render size."""
KEYWORDS = cheap_keywords(render_size=48)
DEFAULT_METHOD = fast_keywords(render_size=48)


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_style(Path("style.png"))
    write_png(Path("left.png"), 255 * LEFT.astype(np.uint8))
    write_frames(FRAMES)


def write_frames(frames):
    Path("in").mkdir(exist_ok=True)
    for index, frame in enumerate(frames):
        cv2.imwrite(f"in/{index}.png", frame[..., [2, 1, 0, 3][: frame.shape[2]]])


def run(output="out", source="in", settings=KEYWORDS, **keywords):
    return stylize(source, "style.png", output, keep_workspace=True, **settings | keywords)


def read_saved_frame(output="out"):
    file = FrameStore(Path(f"{output}.vidstyle")).frame_file(0)
    return cv2.imread(str(file), cv2.IMREAD_UNCHANGED)


@pytest.mark.parametrize(
    ("preset", "size", "expected"),
    [
        (None, (1080, 1920), (1080, 1920)),
        (None, (1080, 1921), (1079, 1920)),
        (None, (3840, 2160), (1920, 1080)),
        (None, (8, 7680), (8, 1920)),
        ("draft", (1080, 1920), (540, 960)),
        ("fine", (2160, 4096), (2160, 4096)),
    ],
)
def test_presets_limit_the_longer_side(preset, size, expected):
    assert choose_render_format(size, Settings.load(preset), False, False).size == expected


@pytest.mark.parametrize(
    ("preset", "keywords", "side"),
    [
        (None, {}, 3840),
        ("draft", {}, 3840),
        (None, {"render_size": 1920}, 1920),
        ("mine.toml", {}, 640),
    ],
)
def test_only_the_user_limits_the_size_of_painted_keyframes(preset, keywords, side):
    Path("mine.toml").write_text("render_size = 640")
    settings = Settings.load(preset, **keywords)
    assert choose_render_format((3840, 3840), settings, False, has_paintings=True).size == (
        side,
        side,
    )


def test_settings_that_render_keyframes_differently_are_not_equal():
    shutil.copy(preset_file("draft"), "copy.toml")
    assert Settings.load("copy.toml") != Settings.load("draft")
    assert len({Settings.load("copy.toml"), Settings.load("draft", render_size=960)}) == 1


@pytest.mark.slow
def test_painted_keyframe_keeps_its_detail_in_a_job_and_in_memory(monkeypatch):
    monkeypatch.setattr("vidstyle.config.parsing.preset_values", lambda _: KEYWORDS)
    painting = 255 - FRAMES[0]
    stylize("in", [], "out", preset="draft", keyframes=write_png(Path("0.png"), painting))
    np.testing.assert_array_equal(read_stack(Path("out"))[0], painting)
    first, *_ = Stylizer("style.png", preset="draft").video(FRAMES, keyframes={0: painting})
    np.testing.assert_array_equal(first, painting)


def test_thin_line_counts_as_an_edit_at_any_render_size():
    painting = FRAMES[0].copy()
    painting[30:32] = 0
    first, *_ = read_stack(run(keyframes=write_png(Path("0.png"), painting), render_size=24))
    assert first[30].mean() < 0.8 * FRAMES[0, 30].mean()


@pytest.mark.slow
def test_render_sizes_above_the_video_share_their_frames():
    run(render_size=96)
    run(render_size=4096, overwrite=True, progress=(recorder := Recorder()))
    assert not recorder.steps


@pytest.mark.slow
def test_photo_and_style_weight_0_keep_the_full_size(caplog):
    run("out.png", "in/0.png")
    assert read_saved_frame("out.png").shape == (64, 96, 3)
    np.testing.assert_array_equal(read_stack(run(style_weight=0)), FRAMES)
    assert "enlarging" not in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("keywords", [{}, {"loop": True}, {"flow": "flow"}, {"keyframes": "1.png"}])
def test_output_is_the_enlarged_result_of_a_small_job(keywords, caplog):
    write_png(Path("1.png"), 255 - FRAMES[1])
    Path("flow").mkdir()
    flow = np.full((64, 96, 2), (2, 0), np.float32)
    for number in range(1, len(FRAMES)):
        cv2.writeOpticalFlow(f"flow/backward_{number + 1}_{number}.flo", flow)
        cv2.writeOpticalFlow(f"flow/forward_{number}_{number + 1}.flo", -flow)
    small = read_stack(run("small", size=48, **keywords))
    assert not caplog.messages
    large = read_stack(run(**keywords))
    (message,) = caplog.messages
    assert all(part in message for part in ("48×32", "96×64", "--render-size 96"))
    np.testing.assert_array_equal(read_stack(Path("out.vidstyle/frames")), small)
    block_means = large.reshape(-1, 32, 2, 48, 2, 3).mean(axis=(2, 4))
    assert np.abs(block_means - small).mean() < 4


@pytest.mark.slow
@pytest.mark.parametrize(
    "keywords",
    [
        {},
        {"mask_blend": "poisson"},
        {"preserve_brightness": 0.6, "preserve_color": 1},
        {"style_weight": 0.8},
    ],
)
def test_pixels_outside_a_mask_are_the_inputs(keywords):
    result = read_stack(run(mask="left.png", **keywords))
    np.testing.assert_array_equal(result[:, ~LEFT], FRAMES[:, ~LEFT])
    assert np.abs(result - FRAMES)[:, :, 46].mean() > 5


@pytest.mark.slow
def test_strength_mixes_with_the_input_at_its_full_size():
    opaque = read_stack(run())
    half = read_stack(run(strength=0.5, overwrite=True))
    assert np.abs(half - (opaque + FRAMES) / 2).max() <= 0.5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("weight", "dtype"),
    [(0.01, np.uint8), (0.5, np.uint16), (0.99, np.uint8), (1, np.uint16), (3, np.uint8)],
)
def test_weak_style_returns_the_lost_detail_by_degrees(weight, dtype):
    """The checkerboard has a mean of 0 in each pixel of the render size, so shrinking loses it."""
    unit = np.iinfo(dtype).max // 255
    checkerboard = np.indices((64, 96, 1)).sum(axis=0) % 2 * 20 - 10
    blocks = FRAMES[0, ::2, ::2].repeat(2, axis=0).repeat(2, axis=1)
    frame = (unit * (blocks + checkerboard)).astype(dtype)
    (result,) = Stylizer("style.png", **DEFAULT_METHOD, style_weight=weight).video([frame])
    amplitude = (result / unit * np.sign(checkerboard)).mean()
    assert amplitude == pytest.approx(10 * max(1 - weight, 0), abs=0.5)


@pytest.mark.slow
def test_weakest_style_is_close_to_the_input():
    assert np.abs(read_stack(run(settings=DEFAULT_METHOD, style_weight=0.001)) - FRAMES).mean() < 1


@pytest.mark.slow
def test_weak_style_adds_no_detail_to_a_painted_keyframe():
    painting = np.full_like(FRAMES[0], 200)
    first, *_ = read_stack(run(keyframes=write_png(Path("0.png"), painting), style_weight=0.1))
    np.testing.assert_array_equal(first, painting)
    stylizer = Stylizer("style.png", **KEYWORDS, style_weight=0.1)
    np.testing.assert_array_equal(next(stylizer.video(FRAMES, keyframes={0: painting})), painting)


@pytest.mark.slow
def test_feather_counts_in_pixels_of_the_output():
    small = run("small", size=48, mask="left.png", mask_feather=8)
    run(mask="left.png", mask_feather=16)
    np.testing.assert_array_equal(read_saved_frame(), read_saved_frame(small))


@pytest.mark.slow
def test_alpha_keeps_its_detail():
    alpha = 6 * GRAIN[:, :96]
    frames = [np.dstack([frame, alpha]) for frame in FRAMES]
    write_frames(frames)
    result = np.array(Image.open(run() / "3.png"))
    np.testing.assert_array_equal(result[..., 3:], alpha)
    *_, last = Stylizer("style.png", **KEYWORDS).video(frames)
    np.testing.assert_array_equal(last, result)


@pytest.mark.slow
@pytest.mark.parametrize("keywords", [{}, {"preserve_brightness": 0.6, "strength": 0.8}])
def test_letterbox_stays_black(keywords):
    frames = FRAMES.copy()
    frames[:, :12] = frames[:, -12:] = 0
    write_frames(frames)
    result = read_stack(run(**keywords))
    assert not result[:, :11].any()  # interpolation reaches the innermost row
    assert not result[:, -11:].any()


@pytest.mark.slow
@pytest.mark.parametrize("rotation", [0, 90])
def test_odd_and_rotated_video_keeps_its_shape(rotation):
    image = quadrants(97, 65)
    clip = make_clip(
        Path("in.mp4"), [image] * 2, pix_fmt="yuv444p", display=Display(rotation=rotation)
    )
    _, result = read_frames(run("out.mkv", clip, codec="ffv1", strength=0.01))
    np.testing.assert_allclose(result, np.rot90(image, rotation // 90), atol=12)
    assert read_saved_frame("out.mkv").shape[:2] == ((48, 32) if rotation else (32, 48))


@pytest.mark.slow
@pytest.mark.parametrize(
    "keywords",
    [
        {},
        {"preserve_brightness": 0.6, "recolor_style": True},
        {"mask": "left.png", "mask_feather": 6, "cuts": "2f"},
        {"style_weight": 0.3},
        {"style_weight": 0.3, "mask": "left.png", "preserve_color": 1},
        {"strength": 0.5, "follow_light": False, "size": 80},
    ],
)
def test_frames_in_memory_match_the_job(keywords):
    settings = KEYWORDS | keywords if keywords else DEFAULT_METHOD
    results = Stylizer("style.png", **settings).video(iter(FRAMES))
    np.testing.assert_array_equal([*results], read_stack(run(settings=settings)))


@pytest.mark.slow
def test_callbacks_get_images_of_the_output_size():
    shapes = set()

    class Watcher(Progress):
        def step(self, step):
            if step.image:
                shapes.add(("step", step.image().shape))

        def frame(self, index, image):
            shapes.add(("frame", image.shape))

    run(progress=Watcher())
    next(Stylizer("style.png", **KEYWORDS).video(FRAMES[:1], on_step=Watcher().step))
    assert shapes == {("step", (64, 96, 3)), ("frame", (64, 96, 3))}


def test_resuming_is_exact_and_needs_the_same_render_size():
    keywords = {"mask": "left.png", "keyframe_interval": 2}
    with pytest.raises(Interrupted):
        run(progress=Recorder(stop_after=1), **keywords)
    with pytest.raises(Interrupted):
        run(render_size=64, progress=(recorder := Recorder(stop_after=1)), **keywords)
    assert "changed in the rest: render size" in recorder.reports[0]
    assert read_files(run(**keywords)) == read_files(run("whole", **keywords))


@pytest.mark.parametrize(("output", "required"), [("a.mp4", "5.22GB"), ("frames", "23.0GB")])
def test_disk_space_follows_the_render_size(output, required, monkeypatch, caplog):
    """A saved frame takes 4,608 bytes, an image four times as much, and H.264 twice 307 bytes."""
    job = Job.create("in", "style.png", output, fast_settings(render_size=48))
    chunks = plan_only(job, keep_frames=True).chunks
    chunks._info = replace(chunks._info, frames=10**6)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
    chunks.check_disk_space()
    assert f"needs about {required}" in caplog.text


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
def test_enlarged_edge_is_steeper_than_bicubic_without_a_larger_halo(dtype):
    edge = np.full((8, 8, 3), 60, dtype)
    edge[:, 4:] = 180
    bicubic = cv2.resize(edge, (16, 16), interpolation=cv2.INTER_CUBIC)[0, :, 0].astype(int)
    result = enlarge(edge, (16, 16))[0, :, 0].astype(int)
    assert np.diff(result).max() > 1.3 * np.diff(bicubic).max()
    assert np.ptp(result) <= np.ptp(bicubic)


# Bit depth ------------------------------------------------------------------------------------

DEEP_FRAMES = 256 * FRAMES.astype(np.uint16) + GRAIN[:, :96]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("output", "keywords", "dtype"),
    [
        ("out.mp4", {}, np.uint8),
        ("out.mov", {"codec": "libx264"}, np.uint8),
        ("out.gif", {}, np.uint8),
        ("%d.jpg", {}, np.uint8),
        ("out.mov", {}, np.uint16),
        ("out.mp4", {"codec": "libx265", "codec_profile": "main10"}, np.uint16),
        ("out.mkv", {"codec": "ffv1", "pix_fmt": "yuv444p10le"}, np.uint16),
        ("%d.tif", {}, np.uint16),
        ("%d.exr", {}, np.uint16),
        ("out", {}, np.uint16),
    ],
)
def test_frames_have_the_bit_depth_of_the_output(output, keywords, dtype):
    write_frames(DEEP_FRAMES)
    run(output, style_weight=0, **keywords)
    assert read_saved_frame(output).dtype == dtype


@pytest.mark.slow
@pytest.mark.parametrize(
    ("frames", "first", "second", "is_reused"),
    [
        (DEEP_FRAMES, "out.mp4", "out.mov", False),
        (DEEP_FRAMES, "out.mov", "out.mp4", False),
        (FRAMES, "out.mp4", "out.mov", True),
    ],
)
def test_kept_frames_are_reused_only_in_their_own_depth(frames, first, second, is_reused):
    write_frames(frames)
    run(first, strength=0.7)
    Path(f"{first}.vidstyle").rename(f"{second}.vidstyle")
    result = read_stack(run(second, strength=0.7, progress=(recorder := Recorder())))
    assert bool(recorder.steps) != is_reused
    np.testing.assert_array_equal(result, read_stack(run(f"fresh-{second}", strength=0.7)))
