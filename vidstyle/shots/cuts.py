"""Shot boundary detection.

There is a cut between two frames if they are uncorrelated, and much less correlated than the pairs
before and after them. This rejects fast action, in which no pair is correlated, but not its ends.
Frames are high-pass filtered first, so that flashes, fades and lighting have no effect.
A shot also ends where stable letterbox bars come or go, since they are found once per shot.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, groupby, islice
from statistics import fmean

import cv2
import numpy as np

from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import resize
from vidstyle.shots.bars import (
    STABLE_BAR_FRAMES,
    do_bars_move,
    fills_bars,
    find_active_area,
)
from vidstyle.types import FloatArray, Frame, ImageUint8, Shot

_THUMBNAIL_SIZE = (64, 64)
_CENTER = np.s_[8:-8, 8:-8]
"""The part of a thumbnail that is searched in the next. Its margin is the largest motion."""
_HIGH_PASS_SIGMA_PX = 2
_MAX_CUT_CORRELATION = 0.25
"""In twelve test clips, frames of different shots reach at most 0.18."""
_MIN_CORRELATION_RATIO = 2.5
"""Mean correlation of the neighbouring pairs over that at a cut. See docs/performance.md."""
_MAX_CUT_UNCHANGED_FRACTION = 0.9
"""With more unchanged pixels, the background stays, as when a subject enters a black stage."""
_MAX_BLANK_STD = 1.0
"""Standard deviation, in 8-bit levels, below which a frame is blank, as in a fade through black."""
_MAX_FADE_STEP = 16
"""Mean absolute difference, in 8-bit levels, between consecutive frames of a fade."""
_MAX_DUPLICATE_DIFFERENCE = 0.5
"""Mean absolute difference, in 8-bit levels, up to which a frame is a duplicate."""
MAX_DUPLICATES = 7
"""Most repetitions of a frame that animation or a conversion of the frame rate explains."""


@dataclass(slots=True)
class _FrameGroup:
    """A distinct frame and the duplicate or blank frames that follow it."""

    frames: list[Frame]
    thumbnail: FloatArray
    correlation: float | None
    """Correlation with the previous group, if there is one."""


def split_shots(frames: Iterable[Frame]) -> Iterator[Shot]:
    """Splits a video at its cuts, and where `Frame.section` changes. Dissolves are not detected.

    Frames are read lazily, with a lookahead of up to 16, or 40 where bars begin.
    Advancing to the next shot discards the unread frames of the current one.
    """
    shots = groupby(_assign_shot_indices(frames), key=lambda pair: (pair[0], pair[1].section))
    for index, (_, members) in enumerate(shots):
        shot = (frame for _, frame in members)
        first = next(shot)
        yield Shot(index, first.index, chain([first], shot))


def _assign_shot_indices(frames: Iterable[Frame]) -> Iterator[tuple[int, Frame]]:
    """Yields every frame with the number of cuts that were detected before it."""
    shot_index = 0
    previous = None
    area = None  # between the shot's bars, if it has any
    has_moving_bars = False
    groups = _group_duplicates(frames)
    ahead = [*islice(groups, 1)]
    while ahead:
        group = ahead.pop(0)
        ahead = ahead or [*islice(groups, 1)]
        next_group = ahead[0] if ahead else None
        image, following = group.frames[0].rgb, (next_group or group).frames[0].rgb
        is_cut = previous is not None and _is_cut(previous, group, next_group)
        if is_cut or (area and fills_bars(image, area) and fills_bars(following, area)):
            is_cut, area, has_moving_bars = True, None, False
        own_area = find_active_area([image, following])
        if not has_moving_bars and own_area != area and image[own_area].shape != image.shape:
            bars_come = previous is not None and fills_bars(previous.frames[0].rgb, own_area)
            if bars_come or area is None:
                window = [frame for one in (group, *ahead) for frame in one.frames]
                while len(window) < STABLE_BAR_FRAMES and (later := next(groups, None)):
                    ahead.append(later)
                    window += later.frames
                has_moving_bars = do_bars_move(window[:STABLE_BAR_FRAMES])
                if not has_moving_bars:
                    is_cut, area = is_cut or bars_come, own_area
        previous = group
        if is_cut and group.frames[0].detect_cuts:
            shot_index += 1
        for frame in group.frames:
            yield shot_index, frame


def _is_cut(previous: _FrameGroup, group: _FrameGroup, following: _FrameGroup | None) -> bool:
    """Returns whether `group` starts a shot. If it is an outlier, `following` skips over it."""
    if group.correlation is None or group.correlation >= _MAX_CUT_CORRELATION:
        return False
    is_unchanged = np.abs(group.thumbnail - previous.thumbnail) <= _MAX_DUPLICATE_DIFFERENCE
    if is_unchanged.mean() > _MAX_CUT_UNCHANGED_FRACTION:
        return False
    if following is not None:
        across = _correlation(previous.thumbnail, following.thumbnail)
        if across > max(_MAX_CUT_CORRELATION, following.correlation or 0):
            following.correlation = across
            return False
    around = [one.correlation for one in (previous, following) if one and one.correlation]
    return fmean(around or [1]) > _MIN_CORRELATION_RATIO * group.correlation


def _group_duplicates(frames: Iterable[Frame]) -> Iterator[_FrameGroup]:
    group = None
    for frame in frames:
        thumbnail = _thumbnail(frame.rgb)
        if group is None:
            group = _FrameGroup([frame], thumbnail, None)
            continue
        if _is_blank(thumbnail):
            thumbnail = group.thumbnail  # compare across blank frames
        is_duplicate = np.abs(thumbnail - group.thumbnail).mean() <= _MAX_DUPLICATE_DIFFERENCE
        if is_duplicate and len(group.frames) <= MAX_DUPLICATES:
            group.frames.append(frame)
            continue
        yield group
        correlation = 1.0 if is_duplicate else _correlation(group.thumbnail, thumbnail)
        group = _FrameGroup([frame], thumbnail, correlation)
    if group is not None:
        yield group


def _thumbnail(image: ImageUint8) -> FloatArray:
    """Returns the downscaled luma in [0, 255]."""
    gray = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    return np.asarray(resize(gray, _THUMBNAIL_SIZE, "area"), np.float32)


def _is_blank(thumbnail: FloatArray) -> bool:
    """Returns whether a thumbnail is one flat colour, apart from noise."""
    return bool(gaussian_blur(thumbnail, _HIGH_PASS_SIGMA_PX).std() < _MAX_BLANK_STD)


def _correlation(previous: FloatArray, current: FloatArray) -> float:
    """Returns the peak normalised cross-correlation of two high-pass filtered thumbnails."""
    if _is_blank(previous):  # a leading card ends with a cut, unless it fades
        is_black = previous.mean() < _MAX_FADE_STEP
        return float(is_black or np.abs(current - previous).mean() < _MAX_FADE_STEP)
    template = high_pass(previous, _HIGH_PASS_SIGMA_PX)[_CENTER]
    detail = high_pass(current, _HIGH_PASS_SIGMA_PX)
    return float(cv2.matchTemplate(detail, template, cv2.TM_CCOEFF_NORMED).max())
