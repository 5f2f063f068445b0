"""Stylizes shots into the workspace, whole or as segments that workers stylize in parallel.

A segment is a run of consecutive frames of one shot. A segment is stylized like a shot, but with
the colour transfer of the whole shot. The segment's last keyframe interval blends into the first
frame of the next segment. Where the style schedule shows a part of a shot as filmed, each stretch
counts as a shot of its own. A frame is *unfinished* if it is neither saved nor encoded.

The segments of a conformed shot are its gaps. A gap goes on from the approved frame before it, and
blends into the approved frame after it. A gap at the shot's head runs backwards in time.
"""

import logging
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing, suppress
from itertools import batched, islice, pairwise, product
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
from vidstyle.pipeline.workspace.frame_store import FrameStore, UnreadableFrameError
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
_BACKWARD_BLOCK_FRAMES = 32
"""Number of frames that are decoded at once, and held in memory, to be read backwards."""


class Segment(NamedTuple):
    """A run of consecutive frames that one worker stylizes: a whole shot, or a part of a shot."""

    scan: ShotScan
    """The scan of the whole shot, or of the stretch of the shot that holds the segment."""
    frames: range
    """Frame indices of the segment, in the order of their stylization."""
    is_gap: bool = False
    """Whether the frames around the segment are approved."""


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
    checkpoint before the range.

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
        if step > 0:  # an encoder needs its frames in their order
            encoder.advance(index, image, gap.stop)

    store, step = encoder.frames, segment.frames.step
    for gap in find_gaps(store, segment.frames):
        start, bounds = _find_start(store, segment, gap.start)
        frames = _decode(inputs, range(start, segment.frames.stop, step), cursor)
        results = _stylize(inputs, segment, store, frames, bounds)
        with closing(results):  # ends the threads, even if a callback raises
            save_frames(islice(results, abs(gap.stop - start)), store, segment.frames, report)


def _find_start(store: FrameStore, segment: Segment, index: int) -> tuple[int, SegmentBounds]:
    """Returns where stylization must restart to reach `index`, and the state that it continues.

    Another version's checkpoints do not fit, and this version would not repeat its strokes. A shot
    that it has begun therefore goes on from the frame before the index.
    """
    first, step = segment.frames.start, segment.frames.step
    missing = index
    if store.layout.versions.get(store.shot_of(first).key) == __version__:
        with suppress(ValidationError):  # the commits between two releases share a version
            start, arrays = store.load_checkpoint(range(first, index, step))
            if arrays:
                return start, SegmentBounds(from_arrays(Checkpoint, arrays))
            missing = first
    if (segment.is_gap or missing != first) and missing - step in segment.scan.frames:
        with suppress(UnreadableFrameError):
            return missing - step, SegmentBounds(start=store.read_frame(missing - step))
    return first, WHOLE_SHOT


def find_gaps(store: FrameStore, frames: range) -> list[range]:
    """Returns parts of `frames` that cover the indices that are neither saved nor encoded.

    Parts less than a chunk apart are merged, since there may be no checkpoint between them.
    """
    gaps: list[range] = []
    for index in sorted(set(frames) - store.finished_frames(), key=frames.index):
        is_near = gaps and abs(index - gaps[-1].stop) < CHUNK_FRAMES
        gaps.append(range(gaps.pop().start if is_near else index, index + frames.step, frames.step))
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
    if (gaps := store.load_gaps(shot.first)) is not None:
        return _list_gaps(store, scan, gaps)
    split = store.load_split(shot.first)
    segments = []
    for frames in (stretch for stretch in shot.stretches if stretch.start in scan.frames):
        bounds = sorted({frames.start, *filter(frames.__contains__, split), frames.stop})
        segments += [Segment(scan.crop(frames), range(*pair)) for pair in pairwise(bounds)]
    return segments


def _list_gaps(store: FrameStore, scan: ShotScan, gaps: list[range]) -> list[Segment]:
    """Returns the gaps of a conformed shot as segments. A lost approved frame becomes a gap too."""
    shot = store.shot_of(scan.first)
    missing = {*shot.frames} - store.finished_frames()
    if missing.difference(*gaps):
        store.delete_checkpoints(store.find_checkpoints(shot.frames))
        store.save_gaps(shot.first, missing)
        gaps = store.load_gaps(shot.first) or []
    # The approved frames' colours were fitted to the first of them, unless that was trimmed.
    approved = min({*shot.frames}.difference(*gaps), default=shot.first)
    segments = []
    for gap, stretch in product(gaps, shot.stretches):
        if indices := [*filter(stretch.__contains__, gap)]:
            first, stop = stretch.start, stretch.stop
            if approved in stretch:
                first, stop = (approved, stop) if gap.step > 0 else (first, approved + 1)
            frames = range(indices[0], indices[-1] + gap.step, gap.step)
            segments.append(Segment(scan.crop(range(first, stop)), frames, is_gap=True))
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
    if segment.frames.step < 0:
        bounds = bounds._replace(is_backward=True)
    else:
        if segment.frames != scan.frames or bounds.start is not None:
            bounds = bounds._replace(shot_frames=_decode(inputs, scan.frames))
        bounds = bounds._replace(end=_end_keyframe(inputs, segment, store))
    return inputs.stylize_shot(frames, store.shot_of(scan.first).look, scan=scan, bounds=bounds)


def _decode(
    inputs: JobInputs, indices: range, cursor: FrameCursor[Frame] | None = None
) -> Iterator[Frame]:
    read = (cursor or FrameCursor(inputs.source.frames)).read
    frames = read(indices)
    if indices.step < 0:
        blocks = batched(indices, _BACKWARD_BLOCK_FRAMES, strict=False)
        frames = (frame for x in blocks for frame in [*read(range(x[-1], x[0] + 1))][::-1])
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
        scan, index = next(shots).scan.crop(store.shot_of(0).stretches[0]), 0
    else:
        return None

    def read_or_stylize() -> ImageArray:
        with suppress(MediaError):  # not saved yet
            return store.read_frame(index)
        others = (other for other in load_segments(store, scan) if index in other.frames)
        other = next(others, Segment(scan, range(index, scan.frames.stop)))
        start, bounds = _find_start(store, other, other.frames.start)
        frames = _decode(inputs, range(start, other.frames.stop, other.frames.step))
        with closing(_stylize(inputs, other, store, frames, bounds)) as results:
            return next(result.image for result in results if result.frame.index == index)

    return EndKeyframe(inputs.source.frame_at(index), read_or_stylize, scan)
