"""Stylizes shots into the workspace, whole or as segments that workers stylize in parallel.

A segment is a run of consecutive frames of one shot. A segment is stylized like a shot, but with
the colour transfer of the whole shot. The segment's last keyframe interval blends into the first
frame of the next segment. Where the style schedule shows a part of a shot as filmed, each stretch
counts as a shot of its own. A frame is *unfinished* if it is neither saved nor encoded.
"""

import logging
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing, suppress
from itertools import islice, pairwise
from typing import NamedTuple

from pydantic import ValidationError

from vidstyle._version import __version__
from vidstyle.config.settings import Settings
from vidstyle.console import ProgressMeter
from vidstyle.errors import MediaError
from vidstyle.media.decoding.cursor import FrameCursor
from vidstyle.ops.resize import resize
from vidstyle.pipeline.chunks.encoder import ChunkEncoder
from vidstyle.pipeline.chunks.records import CHUNK_FRAMES
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.plan.scans import closes_loop, scan_shots
from vidstyle.pipeline.saving import save_frames
from vidstyle.pipeline.workspace.checkpoints import from_arrays
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.progress import Progress, timed
from vidstyle.shots.scan import ShotScan
from vidstyle.temporal.driver import (
    WHOLE_SHOT,
    Checkpoint,
    EndKeyframe,
    SegmentBounds,
    StylizedFrame,
)
from vidstyle.temporal.intervals import END_BLEND_FRAMES
from vidstyle.types import Frame, ImageArray

logger = logging.getLogger(__name__)

_MIN_SEGMENT_INTERVALS = 3
"""Smallest length of a segment, in keyframe intervals. Each segment starts with a full
optimisation, whose cost a shorter segment would not repay."""


class Segment(NamedTuple):
    """A run of consecutive frames that one worker stylizes: a whole shot, or a part of a shot."""

    scan: ShotScan
    """The scan of the whole shot, or of the stretch of the shot that holds the segment."""
    frames: range
    """Frame indices of the segment."""


def stylize_shots(
    inputs: JobInputs, scans: Iterable[ShotScan], encoder: ChunkEncoder, progress: Progress
) -> None:
    """Stylizes the unfinished frames of a whole video, and hands them to the encoder.

    A shot that an earlier run has split keeps its segments.
    """
    finished = encoder.frames.finished_frames()
    with closing(FrameCursor(inputs.source.frames_ahead)) as cursor:
        for scan in scans:
            if not finished.issuperset(scan.frames):
                for segment in load_segments(encoder.frames, scan):
                    stylize_segment(inputs, segment, encoder, progress, cursor)


def stylize_segment(
    inputs: JobInputs,
    segment: Segment,
    encoder: ChunkEncoder,
    progress: Progress,
    cursor: FrameCursor[Frame] | None = None,
) -> None:
    """Stylizes and saves the unfinished frames of a segment, and hands them to the encoder.

    Segments can be stylized in any order. Each range of unfinished frames starts from the last
    checkpoint before the range. Another version's checkpoints do not fit, and this version would
    not repeat its strokes, so a shot that it has begun goes on from the frame before the range.

    Args:
        cursor: reads the video's frames, and may have read the segment before.
    """
    if cursor is None:
        with closing(FrameCursor(inputs.source.frames_ahead)) as cursor:
            return stylize_segment(inputs, segment, encoder, progress, cursor)

    def report(index: int, image: ImageArray) -> None:
        shown = None
        if getattr(progress.frame, "__func__", None) not in (Progress.frame, ProgressMeter.frame):
            # The receiver gets a copy, since it may draw on the frame that the encoder awaits.
            shown = resize(image.copy(), inputs.output_source.info.size, "bilinear")
        progress.frame(index, shown)
        encoder.advance(index, image, gap.stop)

    store, first = encoder.frames, segment.frames.start
    is_foreign = store.layout.versions.get(store.shot_of(first).key) != __version__
    for gap in find_gaps(store, segment.frames):
        start, bounds = first, SegmentBounds()
        if not is_foreign:
            try:
                start, arrays = store.load_checkpoint(range(first, gap.start))
                bounds = SegmentBounds(from_arrays(Checkpoint, arrays))
            except ValidationError:  # the commits between two releases share a version
                start, is_foreign = first, True
        if is_foreign and gap.start > first and store.frame_file(gap.start - 1).exists():
            start, bounds = gap.start - 1, SegmentBounds(start=store.read_frame(gap.start - 1))
        frames = _decode(inputs, range(start, segment.frames.stop), cursor)
        results = _stylize(inputs, segment, store, frames, bounds)
        with closing(results):  # ends the threads, even if a callback raises
            save_frames(islice(results, gap.stop - start), store, first, report)


def find_gaps(store: FrameStore, frames: range) -> list[range]:
    """Returns ranges that cover the indices in `frames` that are neither saved nor encoded.

    Ranges less than a chunk apart are merged, since there may be no checkpoint between them.
    """
    gaps: list[range] = []
    for index in sorted(set(frames) - store.finished_frames()):
        is_near = gaps and index - gaps[-1].stop < CHUNK_FRAMES
        gaps.append(range(gaps.pop().start if is_near else index, index + 1))
    return gaps


def split_evenly(frames: range, count: int, settings: Settings) -> list[int]:
    """Returns the frame indices at which to split `frames` into up to `count` equal segments.

    There are fewer segments if they would be too short. An empty list means no split.
    """
    min_length = 1
    if settings.temporal_weight:
        if settings.video_mode.is_published:
            return []
        interval_frames = settings.video_mode.interval_frames
        min_length = max(_MIN_SEGMENT_INTERVALS * interval_frames, 2 * END_BLEND_FRAMES)
    count = min(count, len(frames) // min_length)
    return [frames[len(frames) * number // count] for number in range(1, count)]


def load_segments(store: FrameStore, scan: ShotScan) -> list[Segment]:
    """Returns a shot's segments as the workspace records them. An unsplit shot is one segment."""
    shot = store.shot_of(scan.first)
    split = store.load_split(shot.first)
    segments = []
    for frames in (stretch for stretch in shot.stretches if stretch.start in scan.frames):
        bounds = sorted({frames.start, *filter(frames.__contains__, split), frames.stop})
        segments += [Segment(scan.crop(frames), range(*pair)) for pair in pairwise(bounds)]
    return segments


def _stylize(
    inputs: JobInputs,
    segment: Segment,
    store: FrameStore,
    frames: Iterator[Frame],
    bounds: SegmentBounds = WHOLE_SHOT,
) -> Generator[StylizedFrame]:
    """Lazily stylizes frames of a segment, with the colour transfer of the segment's whole shot."""
    scan = segment.scan
    if segment.frames != scan.frames or bounds.start is not None:
        bounds = bounds._replace(shot_frames=_decode(inputs, scan.frames))
    bounds = bounds._replace(end=_end_keyframe(inputs, segment, store))
    return inputs.stylize_shot(frames, store.shot_of(scan.first).look, scan=scan, bounds=bounds)


def _decode(
    inputs: JobInputs, indices: range, cursor: FrameCursor[Frame] | None = None
) -> Iterator[Frame]:
    frames = (cursor or FrameCursor(inputs.source.frames)).read(indices)
    while True:
        with timed("decoding"):
            frame = next(frames, None)
        if frame is None:
            return
        yield frame


def _end_keyframe(inputs: JobInputs, segment: Segment, store: FrameStore) -> EndKeyframe | None:
    """Returns the frame into which the end of a segment blends, or None if there is no such frame.

    That frame is the first of the next segment, or the first of the video if the segment closes a
    loop. Its stylized image is read from the workspace, or computed if it is not saved yet.
    """
    shot = store.shot_of(segment.frames.start).frames
    if segment.frames.stop in segment.scan.frames:
        scan, index = segment.scan, segment.frames.stop
    elif segment.frames.stop == shot.stop and closes_loop(inputs.source, inputs.job.settings, shot):
        settings = inputs.looks[store.shot_of(0).look].settings
        shots = scan_shots(inputs.job, inputs.source, settings, store.directory, Progress())
        scan, index = load_segments(store, next(shots).scan)[0].scan, 0
    else:
        return None

    def read_or_stylize() -> ImageArray:
        with suppress(MediaError):  # not saved yet
            return store.read_frame(index)
        segments = load_segments(store, scan)
        following = next(other for other in segments if other.frames.start == index)
        return next(_stylize(inputs, following, store, _decode(inputs, following.frames))).image

    return EndKeyframe(inputs.source.frame_at(index), read_or_stylize, scan)
