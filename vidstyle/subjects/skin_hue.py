"""Finds the pixels that have the colour of skin."""

import torch
from torch import Tensor

from vidstyle.ops.filters import close_mask, gaussian_blur, ramp
from vidstyle.ops.pixels import convert_colors
from vidstyle.ops.resize import size_of

_HUE_DEGREES = 20.0
"""HSV hue of skin. It is nearly the same for every tone."""
_HUE_RADIUS_DEGREES = 28.0
"""Distance from `_HUE_DEGREES` at which the likelihood of skin has fallen to 1/e."""
_SATURATIONS = (0.06, 0.25, 0.7, 0.95)
"""HSV saturations at which the likelihood starts to rise, reaches 1, starts to fall and is 0."""
_HOLE_FRACTION = 1 / 20
"""Diameter of the holes that `match_skin_hue` closes, relative to the frame's shorter side.
Highlights on dark skin are nearly grey, and would otherwise become pale blotches."""


def match_skin_hue(frame: Tensor) -> Tensor:
    """Returns a mask, (1, 1, H, W) in [0, 1], of the pixels in the colour of skin of any tone.

    Light and dark skin share their hue and saturation, but so do wood, sand and fur. Unlike
    `find_people`, this mask is fast and steady enough to compare consecutive frames. `frame` is
    unstylized, (1, 3, H, W) in [0, 1].
    """
    hue, saturation, value = convert_colors(frame.clamp(0, 1), "hsv").chunk(3, dim=1)
    saturation = saturation * value / (value + 0.1)  # nearly black pixels have only noise
    hue_distance = (hue - _HUE_DEGREES).abs()
    hue_distance = torch.minimum(hue_distance, 360 - hue_distance) / _HUE_RADIUS_DEGREES
    hue_match = (-hue_distance.square().square().clamp(max=30)).exp()  # denormal numbers are slow
    saturation_match = ramp(saturation, *_SATURATIONS[:2]) - ramp(saturation, *_SATURATIONS[2:])
    likelihood = gaussian_blur(hue_match * saturation_match, 1)
    return close_mask(likelihood, round(_HOLE_FRACTION * min(size_of(frame))))
