"""Finds the pixels that have the colour of skin."""

import cv2
import numpy as np

from vidstyle.ops.filters import close_mask, gaussian_blur
from vidstyle.ops.resize import size_of
from vidstyle.types import FloatArray, Mask

_HUE_DEGREES = 20.0
"""HSV hue of skin. It is nearly the same for every tone."""
_HUE_RADIUS_DEGREES = 28.0
"""Distance from `_HUE_DEGREES` at which the likelihood of skin has fallen to 1/e."""
_SATURATIONS = (0.06, 0.25, 0.7, 0.95)
"""HSV saturations at which the likelihood starts to rise, reaches 1, starts to fall and is 0."""
_HOLE_FRACTION = 1 / 20
"""Diameter of the holes that `match_skin_hue` closes, relative to the frame's shorter side.
Highlights on dark skin are nearly grey, and would otherwise become pale blotches."""


def match_skin_hue(frame: FloatArray) -> Mask:
    """Returns a mask, (H, W) in [0, 1], of the pixels that have the colour of skin of any tone.

    Light and dark skin share their hue and saturation, but so do wood, sand and fur. Unlike
    `find_people`, this mask is fast and steady enough to compare consecutive frames.

    Args:
        frame: an unstylized image, (H, W, 3) in [0, 1].
    """
    hue, saturation, value = cv2.split(cv2.cvtColor(frame.clip(0, 1), cv2.COLOR_RGB2HSV))
    saturation *= value / (value + 0.1)  # the saturation of nearly black pixels is noise
    hue_distance = (hue - _HUE_DEGREES + 180) % 360 - 180
    hue_match = np.exp(-np.square(np.square(hue_distance / _HUE_RADIUS_DEGREES)))
    saturation_match = np.interp(saturation, _SATURATIONS, (0, 1, 1, 0))
    likelihood = gaussian_blur((hue_match * saturation_match).astype(np.float32), 1)
    return close_mask(likelihood, round(_HOLE_FRACTION * min(size_of(frame))))
