"""Compares frames at the output size, where the working resolution cannot see text or eyes.

The detail of a frame is its high-pass filtered luma, (H, W) uint8: half its amplitude, around 128.
"""

from __future__ import annotations

import math
from typing import Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.filters import add_saturated
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import ImageUint8, Size

Detail = npt.NDArray[np.uint8]

_CUTOFF_PX = 4
"""Side of the box filter that separates the detail, at the working resolution."""
_CHANGE_LEVELS = 5
"""Difference of the detail up to which nothing has changed. At twice as much, all has."""
_THIN_EDGE_LEVELS = 15
"""The same for `restore_thin_edges`. Text exceeds it, and most foliage does not."""
_THIN_EDGE_RAMP = np.interp(range(256), (96, 160), (0, 255)).astype(np.uint8)
"""A soft threshold on their density, at one half. It drops isolated glints."""
_STROKE_WEIGHT = 0.5
"""Contrast that strokes keep on changed detail. With more, old text shows through. With less, a
moving subject looks like a photograph."""


def extract_detail(image: ImageUint8, gain: float, working_size: Size) -> Detail:
    """Returns the detail of (H, W, 3), multiplied by `gain`."""
    luma = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    base = _low_pass(luma, working_size)
    return np.asarray(cv2.addWeighted(luma, gain / 2, base, -gain / 2, 128), np.uint8)


def detail_change_mask(
    detail: Detail, other: Detail, working_size: Size, tolerance: float
) -> ImageUint8:
    """Returns where one image has an edge that the other lacks, (H, W) in [0, 255].

    Each pixel is compared with the range of its 3 × 3 neighbours in the other image, which forgives
    small errors of the flow (Karis 2014, "High Quality Temporal Supersampling").

    Args:
        tolerance: a difference that does not count, such as noise; at least `_CHANGE_LEVELS`.
    """
    tolerance = max(tolerance, _CHANGE_LEVELS)
    change = cv2.max(_distance_from_range(detail, other), _distance_from_range(other, detail))
    side = 2 * math.ceil(len(detail) / working_size[0] / 2) + 1
    peaks = cv2.dilate(change, np.ones((side, side)))
    mask = cv2.addWeighted(peaks, 255 / tolerance, peaks, 0, -255)
    return np.asarray(cv2.blur(mask, (side, side)), np.uint8)


def restore_thin_edges(
    image: npt.NDArray[Any], detail: Detail, working_size: Size
) -> npt.NDArray[Any]:
    """Gives a stylized image, (H, W, 3), the strong edges that vanish at the working resolution."""
    visible = resize(resize(detail, working_size), size_of(detail))
    mask = detail_change_mask(detail, visible, working_size, _THIN_EDGE_LEVELS)
    side = 2 * math.ceil(len(detail) / working_size[0]) + 1
    density = cv2.blur(mask, (side, side))
    mask = np.asarray(cv2.LUT(density, _THIN_EDGE_RAMP), np.uint8)
    return replace_detail(image, np.full_like(detail, 128), detail, mask, working_size)


def replace_detail(
    image: npt.NDArray[Any],
    depicted: npt.NDArray[Any],
    detail: Detail,
    mask: ImageUint8,
    working_size: Size,
) -> npt.NDArray[Any]:
    """Gives a stylized image, (H, W, 3) in [0, 255], a frame's detail within a mask.

    Args:
        depicted: the detail that the image shows. The rest of its high frequencies are strokes.
    """
    indices = np.flatnonzero(mask > 0)  # mostly a few per cent of the frame
    if not len(indices):
        return image
    colors, base, old, new, alpha = (
        one.reshape(mask.size, -1).take(indices, axis=0).astype(np.float32)
        for one in (image, _low_pass(image, working_size), depicted, detail, mask)
    )
    strokes = colors - base - 2 * (old - 128)
    replaced = (base + 2 * (new - 128) + _STROKE_WEIGHT * strokes).clip(0, 255)
    result = image.copy()
    change = alpha / 255 * (replaced - colors)
    result.reshape(-1, 3)[indices] = add_saturated(colors, change, image.dtype)
    return result


def _distance_from_range(detail: Detail, other: Detail) -> npt.NDArray[Any]:
    above = cv2.subtract(detail, cv2.dilate(other, np.ones((3, 3))))
    below = cv2.subtract(cv2.erode(other, np.ones((3, 3))), detail)
    return cv2.max(above, below)


def _low_pass(image: npt.NDArray[Any], working_size: Size) -> npt.NDArray[Any]:
    """Two box filters approximate a Gaussian, at a cost that does not depend on its size."""
    side = 2 * round(_CUTOFF_PX / 2 * len(image) / working_size[0]) + 1
    return cv2.blur(cv2.blur(image, (side, side)), (side, side))
