"""Tests for the placement of keyframes, the end of a shot, and the threads that stylize it."""

import threading
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import cv2
import numpy as np
import pytest

from benchmarks.metrics import measure
from tests.helpers import (
    PANORAMA,
    RED,
    SIZE,
    make_bare_engine,
    make_engine,
    make_plain_engine,
    panning,
    random_blocks,
    stack_images,
    stylize_loop,
    to_frames,
)
from tests.scenes import Scene
from vidstyle.config.settings import Settings
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.warp import oversample
from vidstyle.shots.scan import scan_uncut
from vidstyle.temporal.driver import EndKeyframe, SegmentBounds
from vidstyle.temporal.intervals import END_BLEND_FRAMES
from vidstyle.types import Frame

BLACK = np.zeros((*SIZE, 3), np.uint8)


def keyframe_indices(frames: list[Frame], limit: int) -> list[int]:
    results = make_bare_engine(keyframe_interval=limit).stylize_shot(frames)
    return [result.frame.index for result in results if result.checkpoint is not None]


@pytest.mark.slow
def test_keyframes_of_a_calm_shot_are_as_far_apart_as_allowed() -> None:
    scene = Scene(size=SIZE, pan=(0.5, 0), zoom=1, turn=0, disc_radius=0)
    frames = to_frames([scene.frame(t) for t in range(23)])
    assert keyframe_indices(frames, limit=10) == [0, 10, 20, 22]


@pytest.mark.slow
def test_first_keyframe_is_the_first_clear_frame() -> None:
    """The shot fades in from white, where a keyframe would get no strokes to hand on."""
    weights = 0.1, 0.3, 0.6, 1, 1, 1
    images = [255 - (weight * PANORAMA[:, :96]).astype(np.uint8) for weight in weights]
    assert keyframe_indices(to_frames(images), limit=10) == [3, 5]


@pytest.mark.slow
def test_weight_of_the_previous_frame_lowers_the_warping_error() -> None:
    scene = Scene(size=SIZE)
    frames = to_frames([scene.frame(t) for t in range(8)])
    errors = []
    for weight in (0.1, 1, 10):
        results = make_plain_engine(temporal_weight=weight).stylize_shot(frames)
        errors.append(measure(frames, [result.image for result in results]).rms_errors[1] ** 2)
    assert errors[1] < 0.95 * errors[0]
    assert errors[2] < errors[1]


@pytest.mark.slow
def test_keyframe_after_an_interval_of_one_frame_leaves_a_fast_subject_out() -> None:
    images = [PANORAMA[:, :96].copy() for _ in range(2)]
    images[1][16:48, 32:64] = RED
    _, last = make_bare_engine().stylize_shot(to_frames(images))
    assert view_array(last.checkpoint.state.keyframe.validity)[24:40, 40:56].max() < 0.1


def stylize_towards_end(images: list[Any], interval: int = 24, **arguments: Any) -> Any:
    """Returns each frame's distance from an end keyframe, which shows the last of `images`.

    It is the mean absolute difference, relative to that of the first frame that is not black.
    """
    *frames, last = to_frames(images)
    target = 255 - last.image // 2
    engine = make_plain_engine(keyframe_interval=interval, iterations=1, patches=False)
    end = EndKeyframe(last, lambda: target, scan_uncut([last], Settings()))
    results = list(engine.stylize_shot(frames, bounds=SegmentBounds(end=end), **arguments))
    assert [result.frame.index for result in results] == list(range(len(frames)))
    distances = np.abs(stack_images(results) - target).mean(axis=(1, 2, 3))
    is_lit = np.array([frame.image.any() for frame in frames])
    assert not stack_images(results)[~is_lit].any()
    return distances[is_lit] / distances[is_lit][0]


def swaying(count: int) -> list[Any]:
    """Returns a smooth scene that moves back and forth by one pixel."""
    scene = cv2.GaussianBlur(PANORAMA, (0, 0), 3)
    return [scene[:, t % 2 : t % 2 + 96] for t in range(count)]


def assert_no_jump(distances: Any) -> None:
    """No step, including that to the end keyframe, may be much larger than in a linear blend."""
    steps = np.abs(np.diff([*distances, 0]))
    assert steps.max() < 1.5 / min(len(distances), END_BLEND_FRAMES)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("length", "interval"),
    [(1, 24), (2, 24), (5, 2), (12, 24), (13, 24), (14, 24), (18, 4), (26, 24), (2, 1), (15, 1)],
)
def test_last_frames_blend_into_the_end_keyframe(length: int, interval: int) -> None:
    assert_no_jump(stylize_towards_end(swaying(length + 1), interval))


@pytest.mark.slow
def test_repeated_frames_blend_into_the_end_keyframe() -> None:
    assert_no_jump(stylize_towards_end(swaying(1) * 9))


@pytest.mark.slow
@pytest.mark.parametrize("black", [[0], [0, 1, 2, 3, 4, 5, 6], [4], [6, 7]], ids=str)
def test_black_frames_stay_black_before_an_end_keyframe(black: list[int]) -> None:
    images = [BLACK if index in black else image for index, image in enumerate(swaying(9))]
    assert_no_jump(stylize_towards_end(images))


@pytest.mark.slow
@pytest.mark.parametrize("index", [0, 10])
def test_painting_blends_into_the_end_keyframe(index: int) -> None:
    images = swaying(17)
    distances = stylize_towards_end(images, paintings={index: images[index] // 2})
    assert distances[index] == pytest.approx(1, abs=0.05)
    assert_no_jump(distances[index:])


@pytest.mark.slow
def test_end_keyframe_of_another_shot_takes_the_letterbox_of_this_shot() -> None:
    *frames, last = to_frames([image.copy() for image in swaying(4)])
    for frame in frames:
        frame.image[:10] = frame.image[-10:] = 0
    target = 255 - last.image // 2
    end = EndKeyframe(last, lambda: target, scan_uncut([last], Settings()))
    images = stack_images(make_bare_engine().stylize_shot(frames, bounds=SegmentBounds(end=end)))
    first_distance, *_, last_distance = np.abs(images - target)[:, 10:-10].mean(axis=(1, 2, 3))
    assert last_distance < 0.6 * first_distance
    assert not images[:, :10].any()


@pytest.mark.slow
def test_black_end_keyframe_is_ignored() -> None:
    *frames, last = to_frames([*swaying(4), BLACK])
    end = EndKeyframe(last, lambda: BLACK, scan_uncut([last], Settings()))
    results = make_bare_engine().stylize_shot(frames, bounds=SegmentBounds(end=end))
    expected = make_bare_engine().stylize_shot(frames)
    np.testing.assert_array_equal(stack_images(results), stack_images(expected))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern", "interval"),
    [("x", 1), ("xx", 24), (".", 24), (".xx", 1), ("xx.", 24), ("ux", 24), ("xxu", 1)],
)
def test_short_loop_keeps_its_black_frames_and_paintings(pattern: str, interval: int) -> None:
    """In a pattern, `.` is a black frame and `u` a user keyframe."""
    shot = zip(pattern, swaying(len(pattern)), strict=True)
    frames = to_frames([BLACK if kind == "." else image for kind, image in shot])
    painted = {
        index: 255 - frames[index].image for index, kind in enumerate(pattern) if kind == "u"
    }
    engine = make_bare_engine(keyframe_interval=interval, frame_iterations=2)
    images = stack_images(stylize_loop(engine, frames, paintings=painted))
    assert [image.any() for image in images] == [kind != "." for kind in pattern]
    for index, image in painted.items():
        np.testing.assert_array_equal(images[index], image)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("size", "interval"),
    [((4, 4), 1), ((4, 4), 3), ((5, 7), 3), ((16, 400), 1), ((400, 16), 3), ((4, 800), 3)],
    ids=str,
)
def test_tiny_and_thin_frames_are_stylized(size: tuple[int, int], interval: int) -> None:
    """Unrelated frames need new strokes."""
    frames = to_frames([random_blocks(seed, size, 2) for seed in range(4)])
    results = make_engine(keyframe_interval=interval).stylize_shot(frames)
    assert stack_images(results).shape == (4, *size, 3)


def set_thread_count(monkeypatch: pytest.MonkeyPatch, threads: int) -> None:
    monkeypatch.setattr("vidstyle.concurrency.count_cores", lambda: threads)


@pytest.mark.slow
def test_frames_do_not_depend_on_the_number_of_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene(size=SIZE, pan=(4, 0), disc_step=(5, 1))
    frames = to_frames([scene.frame(t) for t in range(13)])
    videos = []
    for threads in (1, 4):
        set_thread_count(monkeypatch, threads)
        videos.append(stack_images(make_engine(keyframe_interval=3).stylize_shot(frames)))
    np.testing.assert_array_equal(*videos)


@pytest.mark.slow
def test_no_thread_outlives_an_abandoned_video(monkeypatch: pytest.MonkeyPatch) -> None:
    set_thread_count(monkeypatch, 3)
    before = set(threading.enumerate())
    results: Any = make_engine(keyframe_interval=2).stylize_shot(panning(30))
    next(results)
    results.close()
    assert set(threading.enumerate()) <= before


@pytest.mark.slow
@pytest.mark.parametrize("failing", ["decoder", "optimizer"])
def test_error_reaches_the_caller_and_ends_all_threads(
    failing: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise OSError(failing)

    def decode() -> Iterator[Frame]:
        yield from panning(30)
        fail()

    scan = scan_uncut(panning(30), Settings())
    if failing == "optimizer":
        monkeypatch.setattr("vidstyle.nst.objective.Objective.__call__", fail)
    before = set(threading.enumerate())
    with pytest.raises(OSError, match=failing) as caught:
        list(make_engine(keyframe_interval=8).stylize_shot(decode(), scan))
    assert caught.tb is not None  # it keeps the generators alive, as a notebook does
    assert set(threading.enumerate()) <= before


@pytest.mark.slow
@pytest.mark.parametrize("width", [16383, 16384])
def test_keyframes_are_warped_on_both_sides_of_half_of_opencvs_size_limit(width):
    strip = np.tile(PANORAMA[:16, :96], (1, 172, 1))
    images = [strip[:, 8 * t : 8 * t + width] for t in range(3)]
    engine = make_bare_engine(keyframe_interval=3)
    assert stack_images(engine.stylize_shot(to_frames(images))).shape == (3, 16, width, 3)


@pytest.mark.slow
def test_each_keyframe_is_oversampled_once_for_both_of_its_intervals():
    with patch("vidstyle.temporal.canvas.oversample", wraps=oversample) as spy:
        stack_images(make_bare_engine(keyframe_interval=2).stylize_shot(panning(5)))
    assert spy.call_count == 3
