"""Alpha matting of coarse object masks."""

from __future__ import annotations

from typing import Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.types import BoolMask, FloatArray, ImageUint8, Mask

_TRACKING_SIDE_PX = 384
"""Longest side of the frames in which the motion of masks is estimated."""
_GUIDED_FILTER_EPSILON = 1e-4


def matte(image: ImageUint8, mask: BoolMask | Mask, radius: int = 2) -> Mask:
    """Upsamples a mask to an alpha matte at the image's size, recovering detail such as hair.

    Uses the guided filter (He et al. 2010, "Guided Image Filtering"), which models alpha near the
    mask's edge as a locally linear function of colour.

    Args:
        image: the guide, (H, W, 3).
        mask: (h, w) in [0, 1], usually smaller than the image.
        radius: of the filter window, in pixels of the mask.
    """
    mask = mask.astype(np.float32)
    window = (2 * radius + 1, 2 * radius + 1)
    guide = resize(image, size_of(mask), "area") / np.float32(255)
    mean_color = cv2.blur(guide, window)
    mean_mask = cv2.blur(mask, window)
    edge = np.nonzero((mean_mask > 0.001) & (mean_mask < 0.999))
    moments = [cv2.blur(guide * guide[..., [channel]], window)[edge] for channel in range(3)]
    variance = np.stack(moments, axis=1) - mean_color[edge][:, :, None] * mean_color[edge][:, None]
    variance += _GUIDED_FILTER_EPSILON * np.eye(3, dtype=np.float32)
    covariance = cv2.blur(guide * mask[..., None], window) - mean_color * mean_mask[..., None]
    slope = np.zeros_like(guide)
    slope[edge] = np.linalg.solve(variance, covariance[edge][..., None])[..., 0]
    offset = mean_mask - _dot(slope, mean_color)
    mean_slope = resize(cv2.blur(slope, window), size_of(image), "bilinear")
    mean_offset = resize(cv2.blur(offset, window), size_of(image), "bilinear")
    alpha = _dot(mean_slope, image) / 255 + mean_offset
    return np.asarray(alpha.clip(0, 1), np.float32)


def downscale_for_tracking(image: ImageUint8) -> ImageUint8:
    """Returns a copy of an image, (H, W, C), with no side longer than `_TRACKING_SIDE_PX`."""
    size = fit_size(size_of(image), _TRACKING_SIDE_PX)
    return resize(image, size, "area").copy()


def _dot(first: npt.NDArray[Any], second: npt.NDArray[Any]) -> FloatArray:
    """Returns the per-pixel dot product, (H, W), of two arrays, (H, W, C)."""
    # A matrix product is much faster than `sum` over a short last axis.
    return np.asarray((first * second) @ np.ones(first.shape[2], np.float32), np.float32)
