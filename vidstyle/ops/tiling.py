"""Covers a mask with overlapping tiles that can be optimised one at a time."""

import math
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from typing import Any

import cv2
import numpy as np
import torch

from vidstyle.ops.convert import move
from vidstyle.ops.dispatch import is_cheap_to_read
from vidstyle.ops.replay import cache_constant
from vidstyle.ops.resize import size_of
from vidstyle.progress import StepCallback, ignore_progress, sub_progress
from vidstyle.types import AnyArray, Region, Size

MAX_TILE_PIXELS = 300_000
"""Largest area of a tile, in pixels and before rounding, for refinement and patch replacement. The
memory that these stages need grows with this area."""
_TILE_OVERHEAD_PIXELS = 2000
"""The usual fixed cost of one more tile, as an area in pixels."""
_ROUNDED_SIDES = 4
"""Number of steps into which an image's side is divided when the sides of tiles are rounded up.
More steps waste fewer pixels, but give more tile shapes."""
_MAX_ROUNDING_PX = 256
"""A tile's side is rounded up to a multiple of a unit, so that tiles have few distinct shapes.
This constant is the largest unit, in pixels."""
_MARGIN_PX = 16
"""Width, in pixels, of the context around the masked pixels of a tile. Neighbouring tiles overlap
in this margin."""


def split_into_tiles(
    mask: torch.Tensor,
    max_pixels: float = math.inf,
    is_rounded: bool = False,
    overhead: int = _TILE_OVERHEAD_PIXELS,
    may_cover_all: bool = False,
) -> list[Region]:
    """Returns tiles that cover the positive pixels of a mask, (1, 1, H, W), with a margin.

    Args:
        max_pixels: the largest area of a tile, including the margin, before rounding. Only a tile
            that is too thin for any split to shrink it can be larger.
        is_rounded: whether to round the sides of the tiles up to quarters of the image's sides,
            plus margins. Images up to 1024 pixels then have at most 16 tile shapes. GPU backends
            compile and keep a convolution for each shape.
        overhead: the pixels that a split must save, if the tile is small enough already.
        may_cover_all: whether tiles outside the mask are harmless. On a GPU, the whole image is
            then covered, so that the tile shapes repeat and the mask need not be downloaded.
    """
    binary = None
    if is_cheap_to_read(mask) or not may_cover_all:
        binary = (mask[0, 0] > 0).cpu().numpy()
    if binary is None or binary.all():  # a whole image is always split alike
        return [*_split_image(size_of(mask), max_pixels, overhead)]
    return _split_mask(binary.view(np.uint8), max_pixels, is_rounded, overhead)


@lru_cache
def _split_image(size: Size, max_pixels: float, overhead: int) -> list[Region]:
    return _split_mask(np.ones(size, np.uint8), max_pixels, False, overhead)


def _split_mask(
    binary: AnyArray, max_pixels: float, is_rounded: bool, overhead: int
) -> list[Region]:
    """Carries out `split_into_tiles` for a mask, (H, W) uint8."""
    height, width = size_of(binary)

    def enlarge(tile: Region) -> Region:
        if is_rounded and _area(tile):
            return _round_up(tile[0], height), _round_up(tile[1], width)
        return tile

    def cost(regions: Iterable[Region]) -> int:
        """Returns the total area, in pixels, of the tiles that cover the mask in these regions."""
        return sum(_area(enlarge(_find_bounding_tile(region, binary))) for region in regions)

    def cover(region: Region) -> list[Region]:
        """Returns the tiles of a region, which is split if too large, or if that saves pixels."""
        tile = _find_bounding_tile(region, binary)
        if not _area(tile):
            return []
        # Each part gets a margin of its own, and so can outgrow the tile. Only splits that shrink
        # the area count, which guarantees that the recursion ends.
        splits = [
            split
            for split in _candidate_splits(tile)
            if all(_area(_find_bounding_tile(half, binary)) < _area(tile) for half in split)
        ]
        if not splits:
            return [enlarge(tile)]
        halves = min(splits, key=cost)
        if _area(tile) <= max_pixels and cost([region]) <= cost(halves) + overhead:
            return [enlarge(tile)]
        return [tile for half in halves for tile in cover(half)]

    return cover((slice(0, height), slice(0, width)))


def update_tiles(
    image: torch.Tensor,
    mask: torch.Tensor,
    update: Callable[[Region, torch.Tensor, StepCallback], torch.Tensor],
    on_step: StepCallback = ignore_progress,
    max_pixels: float = MAX_TILE_PIXELS,
    **options: Any,
) -> torch.Tensor:
    """Updates the masked part of an image, (1, C, H, W), tile by tile, and returns a new image.

    Each updated tile is blended into the result with `feather_weights`.

    Args:
        mask: positive at the pixels that the tiles must cover, (1, 1, H, W).
        update: a function (tile, pixels, progress callback of the tile) → new pixels. The pixels,
            (1, C, h, w), include the results of earlier tiles where tiles overlap.
        max_pixels, options: see `split_into_tiles`.
    """
    result = image.clone()
    tiles = split_into_tiles(mask, max_pixels, **options)
    for index, tile in enumerate(tiles):
        report = sub_progress(on_step, index / len(tiles), 1 / len(tiles), len(tiles) == 1)
        pixels = crop(result, tile)
        pixels.lerp_(update(tile, pixels, report), feather_weights(tile, image))
    return result


def crop(image: torch.Tensor, tile: Region) -> torch.Tensor:
    """Returns the part of a tensor, (..., H, W), that lies in a tile, as a view without a copy."""
    return image[..., *tile]


def feather_weights(tile: Region, image: torch.Tensor) -> torch.Tensor:
    """Returns the weights, (h, w) in [0, 1], with which a tile is blended into an image.

    The weights fall to 0 in the tile's margin, where the network's padding affects the result. They
    stay 1 at the border of the image.
    """
    (rows, columns), (height, width) = tile, size_of(image)
    return _ramp(rows, height, image.device)[:, None] * _ramp(columns, width, image.device)


def _round_up(span: slice, length: int) -> slice:
    """Extends a tile's rows or columns to a rounded side, within an image side of `length`."""
    unit = min(math.ceil(length / _ROUNDED_SIDES), _MAX_ROUNDING_PX)
    units = max(math.ceil((span.stop - span.start - 2 * _MARGIN_PX) / unit), 1)
    side = min(units * unit + 2 * _MARGIN_PX, length)
    start = min(span.start, length - side)
    return slice(start, start + side)


def _candidate_splits(region: Region) -> Iterator[tuple[Region, Region]]:
    """Yields horizontal and vertical splits of a region in two, from the centre outwards."""
    rows, columns = region
    for eighth in (4, 3, 5, 2, 6, 1, 7):
        row = rows.start + eighth * (rows.stop - rows.start) // 8
        yield (slice(rows.start, row), columns), (slice(row, rows.stop), columns)
        column = columns.start + eighth * (columns.stop - columns.start) // 8
        yield (rows, slice(columns.start, column)), (rows, slice(column, columns.stop))


def _find_bounding_tile(region: Region, mask: AnyArray) -> Region:
    """Returns the bounding box of a mask, (H, W) uint8, within a region, plus a margin."""
    left, top, width, height = cv2.boundingRect(mask[region])
    if not width:
        return slice(0, 0), slice(0, 0)
    top += region[0].start
    left += region[1].start
    rows = slice(max(top - _MARGIN_PX, 0), min(top + height + _MARGIN_PX, mask.shape[0]))
    columns = slice(max(left - _MARGIN_PX, 0), min(left + width + _MARGIN_PX, mask.shape[1]))
    return rows, columns


def _area(region: Region) -> int:
    return math.prod(span.stop - span.start for span in region)


@cache_constant
def _ramp(span: slice, length: int, device: torch.device) -> torch.Tensor:
    """Returns a tile's blending weights along one axis of an image side of `length` pixels.

    The weights rise from 0 to 1 across each margin, except at the border of the image.
    """
    ramp = torch.ones(span.stop - span.start)
    rise = torch.linspace(-0.5, 1, _MARGIN_PX).clamp(0)
    if span.start > 0:
        ramp[:_MARGIN_PX] = rise
    if span.stop < length:
        ramp[-_MARGIN_PX:] = rise.flip(0)
    return move(ramp, device)
