"""Finds the people among the new pixels of the frames between two keyframes.

`find_people` is too slow for every frame. Two cheap estimates of skin usually agree: the mask that
was warped along with the strokes, and the hue of skin. The detector only breaks a tie. Hair has no
hue of its own, and is told by the colour of the hair nearby.
"""

import numpy as np

from vidstyle.flow.occlusion import clean_mask, extract_skin_hue
from vidstyle.ops.filters import close_mask, grow_mask, ramp, shrink_mask
from vidstyle.ops.resize import resize, shrink, size_of
from vidstyle.progress import timed
from vidstyle.subjects.people import spread_hair
from vidstyle.temporal.analysis import FrameContent
from vidstyle.temporal.context import PeopleSearch
from vidstyle.types import Mask, People, to_float

_MAX_DOUBTFUL_FRACTION = 0.003
"""Fraction of a frame in which the warped mask and the hue may disagree without a detection."""
_FALSE_ALARM_FACTOR = 2
"""Factor by which the disagreement must grow after a detection that corrected nothing. A brown
animal would otherwise be searched in every frame."""
_REACH_FRACTION = 1 / 8
"""Distance by which a limb can outrun the flow, relative to the frame's longer side."""
_LIMB_RADIUS_FRACTION = 1 / 48
"""Half the width of the limbs that a coarse detection misses, relative to the longer side."""
_LIMB_HUES = 0.2, 0.6
"""Two values of `match_skin_hue` at which a thin shape is no limb and fully a limb. A fast hand is
blurred with its background, and with a partial mask would turn grey."""
_HIGHLIGHT_FRACTION = 1 / 8
"""Largest diameter of a hole in the hue of skin that counts as a highlight, relative to the frame's
longer side. The detector can take a highlight for an object."""
_MAX_HIGHLIGHT_SIDE_PX = 384
"""Longer side, in pixels, above which a mask is shrunk to fill highlights. The time for filling
grows with the fourth power of the side."""
_MIN_TRUST = 0.01
"""Weight, in [0, 1], with which the warped mask of hair counts in new pixels. The weight is above
0, so that hair is still found where all nearby pixels are new."""
_OUTLINE_PX = 4
"""Width of the warped mask's outline, which may lie on uncovered background, in
working-resolution pixels."""


class NewPeopleFinder:
    """Finds people in the consecutive frames of one keyframe interval.

    Args:
        expected: the people of the keyframe that ends the interval.
    """

    def __init__(self, search: PeopleSearch, expected: People[Mask]) -> None:
        self._search = search
        self._expects_hair = bool(clean_mask(expected.hair).any())
        self._max_doubt = _MAX_DOUBTFUL_FRACTION

    @timed("optimisation")
    def find(
        self, content: FrameContent, warped: People[Mask], new: Mask
    ) -> tuple[People[Mask], Mask]:
        """Finds the people in a frame's new pixels.

        Args:
            warped: the `Canvas.people` of the frame's warm start.
            new: the pixels that get new strokes, (h, w) in [0, 1].

        Returns:
            The masks of the people, and the `find_missed_hair` that needs new strokes too. The
            masks are valid only in the pixels that get new strokes.
        """
        hair = _follow_hair(content, warped.hair, 1 - new)
        hue = extract_skin_hue(content.descriptor)
        interior = shrink_mask(warped.skin, _OUTLINE_PX)
        reach_px = round(_REACH_FRACTION * max(new.shape))
        limb_px = round(_LIMB_RADIUS_FRACTION * max(new.shape))
        # Near a person, a thin shape in the hue of skin is a limb. A wide shape may be wood.
        is_wide = grow_mask(shrink_mask(hue * (1 - warped.skin), limb_px), 2 * limb_px)
        limbs = ramp(hue, *_LIMB_HUES) * (1 - is_wide) * grow_mask(warped.skin, reach_px)
        estimate = np.maximum.reduce([interior, limbs, hue * warped.skin])
        unexpected = (hue - estimate - hair).clip(0)
        agreed = interior * (_fill_highlights(hue) > 0.5)
        missing = interior - agreed
        doubt = float(np.mean(new * np.maximum(unexpected, missing)))
        # Far from the warped hair, what only its dark colour makes hair may be a coat.
        guessed = new * hair * (1 - hue)
        far_guessed = guessed * (1 - grow_mask(warped.hair * (1 - new), limb_px))
        if doubt <= self._max_doubt and far_guessed.mean() <= _MAX_DOUBTFUL_FRACTION:
            skin = np.minimum(estimate, 1 - hair)
            return People(np.minimum(warped.faces, skin), skin, hair), np.zeros_like(new)

        detected = self._search(content.image, True)
        # A coarse mask spills over limbs, and so needs the support of one of the other estimates.
        confirmed = detected.skin * np.maximum(hue, interior)
        skin = np.maximum.reduce([detected.faces, confirmed, limbs, agreed])
        # A coarse search that finds no hair at all has missed a small head.
        refuted = guessed * (1 - detected.hair) * detected.hair.max()
        hair = np.maximum(hair - refuted, detected.hair) * (1 - detected.faces)
        missed = find_missed_hair(detected.hair, warped)
        new_head = missed * (1 - grow_mask(warped.hair, reach_px))
        correction = np.mean(new * np.abs(skin - estimate) + refuted + new_head)
        # The first strands of a head that enters are too few for the detector.
        known_hair = np.maximum(hair, warped.hair * (1 - new))
        is_awaited = self._expects_hair and not clean_mask(known_hair).any()
        is_false_alarm = correction < _MAX_DOUBTFUL_FRACTION / _FALSE_ALARM_FACTOR
        backs_off = is_false_alarm and not is_awaited
        self._max_doubt = _FALSE_ALARM_FACTOR * doubt if backs_off else _MAX_DOUBTFUL_FRACTION
        skin = np.minimum(skin, 1 - hair)
        return People(detected.faces, skin, hair), missed


def find_missed_hair(hair: Mask, warped: People[Mask]) -> Mask:
    """Returns the hair, (h, w) in [0, 1], whose warped strokes were made as if it were scenery.

    Such hair would stay in the style's colours.
    """
    return clean_mask(hair - warped.skin_and_hair)


def _fill_highlights(hue: Mask) -> Mask:
    """Fills the holes in a mask of the hue of skin, (h, w) in [0, 1], and keeps the outline."""
    small = shrink(hue, _MAX_HIGHLIGHT_SIDE_PX, min_side=1)
    filled = close_mask(small, round(_HIGHLIGHT_FRACTION * max(small.shape)))
    return resize(filled, size_of(hue), "bilinear")


def _follow_hair(content: FrameContent, hair: Mask, trust: Mask | None = None) -> Mask:
    """Fits the outline of a rough mask of hair, (h, w) in [0, 1], to the colours of a frame.

    Args:
        trust: the pixels in which `hair` is reliable, (h, w) in [0, 1]. All pixels by default.
    """
    if not hair.any():
        return hair
    weights = None if trust is None else trust.clip(_MIN_TRUST)
    spread = spread_hair(hair, to_float(content.image), weights)
    matching = (3 * spread - 1).clip(0, 1)  # a soft threshold at one half
    return np.maximum(shrink_mask(hair, _OUTLINE_PX), matching)
