"""Chooses the video method, and lists the differences between the two methods."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from vidstyle.config.settings import Settings
from vidstyle.temporal import propagation, ruder
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval
from vidstyle.temporal.state import Keyframe, PropagationState


class VideoMethod(NamedTuple):
    """The steps and needs of a video method: `temporal.propagation` or `temporal.ruder`."""

    stylize_keyframe: Callable[[Interval, Any, FrameOptimizer], Keyframe | None]
    """Returns an interval's keyframe, given the keyframe before, or None without keyframes."""
    stylize_interval: Callable[
        [Interval, PropagationState, Any, FrameOptimizer], Iterator[PropagationState]
    ]
    """Yields the state after each changed frame, given the state before and the keyframe."""
    follows_camera: bool
    """Whether `Interval.follow_camera` applies, which needs several frames to judge the camera."""
    estimates_forward_flow: bool
    """Whether the flow is estimated in both directions, as the paper's occlusion mask needs."""
    keeps_floats: bool
    """Whether stylized images stay float32. Without keyframes, rounding errors would accumulate."""
    can_split_shots: bool
    """Whether a segment of a shot can blend into the next segment, for parallel stylization."""
    history_frames: int = 0
    """Number of earlier frames that the method finds in `PropagationState.history`."""


def choose_method(settings: Settings) -> VideoMethod:
    """Returns the method that `Settings.video_mode` asks for."""
    if settings.video_mode.name == "published":
        return VideoMethod(
            lambda *_: None,
            ruder.stylize_interval,
            follows_camera=False,
            estimates_forward_flow=True,
            keeps_floats=True,
            can_split_shots=False,
            history_frames=max(settings.long_term_distances, default=0),
        )
    return VideoMethod(
        propagation.stylize_keyframe,
        propagation.stylize_interval,
        follows_camera=True,
        estimates_forward_flow=False,
        keeps_floats=False,
        can_split_shots=True,
    )
