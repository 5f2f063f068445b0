"""Saves stylized frames in background threads, while the optimiser continues."""

from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import Future

from vidstyle.concurrency import TaskQueue
from vidstyle.pipeline.workspace.checkpoints import to_arrays
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.progress import timed
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.types import ImageArray

type _Saved = tuple[int, ImageArray]
"""The index and the image of a saved frame."""

_MAX_PENDING_FRAMES = 32
"""Number of frames that may wait to be saved before stylization pauses. Frames arrive one keyframe
interval at a time, so the queue must hold a typical interval."""


def save_frames(
    frames: Iterable[StylizedFrame],
    store: FrameStore,
    segment: range,
    on_frame: Callable[[int, ImageArray], object],
) -> None:
    """Saves stylized frames and their checkpoints to the workspace, in background threads.

    An interrupted call still saves the frames that it has received. Frames that are already saved
    or encoded are skipped, since an earlier run may have got past its last checkpoint.

    Args:
        frames: consecutive frames of one segment (a shot, or a part of a long shot).
        segment: the frame indices of the segment, in the order of their stylization.
        on_frame: a function that is called on the calling thread, in order, for each saved frame:
            at once for the first frame, and for the other frames when a later frame arrives or
            `frames` ends.
    """

    def save_frame(result: StylizedFrame) -> None:
        if result.frame.index not in finished:
            with timed("saving"):
                if store.layout.is_kept:
                    store.save_proof(result.frame)
                store.save_frame(result.frame.index, result.image)

    def save_checkpoint(result: StylizedFrame, _: None) -> _Saved:
        index = result.frame.index
        if result.checkpoint is not None and index in segment:
            with timed("saving"):
                store.save_checkpoint(index, to_arrays(result.checkpoint), segment)
        return index, result.image

    def report(max_pending: int) -> None:
        while pending and (len(pending) > max_pending or pending[0].done()):
            index, image = pending.popleft().result()
            if index not in finished:
                on_frame(index, image)

    finished, pending = store.finished_frames(), deque[Future[_Saved]]()
    last = None
    with TaskQueue() as tasks:
        try:
            for result in frames:
                max_pending = 0 if last is None else _MAX_PENDING_FRAMES
                # A checkpoint implies that all earlier frames are on disk.
                saved = tasks.submit(save_frame, result)
                pending.append(last := tasks.submit(save_checkpoint, result, saved, after=last))
                report(max_pending)
            report(0)
        finally:
            tasks.join()  # leaving the queue would cancel the pending frames
    # No run needs the last frame's checkpoint: the next frame is finished, or begins a segment.
    if last is not None:
        store.delete_checkpoints([last.result()[0]])
