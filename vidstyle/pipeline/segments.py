"""Stylizes shots into the workspace, whole or as segments that workers stylize in parallel.

A segment is a run of consecutive frames of one shot. A segment is stylized like a shot, but with
the colour transfer of the whole shot. The segment's last keyframe interval blends into the first
frame of the next segment. A frame is *unfinished* if it is neither saved nor encoded.
"""

from __future__ import annotations

import logging
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from itertools import dropwhile, islice, pairwise
from typing import NamedTuple

from vidstyle.config.settings import Settings
from vidstyle.errors import MediaError
from vidstyle.media.source import Source
from vidstyle.ops.resize import resize
from vidstyle.pipeline.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.encoder import ChunkEncoder
from vidstyle.pipeline.job_inputs import JobInputs
from vidstyle.pipeline.preparation import PreparedJob
from vidstyle.pipeline.saving import save_frames
from vidstyle.pipeline.workspace import CHUNK_FRAMES, Workspace, read_arrays, write_arrays
from vidstyle.progress import Progress, timed
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.scan import ShotScan, scan_shot
from vidstyle.temporal.driver import Checkpoint, EndKeyframe, SegmentBounds, StylizedFrame
from vidstyle.temporal.intervals import END_BLEND_FRAMES
from vidstyle.types import Frame, ImageArray

logger = logging.getLogger(__name__)

_MIN_SEGMENT_INTERVALS = 3
"""Smallest length of a segment, in keyframe intervals. Each segment starts with a full
optimisation, whose cost a shorter segment would not repay."""


class Segment(NamedTuple):
    """A run of consecutive frames that one worker stylizes: a whole shot, or a part of a shot."""

    scan: ShotScan
    """The scan of the whole shot."""
    frames: range
    """Frame indices of the segment."""


def scan_shots(
    job: PreparedJob, source: Source, workspace: Workspace, progress: Progress
) -> Iterator[ShotScan]:
    """Lazily yields the scan of each shot: read from the workspace, or made and saved there."""
    info = source.info

    def report(frames: Iterable[Frame]) -> Iterator[Frame]:
        for frame in frames:
            progress.stage(f"scanning frame {info.number + frame.index}")
            yield frame

    # Cuts depend on the frames before them, so a missing scan needs the video from its start.
    shots = split_shots(report(source.frames()))
    start = 0
    while start < info.frames:
        file = workspace.scan_file(start)
        scan = from_arrays(ShotScan, read_arrays(file, "scanning the shot again"))
        if scan is None:
            shot = next(shot for shot in shots if shot.first == start)
            number = info.number + start
            logger.info("%s: shot %d starts at frame %d", info.path.name, shot.index + 1, number)
            scan = scan_shot(shot.frames, job.settings)
            write_arrays(file, to_arrays(scan))
            progress.stage("analysing the shot")
        yield scan
        start = scan.frames.stop


def stylize_shots(
    inputs: JobInputs, scans: Iterable[ShotScan], encoder: ChunkEncoder, progress: Progress
) -> None:
    """Stylizes the unfinished frames of a whole video, and hands them to the encoder.

    A shot that an earlier run has split keeps its segments.
    """
    decoded = _decode(inputs, range(inputs.source.info.frames))
    for scan in scans:
        for segment in load_segments(encoder.workspace, scan):
            stylize_segment(inputs, segment, encoder, progress, decoded)


def stylize_segment(
    inputs: JobInputs,
    segment: Segment,
    encoder: ChunkEncoder,
    progress: Progress,
    decoded: Iterator[Frame] | None = None,
) -> None:
    """Stylizes and saves the unfinished frames of a segment, and hands them to the encoder.

    Segments can be stylized in any order. Each range of unfinished frames starts from the last
    checkpoint before the range.

    Args:
        decoded: the video's frames from some point before the segment. The segment's frames
            are taken from this iterator, since seeking in an MPEG stream decodes from the start.
    """

    def report(index: int, image: ImageArray) -> None:
        progress.frame(index, resize(image, inputs.output_source.info.size, "bilinear"))
        encoder.advance(index)

    workspace, first = encoder.workspace, segment.frames.start
    for gap in find_gaps(workspace, segment.frames):
        start, arrays = workspace.load_checkpoint(range(first, gap.start))
        if decoded is not None and gap == segment.frames:
            frames: Iterator[Frame]
            frames = islice(dropwhile(lambda frame: frame.index < first, decoded), len(gap))
        else:
            frames = _decode(inputs, range(start, segment.frames.stop))
        results = _stylize(inputs, segment, workspace, frames, from_arrays(Checkpoint, arrays))
        with closing(results):  # ends the threads, even if a callback raises
            save_frames(islice(results, gap.stop - start), workspace, first, report)


def find_gaps(workspace: Workspace, frames: range) -> list[range]:
    """Returns ranges that cover the indices in `frames` that are neither saved nor encoded.

    Ranges less than a chunk apart are merged, since there may be no checkpoint between them.
    """
    gaps: list[range] = []
    for index in sorted(set(frames) - workspace.finished_frames()):
        is_near = gaps and index - gaps[-1].stop < CHUNK_FRAMES
        gaps.append(range(gaps.pop().start if is_near else index, index + 1))
    return gaps


def split_evenly(frames: range, count: int, settings: Settings) -> list[int]:
    """Returns the frame indices at which to split `frames` into up to `count` equal segments.

    There are fewer segments if they would be too short. An empty list means no split.
    """
    if settings.temporal_weight:
        if settings.video_mode.is_published:
            return []
        interval_frames = settings.video_mode.interval_frames
        min_length = max(_MIN_SEGMENT_INTERVALS * interval_frames, 2 * END_BLEND_FRAMES)
    else:
        min_length = 1
    count = min(count, len(frames) // min_length)
    return [frames[len(frames) * number // count] for number in range(1, count)]


def load_segments(workspace: Workspace, scan: ShotScan) -> list[Segment]:
    """Returns a shot's segments as the workspace records them. An unsplit shot is one segment."""
    starts = {index for index in workspace.load_split(scan.first) if index in scan.frames}
    bounds = pairwise(sorted({scan.first, *starts, scan.frames.stop}))
    return [Segment(scan, range(start, stop)) for start, stop in bounds]


def _stylize(
    inputs: JobInputs,
    segment: Segment,
    workspace: Workspace,
    frames: Iterator[Frame],
    checkpoint: Checkpoint | None = None,
) -> Generator[StylizedFrame]:
    """Lazily stylizes frames of a segment, with the colour transfer of the segment's whole shot."""
    scan = segment.scan
    shot_frames = None if segment.frames == scan.frames else _decode(inputs, scan.frames)
    end = _end_keyframe(inputs, segment, workspace)
    return inputs.stylize_shot(
        frames, scan=scan, bounds=SegmentBounds(checkpoint, shot_frames, end)
    )


def _decode(inputs: JobInputs, indices: range) -> Iterator[Frame]:
    frames = islice(inputs.source.frames(indices.start), len(indices))
    while True:
        with timed("decoding"):
            frame = next(frames, None)
        if frame is None:
            return
        yield frame


def _end_keyframe(inputs: JobInputs, segment: Segment, workspace: Workspace) -> EndKeyframe | None:
    """Returns the frame into which the end of a segment blends, or None if there is no such frame.

    That frame is the first of the next segment, or the first of the video if the segment closes a
    loop. Its stylized image is read from the workspace, or computed if it is not saved yet.
    """
    if segment.frames.stop in segment.scan.frames:
        scan, index = segment.scan, segment.frames.stop
    elif _closes_loop(inputs, segment.scan.frames):
        scan, index = next(scan_shots(inputs.job, inputs.source, workspace, Progress())), 0
    else:
        return None

    def read_or_stylize() -> ImageArray:
        with suppress(MediaError):  # not saved yet
            return workspace.read_frame(index)
        segments = load_segments(workspace, scan)
        following = next(other for other in segments if other.frames.start == index)
        return next(_stylize(inputs, following, workspace, _decode(inputs, following.frames))).image

    return EndKeyframe(inputs.source.frame_at(index), read_or_stylize, scan)


def _closes_loop(inputs: JobInputs, shot: range) -> bool:
    """Returns whether a shot ends a loop, and leads into the first frame without a cut."""
    last = inputs.source.info.frames - 1
    if not (inputs.job.settings.loop and last in shot):
        return False
    # Reset `section`: the cuts of `--cuts` lie inside the video, not between its two ends.
    ends = (replace(frame, section=0) for frame in map(inputs.source.frame_at, [last, 0]))
    return 0 in shot or len([*split_shots(ends)]) == 1
