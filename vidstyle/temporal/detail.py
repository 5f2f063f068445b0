"""Detects and corrects changes of structures too thin for the working resolution, such as text.

The "detail" of a frame is the frame's high-pass filtered luma at the render size. Each stylized
frame carries the detail of the content that it depicts. Where that detail differs from the current
frame's detail, the stylized frame shows outdated text, lips or eyes.

In this module, `working_size` is the working resolution, (h, w), which sets the filter sizes.
"""

from __future__ import annotations

import math

import cv2
import numpy as np

from vidstyle.ops.filters import add_saturated, grow_mask, shrink_mask
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import AnyArray, ImageUint8, Size

Detail = ImageUint8
"""High-pass filtered luma at the render size, (H, W), stored as `128 + high_pass / 2`."""

_CUTOFF_PX = 4
"""Approximate side of the box filter that separates the detail from the rest of the luma, in
working-resolution pixels."""
_CHANGE_GREY_LEVELS = 5
"""Smallest tolerance of `detail_change_mask`, in 8-bit grey levels of `Detail`. The mask is 0 up to
this difference, and saturates at twice this difference."""
_THIN_EDGE_GREY_LEVELS = 15
"""Strength, in 8-bit grey levels of `Detail`, above which `restore_thin_edges` copies a thin edge.
Text exceeds this strength, and most foliage does not."""
_THIN_EDGE_RAMP = np.interp(range(256), (96, 160), (0, 255)).astype(np.uint8)
"""Lookup table from the local density of thin edges to a mask, both in [0, 255]. The table is a
soft threshold at a density of one half, which drops isolated glints."""
_STROKE_WEIGHT = 0.5
"""Fraction of their contrast that strokes keep where `replace_detail` changes the detail. With
more, old text shows through. With less, a moving subject looks like a photograph."""


def extract_detail(image: ImageUint8, gain: float, working_size: Size) -> Detail:
    """Returns the high-pass filtered luma of an RGB image, (H, W, 3), as a `Detail`, (H, W).

    Args:
        gain: the factor by which the high frequencies are amplified.
        working_size: the working resolution, (h, w), which sets the cutoff of the filter.
    """
    luma = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    base = _low_pass(luma, working_size)
    return np.asarray(cv2.addWeighted(luma, gain / 2, base, -gain / 2, 128), np.uint8)


def detail_change_mask(
    detail: Detail, other: Detail, working_size: Size, tolerance: float
) -> ImageUint8:
    """Returns a mask of the edges that only one of two images has, (H, W) in [0, 255].

    Each pixel is compared with the range of its 3 × 3 neighbours in the other image, which forgives
    small errors of the flow (Karis 2014, "High Quality Temporal Supersampling").

    Args:
        detail, other: the high-pass filtered luma of two aligned images, (H, W).
        working_size: the working resolution, (h, w). The mask is dilated and feathered by about one
            pixel of that resolution.
        tolerance: the largest difference that is ignored, such as noise, in 8-bit grey levels. A
            value below `_CHANGE_GREY_LEVELS` is raised to that constant.
    """
    tolerance = max(tolerance, _CHANGE_GREY_LEVELS)
    change = cv2.max(_distance_from_range(detail, other), _distance_from_range(other, detail))
    side = 2 * math.ceil(len(detail) / working_size[0] / 2) + 1
    peaks = cv2.dilate(change, np.ones((side, side)))
    mask = cv2.addWeighted(peaks, 255 / tolerance, peaks, 0, -255)
    return np.asarray(cv2.blur(mask, (side, side)), np.uint8)


def restore_thin_edges(image: AnyArray, detail: Detail, working_size: Size) -> AnyArray:
    """Copies strong content edges that vanish at the working resolution into a stylized image.

    This keeps subtitles legible in frames that are much larger than the working resolution.

    Args:
        image: the stylized image, (H, W, 3) in [0, 255]. The result has this shape and dtype.
        detail: the high-pass filtered luma of the content image, (H, W).
    """
    visible = resize(resize(detail, working_size), size_of(detail))
    mask = detail_change_mask(detail, visible, working_size, _THIN_EDGE_GREY_LEVELS)
    side = 2 * math.ceil(len(detail) / working_size[0]) + 1
    density = cv2.blur(mask, (side, side))
    mask = np.asarray(cv2.LUT(density, _THIN_EDGE_RAMP), np.uint8)
    return replace_detail(image, np.full_like(detail, 128), detail, mask, working_size)


def replace_detail(
    image: AnyArray,
    depicted: AnyArray,
    detail: Detail,
    mask: ImageUint8,
    working_size: Size,
) -> AnyArray:
    """Redraws thin structures of the input, such as a changed subtitle, in a stylized image.

    The stylized image is taken as the sum of a blurred base, the input's fine detail, and brush
    texture. Within the mask, the outdated detail is exchanged for the new detail, and the brush
    texture loses some contrast. A detail map is high-pass filtered luma, as `128 + high_pass / 2`.

    Args:
        image: the stylized image, (H, W, 3) in [0, 255]. The result has this shape and dtype.
        depicted: the detail map of the input that `image` shows now, (H, W).
        detail: the detail map of the input that `image` should show, (H, W).
        mask: the opacity of the replacement, (H, W) in [0, 255].
        working_size: (height, width) of the working resolution, which sets the blur of the base.
    """
    indices = np.flatnonzero(mask > 0)  # the mask usually covers a few per cent of the frame
    if not len(indices):
        return image
    colors, base, old, new, alpha = (
        array.reshape(mask.size, -1).take(indices, axis=0).astype(np.float32)
        for array in (image, _low_pass(image, working_size), depicted, detail, mask)
    )
    strokes = colors - base - 2 * (old - 128)
    replaced = (base + 2 * (new - 128) + _STROKE_WEIGHT * strokes).clip(0, 255)
    result = image.copy()
    change = alpha / 255 * (replaced - colors)
    result.reshape(-1, 3)[indices] = add_saturated(colors, change, image.dtype)
    return result


def _distance_from_range(detail: Detail, other: Detail) -> AnyArray:
    """Returns how far each pixel of `detail` lies outside the 3 × 3 value range of `other`."""
    above = cv2.subtract(detail, grow_mask(other, 1))
    below = cv2.subtract(shrink_mask(other, 1), detail)
    return cv2.max(above, below)


def _low_pass(image: AnyArray, working_size: Size) -> AnyArray:
    """Blurs an image to remove the frequencies that count as detail.

    Two box filters approximate a Gaussian, at a cost that does not depend on the filter size.
    """
    side = 2 * round(_CUTOFF_PX / 2 * len(image) / working_size[0]) + 1
    return cv2.blur(cv2.blur(image, (side, side)), (side, side))
