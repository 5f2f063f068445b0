"""Detects letterbox and pillarbox bars, which must stay black in the stylized video.

The active area is the part of a frame between the bars. A line is a row or a column. Bars are flat,
and end in a sharp edge. A fade dims all lines alike, and so gives dark scenery no such edge. Beside
a bright scene, bars may also have several black levels, or a soft edge.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

import cv2
import numpy as np

from vidstyle.ops.filters import max_channel
from vidstyle.shots.black import MAX_BLACK_LEVEL
from vidstyle.types import ImageUint8, Region

STABLE_BAR_FRAMES = 32
"""Number of frames over which bars must stand still to be cropped. Bars that move are stylized."""
_LINE_SAMPLES = 128
"""Fewest pixels of a long row or column from which the line's levels are measured."""
_MAX_BAR_RANGE_LEVELS = 2
"""Largest difference between the median levels of two lines of the bars, in 8-bit levels, apart
from ringing."""
_MAX_RINGING_FRACTION = 1 / 16
"""Fraction of the scene's level at the edge of the bars that compression can add to the bars."""
_MIN_EDGE_LEVELS = 9
"""Smallest step of the median level from the bars to the scene, in 8-bit levels. With 8, some
dim frames of real clips pass as letterboxed."""
_MIN_BRIGHT_LEVEL = 2 * MAX_BLACK_LEVEL
"""Median level that a line near the bars must reach for the scene to count as bright."""
_MAX_SOFT_EDGE_FRACTION = 1 / 16
"""Fraction of the rows or columns within which a bright scene must reach `_MIN_BRIGHT_LEVEL`."""
_MIN_ACTIVE_FRACTION = 1 / 8
"""Smallest fraction of the rows or columns that a strip of scenery covers. A thinner strip is
lettering, or an object on black."""
_MIN_ACTIVE_PX = 16
"""Fewest rows or columns between two bars, however small the frame is."""
_BLEED_PX = 2
"""Number of rows or columns at the inner edge of a bar into which compression can bleed the
scene."""

LineLevels = tuple[ImageUint8, ImageUint8]
"""The median, upper quartile and highest level of each row, (3, H), and of each column, (3, W)."""


def measure_lines(image: ImageUint8) -> LineLevels:
    """Returns the levels of the rows and columns of an image, (H, W, 3), in its brightest channel.

    The medians leave out lettering, even where the letters fill most of a line.
    """

    def measure(lines: ImageUint8) -> ImageUint8:
        samples = lines[:, :: max(lines.shape[1] // _LINE_SAMPLES, 1)]
        ordered = np.sort(max_channel(samples), kind="stable")
        last = ordered.shape[1] - 1
        levels = ordered.T[[last // 2, 3 * last // 4, last]]
        strip = np.ones((1, int(_MIN_ACTIVE_FRACTION * len(lines)) | 1))
        levels[:1] = cv2.morphologyEx(levels[:1], cv2.MORPH_OPEN, strip)
        return levels

    return measure(image), measure(image.swapaxes(0, 1))


def find_active_area(lines: LineLevels) -> Region | None:
    """Returns the rows and columns between the black bars of a frame, or None without bars."""
    rows, columns = map(_find_active_lines, lines)
    return (rows, columns) if rows.start or columns.start else None


def do_bars_move(frames: Iterable[LineLevels]) -> bool:
    """Returns whether the black bars of consecutive frames move, as in a zoom.

    Bars move if they take more distinct thicknesses than compression artefacts explain.
    """
    areas = filter(None, map(find_active_area, frames))
    thicknesses = ({lines.start for lines in axis} - {0} for axis in zip(*areas, strict=True))
    return any(len(distinct) > _BLEED_PX + 1 for distinct in thicknesses)


def fills_bars(lines: LineLevels, area: Region) -> bool:
    """Returns whether a frame shows the scene in the bars around the active `area`."""
    for (medians, _, _), active in zip(lines, area, strict=True):
        bars = np.delete(medians, slice(max(active.start - _BLEED_PX, 0), active.stop + _BLEED_PX))
        if (bars > MAX_BLACK_LEVEL).any():
            return True
    return False


def _find_active_lines(levels: ImageUint8) -> slice:
    """Returns the rows or columns between two bars, given one half of `LineLevels`, (3, N).

    Both bars must be equally thick, and one bar may contain subtitles. Without such bars, all lines
    are returned.
    """
    count = levels.shape[1]
    # Pair each line with its mirror image on the opposite side.
    medians, quartiles, _ = np.maximum(levels, levels[:, ::-1])
    darker_peaks = np.minimum(levels[2], levels[2, ::-1])
    first_lit = int(np.argmax(medians > MAX_BLACK_LEVEL))
    # The scene beside the bars can count as black too, so the bars end at the sharpest edge.
    steps = np.diff(medians[: first_lit + _BLEED_PX].astype(int), prepend=medians[0])
    sharpest = int(np.argmax(steps))
    near_scene = medians[first_lit:][: math.ceil(_MAX_SOFT_EDGE_FRACTION * count)]
    # The sharpest edge may lead only from an outer bar to an inner bar of another black.
    beyond = steps[sharpest:first_lit]
    has_inner_bar = len(beyond) > 2 * _BLEED_PX and not np.median(beyond)
    for thickness in (first_lit, sharpest) if has_inner_bar else (sharpest, first_lit):
        inside = thickness - _BLEED_PX
        if inside <= 0 or count - 2 * thickness < _MIN_ACTIVE_PX:
            continue
        ringing = _MAX_RINGING_FRACTION * medians[thickness : thickness + _BLEED_PX + 1].max()
        # A round object on black has no straight edge, which shows in the quartile.
        level = max(darker_peaks[:inside].max(), quartiles[inside - 1])
        is_flat = np.ptp(medians[:inside]) <= _MAX_BAR_RANGE_LEVELS + ringing
        is_crisp = is_flat and steps[thickness] >= _MIN_EDGE_LEVELS
        is_beside_bright_scene = (
            thickness == first_lit
            and near_scene.max() >= _MIN_BRIGHT_LEVEL
            and np.median(steps[:inside]) <= 0  # a dark ceiling brightens from line to line
        )
        if level <= MAX_BLACK_LEVEL + ringing and (is_crisp or is_beside_bright_scene):
            return slice(thickness, count - thickness)
    return slice(0, count)
