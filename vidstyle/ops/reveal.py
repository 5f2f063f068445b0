"""A fade between footage and its stylization, in which the strokes appear one after another."""

import cv2
import numpy as np

from vidstyle.ops.filters import band_pass, gaussian_blur, high_pass, ramp
from vidstyle.ops.resize import resize, scale_size, size_of
from vidstyle.types import FloatArray, ImageArray, Mask, Size, to_uint8

_GRID_SIDE_CELLS = 384
"""Number of cells along the longer side, on which the strokes are put in order."""
_STROKE_SIGMAS_CELLS = 1.2, 7
"""Sigmas of the two Gaussians between which detail counts as a stroke. Finer detail changes from
frame to frame, and would sparkle."""
_NEIGHBORHOOD_SIGMA_CELLS = 12
"""Sigma of the Gaussian window within which strokes are ranked, so that all regions keep pace."""
_FLAT_GREY_LEVELS = 2
"""Contrast, in 8-bit grey levels, that is added to a neighbourhood's, so that noise has no rank."""
_RISE_FRACTION = 0.25
"""Time in which one stroke appears, relative to the time from the first stroke to the last. With
less, a stroke whose rank wavers would blink."""
_FAINT_GREY_LEVELS = 4, 9
"""Two contrasts of the added strokes, in 8-bit grey levels, at which a region dissolves evenly and
appears stroke by stroke. The faint strokes of skin would appear like a rash."""


def reveal_mask(stylized: ImageArray, footage: ImageArray, progress: float, size: Size) -> Mask:
    """Returns the opacity of a stylized frame during a fade, in [0, 1]. Dark strokes come first.

    The order comes from the strokes themselves, and so follows the scene without any state.

    Args:
        stylized, footage: the stylized frame and the input frame, (h, w, 3).
        progress: the position in the fade, from 0 for the footage to 1 for the stylized frame.
        size: (height, width) of the result, in pixels.
    """
    painted, filmed = map(_to_grid, (stylized, footage))
    strokes = band_pass(painted, *_STROKE_SIGMAS_CELLS)
    contrast = _measure_contrast(strokes, _NEIGHBORHOOD_SIGMA_CELLS) + _FLAT_GREY_LEVELS
    # For normally distributed strokes, this approximates their quantile, so the fade is even.
    rank = resize(0.5 + 0.5 * np.tanh(0.8 * strokes / contrast), size, "bilinear")
    one_by_one = ramp((1 + _RISE_FRACTION) * progress - rank, 0, _RISE_FRACTION)

    fine_sigma, _ = _STROKE_SIGMAS_CELLS
    added = _measure_contrast(high_pass(painted - filmed, fine_sigma), 2 * fine_sigma)
    has_strokes = resize(ramp(added, *_FAINT_GREY_LEVELS), size, "bilinear")
    return np.asarray(progress + has_strokes * (one_by_one - progress), np.float32)


def _to_grid(image: ImageArray) -> FloatArray:
    """Returns an RGB image's luma in 8-bit grey levels, with one value per cell."""
    luma = cv2.cvtColor(to_uint8(image), cv2.COLOR_RGB2GRAY)
    rows, columns = scale_size(size_of(image), _GRID_SIDE_CELLS)
    return resize(luma, (max(rows, 1), max(columns, 1))).astype(np.float32)


def _measure_contrast(detail: FloatArray, sigma: float) -> FloatArray:
    """Returns the root mean square of a high-pass filtered image in a Gaussian window."""
    return np.sqrt(gaussian_blur(np.square(detail), sigma))
