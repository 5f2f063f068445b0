"""Detection of fades and letterbox bars, which must stay black in the stylized video."""

from __future__ import annotations

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.resize import resize
from vidstyle.types import BoolMask, FloatArray, Frame, ImageUint8, Region

_MAX_BLACK_LEVEL = 24
_MIN_FADE_BRIGHTNESS = 0.05
"""Lower limit of `fade_brightness`."""
_MAX_FADE_BRIGHTNESS = 0.85
"""Relative brightness below which a frame is certainly in a fade."""
_MIN_UNFADED_BRIGHTNESS = 0.95
"""Relative brightness above which a frame is not in a fade."""
_MIN_BAR_EDGE_RATIO = 0.6
"""Non-black fraction of the first lines of the active area, relative to the lines further in. A bar
ends abruptly, whereas a dark sky brightens gradually."""
_MIN_LIT_FRACTION = 0.25
"""Non-black fraction of the first lines of the active area. That of a star field is lower."""


def is_black(frame: Frame) -> bool:
    """Returns whether a frame of a video is black apart from noise. A still image never is."""
    return not frame.is_still and bool(frame.rgb.max() <= _MAX_BLACK_LEVEL)


def fade_brightness(frame: FloatArray, reference: FloatArray) -> float:
    """Estimates the gain of a fade, which is 1 for a frame that is not faded.

    A fade darkens every region, unlike a dark object or a local change of lighting. The estimate
    is therefore the 90th percentile of the brightness ratios of 8 × 8 blocks.

    Args:
        frame: (H, W, 3) in [0, 1].
        reference: a frame of the same shot at full brightness.
    """
    blocks = _block_brightness(reference)
    is_lit = blocks > _MAX_BLACK_LEVEL / 255 * blocks.max()  # elsewhere, the ratio is noise
    ratio = float(np.quantile(_block_brightness(frame)[is_lit] / blocks[is_lit], 0.9))
    ratios = _MIN_FADE_BRIGHTNESS, _MAX_FADE_BRIGHTNESS, _MIN_UNFADED_BRIGHTNESS
    gains = _MIN_FADE_BRIGHTNESS, _MAX_FADE_BRIGHTNESS, 1
    return float(np.interp(ratio, ratios, gains))


def find_active_area(image: ImageUint8) -> Region:
    """Returns the part of (H, W, 3) between its letterbox or pillarbox bars."""
    is_lit = _lit_mask(image)
    return _active_lines(is_lit.mean(axis=1)), _active_lines(is_lit.mean(axis=0))


def fills_bars(image: ImageUint8, letterboxed: ImageUint8) -> bool:
    """Returns whether an image shows content in most of the bars of another, if that has any."""
    area = find_active_area(letterboxed)
    bar_pixels = image[..., 0].size - image[..., 0][area].size
    if not bar_pixels:
        return False
    is_lit = _lit_mask(image)
    is_lit[area] = False
    return bool(np.count_nonzero(is_lit) > bar_pixels / 2)


def _lit_mask(image: ImageUint8) -> BoolMask:
    return np.asarray(cv2.inRange(image, np.zeros(3), _MAX_BLACK_LEVEL * np.ones(3)) == 0)


def _block_brightness(frame: FloatArray) -> FloatArray:
    """Returns the mean brightness of the blocks of an 8 × 8 grid. It is above 0."""
    return np.asarray(resize(frame, (8, 8), "area").mean(axis=2) + 1e-6)


def _active_lines(lit_fractions: npt.NDArray[np.float64]) -> slice:
    """Returns the rows or columns between two bars, given their non-black fractions.

    The bars must be equally thick. One of them may contain subtitles.
    """
    # Pair each line with its mirror image on the opposite side.
    both_lit = np.minimum(lit_fractions, lit_fractions[::-1])
    either_lit = np.maximum(lit_fractions, lit_fractions[::-1])
    thickness = int(np.argmax(both_lit > 0))
    edge = both_lit[thickness : thickness + 3].max()
    is_sharp = edge > _MIN_BAR_EDGE_RATIO * both_lit[thickness : thickness + 16].max()
    # Compression can bleed into the last line of a bar, so test the one before it.
    is_bar = thickness > 1 and either_lit[thickness - 2] < edge / 2
    leaves_content = len(lit_fractions) - 2 * thickness > thickness / 2
    if not (is_bar and is_sharp and edge > _MIN_LIT_FRACTION and leaves_content):
        thickness = 0
    return slice(thickness, len(lit_fractions) - thickness)
