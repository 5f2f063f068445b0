"""Runs `temporal.propagation` or `temporal.ruder` over a shot, one keyframe interval at a time.

The entry point is `stylize_shot`, which lists the stages. The two methods see only the frames
that have changed, without letterbox and illumination gain. This module puts both back,
and fills in the black and repeated frames.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from functools import cache, lru_cache, partial
from itertools import chain, dropwhile, islice, takewhile
from typing import Any, NamedTuple

import torch
from torch import Tensor

from vidstyle.concurrency import parallel_map
from vidstyle.errors import UsageError
from vidstyle.nst.schedule import MIN_SIDE_PX
from vidstyle.ops.convert import Download, move
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.pixels import change_dtype
from vidstyle.ops.replay import replayable, retry_without_graphs
from vidstyle.ops.resize import size_of
from vidstyle.progress import Step
from vidstyle.shots.normalization import NormalizedFrame, normalize_frames
from vidstyle.shots.scan import ShotScan
from vidstyle.shots.shot_state import ShotState, analyze_shot
from vidstyle.temporal import propagation, ruder
from vidstyle.temporal.analysis import FrameAnalysis, FrameContent
from vidstyle.temporal.analyzer import FrameAnalyzer
from vidstyle.temporal.canvas import Canvas
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval, split_into_intervals
from vidstyle.temporal.rendering import render
from vidstyle.temporal.state import Keyframe, PastFrame, PropagationState
from vidstyle.types import FloatArray, Frame, ImageArray

_RENDERED_AHEAD_FRAMES = 2
"""Number of frames that may wait for their rendering while the next frame is stylized."""
_FINISHED_AHEAD_FRAMES = 1
"""Number of further frames that may wait for their light and letterbox."""

type _Planned = tuple[Interval, Keyframe | None]
"""An interval, and the interval's stylized keyframe if the method has one."""
type _Rendered = tuple[FrameAnalysis, Tensor, PropagationState | None]
"""A frame, its rendered image, and the state if the frame is a keyframe, all on the CPU."""


class _Unrendered(NamedTuple):
    """A stylized frame that is yet to be rendered."""

    frame: FrameAnalysis
    draw: Callable[[], Download[Tensor]]
    """Renders the frame's canvas once, and returns the image, (1, 3, H, W) in grey levels."""
    state: PropagationState | None
    """The state after the frame, if it is a keyframe."""
    report_steps: Callable[[], None]


class Checkpoint(NamedTuple):
    """All that `stylize_shot` needs to resume a shot after a keyframe, on the CPU."""

    shot: ShotState
    """The measurements of the shot after the keyframe."""
    content: FrameContent
    """The keyframe's unstylized content, with which the next frame is compared."""
    state: PropagationState
    """The stylized images from which the next frame starts."""


@dataclass(frozen=True, slots=True)
class StylizedFrame:
    """An input frame and its stylized image, as `stylize_shot` yields them."""

    frame: Frame
    image: ImageArray
    """The stylized image before compositing, (H, W, 3), with the input's size and bit depth."""
    checkpoint: Checkpoint | None = None
    """The state from which the shot can be resumed after this frame. None except in keyframes."""
    seconds: float = 0.0
    """Wall time that the stylization took, in seconds. Only the studio's previews use it."""


class EndKeyframe(NamedTuple):
    """A keyframe that is stylized elsewhere, and into which the last frames of a shot blend.

    The end keyframe follows the last frame, and is not output. It is the first frame of a looping
    video, or the first frame of the next segment of a long shot.
    """

    frame: Frame
    """The unstylized input frame of the end keyframe."""
    read_image: Callable[[], ImageArray]
    """Returns the end keyframe's stylized image, (H, W, 3). The function is called only after the
    first interval has been yielded, and up to one interval before the end keyframe's interval."""
    scan: ShotScan
    """The scan of the end keyframe's shot, which is another shot at the end of most loops."""


class SegmentBounds(NamedTuple):
    """The context before and after the frames to stylize. The defaults suit a whole shot."""

    checkpoint: Checkpoint | None = None
    """The checkpoint of the keyframe just before the frames, from which to resume."""
    shot_frames: Iterable[Frame] | None = None
    """The shot's frames from its start, if the frames to stylize begin later. Without a checkpoint,
    the earlier frames are measured again, since the colour transfer depends on them."""
    end: EndKeyframe | None = None
    """The keyframe into which the last frames blend."""
    start: ImageArray | None = None
    """The stylized image of the first frame, (H, W, 3), to go on from without a checkpoint."""
    is_backward: bool = False
    """Whether the frames come last to first. The scan then ends with the frame of `start`."""


WHOLE_SHOT = SegmentBounds()
"""The bounds of a whole shot, which has no checkpoint before it and no end keyframe after it."""


def stylize_shot(
    frames: Iterable[Frame], scan: ShotScan, context: ShotContext, bounds: SegmentBounds
) -> Generator[StylizedFrame]:
    """Lazily stylizes the frames of one shot. Black frames at the start are passed through.

    `scan` is the result of `scan_shot` for the whole shot.

    Raises:
        UsageError: a side of the frames is shorter than `MIN_SIDE_PX`.
    """
    checkpoint, start = bounds.checkpoint, bounds.start

    # 1. Take off the letterbox and the illumination gain, and pass a black leader through.
    normalized = normalize_frames(frames, scan, context.paintings)
    if bounds.is_backward:
        last, context = scan.frames[-1], replace(context, paintings={})
        normalized = (replace(x, time=-x.time, position=last - x.index) for x in normalized)
    for first in normalized:
        if checkpoint or not first.is_black:
            break
        yield StylizedFrame(first.original, first.original.image)
        start = None
    else:
        return
    height, width = size_of(first.image)
    if min(height, width) < MIN_SIDE_PX:
        raise UsageError(f"an image of {width}×{height} pixels is too small to stylize")
    normalized = chain([first], normalized)

    # 2. Measure the colours, faces and noise with which the frames begin.
    if checkpoint:
        shot = checkpoint.shot
    elif bounds.shot_frames is None:
        shot, normalized = analyze_shot(normalized, scan.reference, context.settings)
    else:
        shot = _replay_shot(bounds.shot_frames, first.index, scan, context)

    # 3. Analyse the frames ahead on threads, and group them into keyframe intervals.
    normalized, read_end = _append_end_keyframe(normalized, bounds.end, scan, context)
    # The first interval ends at the first clear frame: frame 0, except in a fade-in.
    first_length = 0 if checkpoint else max(scan.reference + 1 - first.index, 1)
    content = checkpoint.content if checkpoint else None
    with closing(FrameAnalyzer(shot, content, context).analyze(normalized)) as analyses:
        started: Iterator[FrameAnalysis] = analyses
        if start is not None:
            given = next(analyses)._replace(given_keyframe=first.normalize_finished(start))
            started, first_length = chain([given], analyses), 1
        intervals = split_into_intervals(started, context, content, first_length, read_end)

        # 4. Stylize each interval: first its keyframe, then all frames.
        optimizer = FrameOptimizer(context, lru_cache(1)(Canvas.oversample))
        state = move(checkpoint.state, context.device) if checkpoint else None
        with closing(_add_keyframes(intervals, state, optimizer)) as planned:
            yield from _render_intervals(planned, state, optimizer)


def _replay_shot(
    frames: Iterable[Frame], stop: int, scan: ShotScan, context: ShotContext
) -> ShotState:
    """Measures a shot from its start up to the frame with index `stop`, without stylizing anything.

    The result is the state that a sequential run has before that frame, except for the noise.
    """
    normalized = normalize_frames(frames, scan, context.paintings)
    normalized = dropwhile(lambda frame: frame.is_black, normalized)
    shot, normalized = analyze_shot(normalized, scan.reference, context.settings)
    for frame in takewhile(lambda frame: frame.index < stop, normalized):
        if frame.index in context.paintings:
            shot = FrameAnalyzer(shot, None, context).analyze_alone(frame).shot
        else:
            shot = shot.follow(frame, context.settings)
    return shot


def _append_end_keyframe(
    frames: Iterator[NormalizedFrame], end: EndKeyframe | None, scan: ShotScan, context: ShotContext
) -> tuple[Iterator[NormalizedFrame], Callable[[], FloatArray] | None]:
    """Normalises an end keyframe with the letterbox of `scan`, and appends it to a shot's frames.

    Returns:
        The frames, and a function that reads the end keyframe's normalised stylization. Without an
        end keyframe, or with a black frame that has no strokes to blend into, `frames` and None.
    """
    if end is None:
        return frames, None
    end_scan = end.scan._replace(active_area=scan.active_area)
    (frame,) = normalize_frames([end.frame], end_scan, context.paintings)
    if frame.is_black:
        return frames, None
    return chain(frames, [frame]), lambda: frame.normalize_finished(end.read_image())


def _add_keyframes(
    intervals: Iterator[Interval], state: PropagationState | None, optimizer: FrameOptimizer
) -> Generator[_Planned]:
    """Yields each interval with its stylized keyframe, which depends only on the keyframe before.

    In a job on files (`ShotContext.runs_ahead`), a thread prepares the flows one interval ahead.
    On a CPU, it stylizes the keyframe too. The first keyframe stays on the calling thread, so that
    its intermediate images are shown at once.

    Args:
        state: the state before the intervals. None at the start of a shot.
    """
    context = optimizer.context
    has_keyframes = not context.settings.video_mode.is_published
    keyframe = state.keyframe if state else None

    def prepare(interval: Interval) -> Interval:
        if has_keyframes and (interval.start or len(interval.frames) > 1):
            interval = interval.follow_camera(context.flow_estimator.is_noisy)
        return interval.chain_flows()

    def add_keyframe(interval: Interval, optimizer: FrameOptimizer = optimizer) -> _Planned:
        nonlocal keyframe
        if interval.start is None or interval.has_given_keyframe:
            keyframe = optimizer.stylize(interval.frames[-1].upload(context.device))
        elif not has_keyframes:
            keyframe = None
        elif keyframe and interval.changed:
            keyframe = propagation.stylize_keyframe(interval, keyframe, optimizer)
        return interval, keyframe

    def add_keyframe_ahead(interval: Interval) -> tuple[_Planned, list[Step]]:
        """Records the optimiser's steps, since `on_step` must run on the calling thread."""
        steps: list[Step] = []
        recording = replace(
            optimizer, context=replace(context, on_step=steps.append), unread_steps=[]
        )
        planned = add_keyframe(prepare(interval), recording)
        recording.take_steps()()
        return planned, steps

    unthreaded = islice(intervals, 1 if context.runs_ahead else None)
    yield from map(add_keyframe, map(prepare, unthreaded))
    ahead = partial(parallel_map, items=intervals, count=1, is_lane=True, in_order=True)
    if context.device.type != "cpu":
        with closing(ahead(prepare)) as prepared:
            yield from map(add_keyframe, prepared)
        return
    with closing(ahead(add_keyframe_ahead)) as results:
        for planned, steps in results:
            for step in steps:
                context.on_step(step)
            yield planned


def _render_intervals(
    planned: Iterable[_Planned], state: PropagationState | None, optimizer: FrameOptimizer
) -> Iterator[StylizedFrame]:
    """Stylizes, renders and downloads the frames of each interval, and lets a lane finish them."""

    def start(item: _Unrendered) -> tuple[_Unrendered, Download[Any]]:
        item.draw()
        return item, Download(item.state)

    def fetch(started: tuple[_Unrendered, Download[Any]]) -> _Rendered:
        nonlocal state
        item, download = started
        state = item.state or state
        item.report_steps()
        return item.frame, item.draw().wait(), download.wait()

    for interval, keyframe in planned:
        with (
            closing(_stylize_interval(interval, keyframe, state, optimizer)) as frames,
            closing(optimizer.context.map_ahead(start, frames, _RENDERED_AHEAD_FRAMES)) as started,
        ):
            fetched = map(fetch, started)
            yield from parallel_map(_finish, fetched, _FINISHED_AHEAD_FRAMES, is_lane=True)
        del interval  # frees this interval's frames before more frames are read


def _stylize_interval(
    interval: Interval,
    keyframe: Keyframe | None,
    state: PropagationState | None,
    optimizer: FrameOptimizer,
) -> Generator[_Unrendered]:
    """Stylizes an interval, and yields the frames of `interval.shown`.

    Black and repeated frames reuse the latest canvas, and its rendering. `state` is the state after
    the previous interval, or None at the start of a shot.
    """
    last, settings = interval.frames[-1], optimizer.context.settings
    device = optimizer.context.device
    changed = interval.changed  # the frames that are neither black nor repeated
    if keyframe:
        dtype = keyframe.canvas.pixels.dtype
        stylizations = propagation.stylize_interval(interval, state, keyframe, optimizer)
    else:
        assert state is not None  # either method stylizes a shot's first frame as a keyframe
        dtype = state.previous.pixels.dtype
        uploads = (frame.upload(device) for frame in changed)
        stylizations = ((frame, ruder.stylize_frame(frame, state, optimizer)) for frame in uploads)

    # Only the long-term loss of Ruder's method keeps a history.
    history = deque(state.history if state else (), max(settings.long_term_distances, default=0))
    draw = None
    for frame in interval.shown:
        if any(frame is other for other in changed):
            uploaded, canvas = next(stylizations)
            state = PropagationState(canvas, keyframe)
            draw = cache(partial(_draw, canvas, uploaded.content, dtype))
        assert state is not None  # the first frame of a shot always counts as changed
        if draw is None:
            draw = cache(partial(_draw, state.previous.widen(), move(frame.content, device), dtype))
        if frame.given_keyframe is not None:  # earlier strokes must not replace the user's paint
            history.clear()
        history.append(PastFrame(view_array(frame.content.image), state.previous))
        final = None
        if frame is last:
            final = state._replace(previous=state.previous.narrow(dtype), history=tuple(history))
        yield _Unrendered(frame, draw, final, optimizer.take_steps())


@retry_without_graphs
def _draw(canvas: Canvas, content: FrameContent, dtype: torch.dtype) -> Download[Tensor]:
    return Download(_render(canvas, content, dtype))


@replayable
def _render(canvas: Canvas, content: FrameContent, dtype: torch.dtype) -> Tensor:
    return change_dtype(render(canvas, content), dtype).contiguous(
        memory_format=torch.channels_last
    )


def _finish(rendered: _Rendered) -> StylizedFrame:
    """Returns the output frame, with its letterbox, its display gain and any checkpoint."""
    frame, pixels, state = rendered
    # A caller may edit a frame that is then repeated.
    image = frame.source.restore(view_array(pixels).copy())
    checkpoint = None
    if state:
        shot = frame.shot._replace(captions=frame.read_captions())
        checkpoint = Checkpoint(shot, frame.content, state)
    return StylizedFrame(frame.source.original, image, checkpoint)
