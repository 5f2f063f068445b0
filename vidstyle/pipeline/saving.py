"""Saves stylized frames in background threads, while the optimiser continues."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from pathlib import Path

from vidstyle.concurrency import TaskQueue, thread_count
from vidstyle.pipeline.checkpoints import to_arrays
from vidstyle.pipeline.workspace import ShotWorkspace
from vidstyle.progress import timed
from vidstyle.temporal.driver import Checkpoint, StylizedFrame
from vidstyle.types import ImageArray

FrameCallback = Callable[[int, Path], object]
"""Receives the index and file of a saved frame."""

_MAX_PENDING_FRAMES = 32
"""Frames arrive one keyframe interval at a time, so the queue must hold a typical interval."""


def save_frames(
    frames: Iterable[StylizedFrame], workspace: ShotWorkspace, on_frame: FrameCallback
) -> None:
    """Saves frames and their checkpoints. If it is interrupted, it saves those it has received.

    `on_frame` is called on the calling thread, in order, for each frame that was not saved before:
    at once for the first frame, and for the others when a later one arrives or `frames` ends.

    Raises:
        WorkspaceError: a frame or checkpoint cannot be saved.
    """

    def save(
        index: int, image: ImageArray, checkpoint: Checkpoint | None, previous: Future[int] | None
    ) -> int:
        with timed("saving"):
            workspace.save_frame(index, image)
        if previous is not None:
            previous.result()  # a checkpoint implies that all earlier frames are on disk
        if checkpoint is not None:
            with timed("saving"):
                workspace.save_checkpoint(index, to_arrays(checkpoint))
        return index

    def report(indices: Iterable[int]) -> None:
        for index in indices:
            if index not in saved_before:
                on_frame(index, workspace.file(index))

    saved_before = workspace.saved_indices()  # an earlier run may have got past its checkpoint
    last: Future[int] | None = None
    with TaskQueue[int](thread_count()) as tasks:
        try:
            for result in frames:
                max_pending = 0 if last is None else _MAX_PENDING_FRAMES
                last = tasks.submit(save, result.frame.index, result.image, result.checkpoint, last)
                report(tasks.results(max_pending))
            report(tasks.results())
        finally:
            if last is not None:
                wait([last])  # leaving the queue would cancel the pending frames
