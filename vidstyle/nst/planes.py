"""Cuts a frame into flat planes with straight edges, as a cubist would.

The network sees only a small part of a picture at once, so it cannot draw long straight lines.
But it keeps those that it finds in the frame.
"""

from __future__ import annotations

from typing import NamedTuple

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.imaging import fitted_size, from_tensor, resize, resize_softly, size_of, to_tensor
from vidstyle.types import Picture

Points = npt.NDArray[np.float32]
"""(n, 2): x and y in pixels."""

_PLANES = 80
"""Number of planes for a geometric style."""
_GEOMETRIC = 0.04
"""`_straightness` from which a style is geometric. Kandinsky's Composition VIII has 0.07, and most
paintings have less than 0.01."""
_SMALL = 192
"""Longest side in pixels of the copy that is cut."""
_ANGLES = np.linspace(0, np.pi, 24, endpoint=False, dtype=np.float32)
_DIRECTIONS = np.stack([np.cos(_ANGLES), np.sin(_ANGLES)], axis=1)
_SMALLEST = 40
"""Pixels of that copy below which a plane is not cut."""
_TEXTURE = 0.4
"""Share of the frame that shows through a plane."""
_STRONG = 0.2
"""Difference from its plane from which a detail shows fully, such as an eye or a letter."""
_INK = 0.6
"""How much darker the lines between planes are."""


class _Line(NamedTuple):
    """The points that lie at a `distance` from the origin, along a unit `normal`."""

    normal: npt.NDArray[np.float32]
    distance: np.float32
    gain: float
    """Square error of the colours that a cut along it would remove."""


class _Plane(NamedTuple):
    """A convex part of a picture, and the line along which it is best cut."""

    corners: Points
    color: tuple[float, ...]
    gain: float = 0.0
    """That of the line. 0 if there is no cut."""
    beyond: Points | None = None
    """How far each corner lies beyond that line, (n,)."""


def plane_count(style: torch.Tensor) -> int:
    """Returns the number of planes that suits a style, (1, 3, H, W). For most, it is 0."""
    return _PLANES if _straightness(style) > _GEOMETRIC else 0


def _straightness(style: torch.Tensor) -> float:
    """Returns the share of a style's edges that lie on long straight lines.

    The two main directions are left out: any picture may have a horizon, posts or a frame.
    """
    height, width = size_of(style)
    scale = 500 / (height * width) ** 0.5
    picture = from_tensor(resize(style, (round(scale * height), round(scale * width))))
    gray = cv2.GaussianBlur(cv2.cvtColor(picture, cv2.COLOR_RGB2GRAY), (0, 0), 0.8)
    edges = cv2.Canny(gray, 60, 120)
    found = cv2.HoughLinesP(edges, 1, np.pi / 720, threshold=50, minLineLength=70, maxLineGap=3)
    if found is None or not len(found):  # OpenCV 4 and 5 differ
        return 0.0
    ends = found.reshape(-1, 2, 2)
    across, down = (ends[:, 1] - ends[:, 0]).T
    directions = np.round(np.arctan2(down, across) / (np.pi / 6)).astype(int) % 6
    lengths = np.bincount(directions, np.hypot(across, down), minlength=6)
    return float(np.sort(lengths)[:-2].sum() / np.count_nonzero(edges))


def as_planes(frame: torch.Tensor, count: int) -> torch.Tensor:
    """Returns a frame, (1, 3, H, W) in [0, 1], cut into up to `count` planes with outlines.

    Each step takes the cut that brings the colours nearest to the frame (binary space
    partitioning; Radha et al. 1996). So things get small planes, and a sky large ones.
    """
    height, width = size_of(frame)
    small_size = fitted_size(height, width, _SMALL, least=1)
    planes = _cut(from_tensor(resize_softly(frame, small_size)), count)
    colors = np.zeros((height, width, 3), np.uint8)
    lines = np.zeros_like(colors)
    scale = width / small_size[1], height / small_size[0]
    thickness = max(round(max(height, width) / 500), 1)
    for plane in planes:
        corners = ((plane.corners + 0.5) * scale).round().astype(np.int32)
        cv2.fillConvexPoly(colors, corners, plane.color)
        cv2.polylines(lines, [corners], True, (255, 255, 255), thickness, cv2.LINE_AA)
    flat = to_tensor(colors, frame.device)
    outlined = flat * (1 - _INK * to_tensor(lines, frame.device))
    lost = resize_softly(frame - flat, small_size).abs().mean(dim=1, keepdim=True)
    strength = 2 * lost / _STRONG - 1  # from 0 at half of `_STRONG` to 1
    shown = resize_softly(strength.clamp(_TEXTURE, 1), (height, width))
    return torch.lerp(outlined, frame, shown)


def _cut(picture: Picture, count: int) -> list[_Plane]:
    """Cuts a picture into up to `count` planes."""
    height, width = picture.shape[:2]
    # Larger than the picture, so that its border gets no line.
    corners = np.array([(-2, -2), (width + 1, -2), (width + 1, height + 1), (-2, height + 1)])
    planes = [_plane(picture, corners.astype(np.float32))]
    while len(planes) < count:
        planes.sort(key=lambda plane: plane.gain)
        best = planes[-1]
        if best.beyond is None:
            break
        one = _half(best.corners, best.beyond)
        other = _half(best.corners, -best.beyond)
        planes[-1:] = _plane(picture, one), _plane(picture, other)
    return planes


def _plane(picture: Picture, corners: Points) -> _Plane:
    """Returns the plane with these corners: its mean colour, and its best cut."""
    mask = np.zeros(picture.shape[:2], np.uint8)
    cv2.fillConvexPoly(mask, corners.round().astype(np.int32), 1)
    color = tuple(cv2.mean(picture, mask)[:3])
    rows, columns = mask.nonzero()
    if len(rows) < _SMALLEST:
        return _Plane(corners, color)
    errors = picture[rows, columns].astype(np.float32) - np.array(color, np.float32)
    line = _best_line(np.stack([columns, rows]), errors)
    beyond = corners @ line.normal - line.distance
    crosses = beyond.min() < 0 < beyond.max()
    if line.gain and crosses:
        return _Plane(corners, color, line.gain, beyond)
    return _Plane(corners, color)


def _best_line(places: npt.NDArray[np.intp], errors: npt.NDArray[np.float32]) -> _Line:
    """Returns the line that best parts some pixels by their colours.

    A line sweeps over them in each direction, and stops where the variance between its two sides
    is largest, as in Otsu's threshold.

    Args:
        places: (2, n): x and y of each pixel.
        errors: (n, 3): its colour minus the mean of all.
    """
    total = len(errors)
    distances = _DIRECTIONS @ places  # (directions, n)
    order = distances.argsort(axis=1, kind="stable")
    passed = np.arange(total // 8, total - total // 8)  # pixels behind the line: no slivers
    sums = errors[order].cumsum(axis=1)[:, passed - 1]
    gains = np.square(sums).sum(axis=2) * total / (passed * (total - passed))
    direction, stop = np.unravel_index(gains.argmax(), gains.shape)
    next_pixel = order[direction, passed[stop]]
    distance = np.float32(distances[direction, next_pixel])
    return _Line(_DIRECTIONS[direction], distance, float(gains.max()))


def _half(corners: Points, beyond: Points) -> Points:
    """Returns the part of a convex polygon beyond a line, given how far each corner is."""
    half = []
    for number in range(len(corners)):
        previous = number - 1
        if beyond[previous] * beyond[number] < 0:  # this edge crosses the line
            share = beyond[previous] / (beyond[previous] - beyond[number])
            half.append(corners[previous] + share * (corners[number] - corners[previous]))
        if beyond[number] >= 0:
            half.append(corners[number])
    return np.array(half, np.float32)
