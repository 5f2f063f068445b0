"""Spatial filters for arrays, (H, W) or (H, W, C), and tensors, (N, C, H, W)."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.resize import resize, size_of
from vidstyle.types import FloatArray, Mask

if TYPE_CHECKING:
    import torch

# torch is imported late, so that shot detection does not load it.


def gaussian_blur(array: npt.NDArray[Any], sigma: float) -> FloatArray:
    """Blurs an array with a standard deviation of `sigma` pixels."""
    return np.asarray(cv2.GaussianBlur(array, (0, 0), sigma), np.float32)


def high_pass(array: FloatArray, sigma: float, offset: float = 0.0) -> FloatArray:
    """Subtracts the `gaussian_blur` from an array. Flat regions get the value `offset`."""
    return offset + array - gaussian_blur(array, sigma)


def luminance_detail(image: torch.Tensor, kernel_size: int) -> torch.Tensor:
    """Returns the channel mean minus its box blur, (N, 1, H, W). Differentiable.

    `kernel_size` is odd, in pixels.
    """
    from torch.nn import functional

    luminance = image.mean(dim=1, keepdim=True)
    local_mean = functional.avg_pool2d(
        luminance, kernel_size, stride=1, padding=kernel_size // 2, count_include_pad=False
    )
    return luminance - local_mean


def dilate(mask: torch.Tensor, radius: int) -> torch.Tensor:
    """Dilates a tensor with a square that extends `radius` pixels from its centre."""
    from torch.nn import functional

    side = 2 * radius + 1
    horizontal = functional.max_pool2d(mask, (1, side), stride=1, padding=(0, radius))
    return functional.max_pool2d(horizontal, (side, 1), stride=1, padding=(radius, 0))


def soft_threshold(array: FloatArray, threshold: float) -> FloatArray:
    """Moves values towards 0 by `threshold`, so that smaller ones vanish."""
    return array - array.clip(-threshold, threshold)


def guided_filter(
    array: FloatArray, guide: npt.NDArray[Any], radius: int, epsilon: float
) -> FloatArray:
    """Fits a locally linear function of a guide (He et al. 2010, "Guided Image Filtering").

    Args:
        array: (h, w).
        guide: (H, W) or (H, W, C). The result is (H, W), so a larger guide upsamples the array.
        radius: of the window, in pixels of the array.
        epsilon: the variance of the guide below which its edges are blurred.
    """
    blur = partial(cv2.blur, ksize=(2 * radius + 1,) * 2)
    channels = cv2.split(resize(guide, size_of(array), "area").astype(np.float32))
    planes = [*channels, array]
    means = np.array([blur(plane) for plane in planes])
    moments = np.array([[blur(channel * plane) for plane in planes] for channel in channels])
    equations = moments - means[:-1, None] * means
    # Gauss-Jordan elimination on whole planes is much faster than a solver call per pixel.
    for index, row in enumerate(equations):
        row[index] += epsilon
        pivot_row = row / row[index]
        equations -= equations[:, index, None] * pivot_row
        row[:] = pivot_row
    slopes = equations[:, -1]
    offset = means[-1] - (slopes * means[:-1]).sum(axis=0)
    result = resize(blur(offset), size_of(guide), "bilinear")
    for slope, channel in zip(slopes, cv2.split(guide), strict=True):
        result += resize(blur(slope), size_of(guide), "bilinear") * channel
    return np.asarray(result, np.float32)


def grow_mask(mask: Mask, radius: int) -> Mask:
    """Dilates a mask with a square that extends `radius` pixels from its centre."""
    return np.asarray(cv2.dilate(mask, np.ones((2 * radius + 1,) * 2)), np.float32)


def add_saturated(
    first: npt.NDArray[Any], second: npt.NDArray[Any], dtype: npt.DTypeLike
) -> npt.NDArray[Any]:
    """Adds two arrays of any types. The result is float32, or uint8 with rounding and clipping."""
    return cv2.add(first, second, dtype=cv2.CV_8U if dtype == np.uint8 else cv2.CV_32F)


def blend_images(start: npt.NDArray[Any], end: npt.NDArray[Any], alpha: Mask) -> npt.NDArray[Any]:
    """Interpolates between two (H, W, C) of uint8 or float32. Equal pixels stay bit-identical."""
    if start.dtype == np.uint8:
        return cv2.blendLinear(start, end, 1 - alpha, alpha)  # it would darken floats slightly
    return start + alpha[..., None] * (end - start)
