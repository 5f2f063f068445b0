"""Detects letterbox and pillarbox bars, which must stay black in the stylized video.

The active area is the part of a frame between the bars. A line is a row or a column, and a lit
pixel is a pixel that is not black.
"""

from __future__ import annotations

from collections.abc import Iterable

import cv2
import numpy as np

from vidstyle.types import FloatArray, Frame, ImageUint8, Region

MAX_BLACK_LEVEL = 24
"""Highest 8-bit level that counts as black."""
STABLE_BAR_FRAMES = 32
"""Number of frames over which bars must stand still to be cropped. Bars that move are stylized."""
_BAR_QUANTILE = 0.75
"""Fraction of the frames in which a row or column must be black to count as part of a bar."""
_MIN_LIT_FRACTION = 0.5
"""Fraction of non-black pixels above which a row or column shows the scene, not a subtitle or
stars."""
_MIN_ACTIVE_PX = 16
"""Fewest rows or columns between two bars. A thinner strip is an object on black."""
_BLEED_PX = 2
"""Number of rows or columns at the inner edge of a bar into which compression can bleed the
scene."""


def find_active_area(images: Iterable[ImageUint8]) -> Region:
    """Returns the rows and columns between the black bars that most of the images, (H, W, 3), have.

    Without bars, the result is the whole image.
    """
    rows, columns = (
        np.quantile(lines, _BAR_QUANTILE, axis=0)
        for lines in zip(*map(_lit_fractions, images), strict=True)
    )
    return _active_lines(rows), _active_lines(columns)


def do_bars_move(frames: Iterable[Frame]) -> bool:
    """Returns whether the black bars of consecutive frames move, as in a zoom.

    Bars move if they take more distinct thicknesses than compression artefacts explain.
    """
    areas = (map(_active_lines, _lit_fractions(frame.rgb)) for frame in frames)
    thicknesses = ({lines.start for lines in axis} - {0} for axis in zip(*areas, strict=True))
    return max(map(len, thicknesses)) > _BLEED_PX + 1


def fills_bars(image: ImageUint8, area: Region) -> bool:
    """Returns whether a frame, (H, W, 3), shows the scene in the bars around the active `area`."""
    for lit, lines in zip(_lit_fractions(image), area, strict=True):
        lit[max(lines.start - _BLEED_PX, 0) : lines.stop + _BLEED_PX] = 0
        if lit.max() > _MIN_LIT_FRACTION:
            return True
    return False


def _lit_fractions(image: ImageUint8) -> tuple[FloatArray, FloatArray]:
    """Returns the fraction of non-black pixels in each row, (H,), and in each column, (W,)."""
    is_black = cv2.inRange(image, np.zeros(3), MAX_BLACK_LEVEL * np.ones(3))
    rows, columns = (cv2.reduce(is_black, axis, cv2.REDUCE_AVG).ravel() for axis in (1, 0))
    return 1 - rows / np.float32(255), 1 - columns / np.float32(255)


def _active_lines(lit_fractions: FloatArray) -> slice:
    """Returns the rows or columns between two bars, given each line's fraction of non-black pixels.

    Both bars must be equally thick, and one bar may contain subtitles. Without such bars, all lines
    are returned.
    """
    # Pair each line with its mirror image on the opposite side.
    both_lit = np.minimum(lit_fractions, lit_fractions[::-1])
    either_lit = np.maximum(lit_fractions, lit_fractions[::-1])
    thickness = int(np.argmax(either_lit > _MIN_LIT_FRACTION))
    inside = thickness - _BLEED_PX
    is_thin = len(lit_fractions) < 2 * thickness + _MIN_ACTIVE_PX
    is_gradual = either_lit[max(inside - 1, 0)] > _MIN_LIT_FRACTION / 2  # such as a dark sky
    if is_thin or is_gradual or inside <= 0 or both_lit[:inside].any():
        thickness = 0
    return slice(thickness, len(lit_fractions) - thickness)
