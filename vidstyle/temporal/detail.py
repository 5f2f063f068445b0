"""Detects and corrects changes of structures too thin for the working resolution, such as text.

The "detail" of a frame is the frame's high-pass filtered luma at the render size. Each stylized
frame carries the detail of the content that it depicts. Where that detail differs from the current
frame's detail, the stylized frame shows outdated text, lips or eyes.

In this module, `working_size` is the working resolution, (h, w), which sets the filter sizes.
A detail is (1, 1, H, W), and is stored as `128 + high_pass / 2`.
"""

import math

import torch
from torch import Tensor

from vidstyle.ops.filters import (
    box_filter,
    gaussian_blur,
    gaussian_filter,
    grow_mask,
    is_blank,
    ramp,
    shrink_mask,
)
from vidstyle.ops.pixels import add_change, add_weighted, blend_images, to_luma, to_unit_range
from vidstyle.ops.resize import pool, resample, size_of
from vidstyle.types import Size

_CUTOFF_SIGMA_PX = 1.7
"""Sigma of the blur that separates the detail from the rest, in working-resolution pixels."""
MIN_TOLERANCE_GREY_LEVELS = 5
"""The `tolerance` of `detail_change_mask` for footage with little noise."""
_THIN_EDGE_GREY_LEVELS = 15
"""Strength, in 8-bit grey levels of the detail, above which `restore_thin_edges` copies a thin
edge. Text exceeds this strength, and most foliage does not."""
_DENSITY_SIGMA_PX = 0.6
"""Sigma of the window in which thin edges are counted, in working-resolution pixels."""
_THIN_EDGE_DENSITIES = 0.375, 0.625
"""Two local densities of thin edges, at which no edge and every edge is copied. Glints are too
sparse to be copied."""
_STROKE_WEIGHT = 0.5
"""Fraction of their contrast that strokes keep where `replace_detail` changes the detail. With
more, old text shows through. With less, a moving subject looks like a photograph."""


def extract_detail(image: Tensor, gain: float, working_size: Size) -> Tensor:
    """Returns the high-pass filtered luma of an RGB image, amplified by `gain`, as a detail."""
    luma = to_luma(image)
    base = _low_pass(luma, working_size)
    return add_weighted(luma, gain / 2, base, -gain / 2, 128)


def detail_change_mask(
    detail: Tensor, other: Tensor, working_size: Size, tolerance: float
) -> Tensor:
    """Returns a mask of the edges that only one of two aligned details has.

    Each pixel is compared with the range of its 3 × 3 neighbours in the other image, which forgives
    small errors of the flow (Karis 2014, "High Quality Temporal Supersampling").

    `tolerance` is the largest difference that is ignored, such as noise, in 8-bit grey levels. The
    mask saturates at twice this difference.
    """
    change = torch.maximum(_distance_from_range(detail, other), _distance_from_range(other, detail))
    radius = math.ceil(size_of(detail)[0] / working_size[0] / 2)
    peaks = grow_mask(change, radius)
    mask = add_weighted(peaks, 255 / tolerance, peaks, 0, -255)
    return to_unit_range(resample(box_filter(mask, 2 * radius + 1), working_size, "area"))


def restore_thin_edges(image: Tensor, detail: Tensor, region: Tensor) -> Tensor:
    """Copies strong content edges that vanish at the working resolution into a stylized image.

    This keeps subtitles legible in frames that are much larger than the working resolution. The
    result has the shape and dtype of `image`, (1, 3, H, W). It is needed only where the mask
    `region` is positive.
    """
    visible = resample(resample(detail, size_of(region)), size_of(detail))
    mask = detail_change_mask(detail, visible, size_of(region), _THIN_EDGE_GREY_LEVELS)
    density = gaussian_blur(mask, _DENSITY_SIGMA_PX)
    mask = ramp(density, *_THIN_EDGE_DENSITIES) * (grow_mask(region, 1) > 0)
    return replace_detail(image, torch.full_like(detail, 128), detail, mask)


def replace_detail(image: Tensor, depicted: Tensor, detail: Tensor, mask: Tensor) -> Tensor:
    """Redraws thin structures of the input, such as a changed subtitle, in a stylized image.

    The stylized image is taken as the sum of a blurred base, the input's fine detail, and brush
    texture. Within the mask, the outdated detail is exchanged for the new detail, and the brush
    texture loses some contrast.

    Args:
        image: the stylized image, (1, 3, H, W). The result has this shape and dtype.
        depicted: the detail of the input that `image` shows now.
        detail: the detail of the input that `image` should show.
        mask: the opacity of the replacement.
    """
    if is_blank(mask):
        return image
    # With image = base + 2 · old + strokes, the result is base + 2 · new + weight · strokes.
    base = _low_pass(image, size_of(mask))
    softened = add_weighted(image, _STROKE_WEIGHT, base, 1 - _STROKE_WEIGHT, 0)
    offset = 256 * (_STROKE_WEIGHT - 1)
    change = add_weighted(detail, 2, depicted, -2 * _STROKE_WEIGHT, offset, as_float=True)
    return blend_images(image, add_change(softened, change), mask)


def _distance_from_range(detail: Tensor, other: Tensor) -> Tensor:
    """Returns how far each pixel of `detail` lies outside the 3 × 3 value range of `other`."""
    return detail.maximum(shrink_mask(other, 1)).sub_(detail.minimum(grow_mask(other, 1)))


def _low_pass(image: Tensor, working_size: Size) -> Tensor:
    """Blurs an image to remove the frequencies that count as detail."""
    small = gaussian_filter(pool(image, working_size), _CUTOFF_SIGMA_PX)
    return resample(small, size_of(image), "bilinear")
