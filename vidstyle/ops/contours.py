"""Smoothing along contours, by line integral convolution (Cabral & Leedom 1993)."""

from __future__ import annotations

from typing import Any

import cv2
import numpy as np

from vidstyle.ops.filters import blend_images, gaussian_blur, high_pass
from vidstyle.ops.warp import sample
from vidstyle.types import FloatArray

_TAP_WEIGHTS = (0.19, 0.13, 0.07)
"""A Gaussian, on each side of a pixel."""
_TAP_SPACING_PX = 1.3
_STROKE_ORIENTATION_WEIGHT = 0.08
"""Lets the strokes keep their own direction where the content is flat."""
_CORNER_SLOPE = 0.04
"""Change per pixel along a contour that halves the smoothing. It spares eyes and text."""
_SHARPENING = 0.5
"""Restores the contrast across the contours, which the interpolation lowers."""


def smooth_along_contours(image: FloatArray, content: FloatArray) -> FloatArray:
    """Blurs an image along the edges of `content`. All are (H, W, 3) in [0, 1].

    The direction is that of the smoothed structure tensor (Kyprianidis & Döllner 2008).
    """
    tensor = _structure_tensor(content) + _STROKE_ORIENTATION_WEIGHT * _structure_tensor(image)
    cosine, sine, trace = cv2.split(gaussian_blur(tensor, 2.5))
    anisotropy, double_angle = cv2.cartToPolar(cosine, sine)
    angle = double_angle / 2
    tangent: Any = _TAP_SPACING_PX * np.dstack([-np.sin(angle), np.cos(angle)])
    smoothed = (1 - 2 * sum(_TAP_WEIGHTS)) * image
    for distance, weight in enumerate(_TAP_WEIGHTS, 1):
        offset = distance * tangent
        smoothed += weight * (sample(image, offset) + sample(image, -offset))
    smoothed += _SHARPENING * high_pass(smoothed, 1.2)
    amount = 1 / (1 + np.square((trace - anisotropy) / _CORNER_SLOPE**2))
    return blend_images(image, smoothed, amount).clip(0, 1)


def _structure_tensor(image: FloatArray) -> FloatArray:
    """Returns the squared gradient as a vector at twice its angle, and its length: (H, W, 3)."""
    luma = gaussian_blur(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), 1)
    dy, dx = np.gradient(luma)
    return np.dstack([dx * dx - dy * dy, 2 * dx * dy, dx * dx + dy * dy])
