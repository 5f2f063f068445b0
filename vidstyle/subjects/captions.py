"""Finds bold captions: rows of white, yellow or black letters with sharp outlines.

Letters are connected components, which are grouped into lines by their heights and positions, as in
Epshtein, Ofek & Wexler 2010, "Detecting Text in Natural Scenes with Stroke Width Transform".
"""

from __future__ import annotations

from collections.abc import Iterable

import cv2
import numpy as np
import torch

from vidstyle.ops.filters import grow_mask, max_channel, shrink_mask
from vidstyle.ops.resize import fit_size, resize, shrink, size_of
from vidstyle.types import AnyArray, BoolMask, ImageUint8, Mask

_COLOR_RANGES = {
    "white": ((215, 215, 215), (255, 255, 255)),
    "yellow": ((200, 170, 0), (255, 255, 110)),
    "black": ((0, 0, 0), (50, 50, 50)),
}
"""Name of a caption's colour → the lowest and the highest RGB values of that colour, in 8 bits."""
_MAX_SIDE_PX = 1920
"""Longer side, in pixels, above which a frame is shrunk to find captions."""
_LETTER_HEIGHT_FRACTIONS = 0.006, 0.07
"""Range of a letter's height, relative to the frame's longer side. A line with a taller letter is a
title, which is legible among strokes."""
_MIN_STEP_GREY_LEVELS = 80
"""Contrast within 5 × 5 pixels, in 8-bit grey levels, from which an outline is sharp."""
_MIN_SHARP_FRACTION = 0.9
"""Smallest fraction of a letter's outline that is sharp. Most shadows have a soft side."""
_MIN_FILL_FRACTION = 0.35
"""Smallest fraction of its bounding box that a bold letter covers. Twigs cover less."""
_MIN_CONVEX_SOLIDITY = 0.87
"""Solidity (area over the convex hull's area) above which a shape is convex, such as an I or a dot.
A row with fewer than two concave shapes is a pattern, such as a grille or polka dots."""
_MAX_SIZE_RATIO = 1.6
"""Largest ratio of the heights, and of the stroke widths, of two letters in a line."""
_MAX_MISALIGNMENT_HEIGHTS = 0.08
"""Largest offset between the tops or the bottoms of two letters in a line, in letter heights."""
_MAX_GAP_HEIGHTS = 2.5
"""Largest horizontal gap between a letter and its neighbours in a line, in letter heights."""
_MIN_LETTERS = 4
"""Fewest letters, among a letter and its neighbours, that make a line. Gaps in foliage often line
up in twos and threes."""
_MIN_LINE_WIDTH_PX = 28
"""Smallest sum of the widths of a line's letters, in pixels. A few narrower shapes, such as the
gaps between roof tiles, are too coarse to be told from letters."""
_ROW_MARGIN_FRACTION = 0.02
"""Margin above and below a caption in `find_caption_rows`, relative to the frame's height."""
_FILL_SIDE_CELLS = 96
"""Number of cells along the longer side, whose mean colours fill erased captions."""
_RIM_PX = 3
"""Width of the rim around a letter that the mask includes, in pixels."""


def find_captions(frame: ImageUint8, rows: BoolMask | None = None) -> Mask:
    """Returns a mask, (H, W) in [0, 1], of the captions in a frame, with a rim around each letter.

    Args:
        frame: an unstylized RGB image, (H, W, 3).
        rows: a result of `find_caption_rows`, to which the search is limited to save time.
    """
    small = shrink(frame, _MAX_SIDE_PX, min_side=1)
    height, width = size_of(small)
    searched = np.s_[:] if rows is None else rows[np.arange(height) * len(rows) // height]
    pixels = small[searched]
    steps = max_channel(cv2.morphologyEx(pixels, cv2.MORPH_GRADIENT, np.ones((5, 5))))
    letters = np.zeros(size_of(pixels), bool)
    for lowest, highest in _COLOR_RANGES.values():
        letters |= _select_letters(cv2.inRange(pixels, lowest, highest), steps, max(height, width))
    mask = np.zeros((height, width), np.float32)
    mask[searched] = cv2.blur(grow_mask(letters.astype(np.float32), _RIM_PX), (3, 3))
    return resize(mask, size_of(frame), "bilinear")


def find_caption_rows(frames: Iterable[ImageUint8]) -> BoolMask:
    """Returns the rows, (H,), on or beside a caption in any of these frames, each (H, W, 3)."""
    peaks = np.max([find_captions(frame).max(axis=1) for frame in frames], axis=0)
    return np.asarray(grow_mask(peaks[:, None], round(_ROW_MARGIN_FRACTION * len(peaks)))[:, 0] > 0)


def erase_captions(frame: torch.Tensor, captions: torch.Tensor) -> torch.Tensor:
    """Fills a mask of captions, (1, 1, H, W), with the nearby colours of a frame, (1, 3, H, W).

    Strokes would otherwise smudge the colour of the letters over the background.
    """
    if not captions.any():
        return frame
    cells = fit_size(size_of(frame), _FILL_SIDE_CELLS, min_side=1)
    known = (1 - captions).clamp_min(1e-3)
    colors = resize(known * frame, cells, "bilinear") / resize(known, cells, "bilinear")
    return torch.lerp(frame, resize(colors, size_of(frame), "bilinear"), captions)


def _select_letters(shapes: AnyArray, steps: AnyArray, side_px: int) -> BoolMask:
    """Returns the connected parts of a binary image, (h, w) uint8, that belong to a line of text.

    Args:
        steps: the contrast around each pixel, (h, w) in 8-bit grey levels.
        side_px: the longer side of the frame from which the image is cut.
    """
    count, components, stats, _ = cv2.connectedComponentsWithStats(shapes)
    labels = np.asarray(components, np.int32)
    is_outline = shapes > shrink_mask(shapes, 1)
    outline_px = np.bincount(labels[is_outline], minlength=count).clip(1)
    is_step = steps[is_outline] >= _MIN_STEP_GREY_LEVELS
    sharp_fractions = np.bincount(labels[is_outline], is_step, count) / outline_px
    _, _, widths, heights, areas = stats.T
    lowest_px, highest_px = np.multiply(_LETTER_HEIGHT_FRACTIONS, side_px)
    is_mark = (sharp_fractions > 0.5) & (heights <= highest_px)
    is_letter = (sharp_fractions > _MIN_SHARP_FRACTION) & (heights >= lowest_px)
    is_letter &= heights <= _MAX_SIZE_RATIO * highest_px  # taller letters reveal a title
    is_letter &= areas > _MIN_FILL_FRACTION * widths * heights

    boxes, stroke_widths = stats[is_letter, :4], (2 * areas / outline_px)[is_letter]
    letters = np.flatnonzero(is_letter).tolist()
    solidities = [_measure_solidity(labels, letter, stats[letter, :4]) for letter in letters]
    is_aligned = _find_aligned(boxes, stroke_widths, np.greater(solidities, _MIN_CONVEX_SOLIDITY))

    # A line also includes dots, punctuation, and letters that match none of their neighbours.
    is_in_line = np.zeros(count, bool)
    for left, top, width, height in _drop_titles(boxes[is_aligned], highest_px):
        reach_px = round(_MAX_GAP_HEIGHTS * height)
        columns = slice(max(left - reach_px, 0), left + width + reach_px)
        is_in_line[labels[max(top - height // 3, 0) : top + height, columns]] = True
    return np.asarray((is_mark & is_in_line)[labels])


def _drop_titles(boxes: AnyArray, max_height_px: float) -> AnyArray:
    """Returns the boxes, (M, 4), of the letters that do not stand in a row with a title's letter.

    A title whose short letters alone were copied would be half painted and half filmed.

    Args:
        boxes: the left, top, width and height of each letter, (N, 4) in pixels.
        max_height_px: the height above which a letter belongs to a title.
    """
    _, tops, _, heights = boxes.T
    middles, is_tall = tops + heights / 2, heights > max_height_px
    is_beside_tall = abs(middles[:, None] - middles[is_tall]) < heights[is_tall] / 2
    # Squared, since a letter can join a title through a neighbour of medium size.
    is_similar = _MAX_SIZE_RATIO**2 * heights[:, None] > heights[is_tall]
    return np.asarray(boxes[~(is_beside_tall & is_similar).any(axis=1)])


def _measure_solidity(labels: AnyArray, label: int, box: AnyArray) -> float:
    """Returns the fraction of its convex hull that a connected component covers, in (0, 1].

    Args:
        labels: the component of each pixel, (h, w).
        box: the left, top, width and height of the component `label`, in pixels.
    """
    left, top, width, height = box
    shape = (labels[top : top + height, left : left + width] == label).astype(np.uint8)
    hull = cv2.fillConvexPoly(shape.copy(), cv2.convexHull(cv2.findNonZero(shape)), 1)
    return float(shape.sum() / hull.sum())


def _find_aligned(boxes: AnyArray, stroke_widths: AnyArray, is_convex: BoolMask) -> BoolMask:
    """Returns whether each of N letters, (N,), stands in a line with similar letters.

    Args:
        boxes: the left, top, width and height of each letter, (N, 4) in pixels.
        stroke_widths: the width of each letter's strokes, (N,) in pixels.
        is_convex: whether each letter is a convex shape, (N,).
    """
    lefts, tops, widths, heights = boxes.T
    rights, bottoms = lefts + widths, tops + heights
    log_sizes = np.log([heights, stroke_widths])
    is_aligned = np.zeros(len(boxes), bool)
    for index, height in enumerate(heights):
        gaps = np.maximum(lefts - rights[index], lefts[index] - rights)
        offsets = np.minimum(abs(tops - tops[index]), abs(bottoms - bottoms[index]))
        ratios = np.exp(abs(log_sizes - log_sizes[:, index, None]).max(axis=0))
        is_in_line = (offsets <= _MAX_MISALIGNMENT_HEIGHTS * height) & (ratios < _MAX_SIZE_RATIO)
        if widths[is_in_line].sum() < _MIN_LINE_WIDTH_PX:
            continue
        is_neighbor = is_in_line & (gaps < _MAX_GAP_HEIGHTS * height)
        concave_count = (is_neighbor & ~is_convex).sum()
        if is_neighbor.sum() >= _MIN_LETTERS and concave_count >= _MIN_LETTERS / 2:
            is_aligned |= is_neighbor
    return is_aligned
