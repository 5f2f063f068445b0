"""Tests for video stylization with `stylize_shot`."""

from typing import Any
from unittest.mock import patch

import cv2
import numpy as np
import pytest

from tests.costs import measure_cost, measure_costs
from tests.helpers import (
    PANORAMA,
    RED,
    SHALLOW,
    SIZE,
    STYLE,
    make_bare_engine,
    make_engine,
    make_plain_engine,
    panning,
    random_blocks,
    stack_images,
    stylize_loop,
    to_frames,
)
from tests.pipeline.helpers import stylize_still
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.errors import UsageError
from vidstyle.flow.occlusion import select_flow
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.progress import Step
from vidstyle.temporal.driver import SegmentBounds
from vidstyle.types import Frame


@pytest.mark.slow
def test_only_changed_regions_are_optimized() -> None:
    """The first frame is repeated, then an object crosses a static background."""
    wall = random_blocks(0, (64, 128), 16)
    images = [wall.copy() for _ in range(6)]
    for index in (2, 3, 4):
        images[index][16:40, 16 * index : 16 * index + 20] = (240, 240, 20)
    results, costs = measure_costs(
        make_plain_engine(working_size=128).stylize_shot(to_frames(images))
    )
    first, repeated, ball, *_, last = stack_images(results)
    np.testing.assert_array_equal(repeated, first)
    assert costs[1] == 0
    assert np.abs(ball - first)[18:38, 34:50].mean() > 20
    np.testing.assert_array_equal(ball[:, 108:], first[:, 108:])
    assert np.abs(last - first)[16:40, 32:84].mean() < 1  # the background is restored


@pytest.mark.slow
def test_stylization_follows_camera_and_resumes_from_checkpoint() -> None:
    """The video is animated on twos and has two black frames after the first interval.

    The working resolution is half the frame size.
    """
    images = [frame.image for frame in panning(6) for _ in range(2)]
    images[5:7] = [np.zeros_like(images[0])] * 2
    frames = to_frames(images)
    engine = make_plain_engine(STYLE, random_blocks(5), working_size=48, keyframe_interval=4)
    results = list(engine.stylize_shot(frames))
    first, *_, last = stack_images(results)
    static_error = np.abs(last[:, 8:76] - first[:, 8:76]).mean()
    shifted_error = np.abs(last[:, 8:76] - first[:, 18:86]).mean()
    assert shifted_error < 0.7 * static_error
    keyframe = next(result for result in results[1:] if result.checkpoint is not None)
    after = keyframe.frame.index + 1
    resumed = list(
        engine.stylize_shot(
            frames[after:], bounds=SegmentBounds(checkpoint=keyframe.checkpoint, shot_frames=frames)
        )
    )
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results)[after:])


@pytest.mark.slow
def test_region_revealed_between_keyframes_gets_strokes() -> None:
    wide = cv2.GaussianBlur(PANORAMA, (0, 0), 3)
    frames = to_frames([wide[:, left : left + 96] for left in (0, 6, 12, 6, 0)])
    results, costs = measure_costs(make_plain_engine().stylize_shot(frames))
    assert costs[2] > 0
    first, _, between, *_ = stack_images(results)
    revealed_detail = np.abs(np.diff(between[:, 86:], axis=1)).mean()
    assert revealed_detail > 0.6 * np.abs(np.diff(first, axis=1)).mean()


@pytest.mark.slow
def test_stylization_follows_subpixel_camera_motion() -> None:
    """A motion of 0.08 pixels per frame is below the flow's noise level."""
    wide = cv2.GaussianBlur(PANORAMA, (0, 0), 3)
    images = []
    for index in range(32):
        shift = np.array([[1, 0, -0.08 * index], [0, 1, 0]])
        images.append(cv2.warpAffine(wide, shift, (160, 64), flags=cv2.INTER_CUBIC)[:, :96])
    first, *_, last = stack_images(make_plain_engine().stylize_shot(to_frames(images))).mean(axis=3)
    window = cv2.createHanningWindow((80, 48), cv2.CV_64F)
    (dx, _), _ = cv2.phaseCorrelate(first[8:-8, 8:-8], last[8:-8, 8:-8], window)
    assert dx == pytest.approx(-0.08 * 31, abs=0.9)


@pytest.mark.slow
def test_slow_zoom_does_not_stretch_strokes() -> None:
    """The zoom is only 4 % per keyframe interval, so the distortion has to accumulate."""
    scene = cv2.GaussianBlur(random_blocks(3), (0, 0), 2)
    images = []
    for index in range(33):
        zoom = cv2.getRotationMatrix2D((48, 32), 0, 1.02**index)
        images.append(cv2.warpAffine(scene, zoom, (96, 64), flags=cv2.INTER_CUBIC))
    engine = make_engine(keyframe_interval=2)
    first, *_, last = stack_images(engine.stylize_shot(to_frames(images)))
    stretched = cv2.warpAffine(first.astype(np.float32), zoom, (96, 64), flags=cv2.INTER_CUBIC)
    strokes = np.diff([stretched, last], axis=2).reshape(2, -1)
    assert np.corrcoef(strokes)[0, 1] < 0.4  # 0.6 with propagation alone


@pytest.mark.slow
@pytest.mark.parametrize(("zoom_per_frame", "is_static"), [(0, True), (1 / 1200, False)])
def test_slow_zoom_is_no_static_camera(zoom_per_frame: float, is_static: bool) -> None:
    """From one frame to the next, no pixel moves by more than 0.05."""
    scene = cv2.GaussianBlur(random_blocks(3), (0, 0), 1.5)
    images = []
    for index in range(25):
        zoom = cv2.getRotationMatrix2D((48, 32), 0, 1 + zoom_per_frame * index)
        images.append(cv2.warpAffine(scene, zoom, (96, 64), flags=cv2.INTER_CUBIC))
        images[-1][:4, :4] = 255 * (index % 2)  # so that no frame is a repetition
    with patch("vidstyle.temporal.warm_start.select_flow", wraps=select_flow) as select:
        stack_images(make_bare_engine().stylize_shot(to_frames(images)))
    assert {call.args[3] is None for call in select.call_args_list} == {is_static}


@pytest.mark.slow
def test_revealed_sky_does_not_repeat_adjacent_strokes() -> None:
    sky = cv2.GaussianBlur(random_blocks(3, (40, 128), 16), (0, 0), 10) // 8 + 170
    ground = random_blocks(4, (56, 96), 4)
    images = [np.vstack([sky[:, 4 * t : 4 * t + 96], ground]) for t in range(8)]
    *_, last = stack_images(make_plain_engine(working_size=96).stylize_shot(to_frames(images)))
    assert np.abs(last[4:32, 72:92] - last[4:32, 76:96]).mean() > 6


def test_fades_letterbox_and_subtitles_are_preserved() -> None:
    image = PANORAMA[:, :96].copy()
    image[:12] = image[52:] = 0
    titled = image.copy()
    titled[56:60, 30:60:2] = 255
    images = [0 * image, image // 4, image // 2, image, titled, 0 * image]
    black, dim, dusk, full, subtitled, end = stack_images(
        make_engine().stylize_shot(to_frames(images))
    )
    assert not black.any()
    assert not end.any()
    assert not full[:12].any()
    assert full[12].any()
    np.testing.assert_array_equal(subtitled[52:], titled[52:])
    assert dim.mean() / full.mean() == pytest.approx(0.25, abs=0.1)
    assert dusk.mean() / full.mean() == pytest.approx(0.5, abs=0.15)


@pytest.mark.slow
def test_letterbox_is_cropped_for_the_whole_shot() -> None:
    """The scene goes dark along the letterbox, and a subtitle reaches out of one bar."""
    images = [PANORAMA[:, t : t + 96].copy() for t in range(4)]
    images[2][12:14] = images[2][50:52] = 0
    boxed = [np.pad(image[12:52], ((12, 12), (0, 0), (0, 0))) for image in images]
    boxed[3][52:56, 40:60:2] = 255
    stylized = stack_images(make_bare_engine().stylize_shot(to_frames(boxed)))
    cropped = stack_images(
        make_bare_engine().stylize_shot(to_frames([image[12:52] for image in images]))
    )
    np.testing.assert_array_equal(stylized[:, 12:52], cropped)
    np.testing.assert_array_equal(stylized[:, 52:], np.stack(boxed)[:, 52:])


@pytest.mark.slow
def test_star_field_and_black_image_are_stylized() -> None:
    black = np.zeros((128, 192, 3), np.uint8)
    stars = black.copy()
    stars[9::22, 7::25] = 200
    engine = make_engine(working_size=48)
    assert stack_images(engine.stylize_shot(to_frames([stars, stars]))).mean() > 20
    assert stylize_still(engine, black).mean() > 20


@pytest.mark.slow
def test_moving_object_stays_opaque_during_fade() -> None:
    """The frame after the fade resembles its stylization as a single image."""
    faded = []
    for index in range(8):
        image = random_blocks(0, (64, 128), 16) // 2 + 40
        image[16:44, 12 * index : 12 * index + 24] = 230, 225, 200
        faded.append((image * min((index + 1) / 6, 1)).astype(np.uint8))
    *_, after_fade = stack_images(make_plain_engine().stylize_shot(to_frames(faded)))
    expected = stylize_still(make_plain_engine(), image)
    coarse_error = np.abs(cv2.blur((after_fade - expected).astype(np.float32), (8, 8)))
    assert coarse_error.mean() < 18


@pytest.mark.slow
def test_flat_title_card_is_not_the_reference_frame() -> None:
    card = np.full((*SIZE, 3), (0, 0, 255), np.uint8)
    image = PANORAMA[:, :96] // 2 + 64
    *_, after_card = stack_images(make_bare_engine().stylize_shot(to_frames([card, image])))
    mean = after_card.mean(axis=(0, 1))
    assert np.abs(mean - STYLE.mean(axis=(0, 1))).max() < 20


@pytest.mark.slow
def test_illumination_change_is_applied_without_optimization() -> None:
    """Light from the left brightens the existing strokes; the right edge is unchanged."""
    falloff = np.linspace(1, 0, 96)[:, None]
    room = 100 + 0.3 * PANORAMA[:, :96]
    images = [(room + light * falloff).astype(np.uint8) for light in (0, 8, 16)]
    results, costs = measure_costs(make_engine().stylize_shot(to_frames(images)))
    assert costs[1:] == (0, 0)
    dark, _, lit = stack_images(results)
    assert lit[:, :30].mean() > 1.2 * dark[:, :30].mean()
    assert np.abs(lit - dark)[:, 90:].mean() < 2


@pytest.mark.slow
def test_flash_does_not_affect_later_frames() -> None:
    night = PANORAMA[:, :96] // 4
    before, lightning, after = stack_images(
        make_bare_engine().stylize_shot(to_frames([night, 4 * night, night]))
    )
    assert lightning.mean() > 1.5 * before.mean()
    assert after.mean() == pytest.approx(before.mean(), rel=0.1)


@pytest.mark.slow
def test_abrupt_content_change_is_stylized_again() -> None:
    frames = to_frames([random_blocks(seed) for seed in (3, 4, 4)])
    *_, last = stack_images(make_plain_engine().stylize_shot(frames))
    new, old = (
        stylize_still(make_plain_engine(), random_blocks(seed)).astype(int) for seed in (4, 3)
    )
    assert np.abs(last - new).mean() < 0.7 * np.abs(last - old).mean()


@pytest.mark.slow
def test_static_video_follows_style_schedule() -> None:
    class StepSchedule:
        def select(self, indices):
            return [0, 1], self

        def list_paint(self, indices):
            return [1.0] * len(indices)

        def at(self, frame: Frame) -> StyleBlend:
            return StyleBlend((1.0, 0.0) if frame.index < 1 else (0.0, 1.0))

    light, dark = np.full_like(STYLE, 230), np.full_like(STYLE, 20)
    frames = to_frames([PANORAMA[:, :96]] * 4)
    schedule: Any = StepSchedule()
    first, *_, last = stack_images(
        make_bare_engine(light, dark).stylize_shot(frames, schedule=schedule)
    )
    assert last.mean() < first.mean() - 10


@pytest.mark.slow
def test_loop_ends_like_its_first_frame() -> None:
    """The keyframe interval would otherwise make the last frame a keyframe."""
    frames = to_frames([PANORAMA[:, left : left + 96] for left in (0, 24, 0)])
    engine = make_plain_engine(keyframe_interval=2)
    first, _, last = stack_images(stylize_loop(engine, frames))
    assert np.abs(last - first).mean() < 2


@pytest.mark.slow
def test_zero_temporal_weight_stylizes_frames_independently() -> None:
    frames = panning(2)
    _, second = make_engine(temporal_weight=0).stylize_shot(frames)
    np.testing.assert_array_equal(second.image, stylize_still(make_engine(), frames[1].image))


def make_painting(frame: Frame, left: int) -> Any:
    """Returns the frame in inverted colours, with a red square at column `left`."""
    image = 255 - frame.image // 2
    image[20:44, left : left + 24] = RED
    return image


@pytest.mark.slow
def test_paintings_propagate_in_both_directions() -> None:
    """Propagation spans several keyframe intervals, and can be resumed."""
    frames = panning(12, speed=1)
    paintings = {index: make_painting(frames[index], 40 - index) for index in (4, 9)}
    engine = make_plain_engine(keyframe_interval=2)
    results = list(engine.stylize_shot(frames, paintings=paintings))
    for index, image in paintings.items():
        np.testing.assert_array_equal(results[index].image, image)
    for index in (0, 6, 11):
        inside = results[index].image[22:42, 42 - index : 62 - index]
        assert (np.abs(inside.astype(int) - RED).max(axis=2) < 60).mean() > 0.9
    resumed = list(
        engine.stylize_shot(
            frames[5:], bounds=SegmentBounds(checkpoint=results[4].checkpoint), paintings=paintings
        )
    )
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results)[5:])


def test_frames_between_paintings_are_blended() -> None:
    frames = to_frames([PANORAMA[:, left : left + 96] for left in (0, 0, 1, 1, 1)])
    paintings = {0: np.full((*SIZE, 3), 40, np.uint8), 4: np.full((*SIZE, 3), 200, np.uint8)}
    stylized = stack_images(make_bare_engine().stylize_shot(frames, paintings=paintings))
    brightness = list(stylized[:, 8:-8, 8:-8].mean(axis=(1, 2, 3)))
    assert brightness == sorted(brightness)
    assert (brightness[0], brightness[4]) == (40, 200)
    assert 60 < brightness[2] < 180


@pytest.mark.slow
def test_image_keeps_16_bits_and_reports_every_step() -> None:
    steps: list[Step] = []
    settings = Settings.load(iterations=3, **SHALLOW)
    image = PANORAMA[:, :96].astype(np.uint16) * 257
    stylized = stylize_still(Engine([STYLE], settings), image, on_step=steps.append)
    assert stylized.dtype == np.uint16
    assert stylized.shape == image.shape
    fractions = [step.fraction for step in steps]
    assert fractions == sorted(fractions)
    assert fractions[-1] == pytest.approx(1)
    preview = steps[0].image
    assert preview is not None
    assert preview().dtype == np.uint8


def test_tiny_image_raises() -> None:
    with pytest.raises(UsageError, match="an image of 96×3 pixels is too small to stylize"):
        stylize_still(make_engine(), PANORAMA[:3, :96])


def test_style_layer_that_is_too_deep_for_the_image_raises() -> None:
    with pytest.raises(UsageError, match="relu5_1 is too deep for an image of 64×12 pixels"):
        stylize_still(make_bare_engine(style_layers=["relu5_1"]), PANORAMA[:12, :64])


@pytest.mark.slow
def test_keyframe_preserves_strokes_next_to_disocclusion() -> None:
    first, keyframe = stack_images(make_plain_engine().stylize_shot(panning(2, speed=8)))
    assert np.abs(keyframe[8:-8, 78:82] - first[8:-8, 86:90]).mean() < 4


@pytest.mark.slow
def test_interleaved_videos_match_sequential_results() -> None:
    """The videos differ in colour and motion, but share the cached style activations."""
    dark_pan = to_frames([random_blocks(7, (80, 96))[2 * t : 2 * t + 64] // 2 for t in range(5)])
    videos = panning(5, speed=4), dark_pan
    engine = make_engine(keyframe_interval=2)
    iterators = [engine.stylize_shot(frames) for frames in videos]
    pairs = [[measure_cost(next, results) for results in iterators] for _ in range(5)]
    engine = make_engine(keyframe_interval=2)
    for index, frames in enumerate(videos):
        interleaved, interleaved_costs = zip(*(pair[index] for pair in pairs), strict=True)
        results = engine.stylize_shot(frames)
        sequential, costs = zip(*(measure_cost(next, results) for _ in frames), strict=True)
        np.testing.assert_array_equal(stack_images(interleaved), stack_images(sequential))
        assert interleaved_costs == costs
        assert sum(costs[1:]) > 0  # both videos are still being optimised while they alternate
