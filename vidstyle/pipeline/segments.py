"""Stylizes shots into the workspace, whole or as segments that workers stylize in parallel.

A segment is a run of consecutive frames of one shot. A segment is stylized like a shot, but with
the colour transfer of the whole shot. The segment's last keyframe interval blends into the first
frame of the next segment. A frame is *unfinished* if it is neither saved nor encoded.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import chain, islice, pairwise
from pathlib import Path
from typing import NamedTuple

from vidstyle.config.settings import TemporalSettings
from vidstyle.errors import MediaError
from vidstyle.media.source import Source
from vidstyle.pipeline.checkpoints import from_arrays
from vidstyle.pipeline.encoder import ChunkEncoder
from vidstyle.pipeline.inputs import JobInputs
from vidstyle.pipeline.saving import FrameCallback, save_frames
from vidstyle.pipeline.workspace import CHUNK_FRAMES, Workspace
from vidstyle.progress import timed_iterator
from vidstyle.shots.cuts import split_shots
from vidstyle.temporal.driver import Checkpoint, EndKeyframe, StylizedFrame, stylize_shot
from vidstyle.temporal.intervals import END_BLEND_FRAMES
from vidstyle.types import Frame, ImageArray, Shot

logger = logging.getLogger(__name__)

_MIN_SEGMENT_INTERVALS = 3
"""Smallest length of a segment, in keyframe intervals. Each segment starts with a full
optimisation, whose cost a shorter segment would not repay."""


class Segment(NamedTuple):
    """A run of consecutive frames that one worker stylizes: a whole shot, or a part of a shot."""

    shot: range
    """Frame indices of the whole shot."""
    frames: range
    """Frame indices of the segment."""


def stylize_shots(inputs: JobInputs, encoder: ChunkEncoder, on_frame: FrameCallback) -> None:
    """Stylizes the unfinished frames of a whole video, and hands them to the encoder.

    A shot that an earlier run has split keeps its segments.
    """
    workspace = encoder.workspace
    for shot in decode_shots(inputs.source):
        rest = range(shot.first, inputs.source.info.frames)
        gaps = find_gaps(workspace, rest)
        if not gaps:
            return
        has_end_keyframe = inputs.job.settings.temporal.loop or workspace.load_split(shot.first)
        if has_end_keyframe or gaps[0].stop < rest.stop:
            # These cases need to know where the shot ends, which costs a second decoding pass.
            for segment in load_segments(workspace, frame_range(shot)):
                stylize_segment(inputs, segment, encoder, on_frame)
        elif frames := _skip_to(shot.frames, gaps[0].start):
            _fill_gap(inputs, Segment(rest, rest), gaps[0], frames, encoder, on_frame)


def stylize_segment(
    inputs: JobInputs, segment: Segment, encoder: ChunkEncoder, on_frame: FrameCallback
) -> None:
    """Stylizes the unfinished frames of a segment, and hands them to the encoder.

    Segments can be stylized in any order. `on_frame` receives the index and file of each saved
    frame, in order, on the calling thread.

    Raises:
        WorkspaceError: a frame or a chunk cannot be saved.
    """
    for gap in find_gaps(encoder.workspace, segment.frames):
        frames = _decode(inputs, range(gap.start, segment.frames.stop))
        _fill_gap(inputs, segment, gap, frames, encoder, on_frame)


def find_gaps(workspace: Workspace, frames: range) -> list[range]:
    """Returns ranges that cover the indices in `frames` that are neither saved nor encoded.

    Ranges less than a chunk apart are merged, since there may be no checkpoint between them.
    """
    gaps: list[range] = []
    for index in sorted(set(frames) - workspace.finished_frames()):
        is_near = gaps and index - gaps[-1].stop < CHUNK_FRAMES
        gaps.append(range(gaps.pop().start if is_near else index, index + 1))
    return gaps


def _skip_to(frames: Iterator[Frame], index: int) -> Iterator[Frame] | None:
    """Returns the frames from `index` on, or None if `frames` end before that index."""
    for frame in frames:
        if frame.index == index:
            return chain([frame], frames)
    return None


def _fill_gap(
    inputs: JobInputs,
    segment: Segment,
    gap: range,
    frames: Iterator[Frame],
    encoder: ChunkEncoder,
    on_frame: FrameCallback,
) -> None:
    """Stylizes and saves a range of unfinished frames, from the last checkpoint before the range.

    Args:
        frames: the content frames from the start of the gap to the end of the segment.
    """

    def report(index: int, file: Path) -> None:
        on_frame(index, file)
        encoder.advance(index)

    workspace = encoder.workspace
    start, arrays = workspace.load_checkpoint(range(segment.frames.start, gap.start))
    frames = chain(_decode(inputs, range(start, gap.start)), frames)
    results = _stylize(inputs, segment, workspace, frames, from_arrays(Checkpoint, arrays))
    save_frames(islice(results, gap.stop - start), workspace, segment.frames.start, report)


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
    """Returns the frame indices at which to split `frames` into up to `count` equal segments.

    There are fewer segments if they would be too short. An empty list means no split.
    """
    if temporal.weight:
        if temporal.keyframe_interval == 1:  # the published method has no frames to blend
            return []
        min_length = max(_MIN_SEGMENT_INTERVALS * temporal.keyframe_interval, 2 * END_BLEND_FRAMES)
    else:
        min_length = 1
    count = min(count, len(frames) // min_length)
    return [frames[len(frames) * number // count] for number in range(1, count)]


def load_segments(workspace: Workspace, shot: range) -> list[Segment]:
    """Returns a shot's segments as the workspace records them. An unsplit shot is one segment."""
    bounds = pairwise([shot.start, *workspace.load_split(shot.start), shot.stop])
    return [Segment(shot, range(start, stop)) for start, stop in bounds]


def _stylize(
    inputs: JobInputs,
    segment: Segment,
    workspace: Workspace,
    frames: Iterator[Frame],
    checkpoint: Checkpoint | None = None,
) -> Iterator[StylizedFrame]:
    """Lazily stylizes frames of a segment, with the colour transfer of the segment's whole shot."""
    shot_frames = None if segment.frames == segment.shot else _decode(inputs, segment.shot)
    end = _end_keyframe(inputs, segment, workspace)
    return stylize_shot(frames, inputs.context, checkpoint, end, shot_frames)


def _decode(inputs: JobInputs, indices: range) -> Iterator[Frame]:
    return timed_iterator("decoding", islice(inputs.source.frames(indices.start), len(indices)))


def _end_keyframe(inputs: JobInputs, segment: Segment, workspace: Workspace) -> EndKeyframe | None:
    """Returns the frame into which the end of a segment blends, or None if there is no such frame.

    That frame is the first of the next segment, or the first of the video if the segment closes a
    loop. Its stylized image is read from the workspace, or computed if it is not saved yet.
    """
    if segment.frames.stop < segment.shot.stop:
        index = segment.frames.stop
    elif _closes_loop(inputs, segment.shot):
        index = 0
    else:
        return None

    def read_or_stylize() -> ImageArray:
        with suppress(MediaError):  # not saved yet
            return workspace.read_frame(index)
        shot = segment.shot
        if index not in shot:
            shot = frame_range(next(split_shots(inputs.source.frames())))
        segments = load_segments(workspace, shot)
        following = next(other for other in segments if other.frames.start == index)
        return next(_stylize(inputs, following, workspace, _decode(inputs, following.frames))).image

    frames = _decode(inputs, range(index, segment.shot.stop if index else 1))
    return EndKeyframe(next(frames), read_or_stylize, frames)


def _closes_loop(inputs: JobInputs, shot: range) -> bool:
    """Returns whether a shot ends a loop, and leads into the first frame without a cut."""
    last = inputs.source.info.frames - 1
    if not (inputs.job.settings.temporal.loop and last in shot):
        return False
    # Reset `section`: the cuts of `run.cuts` lie inside the video, not between its two ends.
    ends = (replace(frame, section=0) for frame in inputs.source.frames_at([last, 0]))
    return 0 in shot or len([*split_shots(ends)]) == 1
