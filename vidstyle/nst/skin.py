"""Detects skin by its colour, which needs no tracking and covers hands too, and protects it."""

from __future__ import annotations

import cv2
import numpy as np
import torch

from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur

_HUE_DEGREES = 20.0
_HUE_RADIUS_DEGREES = 28.0
_SATURATIONS = (0.06, 0.25, 0.7, 0.95)
"""HSV saturations at which the likelihood starts to rise, reaches 1, starts to fall and is 0."""
_SCENERY_FRACTIONS = (0.3, 0.7)
"""Skin-coloured fractions of a frame between which that colour stops counting as skin. Sand, fur or
wood that fills the frame must change for the style to show."""
_MIN_BRIGHTNESS = 0.7
_CHROMA_GAINS = (0.9, 1.4)
"""The range of brightness and chroma, relative to its own, in which skin still looks like skin."""
_COLOR_TOLERANCE = 0.05
"""RGB distance by which it may leave that range, towards the colours of the style."""


class SkinDetector:
    """Finds skin in the frames of a shot, given its reference frame, (1, 3, h, w) in [0, 1]."""

    def __init__(self, reference_frame: torch.Tensor) -> None:
        fraction = float(_skin_likelihood(reference_frame).mean())
        self._prior = float(np.interp(fraction, _SCENERY_FRACTIONS, (1, 0)))

    def __call__(self, image: torch.Tensor) -> torch.Tensor:
        """Returns the likelihood of skin, (1, 1, H, W) in [0, 1], for (1, 3, H, W) in [0, 1]."""
        return self._prior * _skin_likelihood(image)


def limit_skin_colors(mapped: torch.Tensor, original: torch.Tensor) -> torch.Tensor:
    """Limits a change of colours, (1, 3, H, W), to what skin bears: paler, but not of another hue.

    As the dark, warm tail of a bright room's colours, skin would turn black, olive or neon.
    """
    brightness = mapped.mean(dim=1, keepdim=True)
    own_brightness = original.mean(dim=1, keepdim=True)
    own_chroma = original - own_brightness
    projection = (mapped * own_chroma).sum(dim=1, keepdim=True)
    gain = projection / own_chroma.square().sum(dim=1, keepdim=True).clamp_min(1e-6)
    brightness = torch.maximum(brightness, _MIN_BRIGHTNESS * own_brightness)
    nearest = brightness + gain.clamp(*_CHROMA_GAINS) * own_chroma
    distance = (mapped - nearest).square().sum(dim=1, keepdim=True).sqrt()
    return torch.lerp(nearest, mapped, _COLOR_TOLERANCE / distance.clamp_min(_COLOR_TOLERANCE))


def _skin_likelihood(image: torch.Tensor) -> torch.Tensor:
    """Skin of every tone has nearly the same hue, so the brightness is ignored."""
    rgb = to_array(image, np.float32).clip(0, 1)
    hue, saturation, value = cv2.split(cv2.cvtColor(rgb, cv2.COLOR_RGB2HSV))
    hue_distance = (hue - _HUE_DEGREES + 180) % 360 - 180
    likelihood = np.exp(-np.square(np.square(hue_distance / _HUE_RADIUS_DEGREES)))
    saturation *= value / (value + 0.1)  # that of nearly black pixels is noise
    likelihood *= np.interp(saturation, _SATURATIONS, (0, 1, 1, 0))
    return to_tensor(gaussian_blur(likelihood, 1))
