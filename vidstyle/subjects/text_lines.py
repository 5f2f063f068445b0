"""Finds lines of light or dark text in any script, also if they are tilted.

Thin, sharp shapes are chained into lines by their heights and stroke widths, as in Epshtein, Ofek &
Wexler 2010, "Detecting Text in Natural Scenes with Stroke Width Transform". Each chain is judged as
a whole, since a single shape of Arabic or Chinese need not look like a letter.

An `image` is one channel, (H, W), in which the letters are light: dark text is inverted first.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.ops.filters import grow_mask, shrink_mask
from vidstyle.types import AnyArray, ImageUint8

_HEIGHT_FRACTIONS = 0.006, 0.08
"""Range of a line's height, relative to the frame's longer side. A taller line is a title, which is
legible among strokes."""
_MIN_GREY_LEVELS = 170, 200
"""Lowest 8-bit brightness of the edge and of the middle of a light letter's stroke."""
MIN_STEP_GREY_LEVELS = 80
"""Contrast within two pixels, in 8-bit grey levels, from which a letter's outline is sharp."""
_MAX_DIMMING_GREY_LEVELS = MIN_STEP_GREY_LEVELS / 4
"""Most 8-bit grey levels by which a line may be dimmer than a line of the same lettering."""
_LEVEL_QUANTILE = 0.75
"""Quantile of a line's pixels that gives the line's grey level. The edges of strokes are dimmer."""
MIN_SHARP_FRACTION = 0.9
"""Smallest fraction of a letter's outline that is sharp. Most shadows have a soft side."""
_MAX_SIZE_RATIO = 2
"""Largest ratio of two sizes that count as similar, such as the heights of neighbouring letters."""
MAX_GAP_HEIGHTS = 2
"""Largest gap between two neighbouring letters or words, in letter heights."""
_MAX_OFFSET_HEIGHTS = 0.5
"""Vertical distance of two lines' middles, in line heights, below which they are one line."""
_MIN_HEIGHT_STROKE_WIDTHS = 3
"""Smallest height of a line, in widths of its strokes, as in bold lettering."""
_SLOPES = np.arange(-100, 101) / 200
"""The slopes that are tried for a line, in rows per column: up to 27° either way."""
_MAX_TILTED_HEIGHT_RATIO = 0.8
"""Ratio of a tilted band's height to the horizontal band's, below which a line counts as tilted.
Ascenders and descenders alone suggest a slight tilt, which must not win."""
MIN_OVERLAP_FRACTION = 0.6
"""Fraction of a pixel that a stroke must cover, and of a letter that must lie in the line."""
_MIN_INK_PX = 125
"""Smallest total length of a line's strokes, in pixels. Gaps in foliage line up by chance in fewer
or smaller shapes."""
_MAX_SOLIDITY = 0.85
"""Largest fraction of their convex hulls that a line's letters cover. Lit windows cover more."""
_MIN_PATTERN_CORRELATION = 0.7
"""Correlation of a row with its own continuation from which the row is a pattern, such as window
frames or stars."""
_MAX_SPREAD_GREY_LEVELS = 1.5, 0.1
"""Two limits on the difference between the median and the upper quartile of a line's strokes, in
8-bit grey levels: per height of the line's length, and per pixel of ink beyond `_MIN_INK_PX`.
Letters have one flat colour, unlike foliage or windows, and a short line must show that clearly."""


class TextLine(NamedTuple):
    """The place and the lettering of a line of text. Lengths are in pixels."""

    is_dark: bool
    left: int
    right: int
    row: float
    """The row in which the middle of the line, if extended, meets the first column."""
    slope: float
    """Number of rows by which the line descends per column."""
    height: float
    """Distance from the highest ascender to the lowest descender."""
    stroke_width: float
    level: float
    """The 8-bit grey level of the strokes, inverted if they are dark."""

    def list_rows(self, columns: AnyArray, row_count: int) -> AnyArray:
        """Returns the row of each pixel, (n, len(columns)), of a band twice as tall as the line."""
        offsets = np.arange(-round(self.height), round(self.height) + 1)
        middles = np.rint(self.row + self.slope * columns).astype(int)
        return np.asarray((middles + offsets[:, None]).clip(0, row_count - 1))

    @property
    def length(self) -> int:
        """The number of columns that the line spans."""
        return self.right - self.left

    def is_within(self, other: TextLine) -> bool:
        """Returns whether this line continues another line, or lies on it."""
        gap = max(self.left - other.right, other.left - self.right)
        is_aligned = self._measure_offset(other) < _MAX_OFFSET_HEIGHTS
        return is_aligned and gap < MAX_GAP_HEIGHTS * other.height

    def adjoins(self, other: TextLine) -> bool:
        """Returns whether this line lies right above or below another line, as in one subtitle."""
        overlaps = other.left < self.right and self.left < other.right
        return (
            overlaps
            and self.slope == other.slope
            and _MAX_OFFSET_HEIGHTS < self._measure_offset(other) < MAX_GAP_HEIGHTS
        )

    def is_alike(self, other: TextLine) -> bool:
        """Returns whether this line has about the size, weight and grey level of another line."""
        # A word without ascenders and descenders is half as tall as a line with both.
        is_tall = _MAX_SIZE_RATIO**-2 < self.height / other.height < _MAX_SIZE_RATIO
        is_bold = 1 / _MAX_SIZE_RATIO < self.stroke_width / other.stroke_width < _MAX_SIZE_RATIO
        is_light = self.level > other.level - _MAX_DIMMING_GREY_LEVELS
        return is_tall and is_bold and is_light and self.is_dark == other.is_dark

    def _measure_offset(self, other: TextLine) -> float:
        """Returns the vertical distance of this line's middle from another line, in its heights."""
        column = (self.left + self.right) / 2
        return abs(self.row - other.row + (self.slope - other.slope) * column) / other.height


class _Shape(NamedTuple):
    """A connected set of pixels that may be a letter, a part of a letter, or a joined word."""

    left: int
    top: int
    pixels: ImageUint8
    """1 on the shape and 0 elsewhere, within the shape's bounding box."""
    area: int
    edges: tuple[int, int]
    """Length of the horizontal and of the vertical parts of the outline, in pixels."""

    @property
    def ink(self) -> float:
        """The length of the shape's strokes, in pixels: half of the outline, without its steps."""
        return np.pi / 8 * sum(self.edges)


def find_lines(
    brightness: ImageUint8, known: Sequence[TextLine], searches_all_rows: bool
) -> list[TextLine]:
    """Returns the lines of text in a frame's brightness, (H, W), except for titles.

    Words that are too short to be told from other shapes count if they have the lettering of
    another line, and stand in that line's place or right above or below it.

    Args:
        known: the lines of nearby frames.
        searches_all_rows: whether to search beyond the rows of `known`.
    """
    lines: list[TextLine] = []
    rejected: list[TextLine] = []
    for is_dark in False, True:
        hints = [line for line in known if line.is_dark == is_dark]
        row_count = len(brightness)
        bands = [slice(0, row_count)] if searches_all_rows else _merge_bands(hints, row_count)
        image = ~brightness if is_dark and bands else brightness
        for chain in _chain_shapes([x for rows in bands for x in _find_shapes(image, rows)]):
            line = _fit_line(chain, image, is_dark)
            if _is_text(line, chain, image):
                lines.append(line)
            elif hint := next((x for x in hints if line.is_alike(x) and line.is_within(x)), None):
                lines.append(hint._replace(left=line.left, right=line.right))
            elif len(chain) > 1:
                rejected.append(line)
    lines += [x for x in rejected if any(x.is_alike(line) and x.adjoins(line) for line in lines)]

    titles = _select_titles(lines, known, _HEIGHT_FRACTIONS[1] * max(brightness.shape))

    # A title has short letters too. An outline, a shadow and the gaps between letters form lines.
    def is_hidden(line: TextLine) -> bool:
        longer = [x for x in lines + rejected if x.length > _MAX_SIZE_RATIO * line.length]
        light = [x for x in lines if line.is_dark and _MAX_SIZE_RATIO * x.length >= line.length]
        opposite = [other for other in longer + light if other.is_dark != line.is_dark]
        return any(map(line.is_within, titles + opposite))

    return [line for line in lines if not is_hidden(line)]


def _select_titles(
    lines: Sequence[TextLine], known: Sequence[TextLine], max_height: float
) -> list[TextLine]:
    """Returns the lines that exceed `max_height` pixels, unless they do not in a nearby frame."""
    # A light object that touches a large caption makes it taller for a moment.
    captions = [line for line in known if line.height <= max_height]
    tall = [line for line in lines if line.height > max_height]
    return [x for x in tall if not any(x.is_alike(y) and x.is_within(y) for y in captions)]


def _merge_bands(lines: Sequence[TextLine], row_count: int) -> list[slice]:
    """Returns separate ranges of rows that hold the bands of some lines."""
    is_held = np.zeros(row_count, bool)
    for line in lines:
        rows = line.list_rows(np.array([line.left, line.right]), row_count)
        is_held[rows.min() : rows.max() + 1] = True
    ends = np.flatnonzero(np.diff(is_held, prepend=False, append=False))
    return [slice(*pair) for pair in ends.reshape(-1, 2).tolist()]


def remove_strokes(image: ImageUint8, radius: float) -> AnyArray:
    """Returns an image without the light structures that are thinner than twice `radius` pixels."""
    return grow_mask(shrink_mask(image, round(radius)), round(radius))


def label_shapes(
    mask: ImageUint8, peaks: ImageUint8, image: ImageUint8, min_step: float
) -> tuple[AnyArray, AnyArray, AnyArray]:
    """Labels the connected parts of a mask, (H, W) of 0 and 1, and measures how sharp they are.

    Args:
        peaks: the grey levels, (H, W), from which `image` has to drop beside an outline.
        min_step: the smallest drop that is sharp, in 8-bit grey levels.

    Returns:
        The labels, OpenCV's statistics of each label, and the sharp fraction of each outline.
    """
    count, components, stats, _ = cv2.connectedComponentsWithStats(mask)
    labels = np.asarray(components, np.int32)
    outline = np.flatnonzero(mask > shrink_mask(mask, 1))
    steps = peaks.flat[outline] - shrink_mask(image, 2).flat[outline]
    is_sharp = steps >= min_step
    sharp_px, outline_px = (np.bincount(labels.flat[outline], x, count) for x in (is_sharp, None))
    return labels, stats, sharp_px / outline_px.clip(1)


def _find_shapes(image: ImageUint8, rows: slice) -> Iterator[_Shape]:
    """Yields the light, thin and sharp shapes of a letter's size in some rows of an image."""
    lowest_px, highest_px = np.multiply(_HEIGHT_FRACTIONS, max(image.shape))
    image = image[rows]
    background = remove_strokes(image, highest_px / (2 * _MIN_HEIGHT_STROKE_WIDTHS))
    is_thin = cv2.subtract(image, background) >= MIN_STEP_GREY_LEVELS
    mask = (is_thin & (image >= _MIN_GREY_LEVELS[0])).view(np.uint8)
    labels, stats, sharpness = label_shapes(mask, image, image, MIN_STEP_GREY_LEVELS)
    _, tops, _, heights, _ = stats.T
    is_whole = (tops > 0) & (tops + heights < len(image))
    has_size = (lowest_px <= heights) & (heights <= _MAX_SIZE_RATIO * highest_px)  # titles too
    for label in np.flatnonzero(is_whole & has_size & (sharpness > MIN_SHARP_FRACTION)):
        left, top, width, height, area = stats[label].tolist()
        pixels = (labels[top : top + height, left : left + width] == label).view(np.uint8)
        across, along = (2 * (area - np.count_nonzero(x[1:] & x[:-1])) for x in (pixels, pixels.T))
        yield _Shape(left, top + rows.start, pixels, area, (int(across), int(along)))


def _chain_shapes(shapes: Sequence[_Shape]) -> Iterator[list[_Shape]]:
    """Yields the groups of similar shapes that stand side by side, each from left to right."""
    values = [(x.left, x.top, *x.pixels.shape, x.area / x.ink) for x in shapes]
    lefts, tops, heights, widths, stroke_widths = np.reshape(values, (-1, 5)).T
    rights, bottoms, log_sizes = lefts + widths, tops + heights, np.log([heights, stroke_widths])
    is_free = np.ones(len(shapes), bool)
    while is_free.any():
        chain = [int(is_free.argmax())]
        is_free[chain] = False
        for index in chain:
            gaps = np.maximum(lefts - rights[index], lefts[index] - rights)
            overlaps = np.minimum(bottoms, bottoms[index]) - np.maximum(tops, tops[index])
            ratios = np.exp(abs(log_sizes - log_sizes[:, [index]]).max(axis=0))
            is_linked = is_free & (ratios < _MAX_SIZE_RATIO)
            is_linked &= gaps < MAX_GAP_HEIGHTS * np.maximum(heights, heights[index])
            is_linked &= overlaps > MIN_OVERLAP_FRACTION * np.minimum(heights, heights[index])
            is_free &= ~is_linked
            chain += np.flatnonzero(is_linked).tolist()
        yield sorted((shapes[index] for index in chain), key=lambda shape: shape.left)


def _list_pixels(chain: Sequence[_Shape]) -> tuple[AnyArray, AnyArray]:
    """Returns the rows and the columns of all pixels of some shapes."""
    points = [np.add(np.argwhere(shape.pixels), (shape.top, shape.left)) for shape in chain]
    rows, columns = np.concatenate(points).T
    return rows, columns


def _fit_line(chain: Sequence[_Shape], image: ImageUint8, is_dark: bool) -> TextLine:
    """Returns the narrowest straight line that holds a chain of shapes."""
    rows, columns = _list_pixels(chain)
    stroke_width = len(rows) / sum(shape.ink for shape in chain)
    level = float(np.quantile(image[rows, columns], _LEVEL_QUANTILE))
    return TextLine(is_dark, *fit_band(rows, columns), stroke_width, level)


def fit_band(rows: AnyArray, columns: AnyArray) -> tuple[int, int, float, float, float]:
    """Returns the fields from `TextLine.left` to `height` of a narrow band around some pixels."""
    corners = cv2.convexHull(np.stack([columns, rows], axis=1).astype(np.int32))[:, 0]
    offsets = corners[:, 1] - _SLOPES[:, None] * corners[:, 0]
    heights = np.ptp(offsets, axis=1) + 1
    best = np.argmin(np.where(_SLOPES == 0, _MAX_TILTED_HEIGHT_RATIO * heights, heights))
    row = offsets[best].min() + (heights[best] - 1) / 2
    left, right = int(columns.min()), int(columns.max()) + 1
    return left, right, float(row), float(_SLOPES[best]), float(heights[best])


def _is_text(line: TextLine, chain: Sequence[_Shape], image: ImageUint8) -> bool:
    """Returns whether a chain is long, flat in colour, straight, intricate, and no pattern."""
    length = line.length / line.height
    if length < _MAX_SIZE_RATIO or line.level < _MIN_GREY_LEVELS[1]:
        return False
    evidence = length, sum(shape.ink for shape in chain) - _MIN_INK_PX
    spread = line.level - np.median(image[_list_pixels(chain)])
    if spread > np.multiply(_MAX_SPREAD_GREY_LEVELS, evidence).min():
        return False
    areas = [shape.area for shape in chain]
    height = np.average([len(shape.pixels) for shape in chain], weights=areas)
    horizontal, vertical = np.sum([shape.edges for shape in chain], axis=0)
    # A chain can wander through foliage, or run along the stripes of a railing.
    if line.height > _MAX_SIZE_RATIO * height or horizontal > _MAX_SIZE_RATIO * vertical:
        return False
    if sum(areas) > _MAX_SOLIDITY * sum(map(_measure_hull, chain)):
        return False
    return _measure_repetition(line, image) < _MIN_PATTERN_CORRELATION


def _measure_repetition(line: TextLine, image: ImageUint8) -> float:
    """Returns how well a typical square of a line correlates with the best square after it."""
    columns, side = np.arange(line.left, line.right), round(line.height)
    band = image[line.list_rows(columns, len(image))[side // 2 :][:side], columns]
    band = (band - band.mean(axis=1, keepdims=True)).astype(np.float32)  # text repeats its rows
    correlations = []
    for left in range(0, len(columns) - side - side // 2, side):
        following = band[:, left + side // 2 : left + (MAX_GAP_HEIGHTS + 2) * side]
        square = band[:, left : left + side]
        correlations.append(cv2.matchTemplate(following, square, cv2.TM_CCOEFF_NORMED).max())
    return float(np.median(correlations))


def _measure_hull(shape: _Shape) -> int:
    """Returns the area of a shape's convex hull, in pixels."""
    hull = cv2.convexHull(cv2.findNonZero(shape.pixels))
    return cv2.countNonZero(cv2.fillConvexPoly(shape.pixels.copy(), hull, 1))
