"""Lets the colour transfer follow lasting changes within a shot, as automatic exposure does."""

from __future__ import annotations

from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.flow.estimators import farneback
from vidstyle.ops.color import apply_color_map, fit_color_map
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur
from vidstyle.ops.warp import out_of_view_mask, sample
from vidstyle.types import FloatArray, ImageUint8

_COLOR_TOLERANCE = 0.5
"""Distance between colour distributions, relative to their contrast, that motion can cause."""
_MAX_RATE = 0.2
_RATE_STEPS = (-0.006, 0.02)
"""Limits on the change of the rate per frame. It rises too slowly for a flash to matter, and falls
so slowly that an adaptation is completed."""
_FLAT_CONTRASTS = (0.01, 0.04)
"""Contrasts between which a frame starts to count. A plain card has no colours to fit."""
_MIN_UNCHANGED_FRACTION = 0.2
"""While this much of the scene keeps its colours, the rest is an object, not another light."""
_UNCHANGED_DISTANCE = 0.015
"""Mean absolute difference up to which a pixel has kept its colour."""
_CLIPPED_WEIGHT = 1 / 3
"""Black and white say little, since they can stay the same in another light."""
_NOISE_SIGMA_PX = 2


class ColorReference(NamedTuple):
    """The reference frame, to which the colour transfer is fitted."""

    image: FloatArray
    """(h, w, 3) at the working resolution, roughly in [0, 1]."""
    rate: float = 0.0
    """Fraction of the way to a frame's colours that it moves per frame."""
    anchor: FloatArray | None = None
    """The latest frame whose colours were within the tolerance, unless they are being followed."""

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
        if excess > 0 and self.anchor is not None and _has_unchanged_scenery(frame, self.anchor):
            return self
        step = np.clip(_MAX_RATE * excess, *_RATE_STEPS)
        max_rate = np.interp(measure_contrast(frame), _FLAT_CONTRASTS, (0, _MAX_RATE))
        rate = float(np.clip(self.rate + step, 0, max_rate))
        if not rate:
            return ColorReference(self.image, anchor=frame if excess <= 0 else self.anchor)
        return ColorReference(matched + rate * (frame - matched), rate)


def _has_unchanged_scenery(frame: FloatArray, earlier: FloatArray) -> bool:
    """Compares the pixels that correspond, for a static camera and along the flow."""
    flow = farneback(*(np.asarray(255 * one, np.uint8) for one in (frame, earlier)))
    is_clipped = np.abs(frame - 0.5).min(axis=2) > 0.5 - _UNCHANGED_DISTANCE
    weights = np.where(is_clipped, _CLIPPED_WEIGHT, 1)
    for motion in (0 * flow, flow):
        change = gaussian_blur(frame - sample(earlier, motion), _NOISE_SIGMA_PX)
        is_unchanged = np.abs(change).mean(axis=2) < _UNCHANGED_DISTANCE
        if np.mean(weights * is_unchanged * ~out_of_view_mask(motion)) > _MIN_UNCHANGED_FRACTION:
            return True
    return False


def measure_contrast(image: FloatArray | ImageUint8) -> float:
    """Returns the mean standard deviation of the channels of (H, W, 3)."""
    return float(cv2.meanStdDev(image)[1].mean())
