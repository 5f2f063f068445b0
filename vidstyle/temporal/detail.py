"""Detects and corrects changes of structures too thin for the working resolution, such as text.

The "detail" of a frame is the frame's high-pass filtered luma at the render size. Each stylized
frame carries the detail of the content that it depicts. Where that detail differs from the current
frame's detail, the stylized frame shows outdated text, lips or eyes.

In this module, `working_size` is the working resolution, (h, w), which sets the filter sizes.
"""

import math

import cv2
import numpy as np

from vidstyle.ops.filters import (
    add_change,
    blend_images,
    gaussian_blur,
    grow_mask,
    ramp,
    shrink_mask,
)
from vidstyle.ops.resize import pool, resize, size_of
from vidstyle.types import AnyArray, ImageUint8, Mask, Size, to_float

Detail = ImageUint8
"""High-pass filtered luma at the render size, (H, W), stored as `128 + high_pass / 2`."""

_CUTOFF_SIGMA_PX = 1.7
"""Sigma of the blur that separates the detail from the rest, in working-resolution pixels."""
_CHANGE_GREY_LEVELS = 5
"""Smallest tolerance of `detail_change_mask`, in 8-bit grey levels of `Detail`. The mask is 0 up to
this difference, and saturates at twice this difference."""
_THIN_EDGE_GREY_LEVELS = 15
"""Strength, in 8-bit grey levels of `Detail`, above which `restore_thin_edges` copies a thin edge.
Text exceeds this strength, and most foliage does not."""
_DENSITY_SIGMA_PX = 0.6
"""Sigma of the window in which thin edges are counted, in working-resolution pixels."""
_THIN_EDGE_DENSITIES = 0.375, 0.625
"""Two local densities of thin edges, at which none and all are copied. Glints stay below."""
_STROKE_WEIGHT = 0.5
"""Fraction of their contrast that strokes keep where `replace_detail` changes the detail. With
more, old text shows through. With less, a moving subject looks like a photograph."""


def extract_detail(image: ImageUint8, gain: float, working_size: Size) -> Detail:
    """Returns the high-pass filtered luma of an RGB image, (H, W, 3), as a `Detail`, (H, W).

    Args:
        gain: the factor by which the high frequencies are amplified.
    """
    luma = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    base = _low_pass(luma, working_size)
    return np.asarray(cv2.addWeighted(luma, gain / 2, base, -gain / 2, 128), np.uint8)


def detail_change_mask(detail: Detail, other: Detail, working_size: Size, tolerance: float) -> Mask:
    """Returns a mask of the edges that only one of two images has, (h, w) in [0, 1].

    Each pixel is compared with the range of its 3 × 3 neighbours in the other image, which forgives
    small errors of the flow (Karis 2014, "High Quality Temporal Supersampling").

    Args:
        detail, other: the high-pass filtered luma of two aligned images, (H, W).
        tolerance: the largest difference that is ignored, such as noise, in 8-bit grey levels. A
            value below `_CHANGE_GREY_LEVELS` is raised to that constant.
    """
    tolerance = max(tolerance, _CHANGE_GREY_LEVELS)
    change = cv2.max(_distance_from_range(detail, other), _distance_from_range(other, detail))
    side = 2 * math.ceil(len(detail) / working_size[0] / 2) + 1
    peaks = cv2.dilate(change, np.ones((side, side)))
    mask = cv2.addWeighted(peaks, 255 / tolerance, peaks, 0, -255)
    return to_float(resize(cv2.blur(mask, (side, side)), working_size, "area"))


def restore_thin_edges(image: AnyArray, detail: Detail, region: Mask) -> AnyArray:
    """Copies strong content edges that vanish at the working resolution into a stylized image.

    This keeps subtitles legible in frames that are much larger than the working resolution.

    Args:
        image: the stylized image, (H, W, 3). The result has this shape and dtype.
        detail: the high-pass filtered luma of the content image, (H, W).
        region: positive where the result is needed, (h, w).
    """
    visible = resize(resize(detail, size_of(region)), size_of(detail))
    mask = detail_change_mask(detail, visible, size_of(region), _THIN_EDGE_GREY_LEVELS)
    density = gaussian_blur(mask, _DENSITY_SIGMA_PX)
    mask = ramp(density, *_THIN_EDGE_DENSITIES) * (grow_mask(region, 1) > 0)
    return replace_detail(image, np.full_like(detail, 128), detail, mask)


def replace_detail(image: AnyArray, depicted: AnyArray, detail: Detail, mask: Mask) -> AnyArray:
    """Redraws thin structures of the input, such as a changed subtitle, in a stylized image.

    The stylized image is taken as the sum of a blurred base, the input's fine detail, and brush
    texture. Within the mask, the outdated detail is exchanged for the new detail, and the brush
    texture loses some contrast.

    Args:
        image: the stylized image, (H, W, 3). The result has this shape and dtype.
        depicted: the `Detail` of the input that `image` shows now, (H, W).
        detail: the `Detail` of the input that `image` should show, (H, W).
        mask: the opacity of the replacement, (h, w) in [0, 1].
    """
    if not mask.any():
        return image
    # With image = base + 2 · old + strokes, the result is base + 2 · new + weight · strokes.
    base = _low_pass(image, size_of(mask))
    softened = cv2.addWeighted(image, _STROKE_WEIGHT, base, 1 - _STROKE_WEIGHT, 0)
    offset = 256 * (_STROKE_WEIGHT - 1)
    change = cv2.addWeighted(detail, 2, depicted, -2 * _STROKE_WEIGHT, offset, dtype=cv2.CV_32F)
    return blend_images(image, add_change(softened, change), mask)


def _distance_from_range(detail: Detail, other: Detail) -> AnyArray:
    """Returns how far each pixel of `detail` lies outside the 3 × 3 value range of `other`."""
    above = cv2.subtract(detail, grow_mask(other, 1))
    below = cv2.subtract(shrink_mask(other, 1), detail)
    return cv2.max(above, below)


def _low_pass(image: AnyArray, working_size: Size) -> AnyArray:
    """Blurs an image to remove the frequencies that count as detail."""
    small = cv2.GaussianBlur(pool(image, working_size), (0, 0), _CUTOFF_SIGMA_PX)
    return resize(small, size_of(image), "bilinear")
