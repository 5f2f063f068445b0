"""Finds the exact edge of a thing, when it is known roughly where it is."""

from __future__ import annotations

from typing import Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.imaging import fitted_size
from vidstyle.types import Rgb

Mask = npt.NDArray[np.float32]
"""(H, W) in [0, 1]: opacity, or how likely each pixel belongs to a thing."""
Region = npt.NDArray[np.bool_]
"""(H, W), true in the region."""
Part = tuple[slice, slice]
"""Rows and columns of a frame."""

SIDE = 384
"""Longest side in pixels of the frames in which things are found and followed."""
_AROUND = (60, 60)
"""Size in pixels of the parts of a thing, or of its background, that behave alike."""


def matte(picture: Rgb, region: Region | Mask, radius: int = 3) -> Mask:
    """Returns a smaller region as a mask of the picture, (H, W), with hair and fur in its edge.

    A guided filter (He et al. 2010): within `radius` pixels of the region's edge, opacity is a
    linear function of colour.
    """
    height, width = picture.shape[:2]
    mask = region.astype(np.float32)
    size = (2 * radius + 1, 2 * radius + 1)
    colors = cv2.resize(picture, mask.shape[::-1], interpolation=cv2.INTER_AREA) / np.float32(255)
    mean_color = cv2.blur(colors, size)
    mean_mask = cv2.blur(mask, size)
    edge = np.nonzero((mean_mask > 0.001) & (mean_mask < 0.999))
    means = [cv2.blur(colors * colors[..., [channel]], size)[edge] for channel in range(3)]
    variance = np.stack(means, axis=1) - mean_color[edge][:, :, None] * mean_color[edge][:, None]
    variance += 1e-4 * np.eye(3, dtype=np.float32)
    covariance = cv2.blur(colors * mask[..., None], size) - mean_color * mean_mask[..., None]
    slope = np.zeros_like(colors)
    slope[edge] = np.linalg.solve(variance, covariance[edge][..., None])[..., 0]
    offset = mean_mask - dot(slope, mean_color)
    slope = cv2.resize(cv2.blur(slope, size), (width, height))
    base = cv2.resize(cv2.blur(offset, size), (width, height))
    opacity = dot(slope, picture) / 255 + base
    return np.asarray(opacity.clip(0, 1), np.float32)


def outlined(small: Rgb, likely: Mask, sure: Region) -> Region:
    """Returns a thing with its edge moved to an edge of the picture, except where it is sure.

    `likely`, (H, W), tells how likely each pixel belongs to the thing.
    """
    opacity = likely
    for radius in (6, 3, 2):
        half = cv2.resize(opacity, None, fx=0.5, fy=0.5, interpolation=cv2.INTER_AREA)
        opacity = matte(small, np.asarray(half, np.float32), radius)
        steep = (3 * opacity - 1).clip(0, 1)
        opacity = np.where(sure, likely, steep)
    return np.asarray(opacity > 0.5)


def cleaned(small: Rgb, rough: Region) -> Region:
    """Returns what a rough mask shows. Only the middle of the mask is sure to belong to it."""
    mask = rough.astype(np.uint8)
    depth = cv2.distanceTransform(mask, cv2.DIST_L2, 5)
    inside = depth > cv2.dilate(depth, disc(8)) / 2  # of a thin arm, too
    outside = cv2.dilate(mask, disc(5)) == 0
    likely = (1 + inside - outside) / np.float32(2)
    return outlined(small, likely, inside | outside)


def shrunk(picture: Rgb) -> Rgb:
    """Returns a frame, (H, W, 3), with no side longer than `SIDE`."""
    height, width = fitted_size(picture.shape[0], picture.shape[1], SIDE)
    return np.asarray(cv2.resize(picture, (width, height), interpolation=cv2.INTER_AREA), np.uint8)


def fitted(region: Region, small: Rgb) -> Region:
    """Returns a region at the size of `small`."""
    height, width = small.shape[:2]
    shares = cv2.resize(region.astype(np.float32), (width, height), interpolation=cv2.INTER_AREA)
    return np.asarray(shares >= 0.5)


def disc(radius: int) -> npt.NDArray[np.uint8]:
    """Returns a disc to grow or shrink regions with."""
    side = 2 * radius + 1
    return np.asarray(cv2.getStructuringElement(cv2.MORPH_ELLIPSE, (side, side)), np.uint8)


def surroundings(region: Region) -> Part:
    """Returns the part of the frame that a thing can reach in the next one."""
    left, top, width, height = cv2.boundingRect(region.astype(np.uint8))
    reach = max(width, height) // 4 + 16
    rows = slice(max(top - reach, 0), top + height + reach)
    columns = slice(max(left - reach, 0), left + width + reach)
    return rows, columns


def mean_around(values: npt.NDArray[Any], weights: Mask | Region, default: float) -> Mask:
    """Returns the weighted mean of values around each pixel, (H, W). Without weights: `default`."""
    total = cv2.blur(np.asarray(values * weights, np.float32), _AROUND) + 0.01 * default
    weight = cv2.blur(weights.astype(np.float32), _AROUND) + 0.01
    return np.asarray(total / weight, np.float32)


def dot(first: npt.NDArray[Any], second: npt.NDArray[Any]) -> npt.NDArray[np.float32]:
    """Returns the dot product of two frames, (H, W, C), at each pixel. `sum` is much slower."""
    return np.asarray((first * second) @ np.ones(first.shape[2], np.float32), np.float32)
