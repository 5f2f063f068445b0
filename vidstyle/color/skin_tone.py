"""Keeps the colours of skin and hair through colour transfer and optimisation."""

from functools import partial

import torch
from torch import Tensor

from vidstyle.ops.convert import Fitted, Movable
from vidstyle.ops.filters import is_blank, ramp
from vidstyle.ops.resize import blur, fit_size, resize, size_of
from vidstyle.types import People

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
_BLACK_HAIR_LEVELS = 0.2, 0.4
"""Two values of the strongest channel in the mean colour of hair, relative to the frame's
highlights, at which the hair counts as black and as coloured."""
_BLACK_HAIR_SATURATIONS = 0.25, 0.4
"""Two HSV saturations of the mean colour of hair at which the hair counts as black and as coloured.
In the style's hue, dark brown hair would turn grey-green."""
_MAX_TINT_SATURATION = 0.6
"""Largest HSI saturation of black hair in the style's hue. With more, the weak channels would clip,
and the hair would be a flat area without strokes."""
_HEAD_SIDE_CELLS = 7
"""Number of cells along the frame's longer side in which the mean colour of hair is measured. With
more, the shadows and the highlights of one head would get different hues."""
_RESTORED_CHROMA_FRACTION = 0.3
"""Fraction of the content's chroma that each pixel of skin gets back. With less, a style that lacks
the colours of skin would mottle a face, and turn lips grey."""
_TONE_CELL_FRACTION = 1 / 32
"""Size of the areas whose mean colour is restored, relative to the frame's longer side. With less,
the strokes would be removed too."""


class SkinLimits(Movable):
    """Limits how far the colour transfer to one style may change the skin and hair in a shot.

    In the methods, `original` is an input frame, and `mapped` is that frame after colour transfer.
    All images are (1, 3, H, W) in [0, 1].
    """

    def __init__(self, reference_frame: Tensor, style_luminance: float) -> None:
        darkening = float(reference_frame.mean()) - style_luminance
        self._max_fall = Fitted(max(_MAX_BRIGHTNESS_FALL, _DARK_STYLE_FRACTION * darkening))
        white_level = float(reference_frame.amax(dim=1).quantile(0.99))
        self._white_level = Fitted(max(white_level, 1e-3))
        self._max_gain = Fitted(_MAX_BRIGHTNESS_GAIN * max(_MIN_WHITE_LEVEL / self._white_level, 1))

    def apply(self, mapped: Tensor, original: Tensor, people: People[Tensor]) -> Tensor:
        """Returns `mapped` with skin and hair near their own colours, given masks of the same size.

        Black hair has no hue to keep. Such hair stays dark, but takes the style's hue.
        """
        limited = self._limit_colors(mapped, original)
        if not is_blank(people.hair):
            is_black = _find_black_hair(original / self._white_level, people.hair)
            tinted = _tint(limited.mean(dim=1, keepdim=True), mapped)
            limited = torch.lerp(limited, tinted, is_black)
        return torch.lerp(mapped, limited, people.skin_and_hair)

    def _limit_colors(self, mapped: Tensor, original: Tensor) -> Tensor:
        """Pulls all colours of a colour-transferred frame back towards the input's hue and tone.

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


def restore_skin_tone(stylized: Tensor, content: Tensor, people: People[Tensor]) -> Tensor:
    """Gives skin and hair the local mean colour of the content image, and keeps the strokes.

    The style loss and the patches pull people towards the style's colours. They do so more in a
    first frame than in new pixels, so a person would change colour during a shot.

    Args:
        stylized, content: (1, 3, H, W) in [0, 1]. `content` has had its colour transfer.
        people: the masks, of any size, scaled by the strength of the correction.
    """
    mask = people.skin_and_hair
    if is_blank(mask):
        return stylized
    size = size_of(mask)
    cell_px = _TONE_CELL_FRACTION * max(size)
    difference = resize(content, size, "bilinear") - resize(stylized, size, "bilinear")
    shift = mask * blur(mask * difference, cell_px) / blur(mask, cell_px).clamp_min(0.1)
    rest = difference - shift
    shift += _RESTORED_CHROMA_FRACTION * people.skin * (rest - rest.mean(dim=1, keepdim=True))
    return (stylized + resize(shift, size_of(stylized), "bilinear")).clamp(0, 1)


def _tint(brightness: Tensor, colors: Tensor) -> Tensor:
    """Returns an image, (1, 3, H, W), with a brightness, (1, 1, H, W), and the hues of `colors`.

    The saturation is limited to `_MAX_TINT_SATURATION`.
    """
    chroma = colors - colors.mean(dim=1, keepdim=True)
    deficit = -chroma.amin(dim=1, keepdim=True)
    gain = _MAX_TINT_SATURATION * brightness / deficit.clamp_min(1e-3)
    return brightness + gain.clamp(max=1) * chroma


def _find_black_hair(frame: Tensor, hair: Tensor) -> Tensor:
    """Returns the black part of a mask of hair, (1, 1, H, W), for a frame with highlights of 1."""
    cells = fit_size(size_of(frame), _HEAD_SIDE_CELLS, min_side=1)
    coverage = resize(hair, cells, "bilinear")
    color = resize(hair * frame, cells, "bilinear") / coverage.clamp_min(1e-6)
    level = color.amax(dim=1, keepdim=True)
    # The saturation of nearly black pixels is noise.
    saturation = (level - color.amin(dim=1, keepdim=True)) / (level + _COLOR_TOLERANCE)
    is_dark = 1 - ramp(level, *_BLACK_HAIR_LEVELS)
    is_black = is_dark * (1 - ramp(saturation, *_BLACK_HAIR_SATURATIONS))
    enlarge = partial(resize, size=size_of(frame), mode="bilinear")
    return hair * enlarge(coverage * is_black) / enlarge(coverage).clamp_min(1e-6)
