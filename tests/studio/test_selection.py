"""Tests of the studio's object selection."""

import gc
import time
from dataclasses import replace

import numpy as np
import pytest

pytest.importorskip("gradio")

from tests.clips import make_clip
from tests.pipeline.helpers import make_style, read_stack
from tests.scenes import Scene
from vidstyle.config.sections import SourceSettings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import open_source
from vidstyle.studio.selection import Selection
from vidstyle.studio.session import Studio
from vidstyle.tracking.segment import iou
from vidstyle.tracking.track import Tracker

pytestmark = pytest.mark.slow

BACKGROUND = Scene(size=(120, 200), disc_radius=0).frame(0)


def square(left, t):
    """Returns the mask of a square that moves to the right."""
    mask = np.zeros((120, 200), np.bool_)
    mask[40:80, left + 3 * t : left + 3 * t + 50] = True
    return mask


def click(left, t):
    return [[(left + 3 * t + 25) / 200, 60 / 200]]


def open_squares(directory, blue_left):
    """Returns an empty selection of three frames with a red square at 30 and a blue one."""
    images = [BACKGROUND.copy() for _ in range(3)]
    for t, image in enumerate(images):
        image[square(30, t)] = 200, 60, 40
        image[square(blue_left, t)] = 40, 60, 200
    clip = make_clip(directory / "clip.mkv", images, codec="ffv1", pix_fmt="bgr0")
    return Selection(open_source(clip, SourceSettings()))


def tracked_masks(selection):
    list(selection.track(range(3)))
    return read_stack(selection.directory)[..., 0] > 127


def test_objects_selected_in_different_frames_are_tracked_in_both_directions(tmp_path, sam):
    red = open_squares(tmp_path, 130).with_stroke(0, click(30, 0), "auto")
    both = replace(red, starts_object=True).with_stroke(2, click(130, 2), "auto")
    for t, mask in enumerate(tracked_masks(both)):
        assert iou(mask, square(30, t) | square(130, t)) > 0.9


def test_correction_adds_or_removes_a_part_from_its_frame_on(tmp_path, sam):
    whole = open_squares(tmp_path, 80).with_stroke(0, click(30, 0), "auto")
    assert iou(whole.mask(0) > 0.5, square(30, 0) | square(80, 0)) > 0.9
    red = whole.with_stroke(0, click(80, 0), "auto")
    with pytest.raises(UsageError, match="tracking has not reached this frame"):
        red.with_stroke(1, click(80, 1), "auto")
    list(red.track(range(1, 2)))
    both = red.with_stroke(1, click(80, 1), "auto")
    masks = tracked_masks(both)
    assert iou(masks[0], square(30, 0)) > 0.9
    assert iou(masks[2], square(30, 2) | square(80, 2)) > 0.9
    removed = both.with_stroke(2, click(80, 2), "auto")
    assert iou(removed.mask(2) > 0.5, square(30, 2)) > 0.9
    removed = both.with_stroke(1, click(80, 1), "auto")  # contradicts the earlier click
    assert iou(removed.mask(1) > 0.5, square(30, 1)) > 0.9


def test_tracking_restarts_after_an_error(tmp_path, sam, monkeypatch):
    red = open_squares(tmp_path, 130).with_stroke(0, click(30, 0), "auto")
    with monkeypatch.context() as patch:
        patch.setattr("vidstyle.tracking.track.Tracker", lambda *_: bytearray(2**60))
        with pytest.raises(MemoryError):
            list(red.track(range(3)))
    assert iou(tracked_masks(red)[2], square(30, 2)) > 0.9


def test_undo_history_holds_no_tracker(tmp_path, sam):
    def count_trackers():
        gc.collect()
        return sum(type(item) is Tracker for item in gc.get_objects())

    before = count_trackers()
    red = open_squares(tmp_path, 130).with_stroke(0, click(30, 0), "auto")
    list(red.track(range(1, 2)))
    both = red.with_stroke(1, click(130, 1), "auto")
    assert count_trackers() <= before
    assert iou(tracked_masks(both.previous)[2], square(30, 2)) > 0.9


@pytest.fixture
def tracked(monkeypatch):
    """Replaces SAM 2, and returns the indices of the frames that are tracked, in order."""
    indices = []

    def track_shot(frames, *_):
        for frame in frames:
            indices.append(frame.index)
            time.sleep(0.02)
            yield frame, square(30, 0)

    monkeypatch.setattr("vidstyle.pipeline.workspace.mask_directory.track_shot", track_shot)
    monkeypatch.setattr("vidstyle.studio.selection.segment", lambda *_: square(30, 0))
    monkeypatch.setattr("vidstyle.studio.selection.load_model", lambda _: None)
    return indices


def write_take(directory, count):
    return make_clip(
        directory / "take.mp4", [Scene(size=(120, 200)).frame(t / 4) for t in range(count)]
    )


def test_object_is_tracked_only_as_far_as_the_range_needs(tmp_path, tracked):
    selection = Selection(open_source(write_take(tmp_path, 20))).with_stroke(
        10, click(30, 0), "cpu"
    )
    list(selection.track(range(6, 9)))
    assert tracked == [10, 9, 8, 7, 6]
    assert selection.estimate_seconds(range(6, 9)) == 0
    assert selection.estimate_seconds(range(6, 20)) >= 9 * 0.02
    selection.fill_directory()
    list(selection.track(range(5, 12)))
    assert tracked[5:] == [10, 11, 5]
    is_selected = read_stack(selection.directory).any(axis=(1, 2, 3))
    assert np.flatnonzero(is_selected).tolist() == [*range(5, 12)]


def test_stop_ends_the_tracking_and_the_estimate_counts_it(tmp_path, tracked):
    studio = Studio([make_style(tmp_path / "style.png")])
    studio.open(str(write_take(tmp_path, 150)))
    studio.update(frame=0, preset="draft")
    studio.future.result()
    without_tracking = studio.estimate_seconds()
    studio.add_stroke(click(30, 0))
    studio.start()
    while len(tracked) < 8:
        time.sleep(0.01)
    studio.stop()
    studio.future.result()
    assert len(tracked) < 20
    studio.preview = next(iter(studio.previews.values()))  # the same sample as before the click
    assert studio.estimate_seconds() > without_tracking + 130 * 0.02
