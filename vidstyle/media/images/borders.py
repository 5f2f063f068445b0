"""Crops the margin of a scan, or the rest of a screenshot, off a style image.

The stylization would reproduce such a border as blank regions.
"""

import cv2
import numpy as np

from vidstyle.ops.filters import gaussian_blur, list_edges
from vidstyle.ops.resize import size_of
from vidstyle.types import ImageArray, Region

_BORDER_TOLERANCE_GREY_LEVELS = 12
"""Largest difference from a border's colour, in 8-bit grey levels, that counts as that colour."""
_MAX_NESTED_BORDERS = 2
"""Number of borders around one another that are cropped, such as toolbars around a white page."""
_MIN_DETAIL_GREY_LEVELS = 3
"""Difference of neighbouring pixels, in 8-bit grey levels, above which they count as detail."""
_MIN_DETAIL_FRACTION = 0.15
"""Fraction of the pixels with detail below which an artwork consists of flat shapes."""
_GRAIN_SIGMA_PX = 1.5
"""Standard deviation, in pixels, of the blur that removes the grain of a colour field."""
_MAX_GRAIN_GREY_LEVELS = 30
"""Largest standard deviation of grain, in 8-bit grey levels. Stippling has more contrast."""
_MAX_PERIOD_PX = 8
"""Longest period of fine hatching, in pixels. Coarser hatching survives the blur against grain."""
_MIN_BORDER_FRACTION = 0.02
"""Smallest fraction of an image's area that is worth cropping."""
_MIN_ARTWORK_FRACTION = 0.15
"""Smallest fraction of an image's area that the artwork inside a border covers."""
_MIN_ARTWORK_SIDE_PX = 32
"""Smallest side of the artwork inside a border, in pixels."""
_INSET_FRACTION = 0.015
"""Fraction of an artwork's shorter side that is cropped too, for skew and JPEG ringing."""
_MIN_EDGE_COVERAGE = 0.8
"""Fraction of each of an artwork's four edges that must differ from the border's colour."""
_MAX_CAPTION_FRACTION = 0.25
"""Largest fraction of a border that captions and buttons may cover."""
_MAX_PAPER_FRACTION = 0.5
"""Largest fraction of an artwork that may have the border's colour. With more, the artwork is a
drawing in a drawn frame, and the border is the drawing's paper."""


def crop_border(style: ImageArray) -> ImageArray:
    """Returns a style image, (H, W, 3) uint8, without its plain border, or else `style` itself.

    A drawing keeps its paper, since a drawing does not end at four straight edges.
    """
    rows, columns = map(range, size_of(style))
    artwork = style
    for _ in range(_MAX_NESTED_BORDERS):
        if region := _find_artwork(artwork):
            artwork, rows, columns = artwork[region], rows[region[0]], columns[region[1]]

    # A plain region on only one side is a sky, and a plain region around flat shapes is painted.
    height, width = size_of(style)
    margins = rows.start, columns.start, height - rows.stop, width - columns.stop
    if np.count_nonzero(margins) < 2:
        return style
    if not _has_detail(artwork) or _is_color_field(artwork):
        return style
    return artwork.copy()


def _has_detail(artwork: ImageArray) -> bool:
    """Returns whether an artwork has more detail than flat shapes have."""
    for image in artwork, artwork[::-1]:  # hatching can be constant along one diagonal
        differences = cv2.absdiff(image[1:, 1:], image[:-1, :-1]).max(axis=2)
        if np.mean(differences > _MIN_DETAIL_GREY_LEVELS) >= _MIN_DETAIL_FRACTION:
            return True
    return False


def _is_color_field(artwork: ImageArray) -> bool:
    """Returns whether an artwork is one flat colour, apart from grain."""
    _, grain = cv2.meanStdDev(artwork)
    _, shading = cv2.meanStdDev(gaussian_blur(artwork, _GRAIN_SIGMA_PX))
    return bool(
        grain.max() < _MAX_GRAIN_GREY_LEVELS
        and shading.max() < _BORDER_TOLERANCE_GREY_LEVELS / 2
        and _measure_periodic_contrast(artwork) < _BORDER_TOLERANCE_GREY_LEVELS
    )


def _measure_periodic_contrast(artwork: ImageArray) -> float:
    """Returns the standard deviation, in 8-bit grey levels, of an artwork's repeating pattern.

    Hatching can have the contrast of grain, but only hatching has peaks in its autocovariance.
    """
    template = artwork[:-_MAX_PERIOD_PX, :-_MAX_PERIOD_PX]
    autocovariance = cv2.matchTemplate(artwork, template, cv2.TM_CCOEFF) / template.size
    autocovariance[:2, :2] = 0  # grain correlates with itself, and with adjacent pixels
    return float(np.sqrt(autocovariance.max()))


def _find_artwork(image: ImageArray) -> Region | None:
    """Returns the region of a rectangular artwork on a plain background, or None."""
    # A border covers at least one side of the image, so the plainest side has the border's colour.
    side = min(list_edges(image), key=lambda pixels: pixels.std(axis=0).max())
    background = np.median(side, axis=0).astype(np.int16)
    differs = np.abs(image - background).max(axis=2) > _BORDER_TOLERANCE_GREY_LEVELS
    if not differs.any():
        return None
    _, _, components, _ = cv2.connectedComponentsWithStats(differs.astype(np.uint8))
    left, top, width, height, area = max(components[1:], key=lambda row: row[cv2.CC_STAT_AREA])
    if area < _MIN_ARTWORK_FRACTION * differs.size or min(width, height) < _MIN_ARTWORK_SIDE_PX:
        return None

    border_area = differs.size - width * height
    caption_area = differs.sum() - differs[top : top + height, left : left + width].sum()
    has_border = border_area >= _MIN_BORDER_FRACTION * differs.size
    is_plain = caption_area < _MAX_CAPTION_FRACTION * border_area

    inset = round(_INSET_FRACTION * min(width, height)) + 2
    region = (
        _inset_span(top, height, inset, len(image)),
        _inset_span(left, width, inset, image.shape[1]),
    )
    inside = differs[region]
    is_rectangle = min(edge.mean() for edge in list_edges(inside)) > _MIN_EDGE_COVERAGE
    is_drawing = 1 - inside.mean() > _MAX_PAPER_FRACTION
    return region if has_border and is_plain and is_rectangle and not is_drawing else None


def _inset_span(start: int, length: int, inset: int, side: int) -> slice:
    """Returns an artwork's rows or columns, less `inset` pixels at each end that has a border."""
    stop = start + length
    return slice(start + inset if start else 0, stop - inset if stop < side else side)
