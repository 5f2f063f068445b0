"""Keeps the tone of skin through colour transfer and optimisation."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from vidstyle.ops.filters import shrink_mask
from vidstyle.ops.resize import blur, resize, size_of
from vidstyle.types import FloatArray, Mask

_FACE_OUTLINE_FRACTION = 1 / 64
"""Width of the outline that does not count towards a face's tone, relative to the frame's longer
side. The outline includes hair, and all of a speck, such as an animal's eye."""
_FACE_TRANSITION_SECONDS = 1.0
"""Time in which the protection of a face begins or ends. With less, dark regions would jump in a
bright style."""
_MAX_BRIGHTNESS_GAIN = 1.12
"""Largest factor by which the colour transfer may brighten skin in a normally exposed shot. An
offset instead of a factor would flatten the shading."""
_MAX_BRIGHTNESS_FALL = 0.05
"""Darkening of skin that every style may cause, in RGB units. That is about 5 in CIE L*."""
_DARK_STYLE_FRACTION = 0.5
"""Fraction of the whole frame's darkening by which skin may darken, even beyond
`_MAX_BRIGHTNESS_FALL`. With a lower fraction, faces would glow in a dark style."""
_MIN_WHITE_LEVEL = 0.5
"""Grey level of the reference frame's highlights, in [0, 1], below which a shot counts as
underexposed. Skin may then also brighten by the factor that would raise the highlights to this
level."""
_CHROMA_GAINS = (0.9, 1.4)
"""Range of the factor on the chroma of skin in which the skin still looks like skin."""
_COLOR_TOLERANCE = 0.05
"""RGB distance by which skin may exceed the other limits, towards the colours of the style."""
_TONE_CURVE_WIDTH = 0.4
"""Range of input brightness above `FaceTone.brightness`, in RGB units, over which the ceiling
of `limit_shadows` rises to white. With less, highlights on dark skin would be blotches."""
_TONE_CELL_FRACTION = 1 / 32
"""Size of the areas whose mean colour is restored, relative to the frame's longer side. With less,
the strokes would be removed too."""


class FaceTone(NamedTuple):
    """The skin tone of the faces in a shot. The default value describes a shot without a face."""

    confidence: float = 0.0
    """Confidence that the shot shows a face, in [0, 1]."""
    brightness: float = 1.0
    """Lower quartile of the faces' brightness, in [0, 1]. The darker of two faces thus decides."""

    @classmethod
    def measure(cls, frame: FloatArray, faces: Mask) -> FaceTone:
        """Measures the faces in a frame, (h, w, 3) in [0, 1], given the faces' mask, (h, w)."""
        cores = shrink_mask(faces, round(_FACE_OUTLINE_FRACTION * max(faces.shape)))
        confidence = float(cores.max())
        if not confidence:
            return cls()
        brightness = frame[cores >= confidence / 2].mean(axis=1)
        return cls(confidence, float(np.quantile(brightness, 0.25)))

    def approach(self, target: FaceTone, seconds: float) -> FaceTone:
        """Returns the tone after moving towards `target` for this many seconds.

        A detection comes and goes at once, but the colours that depend on it must not jump.
        """
        step = seconds / _FACE_TRANSITION_SECONDS
        confidence = np.clip(target.confidence, self.confidence - step, self.confidence + step)
        target_weight = step * target.confidence
        fraction = target_weight / (target_weight + self.confidence + 1e-9)
        brightness = self.brightness + fraction * (target.brightness - self.brightness)
        return FaceTone(float(confidence), brightness)


NO_FACE = FaceTone()
"""The tone of a shot without a face."""


class SkinLimits:
    """Limits how far the colour transfer to one style may change the skin in a shot.

    In the methods, `original` is an input frame, and `mapped` is that frame after colour transfer.
    All images are (1, 3, H, W) in [0, 1].
    """

    def __init__(self, reference_frame: Tensor, style: Tensor) -> None:
        darkening = float(reference_frame.mean() - style.mean())
        self._max_fall = max(_MAX_BRIGHTNESS_FALL, _DARK_STYLE_FRACTION * darkening)
        white_level = float(reference_frame.amax(dim=1).quantile(0.99))
        self._max_gain = _MAX_BRIGHTNESS_GAIN * max(_MIN_WHITE_LEVEL / max(white_level, 1e-3), 1)

    def limit_shadows(self, mapped: Tensor, original: Tensor, face: FaceTone) -> Tensor:
        """Darkens a colour-transferred frame, so that pixels darker than the faces stay darker.

        Otherwise a bright style would make black hair paler than dark skin, and the face would look
        like a mask. The limit is one tone curve for the whole frame, so it has no edges.
        """
        if not face.confidence:
            return mapped
        top = self._max_gain * face.brightness + _COLOR_TOLERANCE
        knots = 0, face.brightness, face.brightness + _TONE_CURVE_WIDTH
        ceiling = np.interp(original.mean(dim=1).numpy(), knots, (top / 2, top, max(top, 1)))
        brightness = mapped.mean(dim=1, keepdim=True).clamp_min(1e-3)
        gain = (torch.from_numpy(ceiling).to(mapped) / brightness).clamp(max=1)
        return torch.lerp(mapped, gain * mapped, face.confidence)

    def limit_skin(self, mapped: Tensor, original: Tensor) -> Tensor:
        """Pulls the colours of a colour-transferred frame back towards the input's hue and tone.

        All pixels are treated as skin, so the caller blends the result by a skin mask.
        Colour transfer alone turns dark skin pale in a bright style. In a bright room, it turns
        skin black, olive or neon, since skin is the dark, warm tail of the colours.
        """
        own_brightness = original.mean(dim=1, keepdim=True)
        own_chroma = original - own_brightness
        projection = (mapped * own_chroma).sum(dim=1, keepdim=True)
        gain = projection / own_chroma.square().sum(dim=1, keepdim=True).clamp_min(1e-6)
        darkest = own_brightness - torch.clamp(own_brightness / 3, max=self._max_fall)
        lightest = self._max_gain * own_brightness
        brightness = mapped.mean(dim=1, keepdim=True).clamp(darkest, lightest)
        nearest = brightness + gain.clamp(*_CHROMA_GAINS) * own_chroma
        distance = (mapped - nearest).square().sum(dim=1, keepdim=True).sqrt()
        return torch.lerp(nearest, mapped, _COLOR_TOLERANCE / distance.clamp_min(_COLOR_TOLERANCE))


def restore_skin_tone(stylized: Tensor, content: Tensor, skin: Tensor) -> Tensor:
    """Gives stylized skin the local mean colour of the content image, and keeps the strokes.

    The style loss and the patches pull skin towards the style's colours. They do so more in a first
    frame than in new pixels, so a person would change colour during a shot.

    Args:
        stylized, content: (1, 3, H, W) in [0, 1]. `content` has had its colour transfer.
        skin: (1, 1, h, w) in [0, 1], of any size.
    """
    if not skin.any():
        return stylized
    size = size_of(skin)
    cell_px = _TONE_CELL_FRACTION * max(size)
    difference = resize(content, size, "bilinear") - resize(stylized, size, "bilinear")
    mean_difference = blur(skin * difference, cell_px) / blur(skin, cell_px).clamp_min(0.1)
    return (stylized + resize(skin * mean_difference, size_of(stylized), "bilinear")).clamp(0, 1)
