"""Tests of the studio's object selection."""

import gc
from dataclasses import replace

import numpy as np
import pytest

pytest.importorskip("gradio")

from tests.clips import make_clip
from tests.pipeline.helpers import read_stack
from tests.scenes import Scene
from vidstyle.config.sections import SourceSettings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import open_source
from vidstyle.studio.selection import Selection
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
    list(selection.track())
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
    list(red.track(until=1))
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
            list(red.track())
    assert iou(tracked_masks(red)[2], square(30, 2)) > 0.9


def test_undo_history_holds_no_tracker(tmp_path, sam):
    def count_trackers():
        gc.collect()
        return sum(type(item) is Tracker for item in gc.get_objects())

    before = count_trackers()
    red = open_squares(tmp_path, 130).with_stroke(0, click(30, 0), "auto")
    list(red.track(until=1))
    both = red.with_stroke(1, click(130, 1), "auto")
    assert count_trackers() <= before
    assert iou(tracked_masks(both.previous)[2], square(30, 2)) > 0.9
