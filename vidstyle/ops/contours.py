"""The orientation of contours, and smoothing along them. Images are (H, W, 3) in [0, 1]."""

from __future__ import annotations

from typing import Any

import cv2
import numpy as np

from vidstyle.ops.filters import blend_images, gaussian_blur, high_pass
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import sample
from vidstyle.types import FloatArray

_OCTAVES = 3
_GRADIENT_SIGMA_PX = 0.8
_TENSOR_SIGMA_PX = 2.5
_FLAT_SLOPE = 0.004
"""Change per pixel below which an image has no direction."""
_FALLBACK_WEIGHT = 0.3
_TAP_WEIGHTS = (0.19, 0.13, 0.07)
"""A Gaussian, on each side of a pixel."""
_TAP_SPACING_PX = 1.3
_CORNER_SLOPE = 0.04
"""Change per pixel along a contour that halves the smoothing. It spares eyes and text."""
_SHARPENING = 0.5
"""Restores the contrast across the contours, which the interpolation lowers."""
_SHARPENING_SIGMA_PX = 1.2


def orientation_field(image: FloatArray) -> FloatArray:
    """Returns vectors at twice the angle of the gradient, (H, W, 2), longer where it is coherent.

    It sums the structure tensors (Kyprianidis & Döllner 2008) of several octaves, each divided by
    its trace. A faint fold thus counts like an edge, and directs the flat area beside it too.
    """
    luma: Any = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    field = np.zeros((*size_of(image), 2), np.float32)
    for _ in range(_OCTAVES):
        cosine, sine, trace = _structure_tensor(luma)
        trace += _FLAT_SLOPE**2
        field += resize(cv2.merge([cosine / trace, sine / trace]), size_of(image), "bilinear")
        luma = cv2.pyrDown(luma)
    return field


def contour_angles(image: FloatArray, fallback: FloatArray | None = None) -> FloatArray:
    """Returns the angle of the contours' normal in radians, (H, W), by `orientation_field`.

    Where `image` has no clear direction, that of `fallback` prevails.
    """
    field = orientation_field(image)
    if fallback is not None:
        field += _FALLBACK_WEIGHT * orientation_field(fallback)
    return np.asarray(cv2.phase(field[..., 0], field[..., 1]) / 2, np.float32)


def smooth_along_contours(
    image: FloatArray, content: FloatArray, angles: FloatArray | None = None
) -> FloatArray:
    """Line integral convolution (Cabral & Leedom 1993), except at the corners of `content`.

    It follows the given `contour_angles`, or else those of `content`. The result is not clamped.
    """
    if angles is None:
        angles = contour_angles(content, image)
    tangent: Any = _TAP_SPACING_PX * cv2.merge([-np.sin(angles), np.cos(angles)])
    blurred = (1 - 2 * sum(_TAP_WEIGHTS)) * image
    for distance, weight in enumerate(_TAP_WEIGHTS, 1):
        offset = distance * tangent
        blurred += weight * (sample(image, offset) + sample(image, -offset))
    smoothed = blurred + _SHARPENING * high_pass(blurred, _SHARPENING_SIGMA_PX)
    cosine, sine, trace = _structure_tensor(cv2.cvtColor(content, cv2.COLOR_RGB2GRAY))
    corner_strength = (trace - cv2.magnitude(cosine, sine)) / _CORNER_SLOPE**2
    return blend_images(image, smoothed, 1 / (1 + np.square(corner_strength)))


def _structure_tensor(luma: Any) -> list[FloatArray]:
    """Returns the smoothed squared gradient as a vector at twice its angle, and its length."""
    luma = gaussian_blur(luma, _GRADIENT_SIGMA_PX)
    dx: Any = cv2.Sobel(luma, -1, 1, 0, scale=1 / 8)
    dy: Any = cv2.Sobel(luma, -1, 0, 1, scale=1 / 8)
    components = dx * dx - dy * dy, 2 * dx * dy, dx * dx + dy * dy
    return [gaussian_blur(one, _TENSOR_SIGMA_PX) for one in components]
