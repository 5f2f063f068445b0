"""Shot boundary detection.

There is a cut between two frames if they are uncorrelated, and much less correlated than the pairs
of frames before and after. The second condition rejects fast action, in which no pair is
correlated, though not the start and end of such action. Frames are high-pass filtered first, so
that flashes, fades and lighting have no effect.

A shot also ends where a stable letterbox comes or goes. No other module searches for letterboxes.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import chain, groupby, islice
from statistics import fmean

import cv2
import numpy as np

from vidstyle.concurrency import parallel_map
from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import resize
from vidstyle.shots.black import is_black
from vidstyle.shots.letterbox import (
    STABLE_LETTERBOX_FRAMES,
    LineGreyLevels,
    does_letterbox_move,
    fills_letterbox,
    find_active_area,
    measure_lines,
)
from vidstyle.types import FloatArray, Frame, ImageUint8, Shot

_THUMBNAIL_SIZE = (64, 64)
"""(height, width), in pixels, of the grey thumbnails by which frames are compared."""
_CENTER = np.s_[8:-8, 8:-8]
"""The part of a thumbnail that is searched for in the next thumbnail. The margin around this part
is the largest motion that the search can follow."""
_HIGH_PASS_SIGMA_PX = 2
"""Standard deviation, in thumbnail pixels, of the blur that separates detail from lighting."""
_MAX_CUT_CORRELATION = 0.25
"""Correlation from which two frames always belong to one shot. In twelve test clips, frames of
different shots reach at most 0.18."""
_MIN_CORRELATION_RATIO = 2.5
"""Factor by which the mean correlation of the neighbouring pairs of frames must exceed the
correlation across a cut. With a lower factor, fast action gives false cuts."""
_MAX_CUT_UNCHANGED_FRACTION = 0.9
"""Largest fraction of thumbnail pixels that may stay unchanged across a cut. If more pixels stay,
the background is still there, as when a subject enters a black stage."""
MAX_BLANK_STD = 1.0
"""Standard deviation, in 8-bit grey levels, below which a frame is blank, as in a fade through
black."""
_MAX_FADE_STEP = 16
"""Largest mean absolute difference, in 8-bit grey levels, between a blank frame and the next frame
of a fade."""
_MAX_DUPLICATE_DIFFERENCE = 0.5
"""Mean absolute difference, in 8-bit grey levels, up to which a frame is a duplicate."""
MAX_DUPLICATES = 7
"""Most consecutive repetitions of a frame that animation or a conversion of the frame rate
explains."""


@dataclass(slots=True)
class _FrameGroup:
    """A distinct frame and the duplicate or blank frames that follow it."""

    frames: list[Frame]
    thumbnail: FloatArray
    """Grey thumbnail of the group's first frame, `_THUMBNAIL_SIZE` in [0, 255], by which cuts are
    detected. A group that starts with a blank frame keeps the thumbnail of the group before."""
    lines: LineGreyLevels
    """The grey levels of the rows and columns of the group's first frame, to find a letterbox."""
    correlation: float | None
    """Correlation of the thumbnail with the previous group's thumbnail. None for the first
    group."""


def split_shots(frames: Iterable[Frame], runs_ahead: bool = False) -> Iterator[Shot]:
    """Splits a video into shots, at cuts and where a letterbox comes or goes.

    A change of `Frame.section`, which marks the cuts that the user gave, starts a shot too.
    Dissolves are not detected. A frame has its shot's letterbox in `Frame.active_area`, from the
    first frame on that is bright enough to show the letterbox.

    Frames are read lazily, with a lookahead of up to 16 frames, or 40 where a letterbox begins.
    Advancing to the next shot discards the unread frames of the current shot.

    Args:
        runs_ahead: whether a pool measures the frames, which adds a frame of lookahead per thread.
    """
    groups = _group_duplicates((parallel_map if runs_ahead else map)(_measure_frame, frames))
    shots = groupby(_assign_shot_indices(groups), key=lambda pair: (pair[0], pair[1].section))
    for index, (_, members) in enumerate(shots):
        shot = (frame for _, frame in members)
        first = next(shot)
        yield Shot(index, first.index, chain([first], shot))


def _assign_shot_indices(groups: Iterator[_FrameGroup]) -> Iterator[tuple[int, Frame]]:
    """Yields every frame, with its letterbox, and the number of cuts detected before it."""
    shot_index = 0
    previous = None
    area = None  # the region inside the shot's letterbox, if the shot has one
    has_moving_letterbox = False
    ahead = [*islice(groups, 1)]

    def read_window(group: _FrameGroup) -> list[LineGreyLevels]:
        """Returns the lines of a group, and of those in the next `STABLE_LETTERBOX_FRAMES`."""
        count = sum(len(pending.frames) for pending in (group, *ahead))
        while count < STABLE_LETTERBOX_FRAMES and (later := next(groups, None)):
            ahead.append(later)
            count += len(later.frames)
        return [pending.lines for pending in (group, *ahead)]

    while ahead:
        group = ahead.pop(0)
        ahead = ahead or [*islice(groups, 1)]
        following = ahead[0] if ahead else None
        pair = group.lines, (following or group).lines  # a single frame may be a flash
        is_cut = previous is not None and _is_cut(previous, group, following)
        if is_cut or (area and all(fills_letterbox(lines, area) for lines in pair)):
            is_cut, area, has_moving_letterbox = True, None, False
        own_area = None if has_moving_letterbox else find_active_area(group.lines)
        if own_area and own_area != area and not fills_letterbox(pair[1], own_area):
            letterbox_comes = previous is not None and fills_letterbox(previous.lines, own_area)
            if letterbox_comes or area is None:
                has_moving_letterbox = does_letterbox_move(read_window(group))
                if not has_moving_letterbox:
                    is_cut, area = is_cut or letterbox_comes, own_area
        previous = group
        if is_cut and group.frames[0].detect_cuts:
            shot_index += 1
        for frame in group.frames:
            yield shot_index, replace(frame, active_area=area) if area else frame


def _is_cut(previous: _FrameGroup, group: _FrameGroup, following: _FrameGroup | None) -> bool:
    """Returns whether there is a cut between `previous` and `group`.

    If `group` is an outlier between two frames that match, there is no cut, and
    `following.correlation` is overwritten by the correlation of `following` with `previous`.
    """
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
    around = [other.correlation for other in (previous, following) if other and other.correlation]
    return fmean(around or [1]) > _MIN_CORRELATION_RATIO * group.correlation


def _measure_frame(frame: Frame) -> _FrameGroup:
    """Returns a group of one frame, with all that does not depend on other frames."""
    return _FrameGroup([frame], _thumbnail(frame.rgb), measure_lines(frame.rgb), None)


def _group_duplicates(singles: Iterator[_FrameGroup]) -> Iterator[_FrameGroup]:
    """Groups each frame with the duplicate or blank frames after it, up to `MAX_DUPLICATES`."""
    group = next(singles, None)
    if group is None:
        return
    for single in singles:
        thumbnail = group.thumbnail if _is_blank(single.thumbnail) else single.thumbnail
        is_duplicate = np.abs(thumbnail - group.thumbnail).mean() <= _MAX_DUPLICATE_DIFFERENCE
        if is_duplicate and len(group.frames) <= MAX_DUPLICATES:
            group.frames += single.frames
            continue
        yield group
        correlation = 1.0 if is_duplicate else _correlation(group.thumbnail, thumbnail)
        group = replace(single, thumbnail=thumbnail, correlation=correlation)
    yield group


def _thumbnail(image: ImageUint8) -> FloatArray:
    """Returns the luma of an RGB image at `_THUMBNAIL_SIZE`, in [0, 255]."""
    gray = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    return np.asarray(resize(gray, _THUMBNAIL_SIZE, "area"), np.float32)


def _is_blank(thumbnail: FloatArray) -> bool:
    """Returns whether a thumbnail is one flat colour, apart from noise."""
    return bool(gaussian_blur(thumbnail, _HIGH_PASS_SIGMA_PX).std() < MAX_BLANK_STD)


def _correlation(previous: FloatArray, current: FloatArray) -> float:
    """Returns the peak normalised cross-correlation of two high-pass filtered thumbnails.

    If `previous` is blank, the result is 1 if `previous` is black or fades into `current`, else 0.
    """
    if _is_blank(previous):  # a plain opening card ends with a cut, unless the card fades
        is_fading = np.abs(current - previous).mean() < _MAX_FADE_STEP
        return float(is_fading or is_black(previous.astype(np.uint8)))
    template = high_pass(previous, _HIGH_PASS_SIGMA_PX)[_CENTER]
    detail = high_pass(current, _HIGH_PASS_SIGMA_PX)
    return float(cv2.matchTemplate(detail, template, cv2.TM_CCOEFF_NORMED).max())
