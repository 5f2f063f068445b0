"""Detection of fades and letterbox bars, which must stay black in the stylized video."""

from __future__ import annotations

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.resize import resize
from vidstyle.types import BoolMask, FloatArray, Frame, ImageArray

_MAX_BLACK_LEVEL = 24 / 255
_MIN_FADE_BRIGHTNESS = 0.05
"""Lower limit of `fade_brightness` for a frame that is not black."""
_MAX_FADE_BRIGHTNESS = 0.85
"""Relative brightness below which a frame is certainly in a fade."""
_MIN_UNFADED_BRIGHTNESS = 0.95
"""Relative brightness above which a frame is not in a fade."""
_MIN_BAR_EDGE_RATIO = 0.6
"""Non-black fraction of the first lines of the active area, relative to the lines further in. A bar
ends abruptly, whereas a dark sky brightens gradually."""


def is_black(frame: FloatArray) -> bool:
    """Returns whether a frame, (H, W, 3) in [0, 1], is entirely black apart from noise."""
    return bool(cv2.blur(frame, (3, 3)).max() <= _MAX_BLACK_LEVEL)


def fade_brightness(frame: FloatArray, reference: FloatArray) -> float:
    """Estimates the gain of a fade: 0 for a black frame, 1 for a frame that is not faded.

    A fade darkens every region, unlike a dark object or a local change of lighting. The estimate
    is therefore the 90th percentile of the brightness ratios of 8 × 8 blocks.

    Args:
        frame: (H, W, 3) in [0, 1].
        reference: a frame of the same shot at full brightness.
    """
    if is_black(frame):
        return 0.0
    blocks = _block_brightness(reference)
    is_lit = blocks > _MAX_BLACK_LEVEL * blocks.max()  # the ratio is undefined in black bars
    ratio = float(np.quantile(_block_brightness(frame)[is_lit] / blocks[is_lit], 0.9))
    ratios = _MIN_FADE_BRIGHTNESS, _MAX_FADE_BRIGHTNESS, _MIN_UNFADED_BRIGHTNESS
    gains = _MIN_FADE_BRIGHTNESS, _MAX_FADE_BRIGHTNESS, 1
    return float(np.interp(ratio, ratios, gains))


def restore_bars(stylized: ImageArray, frame: Frame) -> ImageArray:
    """Copies a frame's letterbox and pillarbox bars into its stylization, in place."""
    level = 255 * _MAX_BLACK_LEVEL
    is_lit = cv2.inRange(frame.rgb, np.zeros(3), np.full(3, level)) == 0
    bar_rows = ~_active_lines(np.count_nonzero(is_lit, axis=1) / is_lit.shape[1])
    bar_columns = ~_active_lines(np.count_nonzero(is_lit, axis=0) / is_lit.shape[0])
    stylized[bar_rows] = frame.image[bar_rows]
    stylized[:, bar_columns] = frame.image[:, bar_columns]
    return stylized


def _block_brightness(frame: FloatArray) -> FloatArray:
    """Returns the mean brightness of the blocks of an 8 × 8 grid."""
    return np.asarray(resize(frame, (8, 8), "area").mean(axis=2))


def _active_lines(lit_fractions: npt.NDArray[np.float64]) -> BoolMask:
    """Returns which rows or columns lie between two bars, given their non-black fractions.

    The bars must be equally thick. One of them may contain subtitles.
    """
    # Pair each line with its mirror image on the opposite side.
    both_lit = np.minimum(lit_fractions, lit_fractions[::-1])
    either_lit = np.maximum(lit_fractions, lit_fractions[::-1])
    thickness = int(np.argmax(both_lit > 0))
    # Compression can bleed into the last line of a bar, so test the one before it.
    is_bar = thickness > 1 and either_lit[thickness - 2] == 0
    edge = both_lit[thickness : thickness + 3].max()
    is_sharp = edge > _MIN_BAR_EDGE_RATIO * both_lit[thickness : thickness + 16].max()
    is_active = np.ones(len(lit_fractions), np.bool_)
    if is_bar and is_sharp:
        is_active[:thickness] = False
        is_active[-thickness:] = False
    return is_active
