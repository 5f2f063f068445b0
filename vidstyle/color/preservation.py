"""Gives a stylized image the colours of its content image, for `--preserve-color`."""

import torch

from vidstyle.color.linear import match_colors
from vidstyle.ops.guided import guided_filter
from vidstyle.ops.pixels import to_luma
from vidstyle.ops.resize import fit_size, resize, size_of

_SHADING_SIDE_PX = 240
"""Longer side, in pixels, at which the local mean brightness is measured."""
_SHADING_RADIUS_FRACTION = 1 / 12
"""Radius of the window of the local mean brightness, as a fraction of the image's longer side. In a
smaller window, the style's shapes would be evened out."""
_EDGE_CONTRAST = 0.1
"""Local standard deviation of the content's luma above which the local mean follows an edge."""


def transfer_luminance(stylized: torch.Tensor, content: torch.Tensor) -> torch.Tensor:
    """Combines the luma of `stylized` with the chroma of `content`, both (1, 3, H, W) in [0, 1].

    The colours of `stylized` are first matched to `content` (Gatys et al. 2016, "Preserving Color
    in Neural Artistic Style Transfer"). Each region then gets the brightness of the content, since
    the bare paper of a drawing lies near its mean, and would turn a white sky grey.
    """
    luma = to_luma(content)
    difference = to_luma(match_colors(stylized, content)) - luma
    size = fit_size(size_of(luma), _SHADING_SIDE_PX, min_side=1)
    radius = round(_SHADING_RADIUS_FRACTION * max(size))
    shading = guided_filter(resize(difference, size, "bilinear"), luma, radius, _EDGE_CONTRAST**2)
    return (content + (difference - shading)).clamp(0, 1)
