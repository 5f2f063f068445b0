"""Runs `temporal.loop` or `temporal.ruder` over a shot, one keyframe interval at a time.

The entry point is `stylize_shot`. Threads analyse the next interval while the current interval is
stylized. The two methods see only the frames that have changed, without letterbox bars and light.
This module puts the bars and the light back, and fills in the black and repeated frames.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import lru_cache, partial
from itertools import chain, dropwhile, islice, takewhile
from typing import NamedTuple

from vidstyle.concurrency import map_ahead
from vidstyle.errors import UsageError
from vidstyle.nst.schedule import MIN_SIDE_PX
from vidstyle.ops.resize import size_of
from vidstyle.shots.noise import NOISE_GAP_FRAMES
from vidstyle.shots.scan import ShotScan, scan_frame
from vidstyle.shots.scene import SceneFrame, extract_scenes
from vidstyle.shots.state import ShotState, analyze_shot
from vidstyle.temporal import loop, ruder
from vidstyle.temporal.analysis import FrameContent, add_flow, describe_frames, mark_static_camera
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval, split_into_intervals
from vidstyle.temporal.state import LoopState
from vidstyle.types import Frame, ImageArray

_USER_KEYFRAME_LOOKAHEAD_FRAMES = 64
"""Number of frames that are held in memory to find the next user keyframe."""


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
    scan: ShotScan
    """The scan of the end keyframe's shot, which is another shot at the end of most loops."""


def stylize_shot(
    frames: Iterable[Frame],
    scan: ShotScan,
    context: ShotContext,
    checkpoint: Checkpoint | None = None,
    end: EndKeyframe | None = None,
    shot_frames: Iterable[Frame] | None = None,
) -> Iterator[StylizedFrame]:
    """Lazily stylizes the frames of one shot, and yields a result per frame, in order.

    Black frames at the start of the shot are passed through. With a temporal weight of 0, every
    frame is stylized on its own, and `scan`, `checkpoint`, `end` and `shot_frames` are ignored.

    Args:
        frames: consecutive frames without a cut, all of the same size.
        scan: the result of `scan_shot` for the whole shot.
        checkpoint: a `StylizedFrame.checkpoint` to resume from. `frames` must then begin with the
            frame after the checkpoint's keyframe.
        end: the keyframe that the last frames blend into, such as the first frame of a loop.
        shot_frames: the shot's frames from its start, if `frames` are only a segment of the shot.
            The colour transfer depends on frames outside the segment.

    Raises:
        UsageError: a side of the frames is shorter than `MIN_SIDE_PX`.
    """
    if not context.has_effect:
        yield from (StylizedFrame(frame, frame.image) for frame in frames)
    elif context.settings.temporal.weight:
        yield from _stylize_scenes(frames, scan, context, checkpoint, end, shot_frames)
    else:
        for frame in frames:
            yield from _stylize_scenes([frame], scan_frame(frame, context.settings), context)


def _stylize_scenes(
    frames: Iterable[Frame],
    scan: ShotScan,
    context: ShotContext,
    checkpoint: Checkpoint | None = None,
    end: EndKeyframe | None = None,
    shot_frames: Iterable[Frame] | None = None,
) -> Iterator[StylizedFrame]:
    """Takes the light off the frames of a shot, and stylizes from the first frame with a scene."""
    scenes = extract_scenes(frames, scan, context.user_keyframes)
    for first in scenes:
        if checkpoint or not first.is_black:
            break
        yield StylizedFrame(first.original, first.original.image)
    else:
        return
    height, width = size_of(first.image)
    if min(height, width) < MIN_SIDE_PX:
        raise UsageError(f"an image of {width}×{height} pixels is too small to stylize")
    scenes = chain([first], scenes)
    if checkpoint:
        shot = checkpoint.shot
    elif shot_frames is None:
        shot, scenes = analyze_shot(scenes, scan.reference, context.settings, context.measure_faces)
    else:
        shot = _replay_shot(shot_frames, first.index, scan, context)
    yield from _stylize_intervals(scenes, scan, context, shot, checkpoint, end)


def _replay_shot(
    frames: Iterable[Frame], stop: int, scan: ShotScan, context: ShotContext
) -> ShotState:
    """Measures a shot up to the frame with index `stop`, without stylizing anything.

    Args:
        frames: the shot's frames from its start.

    Returns:
        The state that a sequential run has before that frame, except for the noise.
    """
    scenes = extract_scenes(frames, scan, context.user_keyframes)
    scenes = dropwhile(lambda scene: scene.is_black, scenes)
    shot, scenes = analyze_shot(scenes, scan.reference, context.settings, context.measure_faces)
    for scene in takewhile(lambda scene: scene.index < stop, scenes):
        shot = shot.follow(scene, context.settings, context.measure_faces)
    return shot


def _look_ahead(scenes: Iterator[SceneFrame]) -> Iterator[list[SceneFrame]]:
    """Yields a list for each frame: the frame, and up to `NOISE_GAP_FRAMES` following frames."""
    window = [*islice(scenes, NOISE_GAP_FRAMES + 1)]
    while window:
        yield window
        window = [*window[1:], *islice(scenes, 1)]


def _stylize_intervals(
    scenes: Iterator[SceneFrame],
    scan: ShotScan,
    context: ShotContext,
    shot: ShotState,
    checkpoint: Checkpoint | None,
    end: EndKeyframe | None,
) -> Iterator[StylizedFrame]:
    """Analyses frames ahead on threads, and stylizes one keyframe interval at a time.

    Args:
        shot: the measurements of the shot before the first of `scenes`.
    """
    interval = context.settings.temporal.keyframe_interval
    # `temporal.ruder` needs an estimated forward flow, and no special case for a static camera.
    is_ruder = interval == 1
    _, content, state = checkpoint or (None, None, None)
    first = next(scenes)
    scenes = chain([first], scenes)
    end_scene = None
    if end is not None:
        end_scan = end.scan._replace(active_area=scan.active_area)
        (end_scene,) = extract_scenes([end.frame], end_scan, context.user_keyframes)
        if end_scene.is_black:  # a black frame has no strokes to blend into
            end = None
        else:
            scenes = chain(scenes, [end_scene])
    analyses = map_ahead(
        partial(describe_frames, shot=shot, previous=content, context=context),
        partial(add_flow, context.estimate_flow, is_ruder),
        ((window, context.blend_at(window[0].original)) for window in _look_ahead(scenes)),
        interval,
    )
    intervals = split_into_intervals(
        analyses,
        0 if checkpoint else max(scan.reference + 1 - first.index, 1),
        interval,
        max(interval, _USER_KEYFRAME_LOOKAHEAD_FRAMES) if context.user_keyframes else 0,
        has_given_end=end is not None,
    )
    get_stylizer = lru_cache(maxsize=1)(context.create_stylizer)
    optimizer = FrameOptimizer(context.settings, get_stylizer, context.on_step)
    with closing(analyses):
        for members in intervals:
            if content and not is_ruder:
                members[:] = mark_static_camera(members, content)
            if members[-1].given_keyframe is not None:  # the frames blend into a painting
                members[:] = [
                    frame._replace(shot=frame.shot._replace(is_painted=True)) for frame in members
                ]
            last = members[-1]
            content = last.content
            count = len(members)
            if end is not None and last.source is end_scene:
                keyframe = last.source.extract_keyframe(end.read_image())
                members[-1] = last._replace(given_keyframe=keyframe)
                count -= 1
            for result in islice(_render_interval(Interval(members), state, optimizer), count):
                if result.checkpoint is not None:
                    state = result.checkpoint.state
                yield result
            members.clear()  # frees this interval's frames before more frames are read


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
        image = frame.source.restore(state.previous.render(frame.content))
        checkpoint = Checkpoint(frame.shot, frame.content, state) if frame is last else None
        yield StylizedFrame(frame.source.original, image, checkpoint)
