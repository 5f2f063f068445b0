"""Finds the skin among the new pixels of the frames between two keyframes.

`find_people` is too slow for every frame. Two cheap estimates usually agree: the mask that was
warped along with the strokes, and the hue of skin. The detector only breaks a tie.
"""

from __future__ import annotations

import numpy as np

from vidstyle.flow.occlusion import extract_skin_hue
from vidstyle.ops.filters import grow_mask, shrink_mask
from vidstyle.progress import timed
from vidstyle.subjects.people import find_people
from vidstyle.temporal.analysis import FrameContent
from vidstyle.types import Mask, PeopleDetector

_MAX_DOUBTFUL_FRACTION = 0.003
"""Fraction of a frame in which the warped mask and the hue may disagree without a detection."""
_FALSE_ALARM_FACTOR = 2
"""Factor by which the disagreement must grow after a detection that corrected nothing. A brown
animal would otherwise be searched in every frame."""
_REACH_FRACTION = 1 / 8
"""Distance by which a limb can outrun the flow, relative to the frame's longer side."""
_LIMB_RADIUS_FRACTION = 1 / 48
"""Half the width of the limbs that a coarse detection misses, relative to the longer side."""
_HIGHLIGHT_FRACTION = 1 / 16
"""Largest distance from the hue of skin, relative to the frame's longer side, at which another
colour on a person counts as a highlight. The detector can take a highlight for an object."""
_OUTLINE_PX = 4
"""Width of the warped mask's outline, which may lie on uncovered background, in
working-resolution pixels."""


class NewSkinFinder:
    """Finds skin in the consecutive frames of one keyframe interval."""

    def __init__(self, detector: PeopleDetector) -> None:
        self._detector = detector
        self._max_doubt = _MAX_DOUBTFUL_FRACTION

    @timed("optimisation")
    def find(self, content: FrameContent, warped_skin: Mask, new: Mask) -> Mask:
        """Returns a frame's mask of skin, (h, w) in [0, 1], which is valid in the new pixels.

        Args:
            warped_skin: the `Stylization.skin` of the frame's warm start, (h, w) in [0, 1].
            new: the pixels that get new strokes, (h, w) in [0, 1].
        """
        hue = extract_skin_hue(content.descriptor)
        interior = shrink_mask(warped_skin, _OUTLINE_PX)
        reach_px = round(_REACH_FRACTION * max(new.shape))
        limb_px = round(_LIMB_RADIUS_FRACTION * max(new.shape))
        # Near a person, a thin shape in the hue of skin is a limb. A wide shape may be wood.
        is_wide = grow_mask(shrink_mask(hue * (1 - warped_skin), limb_px), 2 * limb_px)
        limbs = hue * (1 - is_wide) * grow_mask(warped_skin, reach_px)
        estimate = np.maximum.reduce([interior, limbs, hue * warped_skin])
        unexpected = (hue - estimate).clip(0)
        highlight_px = round(_HIGHLIGHT_FRACTION * max(new.shape))
        agreed = interior * (grow_mask(hue, highlight_px) > 0.5)
        missing = interior - agreed
        doubt = float(np.mean(new * np.maximum(unexpected, missing)))
        if doubt <= self._max_doubt:
            return estimate

        detected = find_people(content.image, self._detector, is_coarse=True)
        # A coarse mask spills over limbs, and so needs the support of one of the other estimates.
        confirmed = detected.skin * np.maximum(hue, interior)
        skin: Mask = np.maximum.reduce([detected.faces, confirmed, limbs, agreed])
        correction = np.mean(new * np.abs(skin - estimate))
        is_false_alarm = correction < _MAX_DOUBTFUL_FRACTION / _FALSE_ALARM_FACTOR
        self._max_doubt = _FALSE_ALARM_FACTOR * doubt if is_false_alarm else _MAX_DOUBTFUL_FRACTION
        return skin
