"""Splits a shot into keyframe intervals, which decides which frames are keyframes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from vidstyle.temporal.analysis import FrameAnalysis

END_BLEND_FRAMES = 12
"""Number of frames, including the `EndKeyframe`, that are reserved for blending into that keyframe.
The blend is shorter only in a short shot, or after a user keyframe."""


class Interval(NamedTuple):
    """A keyframe interval: the frames after a keyframe, up to and including the next keyframe."""

    frames: list[FrameAnalysis]
    """The analyses of the interval's frames, in order. The last frame is the keyframe."""

    @property
    def changed(self) -> list[FrameAnalysis]:
        """The frames of the interval that need stylizing.

        Black frames are left out. So are repeated frames, unless the interval ends in a given
        keyframe, which is painted by the user or stylized elsewhere.
        """
        if self.frames[-1].given_keyframe is None:
            return [frame for frame in self.frames if frame.has_changed]
        # Repeated frames must blend towards the given keyframe too, or a static shot would jump.
        return [frame for frame in self.frames if not frame.source.is_black]


def split_into_intervals(
    analyses: Iterator[FrameAnalysis],
    first_length: int,
    max_length: int,
    lookahead: int,
    has_given_end: bool,
) -> Iterator[list[FrameAnalysis]]:
    """Groups the frames of a shot into keyframe intervals, and yields each interval's frames.

    The last frame of an interval is its keyframe. An interval ends at the next user keyframe within
    `lookahead` frames, or else after `max_length` frames.

    Args:
        first_length: the number of frames of a shot's first interval, usually 1, or 0 if a
            keyframe precedes `analyses`.
        max_length: the regular number of frames per interval. An interval that ends in a user
            keyframe or an `EndKeyframe` can be longer.
        lookahead: the number of frames to search for a user keyframe; 0 or at least `max_length`.
        has_given_end: whether the last of `analyses` is an `EndKeyframe`, for which the last
            `END_BLEND_FRAMES` frames are kept in one interval.
    """
    pending: list[FrameAnalysis] = []
    while True:
        length = min(first_length or max_length, max_length)
        buffer_size = max(length, lookahead) + END_BLEND_FRAMES * has_given_end
        pending += islice(analyses, buffer_size - len(pending))
        if not pending:
            return
        is_user_keyframe = [frame.given_keyframe is not None for frame in pending[:lookahead]]
        if any(is_user_keyframe):
            length = 1 + is_user_keyframe.index(True)
        last_free = len(pending) - END_BLEND_FRAMES
        if has_given_end and first_length:
            length = min(length, len(pending) - 1)
        elif has_given_end and length > last_free and not any(is_user_keyframe):
            length = last_free if last_free > 0 else len(pending)
        yield pending[:length]
        first_length = 0
        pending = pending[length:]
