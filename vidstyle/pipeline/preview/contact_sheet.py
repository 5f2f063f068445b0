"""Arranges images with captions in a grid."""

import math
from collections.abc import Sequence
from pathlib import Path

import numpy as np
from PIL import Image, ImageDraw

from vidstyle.errors import UsageError
from vidstyle.limits import MAX_IMAGE_SIDES_PX, MAX_SIDE_PX, describe_excess
from vidstyle.types import ImageArray, Size, to_uint8

_MARGIN_PX = 24
"""Space around and between the cells of the contact sheet, in pixels."""
_CAPTION_HEIGHT_PX = 68
"""Height reserved for the three-line caption below each thumbnail, in pixels."""
_MIN_CAPTION_WIDTH_PX = 200
"""Smallest width of a cell, in pixels, which leaves room for the caption of a narrow thumbnail."""
_COLUMNS = 4
"""Number of cells in a row, unless the sheet would then have more rows than columns."""


def _measure_sheet(cell_count: int, tile_size: Size) -> tuple[int, Size, Size]:
    """Returns the number of columns, and the (height, width) of a cell and of the sheet."""
    columns = min(cell_count, max(_COLUMNS, math.isqrt(cell_count)))
    height = tile_size[0] + _CAPTION_HEIGHT_PX + _MARGIN_PX
    width = max(tile_size[1], _MIN_CAPTION_WIDTH_PX) + _MARGIN_PX
    size = math.ceil(cell_count / columns) * height + _MARGIN_PX, columns * width + _MARGIN_PX
    return columns, (height, width), size


def check_sheet_size(sheet: Path, cell_count: int, tile_size: Size) -> None:
    """Raises UsageError if a contact sheet with this many tiles would exceed a limit."""
    *_, size = _measure_sheet(cell_count, tile_size)
    max_side = MAX_IMAGE_SIDES_PX.get(sheet.suffix.lower(), MAX_SIDE_PX)
    if excess := describe_excess(size, max_side=max_side):
        raise UsageError(f"{sheet}: {cell_count} tiles need {excess}; lower --size")


def draw_contact_sheet(cells: Sequence[tuple[ImageArray, str]], tile_size: Size) -> ImageArray:
    """Arranges (image, caption) pairs in a grid. Images above `tile_size` are shrunk to fit."""
    height, width = tile_size
    columns, (stride_y, stride_x), sheet_size = _measure_sheet(len(cells), tile_size)
    sheet = Image.new("RGB", sheet_size[::-1], "white")
    draw = ImageDraw.Draw(sheet)
    for index, (image, caption) in enumerate(cells):
        row, column = divmod(index, columns)
        x = _MARGIN_PX + column * stride_x
        y = _MARGIN_PX + row * stride_y
        thumbnail = Image.fromarray(to_uint8(image))
        thumbnail.thumbnail((width, height))
        # Paint over the previous cell's caption where it extends into this cell.
        draw.rectangle((x - _MARGIN_PX, y, sheet.width, y + stride_y), "white")
        sheet.paste(thumbnail, (x, y))
        draw.text((x, y + height + 8), caption, "black", font_size=16)
    return np.asarray(sheet)
