"""Orientation of contours, and smoothing along contours. Images are (1, 3, H, W) in [0, 1]."""

import cv2
import torch
from torch import Tensor

from vidstyle.ops.dispatch import map_pixels, primitive
from vidstyle.ops.filters import band_pass, differentiate, gaussian_blur, high_pass, pyramid_down
from vidstyle.ops.pixels import to_luma
from vidstyle.ops.replay import replayable
from vidstyle.ops.resize import resample, size_of
from vidstyle.ops.warp import sample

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


def orientation_field(image: Tensor) -> Tensor:
    """Returns the local orientation of an image as a field of vectors, (1, 2, H, W).

    Each vector points at twice the angle of the gradient, so that opposite gradients add up. A
    vector is longer where the nearby gradients are parallel.

    The field sums the structure tensors (Kyprianidis & Döllner 2008) of several octaves, each
    divided by its trace. A faint fold thus counts like an edge, and also sets the direction of the
    flat area beside the fold.
    """
    luma = to_luma(image)
    field = luma.new_zeros(1, 2, *size_of(image))
    for _ in range(_OCTAVES):
        tensor = _structure_tensor(luma)
        directions = tensor[:, :2] / (tensor[:, 2:] + _FLAT_SLOPE**2)
        field += resample(directions, size_of(image), "bilinear")
        luma = pyramid_down(luma)
    return field


@replayable
def contour_angles(image: Tensor, fallback: Tensor | None = None) -> Tensor:
    """Returns the angle of the normal to an image's contours, (1, 1, H, W), in radians from 0 to π.

    Where `image` has no clear direction, the contours of a second image, `fallback`, prevail.
    """
    field = orientation_field(image)
    if fallback is not None:
        field += _FALLBACK_WEIGHT * orientation_field(fallback)
    return measure_angles(field) / 2


@primitive
def measure_angles(vectors: Tensor) -> Tensor:
    """Returns the angle of vectors, (1, 2, H, W), as (1, 1, H, W) in radians from 0 to 2π."""
    return map_pixels(cv2.phase, vectors[:, :1], vectors[:, 1:])


def smooth_along_contours(
    image: Tensor, content: Tensor, angles: Tensor | None = None, faces: Tensor | None = None
) -> Tensor:
    """Smooths an image along contours, by line integral convolution (Cabral & Leedom 1993).

    The result is not clamped.

    Args:
        content: the content image. Pixels at its corners, such as in eyes and text, are not
            smoothed.
        angles: the normals of the contours, (1, 1, H, W) in radians. The default is
            `contour_angles(content, image)`.
        faces: a mask, (1, 1, H, W) in [0, 1], within which the content's own features bypass the
            smoothing, which would otherwise reach across the eyes and mouth of a small face.
    """
    if angles is None:
        angles = contour_angles(content, image)
    tangent = _TAP_SPACING_PX * torch.cat([-angles.sin(), angles.cos()], dim=1)
    features = 0 if faces is None else faces * band_pass(content, *_FEATURE_SIGMAS_PX)
    strokes = image - features
    blurred = features + (1 - 2 * sum(_TAP_WEIGHTS)) * strokes
    for distance, weight in enumerate(_TAP_WEIGHTS, 1):
        for side in 1, -1:
            blurred.add_(sample(strokes, side * distance * tangent), alpha=weight)
    smoothed = blurred.add_(high_pass(blurred, _SHARPENING_SIGMA_PX), alpha=_SHARPENING)
    cosine, sine, trace = _structure_tensor(to_luma(content)).chunk(3, dim=1)
    corner_strength = (trace - (cosine * cosine + sine * sine).sqrt()) / _CORNER_SLOPE**2
    return torch.lerp(image, smoothed, 1 / (1 + corner_strength.square()))


def _structure_tensor(luma: Tensor) -> Tensor:
    """Returns a grey image's structure tensor, (1, 3, H, W), as Jxx − Jyy, 2 Jxy and Jxx + Jyy.

    The first two channels form a vector at twice the angle of the gradient. The third is the trace.
    """
    dx, dy = differentiate(gaussian_blur(luma, _GRADIENT_SIGMA_PX))
    xx, yy = dx * dx, dy * dy
    return gaussian_blur(torch.cat([xx - yy, 2 * dx * dy, xx + yy], dim=1), _TENSOR_SIGMA_PX)
