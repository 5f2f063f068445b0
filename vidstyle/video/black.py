"""Finds what is black on purpose, and has to stay so: fades, and the bars of a letterbox."""

from __future__ import annotations

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.video.temporal import Map, Mask

_BLACK = 24 / 255
"""Level up to which a pixel is black."""
_FADED = 0.85
"""Share of the usual light below which a frame is surely in a fade."""
_DARKEST = 0.05
"""Least light that a frame has in a fade, unless it is black."""
_STRAIGHT = 0.6
"""How much of the first line inside black bars is lit, relative to the next ones. A dark sky gets
light by and by."""


def is_black(frame: Map) -> bool:
    """Returns whether nothing can be seen in a frame, (h, w, 3)."""
    return bool(cv2.blur(frame, (3, 3)).max() <= _BLACK)


def brightness_of(frame: Map, usual: Map) -> float:
    """Returns the share of its light that a frame has in a fade, up to 1. It is 0 if it is black.

    Both are (h, w, 3). In a fade every part is darker than `usual`. If something dark comes into
    the picture, or a lamp goes out, other parts stay as light.
    """
    if is_black(frame):
        return 0.0
    usually = _coarse(usual)
    is_lit = usually > _BLACK * usually.max()  # what is black anyway, such as bars, tells nothing
    share = float(np.quantile(_coarse(frame)[is_lit] / usually[is_lit], 0.9))
    return float(np.interp(share, (_DARKEST, _FADED, 0.95), (_DARKEST, _FADED, 1)))


def _coarse(frame: Map) -> Map:
    """Returns the lightness of 8 × 8 parts of a frame."""
    return np.asarray(cv2.resize(frame, (8, 8), interpolation=cv2.INTER_AREA).mean(axis=2))


def inside_bars(frame: npt.NDArray[np.uint8]) -> Mask:
    """Returns what is not in black bars, (H, W), of a frame, (H, W, 3)."""
    lit = frame.max(axis=2) > 255 * _BLACK
    return _between_bars(lit.mean(axis=1))[:, None] & _between_bars(lit.mean(axis=0))


def _between_bars(lit: npt.NDArray[np.float64]) -> Mask:
    """Returns which lines are between black bars, given the share of each line that is lit.

    Bars are equally thick. One of them may contain subtitles.
    """
    both_lit = np.minimum(lit, lit[::-1])  # each line, and the one as far from the other side
    either_lit = np.maximum(lit, lit[::-1])
    thickness = int(np.argmax(both_lit > 0))
    # Compression lights the last line of a bar, but the one before it is black in both bars.
    is_bar = thickness > 1 and either_lit[thickness - 2] == 0
    edge = both_lit[thickness : thickness + 3].max()
    is_straight = edge > _STRAIGHT * both_lit[thickness : thickness + 16].max()
    inside = np.ones(len(lit), np.bool_)
    if is_bar and is_straight:
        inside[:thickness] = False
        inside[-thickness:] = False
    return inside
