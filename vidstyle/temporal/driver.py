"""Runs `temporal.loop` or `temporal.ruder` over a shot, one keyframe interval at a time.

The entry point is `stylize_shot`. Threads analyse the next interval while the current interval is
stylized. The two methods see only the frames that have changed, without letterbox bars and fades.
This module puts the bars and fades back, and fills in the black and repeated frames.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from functools import lru_cache, partial
from itertools import chain, islice, takewhile
from typing import NamedTuple

import numpy as np

from vidstyle.concurrency import map_ahead
from vidstyle.config.settings import FLOW_ESTIMATORS
from vidstyle.errors import UsageError
from vidstyle.nst.schedule import MIN_SIDE_PX
from vidstyle.ops.resize import size_of
from vidstyle.shots.light import MAX_LOOKAHEAD_FRAMES, Levels
from vidstyle.shots.state import ShotState, analyze_shot, look_ahead
from vidstyle.temporal import loop, ruder
from vidstyle.temporal.analysis import (
    FrameAnalysis,
    FrameContent,
    add_flow,
    describe_frames,
    mark_static_camera,
)
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval, split_into_intervals
from vidstyle.temporal.state import LoopState
from vidstyle.types import Frame, ImageArray


class Checkpoint(NamedTuple):
    """All that `stylize_shot` needs to resume a shot after a keyframe."""

    shot: ShotState
    """The measurements of the shot after the keyframe."""
    content: FrameContent
    """The keyframe's unstylized content, with which the next frame is compared."""
    state: LoopState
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
    """Returns the end keyframe's stylized image, (H, W, 3). The function is called only after all
    earlier intervals have been yielded."""
    later_frames: Iterable[Frame] = ()
    """The input frames after the end keyframe, which show whether a change of the light lasts."""


def stylize_shot(
    frames: Iterator[Frame],
    context: ShotContext,
    checkpoint: Checkpoint | None = None,
    end: EndKeyframe | None = None,
    shot_frames: Iterable[Frame] | None = None,
) -> Iterator[StylizedFrame]:
    """Lazily stylizes the frames of one shot, and yields a result per frame, in order.

    Black frames at the start of the shot are passed through. With a temporal weight of 0, every
    frame is stylized on its own, and `checkpoint`, `end` and `shot_frames` are ignored.

    Args:
        frames: consecutive frames without a cut, all of the same size.
        checkpoint: a `StylizedFrame.checkpoint` to resume from. `frames` must then begin with the
            frame after the checkpoint's keyframe.
        end: the keyframe that the last frames blend into, such as the first frame of a loop.
        shot_frames: the shot's frames from its start, if `frames` begin in the middle of the shot
            without a checkpoint. The earlier frames determine the colour transfer.

    Raises:
        UsageError: a side of the frames is shorter than `MIN_SIDE_PX`.
    """
    if end is not None and not _has_content(context, end.frame):
        end = None  # a black frame has no strokes to blend into
    if checkpoint is not None and context.settings.temporal.weight:
        yield from _stylize_intervals(context, frames, checkpoint.shot, checkpoint, end)
        return
    shot = leader = None
    for first in frames:
        if shot_frames is not None and context.settings.temporal.weight:
            shot, shot_frames = _replay_shot(iter(shot_frames), first.index, context), None
        # In the middle of a shot, a black frame keeps its strokes if only the subject has left.
        is_empty_stage = shot is not None and shot.light.opacity
        height, width = size_of(first.image)
        if not (_has_content(context, first) or is_empty_stage):
            leader = first
            yield StylizedFrame(first, first.image)
        elif min(height, width) < MIN_SIDE_PX:
            raise UsageError(f"an image of {width}×{height} pixels is too small to stylize")
        elif context.settings.temporal.weight:
            frames = chain([first], frames)
            if shot is None:
                shot, frames = _analyze_shot(frames, context, leader)
            yield from _stylize_intervals(context, frames, shot, None, end)
            return
        else:  # without a temporal weight, every frame is a shot of its own
            single_shot, single_frame = _analyze_shot(iter([first]), context)
            yield from _stylize_intervals(context, single_frame, single_shot, None, None)


def _analyze_shot(
    frames: Iterator[Frame], context: ShotContext, leader: Frame | None = None
) -> tuple[ShotState, Iterator[Frame]]:
    """Finds a shot's bars, noise and colour reference, by `analyze_shot` with a video's settings.

    Args:
        leader: the black frame just before `frames`, if the shot begins with black frames.

    Returns:
        The measurements before the first frame, and an iterator over all of `frames`.
    """
    settings = context.settings
    # Precomputed flow files cover the whole frame, so the bars cannot be cropped.
    has_flow_files = settings.flow.estimator not in FLOW_ESTIMATORS
    find_bars = settings.method.keep_black and not has_flow_files
    return analyze_shot(frames, settings.run.working_size, find_bars, context.measure_faces, leader)


def _replay_shot(frames: Iterator[Frame], stop: int, context: ShotContext) -> ShotState | None:
    """Measures a shot up to the frame with index `stop`, without stylizing anything.

    Args:
        frames: the shot's frames from its start.

    Returns:
        The state that a sequential run has before that frame, except for the noise. None if all
        earlier frames are black.
    """
    leader = None
    for first in takewhile(lambda frame: frame.index < stop, frames):
        if _has_content(context, first):
            shot, frames = _analyze_shot(chain([first], frames), context, leader)
            for outlook in islice(look_ahead(frames, shot.active_area), stop - first.index):
                shot = shot.follow(outlook, context.settings, context.measure_faces)
            return shot
        leader = first
    return None


def _lookahead(context: ShotContext) -> int:
    """Returns how many frames to read ahead: an interval, or more to find user keyframes."""
    interval = context.settings.temporal.keyframe_interval
    return max(interval, MAX_LOOKAHEAD_FRAMES) if context.user_keyframes else interval


def _has_content(context: ShotContext, frame: Frame) -> bool:
    """Returns whether a frame needs stylizing.

    A frame needs none if the settings have no effect, or if the frame is to stay black and is not a
    user keyframe.
    """
    if not context.has_effect:
        return False
    may_stay_black = context.settings.method.keep_black and not frame.is_still
    stays_black = may_stay_black and not Levels.measure(frame.rgb).opacity
    return frame.index in context.user_keyframes or not stays_black


def _stylize_intervals(
    context: ShotContext,
    frames: Iterator[Frame],
    shot: ShotState,
    checkpoint: Checkpoint | None,
    end: EndKeyframe | None,
) -> Iterator[StylizedFrame]:
    """Analyses frames ahead on threads, and stylizes one keyframe interval at a time.

    Args:
        shot: the measurements of the shot before the first of `frames`.
    """
    interval = context.settings.temporal.keyframe_interval
    # `temporal.ruder` needs an estimated forward flow, and no special case for a static camera.
    is_ruder = interval == 1
    _, content, state = checkpoint or (None, None, None)
    if end is not None:
        # The end frame is recognised by identity below. Copy it, since a loop also starts with it.
        end = end._replace(frame=replace(end.frame))
        frames = chain(frames, [end.frame], end.later_frames)
    outlooks = look_ahead(frames, shot.active_area, end and end.frame)
    analyses = map_ahead(
        partial(describe_frames, shot=shot, previous=content, context=context),
        partial(add_flow, context.estimate_flow, is_ruder),
        ((outlook, context.blend_at(outlook.frame)) for outlook in outlooks),
        interval,
    )
    intervals = split_into_intervals(
        analyses,
        checkpoint is None,
        interval,
        _lookahead(context),
        has_given_end=end is not None,
    )
    get_stylizer = lru_cache(maxsize=1)(context.create_stylizer)
    optimizer = FrameOptimizer(context.settings, get_stylizer, context.on_step)
    with closing(analyses):
        for members in intervals:
            if content and not is_ruder:
                members[:] = mark_static_camera(members, content)
            last = members[-1]
            if last.given_keyframe is not None:
                _adopt_painting(members, (members[0] if content else last).shot.painted_brightness)
            content = last.content
            count = len(members)
            if end is not None and last.source is end.frame:
                members[-1] = last._replace(given_keyframe=end.read_image()[shot.active_area])
                count -= 1
            for result in islice(_render_interval(Interval(members), state, optimizer), count):
                if result.checkpoint is not None:
                    state = result.checkpoint.state
                yield result
            members.clear()  # frees this interval's frames before more frames are read


def _adopt_painting(frames: list[FrameAnalysis], earlier_brightness: float) -> None:
    """Marks the frames that blend into a user keyframe as painted, in place.

    The frames gradually take on the dimming that the painting shows, as they take on its strokes.
    """
    ramp = np.linspace(earlier_brightness, frames[-1].shot.painted_brightness, len(frames) + 1)
    for index, frame in enumerate(frames):
        shot = frame.shot._replace(is_painted=True, painted_brightness=float(ramp[index + 1]))
        frames[index] = frame._replace(shot=shot)


def _render_interval(
    interval: Interval, state: LoopState | None, optimizer: FrameOptimizer
) -> Iterator[StylizedFrame]:
    """Stylizes an interval by the method that applies, and yields every frame as it is shown.

    Black and repeated frames reuse the latest stylization. The last frame carries a checkpoint.

    Args:
        state: the state after the previous interval. None at the start of a shot.
    """
    last = interval.frames[-1]
    if state is None or last.given_keyframe is not None:
        states = loop.approach_keyframe(interval, state, optimizer)
    elif optimizer.settings.temporal.keyframe_interval == 1:
        states = ruder.stylize_frames(interval, state, optimizer)
    else:
        states = loop.stylize_interval(interval, state, optimizer)

    pending = interval.changed
    for frame in interval.frames:
        if pending and frame is pending[0]:
            pending = pending[1:]
            state = next(states)
        assert state is not None  # the first frame of a shot always counts as changed
        image = frame.restore(state.previous.render(frame.content))
        checkpoint = Checkpoint(frame.shot, frame.content, state) if frame is last else None
        yield StylizedFrame(frame.source, image, checkpoint)
