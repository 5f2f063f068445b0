"""The orientation of contours, and smoothing along contours. Images are (H, W, 3) in [0, 1]."""

from typing import Any

import cv2
import numpy as np

from vidstyle.ops.filters import band_pass, blend_images, gaussian_blur, high_pass
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import sample
from vidstyle.types import FloatArray

_OCTAVES = 3
"""Number of pyramid levels that `orientation_field` sums. With more, an edge sets the direction of
flat areas further away."""
_GRADIENT_SIGMA_PX = 0.8
"""Standard deviation, in pixels, of the blur that precedes the gradient of the structure tensor."""
_TENSOR_SIGMA_PX = 2.5
"""Standard deviation, in pixels, of the window over which the structure tensor is averaged."""
_FLAT_SLOPE = 0.004
"""Gradient of the luma in [0, 1], per pixel, below which a region has hardly any direction."""
_FALLBACK_WEIGHT = 0.3
"""Weight of the fallback image's orientation in `contour_angles`, relative to the main image."""
_TAP_WEIGHTS = (0.19, 0.13, 0.07)
"""Gaussian weights of the samples on each side of a pixel along its contour, nearest first. The
pixel itself gets the remainder of 1."""
_TAP_SPACING_PX = 1.3
"""Distance between the samples along a contour, in pixels."""
_CORNER_SLOPE = 0.04
"""Gradient of the luma in [0, 1], per pixel and along a contour, at which the smoothing is about
halved. Such gradients mark corners. With a higher value, eyes and text are smeared."""
_FEATURE_SIGMAS_PX = 1, 4
"""Standard deviations, in pixels, of the band-pass filter that separates the eyes and mouth of a
small face from grain and from shading."""
_SHARPENING = 0.5
"""Amount of the unsharp mask that follows the smoothing. The unsharp mask restores the contrast
across the contours, which the interpolation lowers."""
_SHARPENING_SIGMA_PX = 1.2
"""Standard deviation, in pixels, of the blur of the unsharp mask."""


def orientation_field(image: FloatArray) -> FloatArray:
    """Returns the local orientation of an image, (H, W, 3), as a field of vectors, (H, W, 2).

    Each vector points at twice the angle of the gradient, so that opposite gradients add up. A
    vector is longer where the nearby gradients are parallel.

    The field sums the structure tensors (Kyprianidis & Döllner 2008) of several octaves, each
    divided by its trace. A faint fold thus counts like an edge, and also sets the direction of the
    flat area beside the fold.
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
    """Returns the angle of the normal to an image's contours, (H, W), in radians from 0 to π.

    Args:
        image: the image whose `orientation_field` gives the angles, (H, W, 3) in [0, 1].
        fallback: a second image, (H, W, 3), whose contours prevail where `image` has no clear
            direction.
    """
    field = orientation_field(image)
    if fallback is not None:
        field += _FALLBACK_WEIGHT * orientation_field(fallback)
    return np.asarray(cv2.phase(field[..., 0], field[..., 1]) / 2, np.float32)


def smooth_along_contours(
    image: FloatArray,
    content: FloatArray,
    angles: FloatArray | None = None,
    faces: FloatArray | None = None,
) -> FloatArray:
    """Smooths an image along contours, by line integral convolution (Cabral & Leedom 1993).

    The result, (H, W, 3), is not clamped.

    Args:
        image: the image to smooth, (H, W, 3) in [0, 1].
        content: the content image, (H, W, 3) in [0, 1]. Pixels at its corners, such as in eyes and
            text, are not smoothed.
        angles: the normals of the contours, (H, W) in radians. The default is
            `contour_angles(content, image)`.
        faces: a mask, (H, W, 1) in [0, 1], within which the content's own features bypass the
            smoothing, which would otherwise reach across the eyes and mouth of a small face.
    """
    if angles is None:
        angles = contour_angles(content, image)
    tangent: Any = _TAP_SPACING_PX * cv2.merge([-np.sin(angles), np.cos(angles)])
    features: Any = 0 if faces is None else faces * band_pass(content, *_FEATURE_SIGMAS_PX)
    strokes = image - features
    blurred = features + (1 - 2 * sum(_TAP_WEIGHTS)) * strokes
    for distance, weight in enumerate(_TAP_WEIGHTS, 1):
        offset = distance * tangent
        blurred += weight * (sample(strokes, offset) + sample(strokes, -offset))
    smoothed = blurred + _SHARPENING * high_pass(blurred, _SHARPENING_SIGMA_PX)
    cosine, sine, trace = _structure_tensor(cv2.cvtColor(content, cv2.COLOR_RGB2GRAY))
    # `cv2.magnitude` rounds by the alignment of its buffers, so equal calls could differ.
    anisotropy = np.sqrt(cosine * cosine + sine * sine)
    corner_strength = (trace - anisotropy) / _CORNER_SLOPE**2
    return blend_images(image, smoothed, 1 / (1 + np.square(corner_strength)))


def _structure_tensor(luma: Any) -> list[FloatArray]:
    """Returns the structure tensor of a grey image, (H, W), as Jxx − Jyy, 2 Jxy and Jxx + Jyy.

    The first two planes form a vector at twice the angle of the gradient. The third is the trace.
    """
    luma = gaussian_blur(luma, _GRADIENT_SIGMA_PX)
    dx: Any = cv2.Sobel(luma, -1, 1, 0, scale=1 / 8)
    dy: Any = cv2.Sobel(luma, -1, 0, 1, scale=1 / 8)
    components = dx * dx - dy * dy, 2 * dx * dy, dx * dx + dy * dy
    return [gaussian_blur(component, _TENSOR_SIGMA_PX) for component in components]
