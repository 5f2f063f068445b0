"""Finds the people among the new pixels of the frames between two keyframes.

`find_people` is too slow for every frame. Two cheap estimates of skin usually agree: the mask that
was warped along with the strokes, and the hue of skin. The detector only breaks a tie. Hair has no
hue of its own, and is told by the colour of the hair nearby.
"""

from typing import NamedTuple

import torch
from torch import Tensor

from vidstyle.flow.occlusion import clean_mask, extract_skin_hue
from vidstyle.ops.filters import close_mask, grow_mask, is_blank, ramp, shrink_mask
from vidstyle.ops.pixels import to_unit_range
from vidstyle.ops.replay import replayable
from vidstyle.ops.resize import fit_size, resample, size_of
from vidstyle.progress import timed
from vidstyle.subjects.people import spread_hair
from vidstyle.temporal.analysis import FrameContent
from vidstyle.temporal.context import PeopleSearch
from vidstyle.types import People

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


class _Estimate(NamedTuple):
    """The masks that the warp and the colours give for a frame, without the detector."""

    hue: Tensor
    """The pixels in the hue of skin."""
    interior: Tensor
    """The warped skin without its outline."""
    certain_skin: Tensor
    """Limbs, and the skin on which the warp and the hue agree."""
    skin: Tensor
    hair: Tensor
    guessed_hair: Tensor
    """The new pixels that count as hair only because of their dark colour."""
    doubts: Tensor
    """The fractions of the frame in which the skin and the hair are doubtful, and the highest value
    of the mask of new pixels, (3,)."""


class NewPeopleFinder:
    """Finds people frame by frame in one interval, whose keyframe has the `expected` people."""

    def __init__(self, search: PeopleSearch, expected: People[Tensor]) -> None:
        self._search = search
        self._expects_hair = clean_mask(expected.hair).amax().view(1)
        self._unread: list[Tensor] = []
        """The arguments of `_back_off`. Reading them with the next frame's doubts saves a wait."""
        self._max_doubt = _MAX_DOUBTFUL_FRACTION

    @timed("optimisation")
    def find(
        self, content: FrameContent, warped: People[Tensor], new: Tensor
    ) -> tuple[People[Tensor], Tensor] | None:
        """Finds the people in a frame's new pixels.

        `warped` are the `Canvas.people` of the frame's warm start, and the mask `new` holds the
        pixels that get new strokes.

        Returns:
            The masks of the people, and the `find_missed_hair` that needs new strokes too. The
            masks are valid only in the pixels that get new strokes. None without new pixels.
        """
        if is_blank(new):
            return None
        estimate = _estimate_people(content.image, content.descriptor, warped, new)
        doubt, hair_doubt, has_new, *earlier = (
            torch.cat([estimate.doubts, *self._unread]).cpu().tolist()
        )
        if earlier:
            self._back_off(*earlier)
        if not has_new:
            return None
        if doubt <= self._max_doubt and hair_doubt <= _MAX_DOUBTFUL_FRACTION:
            skin = torch.minimum(estimate.skin, 1 - estimate.hair)
            people = People(torch.minimum(warped.faces, skin), skin, estimate.hair)
            return people, torch.zeros_like(new)

        detected = self._search(content.image, True)
        people, missed, figures = _correct_estimate(estimate, detected, warped, new)
        self._unread = [estimate.doubts[:1], figures, self._expects_hair]
        return people, missed

    def _back_off(
        self, doubt: float, correction: float, hair_in_view: float, expects_hair: float
    ) -> None:
        """Sets the doubt that the next detection needs, given the outcome of the last."""
        # The first strands of a head that enters are too few for the detector.
        is_awaited = expects_hair and not hair_in_view
        is_false_alarm = correction < _MAX_DOUBTFUL_FRACTION / _FALSE_ALARM_FACTOR
        backs_off = is_false_alarm and not is_awaited
        self._max_doubt = _FALSE_ALARM_FACTOR * doubt if backs_off else _MAX_DOUBTFUL_FRACTION
        self._unread = []


@replayable
def _estimate_people(
    image: Tensor, descriptor: Tensor, warped: People[Tensor], new: Tensor
) -> _Estimate:
    hair = _follow_hair(image, warped.hair, 1 - new)
    hue = extract_skin_hue(descriptor)
    interior = shrink_mask(warped.skin, _OUTLINE_PX)
    reach_px = round(_REACH_FRACTION * max(size_of(new)))
    limb_px = round(_LIMB_RADIUS_FRACTION * max(size_of(new)))
    # Near a person, a thin shape in the hue of skin is a limb. A wide shape may be wood.
    is_wide = grow_mask(shrink_mask(hue * (1 - warped.skin), limb_px), 2 * limb_px)
    limbs = ramp(hue, *_LIMB_HUES) * (1 - is_wide) * grow_mask(warped.skin, reach_px)
    skin = interior.maximum(limbs).maximum(hue * warped.skin)
    unexpected = (hue - skin - hair).clamp_min(0)
    agreed = interior if is_blank(interior) else interior * (_fill_highlights(hue) > 0.5)
    doubt = (new * torch.maximum(unexpected, interior - agreed)).mean()
    # Far from the warped hair, pixels in the colour of hair may belong to a coat.
    guessed = new * hair * (1 - hue)
    far_guessed = guessed * (1 - grow_mask(warped.hair * (1 - new), limb_px))
    doubts = torch.stack([doubt, far_guessed.mean(), new.amax()])
    return _Estimate(hue, interior, limbs.maximum(agreed), skin, hair, guessed, doubts)


@replayable
def _correct_estimate(
    estimate: _Estimate, detected: People[Tensor], warped: People[Tensor], new: Tensor
) -> tuple[People[Tensor], Tensor, Tensor]:
    """Combines an estimate with the result of a coarse detection.

    Returns:
        The results of `NewPeopleFinder.find`, and two figures, (2,): the fraction of the frame that
        the detection has corrected, and a number that is 0 unless hair is in view.
    """
    # A coarse mask spills over limbs, and so needs the support of one of the other estimates.
    confirmed = detected.skin * torch.maximum(estimate.hue, estimate.interior)
    skin = detected.faces.maximum(confirmed).maximum(estimate.certain_skin)
    # A coarse search that finds no hair at all has missed a small head.
    refuted = estimate.guessed_hair * (1 - detected.hair) * detected.hair.max()
    hair = torch.maximum(estimate.hair - refuted, detected.hair) * (1 - detected.faces)
    missed = find_missed_hair(detected.hair, warped)
    reach_px = round(_REACH_FRACTION * max(size_of(new)))
    new_head = missed * (1 - grow_mask(warped.hair, reach_px))
    correction = (new * (skin - estimate.skin).abs() + refuted + new_head).mean()
    known_hair = clean_mask(torch.maximum(hair, warped.hair * (1 - new)))
    people = People(detected.faces, torch.minimum(skin, 1 - hair), hair)
    return people, missed, torch.stack([correction, known_hair.max()])


def find_missed_hair(hair: Tensor, warped: People[Tensor]) -> Tensor:
    """Returns the hair whose warped strokes were made as if it were scenery.

    Such hair would stay in the style's colours.
    """
    return clean_mask(hair - warped.skin_and_hair)


def _fill_highlights(hue: Tensor) -> Tensor:
    """Fills the holes in a mask of the hue of skin, and keeps the outline."""
    small = resample(hue, fit_size(size_of(hue), _MAX_HIGHLIGHT_SIDE_PX, min_side=1))
    filled = close_mask(small, round(_HIGHLIGHT_FRACTION * max(size_of(small))))
    return resample(filled, size_of(hue), "bilinear")


def _follow_hair(image: Tensor, hair: Tensor, trust: Tensor) -> Tensor:
    """Fits a rough mask of hair, which is reliable within `trust`, to the colours of a frame."""
    if is_blank(hair):
        return hair
    spread = spread_hair(hair, to_unit_range(image), trust.clamp_min(_MIN_TRUST))
    matching = (3 * spread - 1).clip(0, 1)  # a soft threshold at one half
    return torch.maximum(shrink_mask(hair, _OUTLINE_PX), matching)
