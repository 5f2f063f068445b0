"""Shot boundary detection.

There is a cut between two frames if much of their detail finds no match, and the change stands out
from the changes before and after. The second condition rejects fast action, though not the abrupt
start and end of such action. Unrelated images need not stand out, unless they share a palette or
a motion blur. Footage that appears at once behind a title card starts a shot too.

A shot also ends where a stable letterbox comes or goes. No other module searches for letterboxes.

Known limits:

- Jump cuts with the same framing, and cuts into nearly flat frames, are often missed.
- A sudden change of focus, or a dissolve through flat grey, can count as a cut.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from fractions import Fraction
from itertools import chain, groupby, islice, starmap
from statistics import fmean
from typing import NamedTuple

import numpy as np

from vidstyle.concurrency import parallel_map
from vidstyle.shots.black import is_black
from vidstyle.shots.letterbox import (
    STABLE_LETTERBOX_FRAMES,
    LineGreyLevels,
    does_letterbox_move,
    fills_letterbox,
    find_active_area,
    join_areas,
    measure_lines,
)
from vidstyle.shots.likeness import (
    MAX_BLANK_STD,
    MAX_NOISE_GREY_LEVELS,
    Thumbnail,
    keeps_background,
    make_thumbnail,
    measure_color_change,
    measure_palette_change,
    measure_unmatched,
    share_motion_blur,
)
from vidstyle.types import Frame, Shot

_MIN_UNMATCHED = 0.5
"""Smallest unmatched fraction across a cut. Bars, banners and subtitles match in both shots."""
_MIN_RISE = 0.48
"""Rise of the unmatched fraction over the mean of the two neighbouring pairs that marks a cut."""
_UNKNOWN_UNMATCHED = 0.4
"""The unmatched fraction that stands in for a pair beyond the first or the last frame."""
_UNRELATED_UNMATCHED = 0.955
"""Unmatched fraction above which two frames share nothing, so that their colours decide."""
_MIN_COLOR_RATIO = 1.45
"""Factor by which a cut in fast action changes the colours more than the neighbouring pairs do."""
_MIN_PHOTO_UNMATCHED = 0.92
"""Smallest unmatched fraction among all neighbours in a series of unrelated photos."""
_MIN_SUDDEN_CHANGE, _MIN_SUDDEN_RATIO = 12, 6
"""Smallest sudden change, in 8-bit grey levels, and as a multiple of the neighbouring changes. A
sudden change can be a cut although the detail matches."""
_MAX_REFRAMED_SHARE = 0.5
"""Largest ratio of the palette change to the colour change at a cut to a closer view. A change of
the light has a higher ratio."""
_MIN_LASTING_FRACTION = 0.8
"""Fraction of a change that must remain if a frame beside it is skipped, unlike in a flash."""
_MIN_BLEND_SHARE, _MIN_BLEND_DIRECTNESS = 0.2, 0.95
"""Two limits for a frame that blends its neighbours: the smallest step to either neighbour, as a
fraction of their difference, and that difference as a fraction of the sum of both steps."""
_MIN_BLEND_UNMATCHED = 0.1
"""Smallest unmatched fraction between a blended frame and the frame before."""
_MIN_DIM_SHOT_STD, _MIN_DIM_CUT_RATIO = 0.25, 3
"""Contrast, in 8-bit grey levels, from which a nearly black frame can begin a shot, and the factor
by which the contrast must then have dropped at once."""
_MIN_HOLD_SECONDS = Fraction(1, 5)
"""Duration from which a resting image can be a shot. Animation repeats a drawing for less."""
_MIN_COLOR_CHANGE = 1
"""Smallest change of the colours across a cut, in 8-bit grey levels. Grain has no match either."""
_REACH_GROUPS = 3
"""Number of groups on each side of a group that decide whether a cut precedes it."""
MAX_DUPLICATES = 7
"""Most consecutive repetitions of a frame that animation or a conversion of the frame rate
explains."""


class _Cut(NamedTuple):
    number: int
    reason: str


@dataclass(slots=True)
class _FrameGroup:
    """A distinct frame and the duplicate or blank frames that follow it."""

    frames: list[Frame]
    thumbnail: Thumbnail
    """Thumbnail of the first frame. If that frame is blank, the previous group's thumbnail."""
    lines: LineGreyLevels
    """The grey levels of the rows and columns of the group's first frame, to find a letterbox."""
    seconds: Fraction = Fraction(0)
    """The time from the first frame to the last."""
    last: Thumbnail | None = None
    """Thumbnail of the last frame, if there are several."""
    cut_reason: str = ""
    """Why a cut precedes the group. Empty without a cut."""
    unmatched: dict[int, float] = field(default_factory=dict)
    """The distance of an earlier group → the result of `measure_unmatched`, once it is needed."""


class _Window:
    """The groups around one group, by their relative positions. Later groups are read lazily."""

    def __init__(self, groups: Iterator[_FrameGroup]) -> None:
        self._groups = groups
        self._held: dict[int, _FrameGroup] = {}

    def __iter__(self) -> Iterator[_FrameGroup]:
        """Yields each group while that group is at position 0."""
        while self.has(0):
            yield self[0]
            self._held = {n - 1: group for n, group in self._held.items() if n > -_REACH_GROUPS}
            self._held[-1] = replace(self[-1], frames=[])  # frames can be large

    def __getitem__(self, position: int) -> _FrameGroup:
        return self._held[position]

    def has(self, *positions: int) -> bool:
        """Returns whether the video reaches all of these positions."""
        following = max(self._held, default=-1) + 1
        count = max(max(positions) + 1 - following, 0)
        self._held.update(enumerate(islice(self._groups, count), following))
        return self._held.keys() >= {*positions}


def split_shots(frames: Iterable[Frame], runs_ahead: bool = False) -> Iterator[Shot]:
    """Splits a video into shots, at cuts and where a letterbox comes or goes.

    A change of `Frame.section`, which marks the cuts that the user gave, starts a shot too.
    Dissolves are not detected. A frame has its shot's letterbox in `Frame.active_area`, from the
    first frame on that is bright enough to show the letterbox.

    Frames are read lazily, with a lookahead of up to 16 frames, or 40 at a cut or a letterbox.
    Advancing to the next shot discards the unread frames of the current shot.

    Args:
        runs_ahead: whether a pool measures the frames, which adds a frame of lookahead per thread.
    """
    singles = (parallel_map if runs_ahead else map)(_measure_frame, frames)
    marked = _assign_cuts(_Window(_group_duplicates(singles)))
    shots = groupby(marked, key=lambda pair: (pair[0], pair[1].section))
    previous = _Cut(0, "")
    for index, ((cut, _), members) in enumerate(shots):
        shot = (frame for _, frame in members)
        first = next(shot)
        reason = cut.reason if cut != previous else "this cut is named or stored"
        yield Shot(index, first.index, chain([first], shot), reason if index else "")
        previous = cut


def _assign_cuts(window: _Window) -> Iterator[tuple[_Cut, Frame]]:
    """Yields every frame, with its letterbox, and the last cut that was detected before it."""
    cut = _Cut(0, "")
    area = None  # the region inside the shot's letterbox, if the shot has one
    has_moving_letterbox = False
    for group in window:
        reason = group.cut_reason = _find_cut(window)
        following = window[1] if window.has(1) else group
        pair = group.lines, following.lines  # a single frame may be a flash
        if reason or (area and all(fills_letterbox(lines, area) for lines in pair)):
            reason, area, has_moving_letterbox = reason or "the letterbox goes", None, False
        own_area = None if has_moving_letterbox else find_active_area(group.lines)
        if own_area and own_area != area and not fills_letterbox(pair[1], own_area):
            letterbox_comes = window.has(-1) and fills_letterbox(window[-1].lines, own_area)
            # A subtitle or a dark scene can hide the bars of one axis at first.
            both = own_area if area is None or letterbox_comes else join_areas(area, own_area)
            if both != area:
                has_moving_letterbox = does_letterbox_move(_read_lines_ahead(window))
                if not has_moving_letterbox:
                    reason, area = reason or letterbox_comes * "a letterbox comes", both
        if reason and group.frames[0].detect_cuts:
            cut = _Cut(cut.number + 1, reason)
        for frame in group.frames:
            yield cut, replace(frame, active_area=area) if area else frame


def _read_lines_ahead(window: _Window) -> Iterator[LineGreyLevels]:
    """Yields the lines of the groups that hold the next `STABLE_LETTERBOX_FRAMES` frames."""
    position = frame_count = 0
    while frame_count < STABLE_LETTERBOX_FRAMES and window.has(position):
        yield window[position].lines
        frame_count += len(window[position].frames)
        position += 1


def _find_cut(window: _Window) -> str:
    """Returns why a cut precedes the group at position 0, or "" if no cut does."""
    if not window.has(-1) or (window[-1].cut_reason and _is_blend(window, -1)):
        return ""
    return _explain_cut(window, 0) or (_explain_cut(window, 1) if _is_blend(window, 0) else "")


def _explain_cut(window: _Window, later: int) -> str:
    """Returns why a cut lies between the groups at the positions -1 and `later`, or "" if none."""

    def measure(*pairs: tuple[int, int]) -> list[float]:
        return [_measure_pair(window, *pair) for pair in pairs if window.has(*pair)]

    before, after = window[-1].thumbnail, window[later].thumbnail
    change = _measure_colors(window, -1, later)
    if change < _MIN_COLOR_CHANGE:
        return ""
    if change > _MIN_SUDDEN_CHANGE and _does_card_switch(window, later):
        return "a card comes or goes"
    (unmatched,) = measure((-1, later))
    palette_change = measure_palette_change(before, after)
    may_be_reframed = change > _MIN_SUDDEN_CHANGE and palette_change < _MAX_REFRAMED_SHARE * change
    if not (unmatched > _MIN_UNMATCHED or may_be_reframed) or keeps_background(before, after):
        return ""
    pairs = [pair for pair in ((-2, -1), (later, later + 1)) if window.has(*pair)]
    usual = max((_measure_colors(window, *pair) for pair in pairs), default=0)
    has_context = window.has(later + 1) and (window.has(-2) or window[-1].last is not None)
    if may_be_reframed and has_context and change > _MIN_SUDDEN_RATIO * usual:
        return "the framing changes at once"
    if unmatched < _MIN_UNMATCHED:
        return ""
    is_unrelated = unmatched > _UNRELATED_UNMATCHED
    across = measure((-2, later), (-1, later + 1))
    if not is_unrelated:  # two related frames are a flash, and two unrelated ones a short shot
        across += measure((-3, later), (-1, later + 2))
    if min(across, default=1) < _MIN_LASTING_FRACTION * unmatched:
        return ""
    around = [_measure_beside(window, pair, pair[1] if pair[1] < 0 else pair[0]) for pair in pairs]
    if unmatched - fmean([*around, _UNKNOWN_UNMATCHED, _UNKNOWN_UNMATCHED][:2]) > _MIN_RISE:
        return f"{unmatched:.0%} of the detail has no match"
    if share_motion_blur(before, after):
        return ""
    beside = ([window[position].thumbnail for position in pair] for pair in pairs)
    if is_unrelated and any(starmap(share_motion_blur, beside)):
        return "a blurred pan begins or ends at once"
    if is_unrelated and change > _MIN_COLOR_RATIO * usual:
        return "the colours jump within fast action"
    are_photos = min([unmatched, *across, *around]) > _MIN_PHOTO_UNMATCHED
    is_new_photo = are_photos and not later and palette_change > _MIN_SUDDEN_CHANGE
    return "the pictures are unrelated" if is_new_photo else ""


def _does_card_switch(window: _Window, later: int) -> bool:
    """Returns whether a card comes or goes at once, unlike in a fade or a flash.

    The card's title may stay. A black frame is no card, since it belongs to the shot beside it.
    """

    def measure(first: int, second: int) -> float:
        return measure_palette_change(window[first].thumbnail, window[second].thumbnail)

    def is_brief(*positions: int) -> bool:
        return all(window[position].seconds < _MIN_HOLD_SECONDS for position in positions)

    cards = [window[x].thumbnail for x in (-1, later) if window[x].thumbnail.is_card]
    if not cards or any(is_black(card.grey.astype(np.uint8)) for card in cards):
        return False
    change = measure(-1, later)
    for first, second in (-2, later), (-1, later + 1), (-3, later), (-1, later + 2):
        is_flash = window.has(first, second) and is_brief(*range(first + 1, second))
        if is_flash and measure(first, second) <= _MIN_LASTING_FRACTION * change:
            return False
    beside = (pair for pair in ((-1, -2), (later, later + 1)) if window.has(*pair))
    usual = max((measure(*pair) for pair in beside if is_brief(pair[0])), default=0)
    return change > max(_MIN_SUDDEN_RATIO * usual, _MIN_SUDDEN_CHANGE)


def _is_blend(window: _Window, position: int) -> bool:
    """Returns whether a frame mixes its neighbours, as after a conversion of the frame rate."""
    before, after = position - 1, position + 1
    if window[position].last or not window.has(before):
        return False
    if _measure_pair(window, before, position) < _MIN_BLEND_UNMATCHED or not window.has(after):
        return False
    steps = _measure_colors(window, before, position), _measure_colors(window, position, after)
    whole = _measure_colors(window, before, after)
    return min(steps) > _MIN_BLEND_SHARE * whole and whole > _MIN_BLEND_DIRECTNESS * sum(steps)


def _measure_beside(window: _Window, pair: tuple[int, int], position: int) -> float:
    """Returns a pair's unmatched fraction, or the fraction within a held group at `position`."""
    group = window[position]
    if group.seconds < _MIN_HOLD_SECONDS:
        return _measure_pair(window, *pair)
    if group.last is None or (position < 0 and group.last.contrast < MAX_BLANK_STD):
        return 0  # the shot before has faded out
    return measure_unmatched(group.thumbnail, group.last)


def _measure_pair(window: _Window, earlier: int, later: int) -> float:
    known = window[later].unmatched
    if later - earlier not in known:
        thumbnails = window[earlier].thumbnail, window[later].thumbnail
        known[later - earlier] = (
            0 if thumbnails[0] is thumbnails[1] else measure_unmatched(*thumbnails)
        )
    return known[later - earlier]


def _measure_colors(window: _Window, earlier: int, later: int) -> float:
    return measure_color_change(window[earlier].thumbnail, window[later].thumbnail)


def _measure_frame(frame: Frame) -> _FrameGroup:
    """Returns a group of one frame, with all that does not depend on other frames."""
    thumbnail = make_thumbnail(frame.rgb)
    return _FrameGroup([replace(frame, cells=thumbnail.cells)], thumbnail, measure_lines(frame.rgb))


def _group_duplicates(singles: Iterator[_FrameGroup]) -> Iterator[_FrameGroup]:
    """Groups each frame with the duplicate or blank frames after it, up to `MAX_DUPLICATES`."""
    group = next(singles, None)
    if group is None:
        return
    contrast = group.thumbnail.contrast
    for single in singles:
        earlier, contrast = contrast, single.thumbnail.contrast
        is_dim = contrast > _MIN_DIM_SHOT_STD and is_black(single.thumbnail.grey.astype(np.uint8))
        begins_dim_shot = is_dim and earlier > _MIN_DIM_CUT_RATIO * contrast  # unlike a fade
        is_blank = contrast < MAX_BLANK_STD and not begins_dim_shot
        thumbnail = group.thumbnail if is_blank else single.thumbnail
        is_duplicate = np.abs(thumbnail.grey - group.thumbnail.grey).mean() <= MAX_NOISE_GREY_LEVELS
        if is_duplicate and len(group.frames) <= MAX_DUPLICATES:
            group.frames, group.last = group.frames + single.frames, single.thumbnail
            group.seconds = abs(group.frames[-1].time - group.frames[0].time)
            continue
        yield group
        group = replace(single, thumbnail=thumbnail)
    yield group
