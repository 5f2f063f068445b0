"""Spatial filters for arrays, (H, W) or (H, W, C), and tensors, (N, C, H, W)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.types import FloatArray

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
