"""Computes the content descriptor, by which frames are compared; see `flow.occlusion`."""

import torch
from torch import Tensor

from vidstyle.color.transfer import ShotColors
from vidstyle.flow.occlusion import SKIN_GREY_LEVELS
from vidstyle.ops.pixels import to_unit_range
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.subjects.skin_hue import match_skin_hue


def describe_image(pixels: Tensor, blend: StyleBlend, colors: ShotColors) -> Tensor:
    """Returns the content descriptor, (1, C, h, w), of an unstylized image, both in grey levels."""
    image = to_unit_range(pixels)
    transferred = 255 * colors.apply(image, blend, use_palette=False)
    # The detector's masks stay out of the descriptor, where their flicker would count as change.
    channels = [transferred, SKIN_GREY_LEVELS * match_skin_hue(image)]
    if blend.masks is not None or len(blend.weights) > 1:
        channels.append(255 * blend.weight_maps(image).transpose(0, 1))
    return torch.cat(channels, dim=1)
