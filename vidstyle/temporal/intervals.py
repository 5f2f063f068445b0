"""Decides which frames of a shot are keyframes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

import numpy as np

from vidstyle.temporal.analysis import FrameAnalysis

END_BLEND_FRAMES = 12
"""Minimum length of the interval that blends into a given final keyframe."""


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
    is_first: bool,
    max_length: int,
    lookahead: int,
    has_given_end: bool,
) -> Iterator[list[FrameAnalysis]]:
    """Yields the frames of each `Interval`.

    Args:
        is_first: whether no keyframe precedes the frames.
        lookahead: how many frames to search for a user keyframe; at least `max_length`.
        has_given_end: whether the last frame is stylized already, and is blended into.
    """
    buffer_size = lookahead + END_BLEND_FRAMES * has_given_end
    pending: list[FrameAnalysis] = []
    while pending := [*pending, *islice(analyses, buffer_size - len(pending))]:
        is_user_keyframe = [one.given_keyframe is not None for one in pending[:lookahead]]
        if any(is_user_keyframe):
            length = 1 + is_user_keyframe.index(True)
        elif is_first:  # a fade-in is propagated backwards from its end
            gains = [one.opacity * one.brightness for one in pending[:max_length]]
            length = 1 + int(np.argmax(gains))
        else:
            length = min(max_length, len(pending))
        last_free = len(pending) - END_BLEND_FRAMES
        if has_given_end and is_first:
            length = min(length, len(pending) - 1)
        elif has_given_end and length > last_free and not any(is_user_keyframe):
            length = last_free if last_free > 0 else len(pending)
        yield pending[:length]
        is_first = False
        pending = pending[length:]
