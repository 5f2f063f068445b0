"""Restores the contrast of the strokes, which warping and blending average away.

This is variance-preserving blending (Heitz & Neyret 2018) of two frequency bands of the luma. A
band's local variance is measured when the strokes are made, and is warped and blended along with
the image. For the output, the band is amplified to reach the recorded variance again.

Warping weakens only the fine band. People get new strokes in every keyframe, and a blend of two
sets of strokes weakens the coarse band too.
"""

from itertools import pairwise

import cv2
import numpy as np

from vidstyle.ops.filters import add_change, gaussian_blur
from vidstyle.ops.resize import pool, resize, size_of
from vidstyle.types import AnyArray, FloatArray, Mask

_BAND_PX = 3, 3
"""Size of the binomial filter that separates the fine band, in output pixels."""
_COARSE_SIGMA_PX = 1.15
"""Sigma of the Gaussian that separates the coarse band from shading, in pairs of output pixels."""
_WINDOW_PX = 9, 9
"""Size of the window over which the recorded and the current variance are averaged before they are
compared, in working-resolution pixels."""
_MAX_GAIN = 2.0
"""Largest factor by which the amplitude of a band is raised. More would give halos."""
_FLAT_VARIANCES = 1.0, 0.1
"""Variance added to both the recorded and the current variance of the fine and the coarse band, in
squared 8-bit grey levels. The offset keeps rounding errors in flat regions from being amplified."""


def measure_variance(image: AnyArray, skin: Mask) -> FloatArray:
    """Returns the local variance of the fine and coarse bands, (2, h, w) in squared grey levels.

    Args:
        image: an RGB image, (H, W, 3).
        skin: a mask, (h, w) in [0, 1], outside which the coarse band's variance is 0.
    """
    variance = np.zeros((2, *skin.shape), np.float32)
    for index, band in enumerate(_extract_bands(image, bool(skin.any()))):
        variance[index] = pool(np.square(band), size_of(skin))
    variance[1] *= skin
    return variance


def restore_variance(image: AnyArray, target: FloatArray) -> AnyArray:
    """Amplifies each luma band of an image where the band's local variance is below a target.

    The amplitude is never reduced, and is raised by at most `_MAX_GAIN`.

    Args:
        image: an RGB image, (H, W, 3). The result has this shape and dtype.
        target: the variances to reach, (2, h, w), from `measure_variance`.
    """
    bands = _extract_bands(image, bool(target[1].any()))
    for band, recorded, flat in zip(bands, target, _FLAT_VARIANCES, strict=False):
        current = pool(np.square(band), size_of(recorded))
        before, after = (cv2.blur(variance, _WINDOW_PX) + flat for variance in (recorded, current))
        gain = np.sqrt(before / after).clip(1, _MAX_GAIN)
        band *= resize(gain - 1, size_of(image), "bilinear")
    return add_change(image, sum(bands[1:], bands[0]))


def _extract_bands(image: AnyArray, needs_coarse: bool) -> list[AnyArray]:
    """Returns the fine band of an RGB image's luma, and the coarse band if needed, each (H, W)."""
    luma = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    levels = [luma, cv2.GaussianBlur(luma, _BAND_PX, 0)]
    if needs_coarse:  # the shading is smooth enough to be found at half the size
        half = cv2.resize(levels[1], None, fx=0.5, fy=0.5).astype(np.float32)
        levels.append(resize(gaussian_blur(half, _COARSE_SIGMA_PX), size_of(luma), "bilinear"))
    return [cv2.subtract(fine, coarse, dtype=cv2.CV_32F) for fine, coarse in pairwise(levels)]
