"""Stylizes shots into the workspace, whole or as segments that workers stylize in parallel.

A segment is stylized like a shot, but with the colour transfer of the whole shot. Its last keyframe
interval blends into the first frame of the next segment.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice, pairwise
from typing import NamedTuple

from vidstyle.config.settings import TemporalSettings
from vidstyle.errors import MediaError
from vidstyle.media.images import read_image
from vidstyle.media.source import Source
from vidstyle.pipeline.checkpoints import from_arrays
from vidstyle.pipeline.debug import write_debug_images
from vidstyle.pipeline.inputs import JobInputs
from vidstyle.pipeline.saving import FrameCallback, save_frames
from vidstyle.pipeline.workspace import Workspace
from vidstyle.progress import timed_iterator
from vidstyle.temporal.driver import Checkpoint, EndKeyframe, StylizedFrame, stylize_shot
from vidstyle.temporal.intervals import END_BLEND_FRAMES
from vidstyle.temporal.shots import split_shots
from vidstyle.types import Frame, ImageArray, Shot

logger = logging.getLogger(__name__)

_MIN_SEGMENT_INTERVALS = 3
"""Each segment starts with a full optimisation, which a shorter one would not repay."""


class Segment(NamedTuple):
    """Consecutive frames of one shot, or all of them. The ranges hold frame indices."""

    shot_index: int
    shot: range
    number: int
    """Position in the shot, from 0."""
    frames: range


def stylize_shots(inputs: JobInputs, workspace: Workspace, on_frame: FrameCallback) -> None:
    """Calls `stylize_segment` for the whole video. A shot that was split keeps its segments."""
    for shot in decode_shots(inputs.source):
        if inputs.job.settings.temporal.loop or workspace.shot(shot.index).load_split():
            # These need to know where the shot ends, which costs a second decoding pass.
            for segment in load_segments(workspace, shot.index, frame_range(shot)):
                stylize_segment(inputs, segment, workspace, on_frame)
        else:
            rest = range(shot.first, inputs.source.info.frames)
            segment = Segment(shot.index, rest, 0, rest)
            stylize_segment(inputs, segment, workspace, on_frame, shot.frames)


def stylize_segment(
    inputs: JobInputs,
    segment: Segment,
    workspace: Workspace,
    on_frame: FrameCallback,
    frames: Iterator[Frame] | None = None,
) -> None:
    """Stylizes a segment into the workspace, from its last checkpoint. Segments need no order.

    Args:
        on_frame: see `save_frames`.
        frames: those of the segment, if they are being decoded anyway. It ends where they do.

    Raises:
        WorkspaceError: a frame cannot be saved.
    """
    shot_workspace = workspace.shot(segment.shot_index, segment.number)
    if shot_workspace.is_complete:
        return
    checkpoint_index, arrays = shot_workspace.load_checkpoint()
    checkpoint = from_arrays(Checkpoint, arrays or {})
    start = max(segment.frames.start, checkpoint_index + 1)
    frames = frames or _decode(inputs, range(start, segment.frames.stop))
    remaining = (frame for frame in frames if frame.index >= start)
    results = _stylize(inputs, segment, workspace, remaining, checkpoint)
    save_frames(write_debug_images(inputs.job, results), shot_workspace, on_frame)
    shot_workspace.mark_complete()


def decode_shots(source: Source) -> Iterator[Shot]:
    """Yields and logs the shots of a source. Decoding and shot detection are timed as one stage."""
    info = source.info
    for shot in timed_iterator("decoding", split_shots(source.frames())):
        logger.info(
            "%s: shot %d starts at frame %d",
            info.path.name,
            shot.index + 1,
            info.number + shot.first,
        )
        yield replace(shot, frames=timed_iterator("decoding", shot.frames))


def frame_range(shot: Shot) -> range:
    """Consumes the frames of a shot, and returns their indices."""
    return range(shot.first, shot.first + sum(1 for _ in shot.frames))


def split_evenly(frames: range, count: int, temporal: TemporalSettings) -> list[int]:
    """Returns the first frames of up to `count` segments of equal length, except the first one."""
    if temporal.weight:
        if temporal.keyframe_interval == 1:  # the published method has no frames to blend
            return []
        min_length = max(_MIN_SEGMENT_INTERVALS * temporal.keyframe_interval, 2 * END_BLEND_FRAMES)
    else:
        min_length = 1
    count = min(count, len(frames) // min_length)
    return [frames[len(frames) * number // count] for number in range(1, count)]


def load_segments(workspace: Workspace, shot_index: int, shot: range) -> list[Segment]:
    """Returns the segments of a shot as the workspace records them: one, unless it was split."""
    # With an earlier `run.end`, the shot may end before some of them.
    starts = [start for start in workspace.shot(shot_index).load_split() if start in shot]
    bounds = pairwise([shot.start, *starts, shot.stop])
    return [Segment(shot_index, shot, number, range(*pair)) for number, pair in enumerate(bounds)]


def _stylize(
    inputs: JobInputs,
    segment: Segment,
    workspace: Workspace,
    frames: Iterator[Frame],
    checkpoint: Checkpoint | None = None,
) -> Iterator[StylizedFrame]:
    shot_frames = None if segment.frames == segment.shot else _decode(inputs, segment.shot)
    end = _end_keyframe(inputs, segment, workspace)
    return stylize_shot(frames, inputs.context, checkpoint, end, shot_frames)


def _decode(inputs: JobInputs, indices: range) -> Iterator[Frame]:
    return timed_iterator("decoding", islice(inputs.source.frames(indices.start), len(indices)))


def _end_keyframe(inputs: JobInputs, segment: Segment, workspace: Workspace) -> EndKeyframe | None:
    """Returns the first frame of the next segment, or of the video if this closes a loop."""
    if segment.frames.stop < segment.shot.stop:
        shot_index, number, index = segment.shot_index, segment.number + 1, segment.frames.stop
    elif _closes_loop(inputs, segment.shot):
        shot_index, number, index = 0, 0, 0
    else:
        return None

    def read_or_stylize() -> ImageArray:
        with suppress(MediaError):  # not saved yet
            return read_image(workspace.shot(shot_index).file(index))
        shot = segment.shot
        if index not in shot:
            shot = frame_range(next(split_shots(inputs.source.frames())))
        following = load_segments(workspace, shot_index, shot)[number]
        return next(_stylize(inputs, following, workspace, _decode(inputs, following.frames))).image

    return EndKeyframe(next(inputs.source.frames(index)), read_or_stylize)


def _closes_loop(inputs: JobInputs, shot: range) -> bool:
    """Returns whether a shot ends a loop, and leads into the first frame without a cut."""
    last = inputs.source.info.frames - 1
    if not (inputs.job.settings.temporal.loop and last in shot):
        return False
    # The cuts that are named lie inside the video, not between its ends.
    ends = (replace(frame, section=0) for frame in inputs.source.frames_at([last, 0]))
    return 0 in shot or len([*split_shots(ends)]) == 1
