"""The default optimises all that is new or has moved, under the temporal loss, without jumps."""

from functools import cache
from unittest.mock import patch

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.helpers import (
    NO_SUBJECTS,
    SHALLOW,
    make_bare_engine,
    make_plain_engine,
    stack_images,
    stylize_loop,
    to_frames,
)
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.nst import style_bank
from vidstyle.nst.terms import TERMS
from vidstyle.ops.dispatch import view_array, view_tensor
from vidstyle.ops.resize import resize
from vidstyle.shots.scan import scan_uncut
from vidstyle.temporal.driver import EndKeyframe, SegmentBounds
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.warm_start import Reference, measure_support

PHOTO = resize(read_style(SAMPLES / "photo.jpg"), (96, 144))[32:]
STYLE = read_style(SAMPLES / "styles" / "linocut.jpg")


@pytest.fixture(scope="module")
def get_engine():
    """Returns the engine for a keyframe interval. The frames' steps are those of the default."""

    @cache
    def get(interval, **keywords):
        keywords |= NO_SUBJECTS | SHALLOW
        return Engine([STYLE], Settings.load(keyframe_interval=interval, **keywords))

    return get


def film_pan(lefts):
    return to_frames([PHOTO[:, left : left + 96] for left in lefts])


def crop_common_part(video, lefts):
    """Returns the part of the photo that all frames of a pan show, without the frames' borders."""
    spans = [slice(max(lefts) - left + 10, 86 - left) for left in lefts]
    return np.stack([image[:, span] for image, span in zip(video, spans, strict=True)])


def measure_changes(video, lefts):
    """Returns the change from each frame of a pan to the next, in grey levels after alignment."""
    return np.abs(np.diff(crop_common_part(video, lefts), axis=0)).mean(axis=(1, 2, 3))


def test_temporal_loss_lowers_the_warping_error_of_the_default(monkeypatch):
    engine, lefts, errors = Engine([STYLE], Settings()), range(3), []
    for build_term in TERMS["temporal"], lambda tile: None:
        monkeypatch.setitem(TERMS, "temporal", build_term)
        video = stack_images(engine.stylize_shot(film_pan(lefts)))
        errors.append(measure_changes(video, lefts).mean())
    whole, ablated = errors
    assert whole < 0.5 * ablated


@pytest.mark.slow
def test_steps_change_the_pixels_that_a_pan_moves(get_engine):
    lefts = range(0, 8, 2)
    plain, stepless = (
        crop_common_part(stack_images(engine.stylize_shot(film_pan(lefts))), lefts)
        for engine in (get_engine(24), get_engine(24, frame_iterations=0))
    )
    change = np.abs(plain - stepless)
    assert not change[0].any()
    assert change[1:].any(axis=3).mean(axis=(1, 2)).min() > 0.55
    assert change[1:].mean() > 0.8


@pytest.mark.parametrize(
    ("interval", "rests"), [(24, True), pytest.param(1, False, marks=pytest.mark.slow)]
)
def test_resting_pixels_get_steps_only_with_a_keyframe_interval_of_one(interval, rests):
    images = [PHOTO.copy() for _ in range(4)]
    for index, image in enumerate(images):
        image[20:44, 30 + 2 * index : 50 + 2 * index] = PHOTO[:24, 60:80, ::-1]
    engine = make_plain_engine(STYLE, keyframe_interval=interval, iterations=1)
    video = stack_images(engine.stylize_shot(to_frames(images)))
    assert (video[:, :, 90:] == video[0, :, 90:]).all() == rests


@pytest.mark.parametrize("interval", [24, pytest.param(1, marks=pytest.mark.slow)])
def test_paint_gets_no_steps(interval):
    lefts = range(0, 8, 2)
    frames = film_pan(lefts)
    paintings = {0: frames[0].image // 2 + np.uint8([120, 0, 90])}
    engine = make_plain_engine(STYLE, keyframe_interval=interval, keyframe_iterations=3)
    results = engine.stylize_shot(frames, paintings=paintings)
    video = crop_common_part(stack_images(results), lefts)
    assert np.abs(video - video[0]).mean() < 1


@pytest.mark.slow
@pytest.mark.parametrize("interval", [24, 1])
def test_steps_begin_after_frame_0_without_a_jump_and_do_not_add_up(get_engine, interval):
    lefts = range(24)
    results = get_engine(interval).stylize_shot(film_pan(lefts))
    video = stack_images(results)
    assert measure_changes(video, lefts).max() < 1.5
    common = crop_common_part(video, lefts)
    early, late = (np.abs(common[index] - common[0]).mean() for index in (8, 20))
    assert late < 1.3 * early


@pytest.mark.slow
@pytest.mark.parametrize("interval", [24, 1])
def test_loop_ends_without_a_jump(get_engine, interval):
    """The first frame, which follows the last frame, has had no steps after a warm start."""
    lefts = [*range(10), *range(10, 0, -1)]
    video = stack_images(stylize_loop(get_engine(interval), film_pan(lefts)))
    changes = measure_changes([*video, video[0]], [*lefts, 0])
    assert changes.max() < 1.5
    assert changes[-1] < 0.5 * changes[0]


@pytest.mark.slow
def test_new_pixels_of_ruders_loop_get_no_specks():
    style = read_style(SAMPLES / "style.jpg")
    engine = Engine([style], Settings.load("ruder", model="vgg16", iterations=20))
    wall = np.full((64, 96, 3), 90, np.uint8)
    images = [cv2.circle(wall.copy(), (x, 32), 14, (220, 200, 180), -1) for x in (20, 45, 70, 20)]
    video = np.uint8(stack_images(stylize_loop(engine, to_frames(images))))
    specks = [(np.abs(image - cv2.medianBlur(image, 3).astype(int)) > 60).sum() for image in video]
    assert max(specks) < specks[0] + 20


@pytest.mark.slow
def test_segments_join_without_a_jump(get_engine):
    """The second segment has strokes of its own, into which the first segment fades."""
    lefts, seam = range(24), 20
    frames, engine = film_pan(lefts), get_engine(24)
    scan = scan_uncut(frames, engine.settings)
    second = [*engine.stylize_shot(frames[seam:], scan, bounds=SegmentBounds(shot_frames=frames))]
    end = EndKeyframe(frames[seam], lambda: second[0].image, scan)
    first = engine.stylize_shot(frames[:seam], scan, bounds=SegmentBounds(end=end))
    changes = measure_changes(stack_images([*first, *second]), lefts)
    assert changes[seam - 1] < 1.2 * np.median(changes[seam - 10 : seam - 1])
    assert changes.max() < 3.5


@pytest.mark.slow
def test_weak_grey_style_does_not_drain_the_colours_frame_by_frame():
    lefts = range(6)
    engine = make_plain_engine(STYLE[..., [1, 1, 1]], style_weight=0.4)
    video = crop_common_part(stack_images(engine.stylize_shot(film_pan(lefts))), lefts)
    chroma = video.std(axis=3).mean(axis=(1, 2))
    assert chroma[-1] == pytest.approx(chroma[0], rel=0.05)


@pytest.mark.slow
def test_keyframe_interval_of_one_searches_for_people_only_in_keyframes():
    method = FrameOptimizer.find_people
    with patch.object(FrameOptimizer, "find_people", autospec=True, side_effect=method) as spy:
        stack_images(make_bare_engine(keyframe_interval=1).stylize_shot(film_pan(range(5))))
    assert [call.args[1].analysis.source.index for call in spy.call_args_list] == [0, 4]


@pytest.mark.slow
@pytest.mark.parametrize(("interval", "prunes"), [(24, True), (1, False)])
def test_full_width_holds_for_the_steps_on_all_pixels(interval, prunes):
    engine = make_plain_engine(keyframe_interval=interval, network_width="full")
    with patch.object(style_bank, "prune", wraps=style_bank.prune) as prune:
        stack_images(engine.stylize_shot(film_pan(range(3))))
    assert prune.called == prunes


def test_pixels_that_no_keyframe_shows_have_no_support():
    keyframe = Reference(None, view_tensor(np.float32([[1, 0.7, 0, 1]])), None, weight=1.5)
    previous = Reference(None, view_tensor(np.float32([[1, 0.7, 1, 0]])), None, weight=1)
    support = view_array(measure_support([keyframe], [keyframe, previous]))
    assert support[0] == pytest.approx([1, 1, 0, 1], abs=1e-4)
