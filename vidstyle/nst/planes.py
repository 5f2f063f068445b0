"""Partitions an image into flat convex polygons, for geometric styles.

VGG's receptive field is too small to create long straight lines, but the content loss preserves
them.
"""

from __future__ import annotations

from typing import NamedTuple

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.types import ImageArray

Points = npt.NDArray[np.float32]
"""(n, 2): x and y in pixels."""

_GEOMETRIC_PLANE_COUNT = 80
_MIN_STRAIGHT_EDGE_FRACTION = 0.04
"""Threshold for a geometric style. Kandinsky's Composition VIII has 0.07, most styles < 0.01."""
_ANALYSIS_SIDE_PX = 192
_ANGLES = np.linspace(0, np.pi, 24, endpoint=False, dtype=np.float32)
_DIRECTIONS = np.stack([np.cos(_ANGLES), np.sin(_ANGLES)], axis=1)
_MIN_PLANE_PIXELS = 40
"""Area at the analysis size below which a plane is not split."""
_MIN_CONTENT_OPACITY = 0.4
_OPAQUE_DETAIL_CONTRAST = 0.2
"""Difference from the plane's colour at which a detail, such as an eye, is fully kept."""
_OUTLINE_DARKENING = 0.6


class _Line(NamedTuple):
    """The points that lie at a `distance` from the origin, along a unit `normal`."""

    normal: npt.NDArray[np.float32]
    distance: np.float32
    gain: float
    """Reduction of the squared colour error by a split along the line."""


class _Plane(NamedTuple):
    """A convex polygon, its mean colour and its best split."""

    corners: Points
    color: tuple[float, ...]
    gain: float = 0.0
    """Gain of the best split; 0 if there is none."""
    distances: Points | None = None
    """Signed distance of each corner from the splitting line, (n,)."""


def estimate_plane_count(style: torch.Tensor) -> int:
    """Returns the number of planes that suits a style, (1, 3, H, W). For most, it is 0."""
    return (
        _GEOMETRIC_PLANE_COUNT
        if _straight_edge_fraction(style) > _MIN_STRAIGHT_EDGE_FRACTION
        else 0
    )


def _straight_edge_fraction(style: torch.Tensor) -> float:
    """Returns the fraction of a style's edges that lie on long straight lines.

    The two main directions are ignored, since any image may have a horizon, posts or a border.
    """
    height, width = size_of(style)
    scale = 500 / (height * width) ** 0.5
    image = to_array(resize(style, (round(scale * height), round(scale * width))))
    gray = cv2.GaussianBlur(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), (0, 0), 0.8)
    edges = cv2.Canny(gray, 60, 120)
    segments = cv2.HoughLinesP(edges, 1, np.pi / 720, threshold=50, minLineLength=70, maxLineGap=3)
    if segments is None or not len(segments):  # OpenCV 4 and 5 differ
        return 0.0
    ends = segments.reshape(-1, 2, 2)
    dx, dy = (ends[:, 1] - ends[:, 0]).T
    directions = np.round(np.arctan2(dy, dx) / (np.pi / 6)).astype(int) % 6
    lengths = np.bincount(directions, np.hypot(dx, dy), minlength=6)
    return float(np.sort(lengths)[:-2].sum() / np.count_nonzero(edges))


def render_planes(frame: torch.Tensor, count: int) -> torch.Tensor:
    """Renders a frame, (1, 3, H, W) in [0, 1], as up to `count` outlined planes.

    Each step takes the split that reduces the colour error most (binary space partitioning; Radha
    et al. 1996), so detailed regions get small planes.
    """
    height, width = size_of(frame)
    small_size = fit_size((height, width), _ANALYSIS_SIDE_PX, min_side=1)
    planes = _partition(to_array(resize(frame, small_size, "bilinear")), count)
    colors = np.zeros((height, width, 3), np.uint8)
    lines = np.zeros_like(colors)
    scale = width / small_size[1], height / small_size[0]
    thickness = max(round(max(height, width) / 500), 1)
    for plane in planes:
        corners = ((plane.corners + 0.5) * scale).round().astype(np.int32)
        cv2.fillConvexPoly(colors, corners, plane.color)
        cv2.polylines(lines, [corners], True, (255, 255, 255), thickness, cv2.LINE_AA)
    flat = to_tensor(colors, frame.device)
    outlined = flat * (1 - _OUTLINE_DARKENING * to_tensor(lines, frame.device))
    error = resize(frame - flat, small_size, "bilinear").abs().mean(dim=1, keepdim=True)
    strength = (
        2 * error / _OPAQUE_DETAIL_CONTRAST - 1
    )  # from 0 at half of `_OPAQUE_DETAIL_CONTRAST` to 1
    opacity = resize(strength.clamp(_MIN_CONTENT_OPACITY, 1), (height, width), "bilinear")
    return torch.lerp(outlined, frame, opacity)


def _partition(image: ImageArray, count: int) -> list[_Plane]:
    """Partitions an image into up to `count` planes."""
    height, width = image.shape[:2]
    # Larger than the image, so that its border gets no line.
    corners = np.array([(-2, -2), (width + 1, -2), (width + 1, height + 1), (-2, height + 1)])
    planes = [_fit_plane(image, corners.astype(np.float32))]
    while len(planes) < count:
        planes.sort(key=lambda plane: plane.gain)
        best = planes[-1]
        if best.distances is None:
            break
        one = _clip_polygon(best.corners, best.distances)
        other = _clip_polygon(best.corners, -best.distances)
        planes[-1:] = _fit_plane(image, one), _fit_plane(image, other)
    return planes


def _fit_plane(image: ImageArray, corners: Points) -> _Plane:
    """Returns the plane with these corners: its mean colour, and its best split."""
    mask = np.zeros(image.shape[:2], np.uint8)
    cv2.fillConvexPoly(mask, corners.round().astype(np.int32), 1)
    color = tuple(cv2.mean(image, mask)[:3])
    rows, columns = mask.nonzero()
    if len(rows) < _MIN_PLANE_PIXELS:
        return _Plane(corners, color)
    errors = image[rows, columns].astype(np.float32) - np.array(color, np.float32)
    line = _best_line(np.stack([columns, rows]), errors)
    distances = corners @ line.normal - line.distance
    crosses = distances.min() < 0 < distances.max()
    if line.gain and crosses:
        return _Plane(corners, color, line.gain, distances)
    return _Plane(corners, color)


def _best_line(positions: npt.NDArray[np.intp], errors: npt.NDArray[np.float32]) -> _Line:
    """Returns the line that best separates pixels by colour.

    A line sweeps over them in each direction, and stops where the variance between its two sides
    is largest, as in Otsu's threshold.

    Args:
        positions: (2, n): x and y of each pixel.
        errors: (n, 3): its colour minus the mean of all.
    """
    total = len(errors)
    distances = _DIRECTIONS @ positions  # (directions, n)
    order = distances.argsort(axis=1, kind="stable")
    counts = np.arange(total // 8, total - total // 8)  # pixels on one side; avoids slivers
    sums = errors[order].cumsum(axis=1)[:, counts - 1]
    gains = np.square(sums).sum(axis=2) * total / (counts * (total - counts))
    direction, stop = np.unravel_index(gains.argmax(), gains.shape)
    next_pixel = order[direction, counts[stop]]
    distance = np.float32(distances[direction, next_pixel])
    return _Line(_DIRECTIONS[direction], distance, float(gains.max()))


def _clip_polygon(corners: Points, distances: Points) -> Points:
    """Clips a convex polygon to the positive side of a line, given its corners' distances."""
    half = []
    for index in range(len(corners)):
        previous = index - 1
        if distances[previous] * distances[index] < 0:  # this edge crosses the line
            fraction = distances[previous] / (distances[previous] - distances[index])
            half.append(corners[previous] + fraction * (corners[index] - corners[previous]))
        if distances[index] >= 0:
            half.append(corners[index])
    return np.array(half, np.float32)
