"""Tests of the long-term temporal loss of the method without keyframes."""

from itertools import permutations
from unittest.mock import patch

import cv2
import numpy as np
import pytest
import torch

from tests.helpers import (
    NO_SUBJECTS,
    PANORAMA,
    RED,
    STYLE,
    make_bare_engine,
    make_plain_engine,
    panning,
    stack_images,
    to_frames,
)
from tests.pipeline.helpers import fast_keywords, read_stack, write_png
from vidstyle import Stylizer, UsageError, blocks, stylize
from vidstyle.config.settings import Settings
from vidstyle.ops.convert import map_tensors
from vidstyle.ops.dispatch import view_array
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.temporal.driver import Checkpoint, SegmentBounds
from vidstyle.temporal.frame_optimizer import FrameOptimizer

RUDER = fast_keywords(preset="ruder", model="vgg16", iterations=20, keyframe_iterations=10)
HIDDEN = np.s_[24:40, 36:56]
"""A region of the first frame that the card of `film` hides."""


def film(*positions, covered=()):
    """Returns a pan through the given offsets, with a card in the frames of `covered`."""
    images = [PANORAMA[:, x : x + 96].copy() for x in positions]
    for index in covered:
        images[index][18:46, 28:60] = RED
    return images


def measure_change(video, pan_px):
    """Returns the difference of the hidden background between the first and the last frame."""
    first, *_, last = np.float32([*video])
    return np.abs(np.roll(last, pan_px, axis=1) - first)[HIDDEN].mean()


def record_calls(images, paintings=None, **settings):
    """Returns the warm start and the temporal targets of each optimised frame after the first."""
    engine = make_bare_engine(keyframe_interval=1, refine=False, **settings)
    optimize = FrameOptimizer.optimize
    with patch.object(FrameOptimizer, "optimize", autospec=True, side_effect=optimize) as spy:
        stack_images(engine.stylize_shot(to_frames(images), paintings=paintings))
    starts = [map_tensors(view_array, call.args[3]) for call in spy.call_args_list]
    return [(start.image, start.targets) for start in starts]


def test_weights_follow_equation_10():
    masks = torch.tensor([[1, 0, 0, 0.25, 0.5, 0], [1, 1, 0, 0.5, 0.25, 0], [1, 1, 1, 1, 0.5, 0]])
    expected = [[1, 0, 0, 0.25, 0.5, 0], [0, 1, 0, 0.25, 0, 0], [0, 0, 1, 0.25, 0, 0]]
    assert blocks.long_term_weights(masks.view(3, 2, 1, 1, 3)).view(3, 6).tolist() == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("positions", "mask"),
    [((0, 1, 2, 3), ()), ((0, 1, 1, 3), ()), ((0, 1, 2, 3), np.indices((64, 96))[1] < 80)],
    ids=["pan", "repeated frame", "mask"],
)
def test_strokes_return_if_a_distance_reaches_back_before_the_occlusion(positions, mask):
    images = film(*positions, covered=[1, 2])
    without, too_short, enough = (
        measure_change(Stylizer(STYLE, **RUDER, long_term_frames=js).video(images, mask=mask), 3)
        for js in ([], [1, 2], [1, 3])
    )
    assert enough < 0.4 * without
    assert too_short > 0.8 * without


@pytest.mark.slow
def test_warm_start_is_the_previous_frame_and_the_nearest_target_counts():
    images = film(0, 1, 2, covered=[1])
    short_start, _ = record_calls(images)[-1]
    start, (near, far) = record_calls(images, long_term_frames=[2, 9, 2])[-1]
    np.testing.assert_array_equal(start, short_start)
    assert (near.weights[32, 44], far.weights[32, 44]) == pytest.approx((0, 1))
    assert (near.weights[6, 10], far.weights[6, 10]) == pytest.approx((1, 0))


@pytest.mark.slow
def test_frames_before_a_painted_keyframe_are_no_targets():
    images = film(*range(5))
    calls = record_calls(images, {2: 255 - images[2]}, long_term_frames=[2])
    assert [len(targets) for _, targets in calls[-2:]] == [1, 2]


@pytest.mark.slow
def test_frames_before_a_cut_are_no_targets():
    images = film(0, 1, 2, 3, covered=[2])
    keywords = fast_keywords(keyframe_interval=1, refine=False, cuts="2f", **NO_SUBJECTS)
    short, long = (
        [*Stylizer(STYLE, **keywords, long_term_frames=js).video(images)] for js in ([], [2, 3])
    )
    np.testing.assert_array_equal(short, long)


@pytest.mark.slow
def test_checkpoints_are_bounded_and_resume_exactly():
    frames = to_frames(film(0, 1, 2, 3, 3, 5, 6, covered=[3, 4]))
    engine = make_plain_engine(keyframe_interval=1, refine=False, long_term_frames=[1, 3])
    results = [*engine.stylize_shot(frames, runs_ahead=True)]
    assert [len(result.checkpoint.state.history) for result in results] == [1, 2, 3, 3, 3, 3, 3]
    arrays = {name: np.array(value) for name, value in to_arrays(results[4].checkpoint).items()}
    checkpoint = from_arrays(Checkpoint, arrays)
    resumed = engine.stylize_shot(
        frames[5:], bounds=SegmentBounds(checkpoint=checkpoint, shot_frames=frames)
    )
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results[5:]))


@pytest.fixture
def job(tmp_path):
    """Returns the paths and keywords of a job on four frames, with the flow between all of them."""
    (tmp_path / "frames").mkdir()
    for index, image in enumerate(film(0, 0, 1, 2, 3, covered=[2, 3])):
        write_png(tmp_path / "frames" / f"{index}.png", image)
    for first, second in permutations(range(1, 5), 2):
        name = f"{'backward' if second < first else 'forward'}_{first}_{second}.flo"
        flow = np.full((64, 96, 2), (first - second, 0), np.float32)
        cv2.writeOpticalFlow(str(tmp_path / name), flow)
    paths = tmp_path / "frames", write_png(tmp_path / "style.png", STYLE), f"{tmp_path}/out/"
    return paths, RUDER | {"flow": tmp_path, "long_term_frames": [3]}


@pytest.mark.slow
def test_long_term_flow_is_read_from_files(job, tmp_path):
    paths, keywords = job
    exact = measure_change(read_stack(stylize(*paths, start="1f", **keywords)), 3)
    cv2.writeOpticalFlow(str(tmp_path / "forward_1_4.flo"), np.ones((64, 96, 2), np.float32))
    output = stylize(*paths, start="1f", overwrite=True, **keywords)
    assert exact < 0.4 * measure_change(read_stack(output), 3)


@pytest.mark.parametrize("name", ["backward_4_1.flo", "forward_1_4.flo", "forward_3_4.flo"])
def test_missing_flow_file_is_named_before_any_frame_is_stylized(name, job, tmp_path, monkeypatch):
    paths, keywords = job
    (tmp_path / name).unlink()
    monkeypatch.delattr(FrameOptimizer, "stylize")
    with pytest.raises(UsageError, match=f"lacks {name}"):
        stylize(*paths, start="1f", **keywords)
    with pytest.raises(UsageError, match=f"lacks {name}"):
        Stylizer(STYLE, **keywords).video(film(0, 1, 2, 3))


@pytest.mark.parametrize("distance", [0, -1, 101, 1.5, "1,10"])
def test_bad_distance_gets_one_line(distance):
    assert Settings.load(long_term_frames=[1, 100])
    with pytest.raises(UsageError, match=r"^--long-term-frames: .*\Z"):
        Settings.load(long_term_frames=[1, distance])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("interval", "refine", "is_ignored"), [(1, False, False), (1, True, True), (2, False, True)]
)
def test_setting_is_ignored_with_keyframes(interval, refine, is_ignored, caplog):
    keywords = fast_keywords(keyframe_interval=interval, refine=refine, long_term_frames=[2])
    keywords |= NO_SUBJECTS
    next(Stylizer(STYLE, **keywords).video(frame.image for frame in panning(2)))
    warning = "ignoring --long-term-frames: remove it, or use --preset ruder"
    assert (warning in caplog.messages) == is_ignored
