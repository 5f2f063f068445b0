"""Computes the content descriptor, by which frames are compared; see `flow.occlusion`."""

import numpy as np

from vidstyle.color.transfer import ShotColors
from vidstyle.flow.occlusion import SKIN_GREY_LEVELS
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.subjects.skin_hue import match_skin_hue
from vidstyle.types import FloatArray, ImageUint8, to_float


def describe_image(image: ImageUint8, blend: StyleBlend, colors: ShotColors) -> FloatArray:
    """Returns the content descriptor, (h, w, C) in [0, 255], of an unstylized image, (h, w, 3)."""
    tensor = to_tensor(image)
    transferred = to_array(255 * colors.apply(tensor, blend, use_palette=False), np.float32)
    # The detector's masks stay out of the descriptor, where their flicker would count as change.
    channels = [transferred, SKIN_GREY_LEVELS * match_skin_hue(to_float(image))]
    if blend.masks is not None or len(blend.weights) > 1:
        channels.append(to_array(255 * blend.weight_maps(tensor).transpose(0, 1), np.float32))
    return np.dstack(channels)
