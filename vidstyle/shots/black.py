"""Decides whether a frame is black, for cuts, the illumination gain and the colour reference."""

import cv2
import numpy as np

from vidstyle.types import ImageUint8

MAX_BLACK_LEVEL = 24
"""Highest 8-bit grey level that counts as black."""
_HIGHLIGHT_EXPONENT = 5
"""Power of a pixel's grey level by which the pixel is weighted in `measure_highlight`. With a
lower power, a starry sky would count as black."""


def is_black(image: ImageUint8) -> bool:
    """Returns whether even the highlights of an image, (H, W) or (H, W, 3), are black."""
    return measure_highlight(image) <= MAX_BLACK_LEVEL


def measure_highlight(image: ImageUint8) -> float:
    """Returns the 8-bit grey level of the brightest parts of an image, (H, W) or (H, W, 3).

    The result is a Lehmer mean, which hardly depends on the area of the brightest parts.
    """
    counts = cv2.calcHist([image.reshape(len(image), -1)], [0], None, [256], [0, 256]).ravel()
    grey_levels = np.arange(256.0)
    return float(np.average(grey_levels, weights=counts * (grey_levels + 1) ** _HIGHLIGHT_EXPONENT))
