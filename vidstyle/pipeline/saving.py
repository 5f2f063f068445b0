"""Saves stylized frames in background threads, while the optimiser continues."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from pathlib import Path

from vidstyle.concurrency import TaskQueue, thread_count
from vidstyle.paths import delete_spent_file
from vidstyle.pipeline.checkpoints import to_arrays
from vidstyle.pipeline.workspace import Workspace
from vidstyle.progress import timed
from vidstyle.temporal.driver import Checkpoint, StylizedFrame
from vidstyle.types import ImageArray

FrameCallback = Callable[[int, Path], object]
"""A function that receives the index and the file of each saved frame."""

_MAX_PENDING_FRAMES = 32
"""Number of frames that may wait to be saved before stylization pauses. Frames arrive one keyframe
interval at a time, so the queue must hold a typical interval."""


def save_frames(
    frames: Iterable[StylizedFrame],
    workspace: Workspace,
    segment_start: int,
    on_frame: FrameCallback,
) -> None:
    """Saves stylized frames and their checkpoints to the workspace, in background threads.

    An interrupted call still saves the frames that it has received. Frames that are already saved
    or encoded are skipped, since an earlier run may have got past its last checkpoint.

    Args:
        frames: consecutive frames of one segment (a shot, or a part of a long shot).
        segment_start: the index of the segment's first frame.
        on_frame: a function that is called on the calling thread, in order, for each saved frame:
            at once for the first frame, and for the other frames when a later frame arrives or
            `frames` ends.

    Raises:
        WorkspaceError: a frame or checkpoint cannot be saved.
    """

    def save(
        index: int, image: ImageArray, checkpoint: Checkpoint | None, previous: Future[int] | None
    ) -> int:
        if index not in finished:
            with timed("saving"):
                workspace.save_frame(index, image)
        if previous is not None:
            previous.result()  # a checkpoint implies that all earlier frames are on disk
        if checkpoint is not None:
            with timed("saving"):
                workspace.save_checkpoint(index, to_arrays(checkpoint), segment_start)
        return index

    def report(indices: Iterable[int]) -> None:
        for index in indices:
            if index not in finished:
                on_frame(index, workspace.frame_file(index))

    finished = workspace.finished_frames()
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
    # No run needs the last frame's checkpoint: the next frame is finished, or begins a segment.
    if last is not None:
        delete_spent_file(workspace.checkpoint_file(last.result()))
