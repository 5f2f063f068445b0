"""Gives strokes back the contrast that warping and blending have averaged away.

This is variance-preserving blending (Heitz & Neyret 2018) of the finest band: its variance is
measured when the strokes are made, and is then warped and blended along with them.
"""

from __future__ import annotations

from typing import Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.filters import add_saturated
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import FloatArray, Size

_BAND_PX = 3, 3
"""The binomial filter that separates the finest band."""
_WINDOW_PX = 9, 9
"""Over which variances are compared, at the working resolution."""
_MAX_GAIN = 2.0
"""More would give halos."""
_FLAT_VARIANCE = 1.0
"""In squared 8-bit levels. It keeps rounding errors from being amplified."""


def measure_variance(image: npt.NDArray[Any], size: Size) -> FloatArray:
    """Returns the variance of the finest band of (H, W, 3) in [0, 255], at a smaller `size`."""
    return resize(np.square(_extract_band(image)), size, "area")


def restore_variance(image: npt.NDArray[Any], target: FloatArray) -> npt.NDArray[Any]:
    """Amplifies the finest band of (H, W, 3) where its `measure_variance` is below the target."""
    band = _extract_band(image)
    variance = resize(np.square(band), size_of(target), "area")
    before, after = (cv2.blur(one, _WINDOW_PX) + _FLAT_VARIANCE for one in (target, variance))
    gain = np.sqrt(before / after).clip(1, _MAX_GAIN)
    band *= resize(gain - 1, size_of(image), "bilinear")
    return add_saturated(image, cv2.merge([band] * 3), image.dtype)


def _extract_band(image: npt.NDArray[Any]) -> FloatArray:
    luma = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY).astype(np.float32)
    return np.asarray(luma - cv2.GaussianBlur(luma, _BAND_PX, 0), np.float32)
