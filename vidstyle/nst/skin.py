"""Detects skin by its colour, and keeps its tone through colour transfer and optimisation.

Colour needs no tracking, and finds hands and small faces too. Two models are combined: a generic
range of hues, and the colour of the faces that are detected in the shot.
"""

from __future__ import annotations

import math
from typing import NamedTuple

import cv2
import numpy as np
import torch
from torch import Tensor

from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur
from vidstyle.ops.resize import blur, resize, size_of
from vidstyle.types import FloatArray

_HUE_DEGREES = 20.0
"""HSV hue of skin. It is nearly the same for every tone."""
_HUE_RADIUS_DEGREES = 28.0
"""Distance from `_HUE_DEGREES` at which the likelihood of skin has fallen to 1/e."""
_SATURATIONS = (0.06, 0.25, 0.7, 0.95)
"""HSV saturations at which the likelihood starts to rise, reaches 1, starts to fall and is 0."""
_SCENERY_FRACTIONS = (0.3, 0.7)
"""Two fractions of the reference frame that have skin hues but match no detected face. The generic
model has full weight below the first fraction, and none above the second. Otherwise sand, fur or
wood that fills the frame would be protected from the style."""
_FACE_SCORES = 0.05, 0.3
"""Two face scores, at which `FaceTone.confidence` is 0 and 1. The score is the fourth
power of the detector's confidence, times the match with the hue of skin. A cat scores about
0.01."""
_FACE_TRANSITION_SECONDS = 1.0
"""Time in which the protection of a face begins or ends. With less, dark regions would jump in a
bright style."""
_FACE_CHROMA_TOLERANCE = 0.6
"""Distance from a face's relative chroma, as a fraction of that chroma, at which a pixel stops
counting as the same skin. At 1, grey would count."""
_FACE_BRIGHTNESS_TOLERANCE = 3.0
"""Factor by which shadows and highlights on skin may differ from a face's median brightness."""
_HOLE_FRACTION = 1 / 20
"""Diameter of the holes in the mask that are closed, relative to the frame's shorter side.
Highlights on dark skin are nearly grey, and would otherwise become pale blotches."""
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
"""Range of input brightness above `FaceTone.grey_level`, in RGB units, over which the ceiling
of `limit_shadows` rises to white. With less, highlights on dark skin would be blotches."""
_TONE_CELL_FRACTION = 1 / 32
"""Size of the areas whose mean colour is restored, relative to the frame's longer side. With less,
the strokes would be removed too."""


class FaceTone(NamedTuple):
    """The skin tone of the faces in a shot. The default value describes a shot without a face."""

    confidence: float = 0.0
    """Confidence that the shot shows a face, in [0, 1]."""
    grey_level: float = 1.0
    """Lower quartile of the faces' brightness, in [0, 1]. The darker of two faces thus decides."""
    color: FloatArray = np.ones(3, np.float32)
    """Median RGB colour of the faces, (3,) in [0, 1]."""

    @classmethod
    def measure(cls, frame: FloatArray, faces: Tensor) -> FaceTone:
        """Measures the faces in a frame, (h, w, 3) in [0, 1], given the map of `locate_faces`."""
        if not faces.max() > 0:
            return cls()
        rgb = frame.clip(0, 1)
        confidence = to_array(resize(faces, size_of(rgb), "bilinear"), np.float32)[..., 0]
        # Only the core of a detection is certain to be on the face.
        scores = confidence**4 * _match_skin_hue(rgb)
        pixels = rgb[scores >= scores.max() / 2]
        return cls(
            float(np.interp(scores.max(), _FACE_SCORES, (0, 1))),
            float(np.quantile(pixels.mean(axis=1), 0.25)),
            np.median(pixels, axis=0),
        )

    def approach(self, target: FaceTone, seconds: float) -> FaceTone:
        """Returns the tone after moving towards `target` for this many seconds.

        A detection comes and goes at once, but the colours that depend on it must not jump.
        """
        step = seconds / _FACE_TRANSITION_SECONDS
        confidence = np.clip(target.confidence, self.confidence - step, self.confidence + step)
        target_weight = step * target.confidence
        fraction = target_weight / (target_weight + self.confidence + 1e-9)
        grey_level = self.grey_level + fraction * (target.grey_level - self.grey_level)
        color = self.color + np.float32(fraction) * (target.color - self.color)
        return FaceTone(float(confidence), grey_level, color)


class SkinDetector:
    """Finds skin in the frames of a shot.

    Args:
        reference_frame: (1, 3, h, w) in [0, 1].
        face: the tone of the shot's faces, which is also an attribute. The attribute may be
            replaced as the faces change.
    """

    def __init__(self, reference_frame: Tensor, face: FaceTone) -> None:
        rgb = to_array(reference_frame, np.float32).clip(0, 1)
        self.face = face
        self._fitted_color = face.color
        scenery_fraction = np.mean(_match_skin_range(rgb) * (1 - self._match_face(rgb)))
        self._generic_weight = float(np.interp(scenery_fraction, _SCENERY_FRACTIONS, (1, 0)))

    def __call__(self, image: Tensor) -> Tensor:
        """Returns the likelihood of skin, (1, 1, H, W) in [0, 1], for (1, 3, H, W) in [0, 1]."""
        rgb = to_array(image, np.float32).clip(0, 1)
        likelihood = np.maximum(
            self._generic_weight * _match_skin_range(rgb), self._match_face(rgb)
        )
        diameter = round(_HOLE_FRACTION * min(size_of(rgb))) | 1
        disc = cv2.getStructuringElement(cv2.MORPH_ELLIPSE, (diameter, diameter))
        grey_levels = cv2.convertScaleAbs(likelihood, alpha=255)  # morphology is faster in 8 bits
        return to_tensor(cv2.morphologyEx(grey_levels, cv2.MORPH_CLOSE, disc))

    def _match_face(self, rgb: FloatArray) -> FloatArray | float:
        """Returns the likelihood of skin, (H, W), according to the colour of the detected faces."""
        confidence, _, color = self.face
        is_grey = np.ptp(color) <= _SATURATIONS[0] * color.max()  # would match any grey footage
        if is_grey or not confidence:
            return 0.0
        return confidence * _match_face_color(rgb, color, self._fitted_color)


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
        top = self._max_gain * face.grey_level + _COLOR_TOLERANCE
        knots = 0, face.grey_level, face.grey_level + _TONE_CURVE_WIDTH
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


def _match_skin_hue(rgb: FloatArray) -> FloatArray:
    """Returns how near the hue of each pixel of (H, W, 3) is to the hue of skin, in [0, 1]."""
    hue = cv2.cvtColor(rgb, cv2.COLOR_RGB2HSV)[..., 0]
    hue_distance = (hue - _HUE_DEGREES + 180) % 360 - 180
    return np.exp(-np.square(np.square(hue_distance / _HUE_RADIUS_DEGREES)))


def _match_skin_range(rgb: FloatArray) -> FloatArray:
    """Returns how likely each pixel is to show skin of any tone, (H, W) in [0, 1].

    The likelihood follows from hue and saturation, which light and dark skin share, and needs no
    detected face.

    Args:
        rgb: an unstylized image, (H, W, 3) in [0, 1].
    """
    _, saturation, value = cv2.split(cv2.cvtColor(rgb, cv2.COLOR_RGB2HSV))
    saturation *= value / (value + 0.1)  # the saturation of nearly black pixels is noise
    likelihood = _match_skin_hue(rgb) * np.interp(saturation, _SATURATIONS, (0, 1, 1, 0))
    return gaussian_blur(likelihood.astype(np.float32), 1)


def _match_face_color(
    rgb: FloatArray, face_color: FloatArray, earlier_color: FloatArray
) -> FloatArray:
    """Returns how similar each pixel of (H, W, 3) is to a face's RGB colour, in [0, 1].

    The tolerance grows with the chroma of `face_color` or of `earlier_color`, whichever is larger:
    a cooler white balance makes a face greyer, but no more uniform.
    """
    rgb = gaussian_blur(rgb, 1) + np.float32(0.02)  # black pixels have no chroma of their own
    colors = np.stack([face_color, earlier_color]) + np.float32(0.02)
    channel_mean = np.full((1, 3), 1 / 3)
    brightness = cv2.transform(rgb, channel_mean)
    face_chromas = colors / colors.mean(axis=1, keepdims=True) - 1
    chroma = rgb / brightness[..., None] - 1
    squared_distance = cv2.transform(np.square(chroma - face_chromas[0]), channel_mean)
    squared_tolerance = _FACE_CHROMA_TOLERANCE**2 * np.square(face_chromas).mean(1).max() + 1e-6
    chroma_error = squared_distance / squared_tolerance
    log_ratio = np.log(brightness / colors[0].mean())
    brightness_error = np.square(log_ratio / math.log(_FACE_BRIGHTNESS_TOLERANCE))
    return np.exp(-np.square(chroma_error) - np.square(brightness_error), dtype=np.float32)
