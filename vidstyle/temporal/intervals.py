"""Splits a shot into keyframe intervals, which decides which frames are keyframes."""

import logging
import sys
from collections.abc import Callable, Iterator
from itertools import islice
from typing import NamedTuple

from vidstyle.flow.camera import is_camera_static, stabilize_flows
from vidstyle.ops.dispatch import view_array
from vidstyle.progress import timed
from vidstyle.temporal.analysis import FrameAnalysis, FrameContent
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.motion import IntervalFlows
from vidstyle.types import FloatArray, Frame

logger = logging.getLogger(__name__)

END_BLEND_FRAMES = 12
"""Number of frames, including the `EndKeyframe`, that are reserved for blending into that keyframe.
The blend is shorter only in a short shot, or after a painting."""
PAINTING_REACH_FRAMES = 128
"""Number of frames before a painting that blend into the painting. They are held in memory."""


class Interval(NamedTuple):
    """A keyframe interval: the frames after a keyframe, up to and including the next keyframe."""

    frames: list[FrameAnalysis]
    """The analyses of the interval's frames, in order. The last frame is the keyframe."""
    start: FrameContent | None
    """The content of the frame before the interval. None at the start of a shot."""
    has_end_keyframe: bool = False
    """Whether the keyframe is an `EndKeyframe`, which only follows the frames to stylize."""
    flows: IntervalFlows | None = None
    """The result of `chain_flows`, which an interval with any changed frame needs."""

    @property
    def has_given_keyframe(self) -> bool:
        """Whether the keyframe is a painting, or has been stylized elsewhere."""
        return self.frames[-1].given_keyframe is not None

    @property
    def shown(self) -> list[FrameAnalysis]:
        """The frames of the interval that are output: all but an `EndKeyframe`."""
        return self.frames[:-1] if self.has_end_keyframe else self.frames

    @property
    def changed(self) -> list[FrameAnalysis]:
        """The frames of the interval that need stylizing.

        Black frames are left out. So are repeated frames, unless the interval ends in a given
        keyframe, which is painted by the user or stylized elsewhere.
        """
        if not self.has_given_keyframe:
            return [frame for frame in self.frames if frame.has_changed]
        # Repeated frames must blend towards the given keyframe too, or a static shot would jump.
        return [frame for frame in self.frames if not frame.source.is_black]

    @timed("optical flow")
    def follow_camera(self, is_flow_noisy: bool) -> Interval:
        """Returns the interval with a static camera marked, or else with a stabilized flow.

        The interval is judged as a whole, since the motion of a slow zoom from one frame to the
        next is smaller than the error of the flow.

        Args:
            is_flow_noisy: whether the flow follows noise in flat regions, as Farnebäck's flow does.
        """
        start = self.start or self.frames[0].content
        # The middle frame reveals a camera that has moved away and back.
        ends = self.frames[-1].content, self.frames[len(self.frames) // 2].content
        first = view_array(start.image)
        if all(is_camera_static(view_array(end.image), first, end.noise.margin) for end in ends):
            frames = [frame._replace(is_camera_static=True) for frame in self.frames]
            return self._replace(frames=frames)
        if not is_flow_noisy:
            return self

        def has_flow(frame: FrameAnalysis) -> bool:
            return frame.has_changed and frame.content is not start

        moved = [*filter(has_flow, self.frames)]
        flows = stabilize_flows(
            [first, *(view_array(frame.content.image) for frame in moved)],
            [frame.backward_flow for frame in moved],
            [frame.content.noise.margin for frame in moved],
        )
        frames = [
            frame._replace(backward_flow=flows.pop(0)) if has_flow(frame) else frame
            for frame in self.frames
        ]
        return self._replace(frames=frames)

    @timed("optical flow")
    def chain_flows(self) -> Interval:
        """Returns the interval with its `flows`."""
        changed = self.changed
        return self._replace(flows=IntervalFlows.chain(changed, self.frames)) if changed else self


def split_into_intervals(
    analyses: Iterator[FrameAnalysis],
    context: ShotContext,
    start: FrameContent | None,
    first_length: int,
    read_end: Callable[[], FloatArray] | None,
) -> Iterator[Interval]:
    """Groups the frames of a shot into keyframe intervals.

    An interval ends at the next painting, if that lies within reach, or else after
    `VideoMode.interval_frames` frames.

    Args:
        start: the `Interval.start` of the first interval.
        first_length: the number of frames of a shot's first interval, usually 1, or 0 if a
            keyframe precedes `analyses`.
        read_end: if the last of `analyses` is an `EndKeyframe`, the function that returns its
            normalised stylization. The last `END_BLEND_FRAMES` frames are then kept in one
            interval.
    """
    max_length = context.settings.video_mode.interval_frames
    reserve = END_BLEND_FRAMES if read_end else 0
    pending: list[FrameAnalysis] = []
    while pending := pending or [*islice(analyses, 1)]:
        first = pending[0].source.index
        ahead = (index - first for index in context.paintings if index >= first)
        distance = min(ahead, default=sys.maxsize)
        length = min(first_length or max_length, max_length)
        # A painting counts only once its frame has been read, since it may belong to a later shot.
        is_near = distance < length + PAINTING_REACH_FRAMES
        needed = max(length, distance + 1) if is_near else length
        pending += islice(analyses, max(needed + reserve - len(pending), 0))
        is_in_shot = is_near and distance < len(pending)
        if is_in_shot and distance > PAINTING_REACH_FRAMES:
            length = distance - PAINTING_REACH_FRAMES
        elif is_in_shot:
            length = distance + 1
            if not first_length and len(pending[distance].shot.paintings) == 1:
                _warn_about_reach(pending[distance].source.original)
        elif not first_length and len(pending) > reserve:
            length = min(length, len(pending) - reserve)
        elif not first_length:  # only the frames that blend into the end keyframe are left
            length = len(pending)
        if first_length and read_end:  # the shot needs a keyframe of its own to blend from
            length = min(length, len(pending) - 1)
        end = read_end if length == len(pending) else None
        yield _create_interval(pending[:length], start, end)
        start, first_length, pending = pending[length - 1].content, 0, pending[length:]


def _warn_about_reach(painted: Frame) -> None:
    """Warns that the first painting of a shot, on the frame `painted`, comes too late."""
    logger.warning(
        "the painting of %s reaches back %d frames, not to the start of its shot; "
        "paint an earlier frame too",
        painted.name or f"frame {painted.index}",
        PAINTING_REACH_FRAMES,
    )


def _create_interval(
    frames: list[FrameAnalysis],
    start: FrameContent | None,
    read_end: Callable[[], FloatArray] | None,
) -> Interval:
    """Returns the interval of these frames, which ends in an `EndKeyframe` if `read_end` is set."""
    if frames[-1].given_keyframe is not None:  # the frames before a painting blend into it
        frames = [
            frame._replace(
                shot=frame.shot._replace(paintings=frames[-1].shot.paintings),
                painting_weight=count / len(frames) if start else 1,  # needs a frame to blend from
            )
            for count, frame in enumerate(frames, 1)
        ]
    if read_end is None:
        return Interval(frames, start)
    end = frames[-1]._replace(given_keyframe=read_end())
    return Interval([*frames[:-1], end], start, has_end_keyframe=True)
