"""Alpha matting of coarse object masks."""

from __future__ import annotations

from typing import Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.resize import resize, size_of
from vidstyle.types import BoolMask, FloatArray, ImageUint8, Mask

_WINDOW_PX = (5, 5)
"""The guided filter's window, in pixels of the mask."""
_GUIDED_FILTER_EPSILON = 1e-4


def matte(image: ImageUint8, mask: BoolMask | Mask) -> Mask:
    """Upsamples a mask to an alpha matte at the image's size, recovering detail such as hair.

    Uses the guided filter (He et al. 2010, "Guided Image Filtering"), which models alpha near the
    mask's edge as a locally linear function of colour.

    Args:
        image: the guide, (H, W, 3).
        mask: (h, w) in [0, 1], usually smaller than the image.
    """
    mask = mask.astype(np.float32)
    guide = resize(image, size_of(mask), "area") / np.float32(255)
    mean_color = _local_mean(guide)
    mean_mask = _local_mean(mask)
    edge = np.nonzero((mean_mask > 0.001) & (mean_mask < 0.999))
    moments = [_local_mean(guide * guide[..., [channel]])[edge] for channel in range(3)]
    variance = np.stack(moments, axis=1) - mean_color[edge][:, :, None] * mean_color[edge][:, None]
    variance += _GUIDED_FILTER_EPSILON * np.eye(3, dtype=np.float32)
    covariance = _local_mean(guide * mask[..., None]) - mean_color * mean_mask[..., None]
    slope = np.zeros_like(guide)
    slope[edge] = np.linalg.solve(variance, covariance[edge][..., None])[..., 0]
    offset = mean_mask - _dot(slope, mean_color)
    mean_slope = resize(_local_mean(slope), size_of(image), "bilinear")
    mean_offset = resize(_local_mean(offset), size_of(image), "bilinear")
    alpha = _dot(mean_slope, image) / 255 + mean_offset
    return np.asarray(alpha.clip(0, 1), np.float32)


def _local_mean(values: npt.NDArray[Any]) -> npt.NDArray[Any]:
    return cv2.blur(values, _WINDOW_PX)


def _dot(first: npt.NDArray[Any], second: npt.NDArray[Any]) -> FloatArray:
    """Returns the per-pixel dot product, (H, W), of two arrays, (H, W, C)."""
    # A matrix product is much faster than `sum` over a short last axis.
    return np.asarray((first * second) @ np.ones(first.shape[2], np.float32), np.float32)
