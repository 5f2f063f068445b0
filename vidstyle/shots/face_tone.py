"""Follows the skin tone of a shot's faces, which come and go, and change with the light."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from vidstyle.color.skin_tone import FaceTone
from vidstyle.types import FloatArray

FaceMeasurer = Callable[[FloatArray], FaceTone]
"""Function that measures the skin tone of the faces in a frame, (h, w, 3) in [0, 1]."""

_SEARCH_INTERVAL_SECONDS = 0.99
"""Time from one search for faces to the next, which costs a pass through the network. Just under a
second, so that the rounding of timestamps cannot postpone a search by a frame."""
_MIN_CONFIDENCE_RATIO = 0.5
"""Lowest confidence of a search, relative to the previous search, at which the new result is used
in an unchanged scene. A person who turns away thus stays protected."""


class ShotFaces(NamedTuple):
    """The skin tone of a shot's faces up to the latest frame."""

    tone: FaceTone
    """The tone that is protected in the latest frame."""
    measured: FaceTone
    """The tone that a search has found, which `tone` approaches."""
    fitted: FaceTone
    """The value of `tone` when the shot's reference frame last changed. The colour transfer is
    fitted with this value, so that a change of `tone` needs no new fit."""
    seconds_since_search: float = 0.0
    """Time from the latest search for faces to the latest frame."""

    def follow(
        self, image: FloatArray, seconds: float, is_new_content: bool, measure: FaceMeasurer
    ) -> ShotFaces:
        """Returns the faces of the next frame, which is searched once per second.

        Args:
            image: the next normalised frame, (h, w, 3) in [0, 1].
            seconds: the time since the latest frame.
            is_new_content: whether the shot's content has just changed. The frame is then searched
                at once, and a face that is not found loses its protection.
        """
        measured, waited = self.measured, self.seconds_since_search + seconds
        if is_new_content or waited >= _SEARCH_INTERVAL_SECONDS:
            found, waited = measure(image), 0.0
            if is_new_content or found.confidence >= _MIN_CONFIDENCE_RATIO * measured.confidence:
                measured = found
        return ShotFaces(self.tone.approach(measured, seconds), measured, self.fitted, waited)
