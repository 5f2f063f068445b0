"""The primitives with which patches are drawn at random, cut out of an image, and pasted."""

from typing import NamedTuple

import cv2
import numpy as np
import torch
from torch import Tensor

from vidstyle.ops.dispatch import primitive, view_array, view_tensor

_BATCH_PATCHES = 1024
"""Number of patches that are cut or pasted at once, whose pixels stay in the CPU's cache."""
_MIN_TEXTURE_RANGE = 1e-6
"""Smallest range of a `Texture`'s values, which keeps a flat image from dividing by zero."""


class Texture(NamedTuple):
    """An RGB image in the form that `sample_texture` reads fastest.

    On the CPU, that is four 8-bit channels, which OpenCV samples three times as fast as floats.
    """

    pixels: Tensor
    """The image, (1, C, h, w)."""
    low: float = 0
    """The value for which a pixel of 0 stands."""
    step: float = 1
    """The difference in value between two pixels that differ by 1."""


@primitive
def create_texture(image: Tensor) -> Texture:
    """Returns the texture of an image, (1, 3, h, w) with any range of values."""
    low, high = map(float, image.aminmax())
    step = max(high - low, _MIN_TEXTURE_RANGE) / 255
    planes = [cv2.convertScaleAbs(x, None, 1 / step, -low / step) for x in image[0].numpy()]
    return Texture(view_tensor(cv2.merge([*planes, planes[0]])), low, step)


@primitive
def sample_texture(positions: Tensor, texture: Texture) -> Tensor:
    """Samples bilinearly at positions, (N, K, 2) as (x, y), and returns (N, K · 3) float32.

    (0, 0) is the centre of the top left pixel. The border is reflected.
    """
    image, points = view_array(texture.pixels), positions.numpy()
    samples = np.empty((*points.shape[:2], 3), np.float32)
    for top in range(0, len(points), _BATCH_PATCHES):
        rows = slice(top, top + _BATCH_PATCHES)
        pixels = cv2.remap(image, points[rows], None, cv2.INTER_LINEAR, None, cv2.BORDER_REFLECT)
        rgb = cv2.cvtColor(pixels, cv2.COLOR_RGBA2RGB)
        cv2.addWeighted(rgb, texture.step, rgb, 0, texture.low, samples[rows], cv2.CV_32F)
    return torch.from_numpy(samples).flatten(1)


@primitive
def add_patches(
    patches: Tensor, window: Tensor, corners: Tensor, offsets: Tensor, length: int
) -> Tensor:
    """Adds up windowed patches in a flattened image of `length` pixels, and returns (C, length).

    Args:
        patches: the values of each patch's K pixels, (N, K · C).
        window: the factor on each value, (K · C,).
        corners: the index of each patch's first pixel in the image, (N, 1).
        offsets: the index of each of a patch's pixels, relative to the first, (K,).
    """
    channels = len(window) // len(offsets)
    image = patches.new_zeros(channels, length)
    for top in range(0, len(patches), _BATCH_PATCHES):
        rows = slice(top, top + _BATCH_PATCHES)
        pixels = (corners[rows] + offsets).view(1, -1).expand(channels, -1)
        image.scatter_add_(1, pixels, (patches[rows] * window).view(-1, channels).T)
    return image


@primitive
def draw_indices(weights: Tensor, uniform: Tensor) -> Tensor:
    """Draws an index in proportion to `weights`, (M,), for each uniform number in [0, 1)."""
    cumulative = weights.numpy().cumsum()
    cumulative /= cumulative[-1]
    return torch.from_numpy(cumulative.searchsorted(uniform.numpy()))
