"""Splits what is to be painted into boxes, which are painted one by one."""

from __future__ import annotations

import math
from collections.abc import Iterator

import cv2
import numpy as np
import numpy.typing as npt
import torch

TILE = 300_000
"""Largest number of pixels that get strokes or patches at once."""
_OVERLAP = 16
"""Pixels around what is new that the network sees too. There, neighbouring boxes overlap."""

Place = tuple[slice, slice]
"""Rows and columns."""
Wanted = npt.NDArray[np.uint8]
"""(H, W), above 0 where something is to be painted."""


def boxes(mask: torch.Tensor, largest: float = math.inf) -> list[Place]:
    """Covers all places where `mask`, (1, 1, H, W), is above 0 with boxes.

    They have a margin, and at most `largest` pixels.
    """
    height, width = mask.shape[2:]
    wanted = (mask[0, 0] > 0).byte().cpu().numpy()
    return _boxes_in((slice(0, height), slice(0, width)), wanted, largest)


def cut(picture: torch.Tensor, place: Place) -> torch.Tensor:
    """Returns a box of (..., H, W)."""
    rows, columns = place
    return picture[..., rows, columns]


def soft_edge(place: Place, size: tuple[int, int]) -> torch.Tensor:
    """Returns weights for a box, (h, w), in a picture of `size` (height, width).

    They fall to 0 in its margin, where padding affects what is painted.
    """
    rows, columns = place
    return _ramp(rows, size[0])[:, None] * _ramp(columns, size[1])


def _boxes_in(place: Place, wanted: Wanted, largest: float) -> list[Place]:
    """Covers what is wanted in a place. Cuts it in two if that saves pixels, or if it is large."""

    def cost(halves: tuple[Place, Place]) -> int:
        return sum(_pixels(_box(half, wanted)) for half in halves)

    box = _box(place, wanted)
    pixels = _pixels(box)
    if not pixels:
        return []
    halves = min(_cuts(box), key=cost)
    if pixels <= largest and pixels <= cost(halves):
        return [box]
    return [part for half in halves for part in _boxes_in(half, wanted, largest)]


def _cuts(place: Place) -> Iterator[tuple[Place, Place]]:
    """Yields some ways to cut a place in two. Those in the middle come first."""
    rows, columns = place
    for eighth in (4, 3, 5, 2, 6, 1, 7):
        row = rows.start + eighth * (rows.stop - rows.start) // 8
        yield (slice(rows.start, row), columns), (slice(row, rows.stop), columns)
        column = columns.start + eighth * (columns.stop - columns.start) // 8
        yield (rows, slice(columns.start, column)), (rows, slice(column, columns.stop))


def _box(place: Place, wanted: Wanted) -> Place:
    """Returns the smallest box round what is wanted in a place, with its margin."""
    left, top, width, height = cv2.boundingRect(wanted[place])
    if not width:
        return slice(0, 0), slice(0, 0)
    top += place[0].start
    left += place[1].start
    rows = slice(max(top - _OVERLAP, 0), min(top + height + _OVERLAP, wanted.shape[0]))
    columns = slice(max(left - _OVERLAP, 0), min(left + width + _OVERLAP, wanted.shape[1]))
    return rows, columns


def _pixels(box: Place) -> int:
    rows, columns = box
    return int((rows.stop - rows.start) * (columns.stop - columns.start))


def _ramp(span: slice, length: int) -> torch.Tensor:
    """Rises from 0 to 1 in the margin, but not at the edge of the picture."""
    ramp = torch.ones(span.stop - span.start)
    rise = torch.linspace(-0.5, 1, _OVERLAP).clamp(0)
    if span.start > 0:
        ramp[:_OVERLAP] = rise
    if span.stop < length:
        ramp[-_OVERLAP:] = rise.flip(0)
    return ramp
