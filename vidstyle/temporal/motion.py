"""The flows along which stylized frames are warped. They are chained and fitted on the CPU."""

from collections.abc import Iterable, Sequence
from itertools import accumulate
from typing import NamedTuple

from torch import Tensor

from vidstyle.ops.convert import to_tensor
from vidstyle.ops.warp import compose_flows, fit_camera_motion
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.types import Flow

MIN_TRACKED_FRAMES = 3
"""Number of frames over which the flow must track new content for a keyframe to stylize that
content. On content that is tracked for less, the keyframe's strokes would flash."""


class Motion(NamedTuple):
    """The flow from a frame into an earlier or later frame, (1, 2, h, w), and the camera's part."""

    flow: Tensor
    is_camera_static: bool
    camera: Tensor | None = None
    """The result of `fit_camera_motion`. None for a static camera, and between adjacent frames."""

    @classmethod
    def fit(cls, flow: Flow, is_camera_static: bool) -> Motion:
        """Returns the motion of a flow over several frames, on the CPU."""
        camera = None if is_camera_static else to_tensor(fit_camera_motion(flow))
        return cls(to_tensor(flow), is_camera_static, camera)


class IntervalFlows(NamedTuple):
    """The flows between the changed frames of an interval and the keyframes on both sides."""

    to_start: list[Flow]
    """The flow from each frame into the keyframe before the interval."""
    to_end: list[Flow]
    """The flow from each frame into the interval's own keyframe."""
    whole: Motion
    """The motion from the interval's keyframe into the keyframe before."""
    recent: Motion
    """The motion from the interval's last frame back over up to `MIN_TRACKED_FRAMES` frames."""

    @classmethod
    def chain(
        cls, changed: Sequence[FrameAnalysis], frames: Sequence[FrameAnalysis]
    ) -> IntervalFlows:
        """Chains the flows of an interval, given `Interval.changed` and all of its frames."""
        to_start = _accumulate_flows(frame.backward_flow for frame in changed)
        forward = (frame.forward_flow for frame in changed[:0:-1])
        to_end = _accumulate_flows([0 * to_start[0], *forward])[::-1]
        tracked = frames[-1 - MIN_TRACKED_FRAMES :][1:] or frames
        recent = _accumulate_flows(frame.backward_flow for frame in tracked)[-1]
        whole = Motion.fit(to_start[-1], changed[-1].is_camera_static)
        return cls(to_start, to_end, whole, Motion.fit(recent, is_camera_static=False))


def _accumulate_flows(steps: Iterable[Flow]) -> list[Flow]:
    """Chains frame-to-frame flows into a flow from each frame to a common target frame.

    The first of `steps` leads into the target frame. Each later step leads into the frame from
    which the step before it starts.
    """
    return [*accumulate(steps, lambda rest, step: compose_flows(step, rest))]
