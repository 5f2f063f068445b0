"""Compares frames: what moves, what both of them show, and in which light.

Frames are compared by their `look`, (h, w, 3 + styles): the frame shrunk, without its fade, in the
colours of the styles, in [0, 1], and the share that each style has at each place. All other maps
are (h, w).
"""

from __future__ import annotations

from collections.abc import Sequence
from fractions import Fraction
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.flow.estimators import Flows
from vidstyle.flow.warp import area_taken, ends_outside, sample
from vidstyle.types import Flow, Frame

COLORS = slice(3)
STYLES = slice(3, None)

Map = npt.NDArray[np.float32]
Mask = npt.NDArray[np.bool_]

_NOISE = 14 / 255
"""Difference of colours up to which paint fits: the fit is 0.5 then."""
_STRETCHED = 0.5
"""`area_taken` below which paint fits less: the flow smears it over what is disoccluded."""
_SAME_LIGHT = 0.05
"""Change of colours by light that is ignored."""
_FLASH = 0.02
"""Mean change of light from which the flow takes it for motion. Ordinary film has under 0.01."""
AROUND = 15
"""Side in pixels of the neighbourhood that decides whether paint is taken over."""
_SPECKS = 0.15
"""Share of it that may be wrong. Small specks would be painted as spots, while text is dense."""
_STILL = 2.5 / 255
"""Difference of colours up to which nothing has moved since the frame before."""
_RESTING = 0.1
"""Flow, in pixels, that counts as noise."""


class Match(NamedTuple):
    """What a frame and another one have in common."""

    other: Map
    """The look of the other one, moved to the frame, and in its light."""
    tint: Map
    """(h, w, 3): what the light of the frame adds to the colours of the other one."""
    fit: Map
    """How well the paint of the other one fits the frame, in [0, 1]."""


def match(look: Map, other: Map, flow: Flow) -> Match:
    """Finds what a frame and another one have in common, given the flow into the other one."""
    moved = sample(other, flow)
    tint = _tint(look[..., COLORS], moved[..., COLORS])
    moved[..., COLORS] += tint
    difference = np.abs(_blur((look - moved)[..., COLORS], 1)).mean(axis=2)
    fit = cv2.blur(1 / (1 + (difference / _NOISE) ** 2), (5, 5))
    fit *= (area_taken(_blur(flow, 1.5)) / _STRETCHED).clip(0, 1)
    fit[ends_outside(flow, _RESTING)] = 0
    missing_styles = (look - moved)[..., STYLES].clip(0).sum(axis=2)
    return Match(moved, tint, fit * (1 - missing_styles))


def _tint(colors: Map, others: Map) -> Map:
    """Returns what the light of a frame adds to the colours of another one, (h, w, 3).

    Light is smooth. It is measured at details that both frames show, so that a new thing is not
    taken for light.
    """
    height, width = colors.shape[:2]
    size = max(width // 4, 1), max(height // 4, 1)
    ours = np.asarray(cv2.resize(colors, size, interpolation=cv2.INTER_AREA), np.float32)
    theirs = np.asarray(cv2.resize(others, size, interpolation=cv2.INTER_AREA), np.float32)
    our_light = _blur(ours, 2)
    their_light = _blur(theirs, 2)
    shared = _blur((ours - our_light) * (theirs - their_light), 4).mean(axis=2, keepdims=True)
    weight = shared.clip(0)
    total = np.atleast_3d(_blur(weight, 4)) + 1e-6
    tint = _blur(weight * (our_light - their_light), 4) / total
    strength = np.abs(tint).max(axis=2, keepdims=True)
    tint *= (strength / _SAME_LIGHT - 1).clip(0, 1)
    return np.asarray(cv2.resize(tint, (width, height)))


def holes(fit: Map) -> Map:
    """Returns what to paint, in [0, 1]. Ignores small specks, and closes small gaps."""
    wrong = (fit < 0.5).astype(np.float32)
    is_near = cv2.blur(wrong, (AROUND, AROUND)) > _SPECKS
    inside = cv2.erode(is_near.astype(np.float32), np.ones((5, 5)))
    return np.asarray(cv2.blur(inside, (5, 5)), np.float32)


def with_rim(parts: Map) -> Map:
    """Widens `holes`, so that they include the faint outline of what moves."""
    return np.asarray(cv2.dilate(parts, np.ones((9, 9))), np.float32)


def entered(flows: Sequence[Flow]) -> Map:
    """Returns the `holes` that the camera has turned to, given the flows into other frames.

    They lie outside all of those frames. What walks in past a resting camera does not count.
    """
    is_seen = np.zeros(flows[0].shape[:2], bool)
    for flow in flows:
        is_seen |= camera_rests(flow) | ~ends_outside(flow, _RESTING)
    return holes(is_seen.astype(np.float32))


def changed(look: Map, before: Map) -> Mask:
    """Returns where a frame differs from the one before by more than compression noise."""
    difference = np.abs(cv2.blur(look - before, (5, 5)))
    return np.asarray(difference.max(axis=2) > _STILL)


def motion(flows: Flows, index: int, frame: Map, before: Map, moves: Mask) -> tuple[Flow, Flow]:
    """Returns the flow from the frame with this index into the one before, and back.

    Both frames are (h, w, 3) in [0, 1], in their own colours: those of a style can hide edges and
    amplify noise. `moves` is what `changed`. Elsewhere the flow is exactly 0, so that a background
    at rest stays as it is.
    """
    if not moves.any():
        still = np.zeros((*moves.shape, 2), np.float32)
        return still, still
    now = _as_frame(index, frame)
    then = _as_frame(index - 1, before)
    back = flows(now, then)
    light = _blur(frame - sample(before, back), 4)
    if np.abs(light).mean() > _FLASH:
        now = _as_frame(index, _details(frame))
        then = _as_frame(index - 1, _details(before))
        back = flows(now, then)
    return _steady(back, moves), _steady(flows(then, now), moves)


def _details(picture: Map) -> Map:
    """Returns a picture without its light. It also lacks the plain parts of things that move."""
    return (0.5 + picture - _blur(picture, 4)).clip(0, 1)


def _as_frame(index: int, picture: Map) -> Frame:
    return Frame(index, Fraction(0), (255 * picture).round().astype(np.uint8))


def _steady(flow: Flow, moves: Mask) -> Flow:
    """Sets the flow between two consecutive frames to exactly 0 where nothing moves."""
    moves = moves | (np.linalg.norm(flow, axis=2) > _RESTING)
    around = cv2.dilate(moves.astype(np.uint8), np.ones((9, 9)))
    return flow * around[..., None]


def camera_rests(flow: Flow) -> bool:
    """Returns whether most of the picture does not move."""
    return bool(np.median(np.linalg.norm(flow, axis=2)) <= _RESTING)


def strain_of(flow: Flow) -> float:
    """Returns how much a flow bends or stretches what it moves, as in a flight or a zoom.

    It is the median change of the flow from pixel to pixel. A zoom by 10 % has about 0.13.
    """
    smooth = _blur(flow, 8)  # on a plain wall, its fine changes are noise
    down, across = np.gradient(smooth, axis=(0, 1))
    slopes = np.linalg.norm(np.dstack([down, across]), axis=2)
    moved = slopes[~ends_outside(flow, _RESTING)]
    return float(np.median(moved)) if moved.size else 0.0


def _blur(values: npt.NDArray[Any], sigma: float) -> Map:
    return np.asarray(cv2.GaussianBlur(values, (0, 0), sigma), np.float32)
