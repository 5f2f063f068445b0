"""Splits long shots into segments that workers stylize in parallel.

A segment is stylized like a shot, but with the colour transfer of the whole shot. Its last keyframe
interval blends into the first frame of the next segment.
"""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from vidstyle.config.settings import TemporalSettings
from vidstyle.pipeline.workspace import Workspace
from vidstyle.temporal.keyframes import END_BLEND_FRAMES
from vidstyle.types import Shot

_MIN_SEGMENT_INTERVALS = 3
"""Each segment starts with a full optimisation, which a shorter one would not repay."""


class Segment(NamedTuple):
    """Consecutive frames of one shot, or all of them. The ranges hold frame indices."""

    shot_index: int
    shot: range
    number: int
    """Position in the shot, from 0."""
    frames: range


def frame_range(shot: Shot) -> range:
    """Consumes the frames of a shot, and returns their indices."""
    return range(shot.first, shot.first + sum(1 for _ in shot.frames))


def split_evenly(frames: range, count: int, temporal: TemporalSettings) -> list[int]:
    """Returns the first frames of up to `count` segments of equal length, except the first one."""
    if temporal.weight:
        if temporal.keyframe_interval == 1:  # the published method has no frames to blend
            return []
        min_length = max(_MIN_SEGMENT_INTERVALS * temporal.keyframe_interval, 2 * END_BLEND_FRAMES)
    else:
        min_length = 1
    count = min(count, len(frames) // min_length)
    return [frames[len(frames) * number // count] for number in range(1, count)]


def load_segments(workspace: Workspace, shot_index: int, shot: range) -> list[Segment]:
    """Returns the segments of a shot as the workspace records them: one, unless it was split."""
    # With an earlier `run.end`, the shot may end before some of them.
    starts = [start for start in workspace.shot(shot_index).load_split() if start in shot]
    bounds = pairwise([shot.start, *starts, shot.stop])
    return [Segment(shot_index, shot, number, range(*pair)) for number, pair in enumerate(bounds)]
