"""Restores the contrast of the strokes, which warping and blending average away.

This is variance-preserving blending (Heitz & Neyret 2018) of the finest frequency band of the luma.
The band's local variance is measured when the strokes are made, and is warped and blended along
with the image. For the output, the band is amplified to reach the recorded variance again.
"""

from __future__ import annotations

import cv2
import numpy as np

from vidstyle.ops.filters import add_saturated
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import AnyArray, FloatArray, Size

_BAND_PX = 3, 3
"""Size of the binomial filter that separates the finest frequency band, in output pixels."""
_WINDOW_PX = 9, 9
"""Size of the window over which the recorded and the current variance are averaged before they are
compared, in working-resolution pixels."""
_MAX_GAIN = 2.0
"""Largest factor by which the amplitude of the finest band is raised. More would give halos."""
_FLAT_VARIANCE = 1.0
"""Variance added to both the recorded and the current variance, in squared 8-bit levels. The offset
keeps rounding errors in flat regions from being amplified."""


def measure_variance(image: AnyArray, size: Size) -> FloatArray:
    """Returns the local variance of an image's finest luma band, (h, w) in squared 8-bit levels.

    Args:
        image: an RGB image, (H, W, 3) in [0, 255].
        size: the size of the result, (h, w), usually the working resolution.
    """
    return resize(np.square(_extract_band(image)), size, "area")


def restore_variance(image: AnyArray, target: FloatArray) -> AnyArray:
    """Amplifies an image's finest luma band where the band's local variance is below a target.

    The amplitude is never reduced, and is raised by at most `_MAX_GAIN`.

    Args:
        image: an RGB image, (H, W, 3) in [0, 255]. The result has this shape and dtype.
        target: the variance to reach, (h, w), from `measure_variance`.
    """
    band = _extract_band(image)
    variance = resize(np.square(band), size_of(target), "area")
    before, after = (cv2.blur(energy, _WINDOW_PX) + _FLAT_VARIANCE for energy in (target, variance))
    gain = np.sqrt(before / after).clip(1, _MAX_GAIN)
    band *= resize(gain - 1, size_of(image), "bilinear")
    return add_saturated(image, cv2.merge([band] * 3), image.dtype)


def _extract_band(image: AnyArray) -> FloatArray:
    """Returns the finest frequency band of an RGB image's luma, (H, W), centred on 0."""
    luma = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY).astype(np.float32)
    return luma - cv2.GaussianBlur(luma, _BAND_PX, 0)
