"""Filters that smooth a tensor, (1, C, h, w), while following the edges of a guide image."""

from collections.abc import Sequence
from functools import partial

import torch
from torch import Tensor
from torch.nn import functional

from vidstyle.ops.filters import box_filter
from vidstyle.ops.resize import resample, size_of


def guided_filter(
    values: Tensor, guide: Tensor, radius: int, epsilon: float, weights: Tensor | None = None
) -> Tensor:
    """Smooths a single channel, and returns it at the size of the guide, (1, 1, H, W).

    In each window, the values are fitted by a linear function of the guide (He et al. 2010, "Guided
    Image Filtering").

    Args:
        values: the values to filter, (1, 1, h, w).
        guide: the guide image, (1, C, H, W) of any dtype. A larger guide upsamples the values.
        radius: the radius of the square window, in pixels of `values`.
        epsilon: the local variance of the guide below which an edge is blurred, in squared units of
            the guide.
        weights: the weight of each of the values in the fit, above 0. Equal by default.
    """
    box = partial(box_filter, side=2 * radius + 1)
    total_weight = 1 if weights is None else box(weights)

    def blur(planes: Tensor) -> Tensor:
        return box(planes) if weights is None else box(weights * planes) / total_weight

    channels = resample(guide, size_of(values), "area").float().contiguous()
    planes = torch.cat([channels, values], dim=1)
    means = blur(planes)
    equations = blur(channels.transpose(0, 1) * planes) - means.transpose(0, 1)[:-1] * means
    # Gauss-Jordan elimination on whole planes is much faster than a solver call per pixel.
    for index, row in enumerate(equations):
        row[index] += epsilon
        pivot_row = row / row[index]
        equations -= equations[:, index, None] * pivot_row
        row.copy_(pivot_row)
    slopes = equations[None, :, -1]
    offset = means[:, -1:] - (slopes * means[:, :-1]).sum(dim=1, keepdim=True)
    result = resample(blur(offset), size_of(guide), "bilinear")
    for slope, channel in zip(slopes[0], guide[0], strict=True):
        result += resample(blur(slope[None, None]), size_of(guide), "bilinear") * channel
    return result


def joint_bilateral_filter(
    values: Tensor, guide: Tensor, offsets: Sequence[int], sigma: float, passes: int = 1
) -> Tensor:
    """Averages each pixel of a tensor, (1, C, H, W), with neighbours that look alike in a guide.

    See Petschnigg et al. 2004, "Digital Photography with Flash and No-Flash Image Pairs".

    Args:
        guide: the image whose edges are kept, (1, K, H, W).
        offsets: the positions of the neighbours along each axis, in pixels, including 0.
        sigma: the standard deviation of the Gaussian that weights a difference in the guide.
    """
    height, width = size_of(guide)
    radius = max(map(abs, offsets))
    starts = [radius + offset for offset in offsets]

    def stack_neighbors(image: Tensor) -> Tensor:
        padded = functional.pad(image.contiguous(), 4 * [radius], mode="replicate")
        return torch.cat(
            [padded[..., y : y + height, x : x + width] for y in starts for x in starts]
        )

    distances = stack_neighbors(guide).sub_(guide).square_().sum(dim=1, keepdim=True)
    weights = (-(distances / (2 * sigma**2)).clamp(max=30)).exp()  # denormal numbers are slow
    weights /= weights.sum(dim=0)
    for _ in range(passes):
        values = stack_neighbors(values).mul_(weights).sum(dim=0, keepdim=True)
    return values
