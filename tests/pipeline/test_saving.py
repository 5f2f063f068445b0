"""Tests of saving frames in the background, with synthetic frames."""

import threading
import time
from fractions import Fraction
from typing import NamedTuple

import numpy as np
import pytest

from tests.pipeline.helpers import make_store
from vidstyle.errors import WorkspaceError
from vidstyle.pipeline import saving
from vidstyle.pipeline.saving import save_frames
from vidstyle.pipeline.workspace import frame_store
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.types import Frame, ImageArray


class Checkpoint(NamedTuple):
    """A small stand-in for the driver's checkpoint."""

    image: ImageArray


@pytest.fixture
def store(tmp_path, monkeypatch):
    monkeypatch.setattr("vidstyle.concurrency.count_cores", lambda: 3)
    return make_store(tmp_path)


def stylized(index):
    """Every fourth frame is a keyframe."""
    image = np.full((4, 4, 3), index, np.uint8)
    checkpoint = None if index % 4 else Checkpoint(image)
    return StylizedFrame(Frame(index, Fraction(0), image), image, checkpoint)


def call_before_writing(monkeypatch, hook):
    write = frame_store._write_png

    def hook_and_write(path, image):
        hook(int(path.stem[-7:]))
        write(path, image)

    monkeypatch.setattr(frame_store, "_write_png", hook_and_write)


def test_saving_overlaps_stylization_and_is_bounded_and_reported_in_order(store, monkeypatch):
    has_continued = threading.Event()
    reported = []

    def stall(index):
        if index == 1:
            assert has_continued.wait(10)
            time.sleep(0.1)

    def frames():
        yield stylized(0)
        assert reported == [0]
        yield stylized(1)
        has_continued.set()
        for index in range(2, 50):
            assert index - len(reported) <= saving._MAX_PENDING_FRAMES
            yield stylized(index)

    def on_frame(index, image):
        assert threading.current_thread() is calling_thread
        np.testing.assert_array_equal(store.read_frame(index), image)
        reported.append(index)

    calling_thread = threading.current_thread()
    call_before_writing(monkeypatch, stall)
    save_frames(frames(), store, range(999), on_frame)
    assert reported == list(range(50))


def test_failed_frame_raises_and_prevents_later_checkpoints(store, monkeypatch):
    def fail_late(index):
        if index == 7:
            time.sleep(0.2)
            raise OSError(28, "No space left on device")

    call_before_writing(monkeypatch, fail_late)
    with pytest.raises(WorkspaceError, match="No space left"):
        save_frames(map(stylized, range(13)), store, range(999), lambda index, file: None)
    assert store.find_checkpoints(range(99)) == [4]


def test_interrupt_flushes_frames_and_checkpoint(store, monkeypatch):
    def frames():
        yield from map(stylized, range(10))
        raise KeyboardInterrupt

    call_before_writing(monkeypatch, lambda index: time.sleep(0.03))
    with pytest.raises(KeyboardInterrupt):
        save_frames(frames(), store, range(999), lambda index, file: None)
    assert store.saved_frames() == set(range(10))
    assert store.find_checkpoints(range(99)) == [8]
