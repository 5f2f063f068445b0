"""Tests for what the frames between keyframes look like."""

import cv2
import numpy as np
import pytest

from benchmarks.metrics import measure
from benchmarks.styles import SAMPLES
from tests.arrays import call_on_arrays
from tests.costs import find_renewed_pixels, measure_costs
from tests.helpers import (
    PANORAMA,
    SHALLOW,
    changing_square,
    make_engine,
    make_plain_engine,
    panning,
    random_blocks,
    stack_images,
    to_frames,
)
from tests.pipeline.helpers import FAST_KEYWORDS
from tests.scenes import Scene
from vidstyle import Stylizer
from vidstyle.flow.occlusion import select_flow
from vidstyle.ops.contours import smooth_along_contours
from vidstyle.ops.warp import fit_camera_motion
from vidstyle.temporal import propagation


@pytest.mark.slow
def test_video_flickers_much_less_than_independent_frames() -> None:
    scene = Scene(size=(64, 96), pan=(0.7, -0.3), disc_radius=0)
    frames = to_frames([scene.frame(t) for t in range(12)])
    video, independent = (
        measure(
            frames, [result.image for result in make_plain_engine(**temporal).stylize_shot(frames)]
        )
        for temporal in ({"keyframe_interval": 5}, {"temporal_weight": 0})
    )
    assert video.normalized_error(1) < 0.3 * independent.normalized_error(1)
    assert video.normalized_error(10) < 0.3 * independent.normalized_error(10)


@pytest.mark.slow
def test_frames_between_keyframes_are_as_sharp_as_the_keyframes() -> None:
    """A pan of half a pixel per frame is the worst case for interpolation."""
    scene = Scene(size=(64, 96), pan=(0.5, 0), zoom=1, turn=0, disc_radius=0)
    frames = to_frames([scene.frame(t) for t in range(7)])
    images = stack_images(make_engine().stylize_shot(frames))
    detail = np.diff(images[:, 8:-8, 8:-8], axis=2).std(axis=(1, 2, 3))
    assert detail / detail[0] == pytest.approx(1, abs=0.11)


@pytest.mark.slow
def test_strokes_do_not_jitter_under_image_noise() -> None:
    """A noisy pan by whole pixels. Noise in the flow would move the strokes."""
    scene = Scene(size=(64, 96), pan=(2, 0), zoom=1, turn=0, disc_radius=0)
    noise = np.random.default_rng(0).normal(0, 4, (6, 64, 96, 3))
    noisy = (np.stack([scene.frame(t) for t in range(6)]) + noise).clip(0, 255).astype(np.uint8)
    frames = to_frames(list(noisy))
    jitters = []
    for estimator in (None, lambda current, reference: scene.flow(current.index, reference.index)):
        engine = make_engine()
        if estimator:
            engine.flow_estimator = engine.flow_estimator._replace(estimate=estimator)
        images = stack_images(engine.stylize_shot(frames))
        jitters.append(np.abs(images[1:, 8:-8, 8:-18] - images[:-1, 8:-8, 10:-16]).mean())
    estimated, exact = jitters
    assert estimated < exact + 0.85
    assert estimated < 2.5  # the input changes by 4.5


@pytest.mark.slow
def test_snow_has_the_same_contrast_on_and_between_keyframes() -> None:
    wall = cv2.GaussianBlur(PANORAMA[:, :96], (0, 0), 2) // 2 + 30
    snow = np.zeros((9, 64, 96), np.uint8)
    rng = np.random.default_rng(0)
    for flakes in snow[1:]:
        for y, x in rng.integers(2, (60, 92), (10, 2)):
            flakes[y : y + 2, x : x + 2] = 1
    frames = to_frames([wall + 70 * flakes[..., None] for flakes in snow])
    results = list(make_plain_engine(keyframe_interval=4).stylize_shot(frames))
    assert [bool(result.checkpoint) for result in results[1:]] == 2 * [False, False, False, True]
    images = stack_images(results)
    contrasts = np.array([(images[t] - images[0])[snow[t] > 0].mean() for t in range(1, 9)])
    assert contrasts.min() > 20
    on_keyframes = contrasts[3::4].mean()
    assert np.delete(contrasts, [3, 7]).mean() == pytest.approx(on_keyframes, rel=0.15)


@pytest.mark.slow
def test_static_background_is_constant_while_an_object_passes() -> None:
    images = [random_blocks(0, (96, 128), 16) for _ in range(9)]
    for index, image in enumerate(images[1:]):
        image[4:24, 14 * index : 14 * index + 20] = 240, 240, 20
    engine = make_plain_engine(keyframe_interval=4)
    stylized = stack_images(engine.stylize_shot(to_frames(images)))
    assert np.abs(stylized[3] - stylized[0])[4:24, 28:48].mean() > 20
    assert (stylized[:, 56:] == stylized[0, 56:]).all()


@pytest.mark.slow
def test_16_bit_video_keeps_its_precision_between_keyframes() -> None:
    frames = to_frames([PANORAMA[:, t : t + 96].astype(np.uint16) * 257 for t in range(4)])
    for result in make_engine().stylize_shot(frames):
        assert result.image.dtype == np.uint16
        assert len(np.unique(result.image)) > 2**12


@pytest.mark.slow
def test_text_is_legible_in_the_frame_in_which_it_changes_at_five_times_the_working_size() -> None:
    wall = cv2.GaussianBlur(random_blocks(0, (160, 320), 32), (0, 0), 8) // 3 + 40
    images = [wall.copy() for _ in range(6)]
    for image, text in zip(images, 2 * ["see you Monday"] + 4 * ["not until Friday"], strict=True):
        cv2.putText(image, text, (90, 140), cv2.FONT_HERSHEY_SIMPLEX, 0.6, (255, 255, 255))
    images[4][:2, :2] = 255  # so that the last frames are no repetitions
    engine = make_engine(working_size=64)
    results, renewed = find_renewed_pixels(engine.stylize_shot(to_frames(images)))
    stylized = stack_images(results)

    def similarity(image: np.ndarray, other: np.ndarray) -> float:
        edges = [np.diff(one[124:146, 90:230].mean(axis=2)).ravel() for one in (image, other)]
        return np.corrcoef(edges)[0, 1]

    for index, image in enumerate(stylized):
        assert similarity(image, images[index]) > 0.7
        assert similarity(image, images[5 if index < 2 else 0]) < similarity(*images[1:3]) + 0.2
    assert renewed[5][25:29, 20:44].mean() > 0.8
    assert (stylized[:, 48:80] == stylized[0, 48:80]).all()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("color", "preset", "is_rebuilt"),
    [
        ((40, 50, 90), "balanced", True),
        ((40, 50, 90), "draft", False),
        ((215, 160, 130), "balanced", False),
    ],
    ids=["jacket", "jacket in a draft", "skin"],
)
def test_flat_new_pixels_get_large_strokes(color, preset, is_rebuilt, monkeypatch) -> None:
    """The subject appears in one frame between two keyframes."""
    images = [random_blocks(0, (96, 128), 16) // 2 for _ in range(3)]
    folds = cv2.GaussianBlur(random_blocks(2, (64, 64), 4)[..., 0], (0, 0), 1.5) / 255
    images[1][16:80, 32:96] = (0.8 + 0.4 * folds[..., None]) * color
    stylizer = Stylizer(SAMPLES / "style.jpg", preset=preset, **FAST_KEYWORDS)

    def measure_coarse_detail() -> float:
        grey = [*stylizer.video(images)][1].mean(axis=2)
        band = cv2.GaussianBlur(grey, (0, 0), 1) - cv2.GaussianBlur(grey, (0, 0), 3)
        return band[28:68, 44:84].std()

    detail = measure_coarse_detail()
    monkeypatch.setattr(
        "vidstyle.nst.frame_stylizer.FrameStylizer._find_large_strokes",
        lambda _self, _level, inputs: 0 * inputs.content,
    )
    assert (detail > 1.15 * measure_coarse_detail()) == is_rebuilt


@pytest.mark.slow
def test_every_changed_frame_is_optimized_under_the_three_losses() -> None:
    steps = []
    stylizer = Stylizer(PANORAMA, iterations=1, working_size=64, **SHALLOW)
    list(stylizer.video(changing_square(40), on_step=steps.append))
    for index in (1, 2, 3):
        *_, step = (step for step in steps if step.frame == index)
        assert min(step.losses[name] for name in ("content", "style", "temporal")) > 1e-4


@pytest.mark.slow
def test_cost_of_a_frame_follows_its_changed_area() -> None:
    engine = make_plain_engine()
    videos = (engine.stylize_shot(to_frames(changing_square(side))) for side in (24, 80))
    small, large = (costs[2] for _, costs in map(measure_costs, videos))
    assert 0 < small < 0.3 * large


def test_camera_motion_replaces_a_flow_that_an_object_has_dragged() -> None:
    scene = np.dstack([PANORAMA, PANORAMA[..., 0]]).astype(np.float32)
    flow = np.full((64, 96, 2), (3, 0), np.float32)
    flow[20:44, 30:54] = -9, 6
    camera = fit_camera_motion(flow)
    selected, _ = call_on_arrays(select_flow, scene[:, 3:99], scene[:, :96], flow, camera)
    assert np.abs(selected - (3, 0)).max() < 0.1


def test_contour_smoothing_removes_crust_and_keeps_the_edge() -> None:
    content = np.full((64, 32, 3), 0.3, np.float32)
    content[:, 16:] = 0.7
    crust = np.random.default_rng(0).normal(0, 0.05, content.shape).astype(np.float32)
    edge = call_on_arrays(smooth_along_contours, content + crust, content)[:, 15:17]
    assert np.diff(edge, axis=0).std() < 0.5 * np.diff(crust, axis=0).std()
    assert np.diff(edge, axis=1).mean() > 0.38


def test_previous_frame_is_part_of_the_warm_start(monkeypatch):
    """A mark that only one frame gets must show, fainter, at its warped place in the next frame."""
    frames, stylize_frame = panning(4), propagation.stylize_frame

    def add_mark(frame, *arguments):
        result = stylize_frame(frame, *arguments)
        if frame.analysis.source.index == 1:
            result[0].pixels[0, :3, 24:40, 40:56] = 255
        return result

    engine = make_plain_engine(iterations=1, frame_iterations=0)
    plain = stack_images(engine.stylize_shot(frames))
    monkeypatch.setattr(propagation, "stylize_frame", add_mark)
    marked = stack_images(engine.stylize_shot(frames))
    first, second = ((marked - plain)[t, 26:38, 44 - 2 * t : 56 - 2 * t].mean() for t in (1, 2))
    assert 0.25 * first < second < 0.6 * first
    # The last columns are new pixels, whose patch search sees the whole tile, with the mark.
    assert np.abs(marked - plain)[2, :, 60:88].max() == 0
