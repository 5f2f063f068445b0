"""Finds the outlines of objects: steps between two regions, but neither thin lines nor texture."""

import torch
from torch import Tensor

from vidstyle.ops.filters import differentiate, gaussian_blur, ramp
from vidstyle.ops.pixels import convert_colors
from vidstyle.ops.replay import channel_values, replayable
from vidstyle.ops.warp import sample

_LAB_WEIGHTS = 0.01, 0.013, 0.013
"""Factors on CIE L*, a* and b*, after which black and white are 1 apart. Chroma counts more, since
a subject that differs from its ground only in hue needs an outline most."""
_GRAIN_SIGMA_PX = 1.0
"""Standard deviation of the blur that precedes the gradients, in pixels."""
_TENSOR_SIGMA_PX = 2.0
"""Standard deviation of the window over which the structure tensor is averaged, in pixels."""
_REGION_DISTANCE_PX = 3.0
"""Distance on each side of an edge at which the two regions are compared, in pixels."""
_TEXTURE_SIGMA_PX = 6.0
"""Standard deviation of the window in which the mean gradient measures texture, in pixels."""
_TEXTURE_WEIGHT = 1.5
"""Factor on the mean gradient per pixel that is subtracted from a step, so that foliage and fur get
few lines."""
_STEP_HEIGHTS = 0.035, 0.135
"""Two heights of a step, in the units of `_LAB_WEIGHTS`, at which a line is absent and full."""
_NARROW_PX = 9.0
"""Width, in pixels, below which a shape such as a limb or a stripe gets fainter lines."""
_WIDE_STEP_FRACTIONS = 0.3, 0.6
"""Two fractions of a step that remain `_NARROW_PX` from the edge, in a narrow and a wide shape."""
_NARROW_OPACITY = 0.35
"""Opacity of a narrow shape's lines, which still set the shape off."""
_RIDGE_DISTANCE_PX = 2.0
"""Distance on each side of a line at which the gradient must be weaker, in pixels."""
_FLAT_SLOPE = 0.004
"""Gradient per pixel, in the units of `_LAB_WEIGHTS`, below which a ridge counts as noise."""
_RIDGE_LIMITS = 0.17, 0.42
"""Two heights of a ridge, relative to its gradient, at which a line is transparent and opaque."""
_TAPS = {-3.0: 0.12, -1.5: 0.23, 0.0: 0.3, 1.5: 0.23, 3.0: 0.12}
"""Gaussian weight by distance along an edge, in pixels, of the blur that makes lines continuous."""
_DARK_SIDE_SHIFT_PX = 1.0
"""Distance by which a line moves to the dark side of its edge, in pixels. A centred line would eat
into teeth and white letters."""
_CLEAR_LIGHTNESS_STEP = 0.05
"""Step in lightness, from 0 to 1, from which an edge has a dark side."""
_HIGHLIGHT_LIMITS = 0.03, 0.1
"""Two amounts by which a pixel is lighter than its blurred value, from 0 to 1, at which the pixel
gets the full line and none. Lines would otherwise cut the corners of white letters."""


@replayable
def find_outlines(image: Tensor) -> Tensor:
    """Returns the opacity of the lines around an image's objects, (1, 1, h, w) in [0, 1].

    A line is a ridge of the gradient between two regions of different colours, smoothed along the
    edge as in Kang, Lee & Chui 2007, "Coherent Line Drawing". `image` is (1, 3, h, w) RGB in
    [0, 1], and a line is about two of these pixels wide.
    """
    lab = convert_colors(image, "lab") * channel_values(_LAB_WEIGHTS, image.device)
    lightness = lab[:, :1]
    lab = gaussian_blur(lab, _GRAIN_SIGMA_PX)
    is_highlight = ramp(lightness - lab[:, :1], *_HIGHLIGHT_LIMITS)
    dx, dy = differentiate(lab)
    xx, yy, xy = _dot(dx, dx), _dot(dy, dy), _dot(dx, dy)
    slope = torch.sqrt(xx + yy)

    # The structure tensor gives the direction of an edge, and how straight the edge is.
    components = xx - yy, 2 * xy, xx + yy
    cosine, sine, trace = (gaussian_blur(plane, _TENSOR_SIGMA_PX) for plane in components)
    coherence = torch.sqrt(cosine * cosine + sine * sine) / (trace + 1e-6)
    angle = torch.arctan2(sine, cosine) / 2
    x, y = torch.cos(angle), torch.sin(angle)
    across = torch.cat([x, y], dim=1)
    along = torch.cat([-y, x], dim=1)

    # A thin line has the same colour on both sides, and so has no step.
    ahead, behind = (sample(lab, side * _REGION_DISTANCE_PX * across) for side in (1, -1))
    step = ahead - behind
    height = torch.sqrt(_dot(step, step))
    texture = _TEXTURE_WEIGHT * gaussian_blur(slope, _TEXTURE_SIGMA_PX)
    strength = ramp(coherence * height - texture, *_STEP_HEIGHTS)
    light_side = (step[:, :1] / _CLEAR_LIGHTNESS_STEP).clip(-1, 1)

    # Two lines would fill a narrow shape. A line lies on the dark side, or else on both sides.
    opacity = torch.ones_like(height)
    for side, opposite in (1, behind), (-1, ahead):
        far_step = sample(lab, side * _NARROW_PX * across) - opposite
        is_wide = ramp(
            torch.sqrt(_dot(far_step, far_step)) / (height + 1e-6), *_WIDE_STEP_FRACTIONS
        )
        is_spared = (side * light_side).clip(0)
        opacity *= torch.maximum(is_wide, is_spared)

    left, right = (sample(slope, side * _RIDGE_DISTANCE_PX * across) for side in (-1, 1))
    ridge = torch.sqrt(strength) * (slope - (left + right) / 2) / (slope + _FLAT_SLOPE)

    shift = _DARK_SIDE_SHIFT_PX * (light_side * across)
    taps = (weight * sample(ridge, distance * along + shift) for distance, weight in _TAPS.items())
    opacity = sample(opacity, shift).clip(_NARROW_OPACITY)
    return ramp(sum(taps, torch.zeros_like(ridge)), *_RIDGE_LIMITS) * opacity * (1 - is_highlight)


def _dot(first: Tensor, second: Tensor) -> Tensor:
    """Returns the dot product of two images' colours at each pixel, (1, 1, h, w)."""
    return (first * second).sum(dim=1, keepdim=True)
