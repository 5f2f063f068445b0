"""Takes paint over from other frames.

In front of a resting camera, paint also stays where it is, and what is behind things that have
stopped is remembered: when a car parks and drives off again, the road has its old paint.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.flow.warp import sample, warp
from vidstyle.types import Flow
from vidstyle.video.temporal import AROUND, Map, holes, match, with_rim

_STRICT = 3
"""Power of the fit by which paint is mixed. If it is low, what fits badly shines through. If it is
high, strokes jump from one side to the other."""
_CLEARLY = 0.05
"""By how much paint at rest must fit better, so that it does not shine through things that move."""
_FINE = 0.7
"""Standard deviation in pixels of the blur that takes the finest strokes out of a painting."""


class Painted(NamedTuple):
    """A painted frame."""

    picture: Map
    """(H, W, 3), in [0, 1], in full light."""
    painted_from: Map
    """The look that each place was painted from, maybe that of another frame; see `temporal`."""


class Side(NamedTuple):
    """A painted frame to take paint from."""

    painted: Painted
    flow: Flow
    """From the new frame into that one."""
    weight: float
    """Larger for a nearer frame."""


def mixed(look: Map, sides: Sequence[Side]) -> tuple[Painted, Map]:
    """Mixes the paint of other frames by how near they are, and how well it fits a new one.

    Its finest strokes get back the contrast that they had in those frames.
    Also returns how well the best of it fits, (h, w).
    """
    paint, fit = _moved(look, sides[0].painted, sides[0].flow)
    contrast = _moved_contrast(sides[0])
    weights = sides[0].weight * fit**_STRICT
    for side in sides[1:]:
        other, other_fit = _moved(look, side.painted, side.flow)
        weight = side.weight * other_fit**_STRICT
        weights = weights + weight
        share = weight / (weights + 1e-6)
        paint = _blended(paint, other, share)
        contrast = contrast + share * (_moved_contrast(side) - contrast)
        fit = np.maximum(fit, other_fit)
    return Painted(_sharpened(paint.picture, contrast), paint.painted_from), fit


def with_paint_at_rest(
    look: Map, paint: Painted, fit: Map, resting: Sequence[Painted]
) -> tuple[Painted, Map]:
    """Replaces paint where that of the same place in other frames fits clearly better.

    Returns the same as `mixed`.
    """
    for painted in resting:
        other, other_fit = _moved(look, painted, np.zeros((*fit.shape, 2), np.float32))
        advantage = cv2.blur(other_fit - fit, (AROUND, AROUND))
        share = (advantage / _CLEARLY).clip(0, 1)
        paint = _blended(paint, other, share)
        fit = fit + share * (other_fit - fit)
    return paint, fit


def _moved(look: Map, painted: Painted, flow: Flow) -> tuple[Painted, Map]:
    """Moves paint to a new frame, and into its light. Also returns how well it fits, (h, w)."""
    found = match(look, painted.painted_from, flow)
    picture = warp(painted.picture, flow)
    picture = picture + resized_to(found.tint, picture)
    return Painted(picture, found.other), found.fit


def _blended(paint: Painted, other: Painted, share: Map) -> Painted:
    """Mixes two paintings. Where they are equal, the result is the same to the bit."""
    added = resized_to(share, paint.picture) * (other.picture - paint.picture)
    added_from = share[..., None] * (other.painted_from - paint.painted_from)
    return Painted(paint.picture + added, paint.painted_from + added_from)


def _sharpened(picture: Map, contrast: Map) -> Map:
    """Raises or lowers the `contrast`, (h, w), of a painting's finest strokes: unsharp masking.

    Moving and mixing blur them, so a film would be sharp only in its key frames.
    """
    strokes = _finest(cv2.cvtColor(picture, cv2.COLOR_RGB2GRAY))
    missing = contrast - _contrast(strokes, contrast.shape)
    gain_per_amount = _contrast(_finest(strokes), contrast.shape)  # `_finest` is linear
    amount = (missing / gain_per_amount).clip(-1, 1)
    return picture + resized_to(amount, picture) * strokes[..., None]


def _moved_contrast(side: Side) -> Map:
    """Returns the contrast of a side's finest strokes, at their places in the new frame, (h, w)."""
    strokes = _finest(cv2.cvtColor(side.painted.picture, cv2.COLOR_RGB2GRAY))
    return sample(_contrast(strokes, side.flow.shape[:2]), side.flow)


def _finest(lightness: npt.NDArray[Any]) -> Map:
    """Returns (H, W) without anything but the finest details."""
    return np.asarray(lightness - cv2.GaussianBlur(lightness, (0, 0), _FINE), np.float32)


def _contrast(strokes: Map, size: tuple[int, ...]) -> Map:
    """Returns the root mean square of `strokes` around each place, at a `size` (height, width)."""
    squares = cv2.resize(np.square(strokes), size[::-1], interpolation=cv2.INTER_AREA)
    mean = cv2.GaussianBlur(squares, (9, 9), 0)
    return np.sqrt(mean + 1e-6, dtype=np.float32)


def remembered(behind: Painted, previous: Painted, look: Map) -> Painted:
    """Returns what each place showed before it last changed, given the look of a new key frame.

    That is the paint of the `previous` key where the new one shows something else. Elsewhere, it
    is still what was `behind` before.
    """
    still = np.zeros((*look.shape[:2], 2), np.float32)
    fit = match(look, previous.painted_from, still).fit
    has_changed = with_rim(holes(fit))
    return _blended(behind, previous, has_changed)


def resized_to(values: Map, picture: Map) -> Map:
    """Resizes (h, w) or (h, w, C) to the size of a picture: (H, W, 1) or (H, W, C)."""
    height, width = picture.shape[:2]
    return np.atleast_3d(cv2.resize(values, (width, height)))
