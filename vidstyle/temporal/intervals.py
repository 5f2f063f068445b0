"""Decides which frames of a shot are keyframes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

import numpy as np

from vidstyle.flow.occlusion import (
    disocclusion_mask,
    warp_confidence,
)
from vidstyle.ops.warp import compose_flows, log_magnification
from vidstyle.progress import timed
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.types import FloatArray

END_BLEND_FRAMES = 12
"""Minimum length of the interval that blends into a given final keyframe."""
_MAX_DISOCCLUDED_FRAMES = 6
"""Sum of the disoccluded fractions of an interval's frames at which it ends."""
_MIN_INTERVAL_FRAMES = 12
"""Bounds the cost of footage in which nothing matches, such as a dissolve."""
_MAX_LOG_MAGNIFICATION = 0.14


class Interval(NamedTuple):
    """The frames after one keyframe, up to and including the next."""

    frames: list[FrameAnalysis]

    @property
    def changed(self) -> list[FrameAnalysis]:
        """The frames that need stylizing. The others are black, or repeat the one before."""
        if self.frames[-1].given_keyframe is None:
            return [frame for frame in self.frames if frame.has_changed]
        # Repeated frames must take part in the blend, or a static shot would jump.
        return [frame for frame in self.frames if frame.opacity]


def split_into_intervals(
    analyses: Iterator[FrameAnalysis],
    previous: FloatArray | None,
    max_length: int,
    lookahead: int,
    has_given_end: bool,
) -> Iterator[list[FrameAnalysis]]:
    """Yields the frames of each `Interval`.

    Args:
        previous: the content descriptor of the keyframe before the first frame, if there is one.
        lookahead: how many frames to search for a user keyframe; at least `max_length`.
        has_given_end: whether the last frame is stylized already, and is blended into.
    """
    buffer_size = lookahead + END_BLEND_FRAMES * has_given_end
    pending: list[FrameAnalysis] = []
    while pending := [*pending, *islice(analyses, buffer_size - len(pending))]:
        is_user_keyframe = [one.given_keyframe is not None for one in pending[:lookahead]]
        if any(is_user_keyframe):
            length = 1 + is_user_keyframe.index(True)
        elif previous is None:  # a fade-in is propagated backwards from its end
            gains = [one.opacity * one.brightness for one in pending[:max_length]]
            length = 1 + int(np.argmax(gains))
        else:
            length = _interval_length(pending[:max_length], previous)
        last_free = len(pending) - END_BLEND_FRAMES
        if has_given_end and previous is None:
            length = min(length, len(pending) - 1)
        elif has_given_end and length > last_free and not any(is_user_keyframe):
            length = last_free if last_free > 0 else len(pending)
        yield pending[:length]
        previous = pending[length - 1].content.descriptor
        pending = pending[length:]


@timed("keyframe selection")
def _interval_length(frames: Sequence[FrameAnalysis], keyframe: FloatArray) -> int:
    """Counts frames until the camera has zoomed, or too much of the keyframe has been lost."""
    flow = np.zeros_like(frames[0].backward_flow)
    disoccluded = 0.0
    for length, analysis in enumerate(frames[:-1], 1):
        if analysis.has_changed:
            descriptor = analysis.content.descriptor
            flow = compose_flows(analysis.backward_flow, flow)
            mask = disocclusion_mask(
                warp_confidence(descriptor, keyframe, flow, analysis.content.noise.margin)
            )
            disoccluded += float(mask.mean())
        has_zoomed = abs(np.median(log_magnification(flow))) > 2 * _MAX_LOG_MAGNIFICATION
        if (has_zoomed or disoccluded > _MAX_DISOCCLUDED_FRAMES) and length >= _MIN_INTERVAL_FRAMES:
            return length
    return len(frames)
