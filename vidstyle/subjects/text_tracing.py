"""Traces the strokes of a line that `text_lines` has found, including its faint letters."""

import cv2
import numpy as np

from vidstyle.ops.filters import grow_mask
from vidstyle.subjects.text_lines import (
    MAX_GAP_HEIGHTS,
    MIN_OVERLAP_FRACTION,
    MIN_SHARP_FRACTION,
    MIN_STEP_GREY_LEVELS,
    TextLine,
    fit_band,
    label_shapes,
    remove_strokes,
)
from vidstyle.types import AnyArray, BoolMask, ImageUint8

_MIN_FAINT_STEP_GREY_LEVELS = MIN_STEP_GREY_LEVELS / 2
"""Contrast, in 8-bit grey levels, that is enough in a line that other letters have revealed."""
_FULL_TOLERANCE_GREY_LEVELS = MIN_STEP_GREY_LEVELS / 6
"""Distance below the line's level, in 8-bit grey levels, within which a stroke fills a pixel."""
_MIN_FULL_FRACTION = 1 / 7
"""Smallest fraction of a letter's pixels that its strokes fill. A thin stroke is nearly all edge,
and has the line's own level in only a few pixels."""
_MIN_LETTER_FRACTION = 0.5
"""Smallest height or width of a shape that extends a line, relative to half the line's height."""
_MIN_INNER_SHARP_FRACTION = MIN_SHARP_FRACTION**2
"""Smallest sharp fraction of the outline of a letter within the line, where a letter may touch
something of its own colour."""


def trace_strokes(channel: ImageUint8, line: TextLine) -> tuple[AnyArray, AnyArray]:
    """Returns the rows and columns of all strokes of a line, in one channel of a frame, (H, W).

    The line goes on as far as shapes of its lettering follow. Dots, accents and letters with little
    contrast belong to the line. Wider, softer or crossing shapes do not.
    """
    rows, columns = _trace_band(channel, line)
    if len(rows) and np.ptp(columns) > line.length + line.height:
        # The few letters that have revealed the line may not show its direction.
        left, right, row, slope, _ = fit_band(rows, columns)
        return _trace_band(channel, line._replace(left=left, right=right, row=row, slope=slope))
    return rows, columns


def _trace_band(channel: ImageUint8, line: TextLine) -> tuple[AnyArray, AnyArray]:
    """Returns the result of `trace_strokes` within the straight band of a line."""
    columns = np.arange(channel.shape[1])
    rows = line.list_rows(columns, len(channel))
    band = ~channel[rows, columns] if line.is_dark else channel[rows, columns]
    mask = _find_strokes(band, line).view(np.uint8)
    labels, stats, sharpness = label_shapes(
        mask, grow_mask(band, 1), band, _MIN_FAINT_STEP_GREY_LEVELS
    )
    lefts, tops, widths, heights, areas = stats.T
    rights, quarter = lefts + widths, len(band) // 4
    core_areas = np.bincount(labels[quarter:-quarter].ravel(), minlength=len(stats))
    is_central = core_areas > MIN_OVERLAP_FRACTION * areas
    is_full = band > line.level - _FULL_TOLERANCE_GREY_LEVELS
    is_opaque = np.bincount(labels[is_full], minlength=len(stats)) > _MIN_FULL_FRACTION * areas
    is_sharp = is_opaque & (sharpness > MIN_SHARP_FRACTION)
    is_large = np.maximum(heights, widths) > _MIN_LETTER_FRACTION * quarter
    is_letter = is_sharp & is_central & is_large

    left, right, gap = line.left, line.right, MAX_GAP_HEIGHTS * line.height
    while True:
        is_near = is_letter & (lefts < right + gap) & (rights > left - gap)
        ends = lefts[is_near].min(initial=left), rights[is_near].max(initial=right)
        if ends == (left, right):
            break
        left, right = ends
    is_member = is_opaque & is_central & (sharpness > _MIN_INNER_SHARP_FRACTION)
    is_member &= (lefts < right + quarter) & (rights > left - quarter)
    is_beside = cv2.dilate(is_member[labels].view(np.uint8), np.ones((quarter | 1, 3))) > 0
    is_accent = is_sharp & np.isin(range(len(stats)), labels[is_beside])
    is_accent &= (tops > 0) & (tops + heights < len(band))
    is_kept = (is_member | is_accent)[labels]
    return rows[is_kept], np.nonzero(is_kept)[1]


def _find_strokes(image: ImageUint8, line: TextLine) -> BoolMask:
    """Returns the pixels of an image that have the grey level and the width of a line's strokes."""
    background = remove_strokes(image, line.stroke_width + 1).astype(np.float32)
    contrast = np.maximum(line.level - background, _MIN_FAINT_STEP_GREY_LEVELS)
    is_covered = image - background > MIN_OVERLAP_FRACTION * contrast
    return np.asarray(is_covered & (image > line.level - MIN_STEP_GREY_LEVELS))
