"""Lets the colour transfer follow lasting changes within a shot, as automatic exposure does."""

from __future__ import annotations

from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.ops.color import apply_color_map, fit_color_map
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.types import FloatArray, ImageUint8

_COLOR_TOLERANCE = 0.5
"""Distance between colour distributions, relative to their contrast, that motion can cause."""
_MAX_RATE = 0.2
_RATE_STEPS = (-0.006, 0.02)
"""Limits on the change of the rate per frame. It rises too slowly for a flash to matter, and falls
so slowly that an adaptation is completed."""
_FLAT_CONTRASTS = (0.01, 0.04)
"""Contrasts between which a frame starts to count. A plain card has no colours to fit."""


class ColorReference(NamedTuple):
    """The reference frame, to which the colour transfer is fitted."""

    image: FloatArray
    """(h, w, 3) at the working resolution, roughly in [0, 1]."""
    rate: float = 0.0
    """Fraction of the way to a frame's colours that it moves per frame."""

    def follow(self, frame: FloatArray) -> ColorReference:
        """Returns the reference after a frame, (h, w, 3) in [0, 1]. Mostly, `image` stays.

        The colours move along the optimal transport map (McCann 1997, displacement interpolation).
        """
        # A fade starts no adaptation, but one that has started goes on into a darker scene.
        gain = np.clip((frame.mean() + 1e-6) / (self.image.mean() + 1e-6), 0, 1)
        unfaded = frame if self.rate else frame / gain
        tensor = to_tensor(unfaded)
        color_map = fit_color_map(tensor, to_tensor(self.image))
        matched = to_array(apply_color_map(tensor, color_map), np.float32)
        distance = np.sqrt(np.square(matched - unfaded).mean())
        contrast = min(measure_contrast(self.image), measure_contrast(unfaded))
        excess = distance / (_COLOR_TOLERANCE * max(contrast, _FLAT_CONTRASTS[1])) - 1
        step = np.clip(_MAX_RATE * excess, *_RATE_STEPS)
        max_rate = np.interp(measure_contrast(frame), _FLAT_CONTRASTS, (0, _MAX_RATE))
        rate = float(np.clip(self.rate + step, 0, max_rate))
        if not rate:
            return ColorReference(self.image)
        return ColorReference(matched + rate * (frame - matched), rate)


def measure_contrast(image: FloatArray | ImageUint8) -> float:
    """Returns the mean standard deviation of the channels of (H, W, 3)."""
    return float(cv2.meanStdDev(image)[1].mean())
