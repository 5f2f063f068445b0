"""Detects letterbox and pillarbox bars, which must stay black in the stylized video.

The active area is the part of a frame between the bars. A line is a row or a column. Bars are flat,
and end in a sharp edge. A fade dims all lines alike, and so gives dark scenery no such edge. Beside
a bright image, bars may also have several black levels, or a soft edge.

Known limits:

- Beside a dark scene, bars can be missed, above all if they are soft or heavily compressed.
- In a fade, dark bands at the top and bottom of a graphic can count as bars, and start a shot.
"""

import math
from collections.abc import Iterable

import cv2
import numpy as np

from vidstyle.ops.filters import max_channel
from vidstyle.shots.black import MAX_BLACK_LEVEL
from vidstyle.types import ImageUint8, Region

STABLE_LETTERBOX_FRAMES = 32
"""Number of frames over which a letterbox must stand still to be cropped. A moving letterbox is
stylized."""
_LINE_SAMPLES = 128
"""Fewest pixels of a long row or column from which the line's grey levels are measured."""
_MAX_LETTERBOX_RANGE_GREY_LEVELS = 2
"""Largest difference between the medians of two lines of a letterbox, in 8-bit grey levels, apart
from ringing."""
_MAX_RINGING_FRACTION = 1 / 16
"""Fraction of the image's grey level at the edge of a letterbox that compression can add to the
bars."""
_MIN_EDGE_GREY_LEVELS = 9
"""Smallest step of the median from a letterbox to the image, in 8-bit grey levels. With 8, some
dim frames of real clips pass as letterboxed."""
_MIN_BRIGHT_GREY_LEVEL = 2 * MAX_BLACK_LEVEL
"""Median grey level that a line near the letterbox must reach for the image to count as bright."""
_MAX_SOFT_EDGE_FRACTION = 1 / 16
"""Fraction of the rows or columns within which a bright image must reach
`_MIN_BRIGHT_GREY_LEVEL`."""
_MIN_ACTIVE_FRACTION = 1 / 8
"""Smallest fraction of the rows or columns that a strip of scenery covers. A thinner strip is
lettering, or an object on black."""
_MIN_ACTIVE_PX = 16
"""Fewest rows or columns between two letterbox bars, however small the frame is."""
_BLEED_PX = 2
"""Number of rows or columns at the inner edge of a letterbox bar into which compression can bleed
the image."""
_MAX_BAR_DIFFERENCE_PX = 6
"""Most rows or columns by which the two bars of a letterbox with subtitles differ."""

type LineGreyLevels = tuple[ImageUint8, ImageUint8]
"""The median, upper quartile and highest grey level of each row, (3, H), and of each column,
(3, W)."""


def measure_lines(image: ImageUint8) -> LineGreyLevels:
    """Returns the grey levels of the rows and columns of an image, (H, W, 3).

    Each pixel counts with its brightest channel. The medians leave out lettering, even where the
    letters fill most of a line.
    """

    def measure(samples: ImageUint8) -> ImageUint8:
        ordered = np.sort(samples, kind="stable")
        last = ordered.shape[1] - 1
        grey_levels = ordered.T[[last // 2, 3 * last // 4, last]]
        strip = np.ones((1, int(_MIN_ACTIVE_FRACTION * len(samples)) | 1))
        grey_levels[:1] = cv2.morphologyEx(grey_levels[:1], cv2.MORPH_OPEN, strip)
        return grey_levels

    row_step, column_step = (max(side // _LINE_SAMPLES, 1) for side in image.shape[:2])
    rows = image.take(np.arange(0, image.shape[1], column_step), axis=1)  # faster than a view
    return measure(max_channel(rows)), measure(max_channel(image[::row_step]).T)


def find_active_area(lines: LineGreyLevels) -> Region | None:
    """Returns the rows and columns inside a frame's letterbox, or None without a letterbox."""
    rows, columns = map(_find_active_lines, lines)
    return (rows, columns) if rows.start or columns.start else None


def join_areas(known: Region, found: Region) -> Region:
    """Returns a known active area, with the bars of another on each axis that had none."""
    rows, columns = (old if old.start else new for old, new in zip(known, found, strict=True))
    return rows, columns


def does_letterbox_move(frames: Iterable[LineGreyLevels]) -> bool:
    """Returns whether the letterbox of consecutive frames moves, as in a zoom.

    A letterbox moves if its bars take more distinct thicknesses than compression artefacts explain.
    """
    areas = filter(None, map(find_active_area, frames))
    thicknesses = ({lines.start for lines in axis} - {0} for axis in zip(*areas, strict=True))
    return any(len(distinct) > _BLEED_PX + 1 for distinct in thicknesses)


def fills_letterbox(lines: LineGreyLevels, area: Region) -> bool:
    """Returns whether a frame shows the image in the letterbox around the active `area`."""
    for (medians, _, _), active in zip(lines, area, strict=True):
        bars = np.delete(medians, slice(max(active.start - _BLEED_PX, 0), active.stop + _BLEED_PX))
        if (bars > MAX_BLACK_LEVEL).any():
            return True
    return False


def _find_active_lines(grey_levels: ImageUint8) -> slice:
    """Returns the rows or columns between two bars, given one half of `LineGreyLevels`, (3, N).

    Both bars must be equally thick, and one bar may contain subtitles. Without such bars, all lines
    are returned.
    """
    count = grey_levels.shape[1]
    # Pair each line with its mirror image on the opposite side.
    medians, quartiles, _ = np.maximum(grey_levels, grey_levels[:, ::-1])
    darker_medians, _, darker_peaks = np.minimum(grey_levels, grey_levels[:, ::-1])
    first_lit = int(np.argmax(medians > MAX_BLACK_LEVEL))
    # The image beside the bars can count as black too, so the bars end at the sharpest edge.
    steps = np.diff(medians[: first_lit + _BLEED_PX].astype(int), prepend=medians[0])
    sharpest = int(np.argmax(steps))
    near_image = medians[first_lit:][: math.ceil(_MAX_SOFT_EDGE_FRACTION * count)]
    # The sharpest edge may lead only from an outer bar to an inner bar of another black.
    beyond = steps[sharpest:first_lit]
    has_inner_bar = len(beyond) > 2 * _BLEED_PX and not np.median(beyond)
    # An object that is slightly off centre resembles unequal bars, but has no straight edge.
    is_straight = _has_straight_edge(grey_levels) or _has_straight_edge(grey_levels[:, ::-1])
    bar_difference = _MAX_BAR_DIFFERENCE_PX if is_straight else _BLEED_PX
    for thickness in (first_lit, sharpest) if has_inner_bar else (sharpest, first_lit):
        inside = thickness - _BLEED_PX
        if inside <= 0 or count - 2 * thickness < _MIN_ACTIVE_PX:
            continue
        ringing = _MAX_RINGING_FRACTION * medians[thickness : thickness + _BLEED_PX + 1].max()
        grey_level = darker_peaks[:inside].max()
        # A round object on black has no straight edge, which shows in the quartile. So does a long
        # subtitle, but that leaves a gap, or the other bar has an edge in nearly that place.
        if darker_medians[thickness + bar_difference] <= MAX_BLACK_LEVEL:
            grey_level = max(grey_level, quartiles[inside - 1 : thickness].min())
        is_flat = np.ptp(medians[:inside]) <= _MAX_LETTERBOX_RANGE_GREY_LEVELS + ringing
        is_crisp = is_flat and steps[thickness] >= _MIN_EDGE_GREY_LEVELS
        is_beside_bright_image = (
            thickness == first_lit
            and near_image.max() >= _MIN_BRIGHT_GREY_LEVEL
            and np.median(steps[:inside]) <= 0  # a dark ceiling brightens from line to line
        )
        if grey_level <= MAX_BLACK_LEVEL + ringing and (is_crisp or is_beside_bright_image):
            return slice(thickness, count - thickness)
    return slice(0, count)


def _has_straight_edge(grey_levels: ImageUint8) -> bool:
    """Returns whether the first lit line of one half of `LineGreyLevels` follows a black line."""
    medians, quartiles, _ = grey_levels
    first_lit = int(np.argmax(medians > MAX_BLACK_LEVEL))
    return bool((quartiles[:first_lit][-_BLEED_PX - 1 :] <= MAX_BLACK_LEVEL).any())
