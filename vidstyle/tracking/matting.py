"""Alpha matting and edge refinement of coarse object masks, and helpers for mask tracking."""

from __future__ import annotations

from typing import Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.types import BoolMask, FloatArray, ImageUint8, Mask, Region

TRACKING_SIDE_PX = 384
"""Longest side of the frames in which objects are segmented and tracked."""
_LOCAL_WINDOW_PX = (60, 60)
"""Window within which an object or its background is assumed to behave uniformly."""
_GUIDED_FILTER_EPSILON = 1e-4


def matte(image: ImageUint8, mask: BoolMask | Mask, radius: int = 3) -> Mask:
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
    offset = mean_mask - dot(slope, mean_color)
    mean_slope = resize(cv2.blur(slope, window), size_of(image), "bilinear")
    mean_offset = resize(cv2.blur(offset, window), size_of(image), "bilinear")
    alpha = dot(mean_slope, image) / 255 + mean_offset
    return np.asarray(alpha.clip(0, 1), np.float32)


def snap_to_edges(image: ImageUint8, probability: Mask, is_known: BoolMask) -> BoolMask:
    """Thresholds a foreground probability so that its boundary follows the edges of the image.

    Args:
        image: (H, W, 3).
        probability: (H, W) in [0, 1].
        is_known: (H, W), the pixels whose probability is not changed.
    """
    alpha = probability
    for radius in (6, 3, 2):
        half_size = cv2.resize(alpha, None, fx=0.5, fy=0.5, interpolation=cv2.INTER_AREA)
        alpha = matte(image, np.asarray(half_size, np.float32), radius)
        sharpened = (3 * alpha - 1).clip(0, 1)
        alpha = np.where(is_known, probability, sharpened)
    return np.asarray(alpha > 0.5)


def refine_mask(image: ImageUint8, rough_mask: BoolMask) -> BoolMask:
    """Fits a rough mask, (H, W), to the object in an image of the same size.

    Builds a trimap in which only the core of the mask is known to be foreground.
    """
    mask = rough_mask.astype(np.uint8)
    distance = cv2.distanceTransform(mask, cv2.DIST_L2, 5)
    # The threshold is relative to the local thickness, so that thin parts keep a core.
    foreground = distance > cv2.dilate(distance, disc_kernel(8)) / 2
    background = cv2.dilate(mask, disc_kernel(5)) == 0
    trimap = (1 + foreground - background) / np.float32(2)
    return snap_to_edges(image, trimap, foreground | background)


def downscale_for_tracking(image: ImageUint8) -> ImageUint8:
    """Returns a copy of an image, (H, W, C), with no side longer than `TRACKING_SIDE_PX`."""
    size = fit_size(size_of(image), TRACKING_SIDE_PX)
    return resize(image, size, "area").copy()


def resize_mask_like(mask: BoolMask, image: ImageUint8) -> BoolMask:
    """Resizes a binary mask to the size of an image, by majority within each pixel."""
    return np.asarray(resize(mask.astype(np.float32), size_of(image), "area") >= 0.5)


def disc_kernel(radius: int) -> npt.NDArray[np.uint8]:
    """Returns a circular structuring element, (2 radius + 1, 2 radius + 1)."""
    side = 2 * radius + 1
    return np.asarray(cv2.getStructuringElement(cv2.MORPH_ELLIPSE, (side, side)), np.uint8)


def search_region(mask: BoolMask) -> Region:
    """Returns the bounding box of a mask, plus a margin for the motion to the next frame."""
    left, top, width, height = cv2.boundingRect(mask.astype(np.uint8))
    margin = max(width, height) // 4 + 16
    rows = slice(max(top - margin, 0), top + height + margin)
    columns = slice(max(left - margin, 0), left + width + margin)
    return rows, columns


def local_mean(values: npt.NDArray[Any], weights: Mask | BoolMask, default: float) -> FloatArray:
    """Returns the weighted box mean of (H, W), which tends to `default` where the weights are 0."""
    total = cv2.blur(np.asarray(values * weights, np.float32), _LOCAL_WINDOW_PX) + 0.01 * default
    weight = cv2.blur(weights.astype(np.float32), _LOCAL_WINDOW_PX) + 0.01
    return np.asarray(total / weight, np.float32)


def dot(first: npt.NDArray[Any], second: npt.NDArray[Any]) -> FloatArray:
    """Returns the per-pixel dot product, (H, W), of two arrays, (H, W, C)."""
    # A matrix product is much faster than `sum` over a short last axis.
    return np.asarray((first * second) @ np.ones(first.shape[2], np.float32), np.float32)
