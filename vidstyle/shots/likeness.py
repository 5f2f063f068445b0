"""Measures how much two frames differ, for the detection of cuts.

All detail gets the same contrast, so that no strong edge outvotes the rest, and lighting has no
effect. What rests in both frames, such as a banner or the edge of a bar, counts little.
"""

from typing import Any, NamedTuple

import cv2
import numpy as np

from vidstyle.ops.filters import gaussian_blur
from vidstyle.ops.resize import Interpolation, resize, size_of
from vidstyle.types import FloatArray, ImageUint8, Size

MAX_BLANK_STD = 1.0
"""Standard deviation, in 8-bit grey levels, below which a frame is blank, as in a fade."""
MAX_NOISE_GREY_LEVELS = 0.5
"""Difference between two thumbnails up to which a pixel, or on average a frame, is unchanged."""
_THUMBNAIL_SIZE = 72, 128
"""(height, width) of the thumbnail of a landscape frame, in pixels."""
_CELL_PX = 4
"""Side, in a thumbnail's pixels, of the cells whose mean colours are compared."""
_DETAIL_SIGMAS_PX = 0.6, 1.5
"""Sigmas of the two Gaussians between which a thumbnail's detail lies."""
_WINDOW_SIGMA_PX = 3
"""Sigma of the Gaussian window in which detail is correlated."""
_MIN_MATCH_CORRELATION, _MIN_REST_CORRELATION = 0.6, 0.9
"""Smallest local correlations of detail that matches after alignment, and of detail at rest."""
_REST_WEIGHT = 0.2
"""Weight of resting detail in the textured area. With 0, a new subtitle would be a cut."""
_NEGLIGIBLE_UNMATCHED = 0.05
"""Unmatched fraction below which no further match is searched for."""
_PRIOR_AREA_PX = 100
"""Matching area that is added to every frame's textured area, so that a few specks are no cut."""
_MAX_UNCHANGED_FRACTION = 0.9
"""Fraction of unchanged pixels above which the background is still there, as on a black stage."""
_MAX_FIGURE_RECOLORING = 0.12
"""Largest ratio of the palette change to the colour change if a figure has only jumped."""
_MIN_CARD_FLATNESS = 0.75
"""Smallest fraction of a card, such as a title on black, that has one grey level. The bars beside
an upright video take 0.68."""
_MIN_COMMON_SMEAR = 0.25
"""Smallest product of two frames' `smear` if both have the motion blur of one fast pan."""
_LUMA_AND_CHROMA = np.array([[0.3, 0.7, -0.3], [0.59, -0.59, -0.59], [0.11, -0.11, 0.89]])
"""Matrix from RGB to Y, R − Y and B − Y."""


class Thumbnail(NamedTuple):
    """A frame as it is compared. All values but `detail` are in 8-bit grey levels."""

    grey: FloatArray
    detail: FloatArray
    """Band-pass filtered `grey`, with a local mean magnitude of about 1 wherever it has texture."""
    colors: FloatArray
    """The mean RGB of each cell."""
    palette: FloatArray
    """The luma and the two chromas of all cells, (N, 3), each sorted by itself."""
    contrast: float
    """The standard deviation of `grey`, without noise."""

    @property
    def cells(self) -> ImageUint8:
        """The grey level of each cell, (C,), as `Frame.cells` holds them."""
        return np.asarray(self.colors.mean(axis=2).round(), np.uint8).ravel()

    @property
    def is_card(self) -> bool:
        """Whether most of the frame has one grey level, as under a title or a drawn figure."""
        is_flat = np.abs(self.grey - np.median(self.grey)) <= 2 * MAX_NOISE_GREY_LEVELS
        return bool(is_flat.mean() > _MIN_CARD_FLATNESS)

    @property
    def smear(self) -> complex:
        """The detail's orientation: its coherence in [0, 1] as magnitude, and twice its angle."""
        gradients = np.diff(self.detail, axis=1)[1:] + 1j * np.diff(self.detail, axis=0)[:, 1:]
        return complex((gradients**2).sum() / ((np.abs(gradients) ** 2).sum() + 1e-3))


def count_cell_rows(size: Size) -> int:
    """Returns the number of rows of `Thumbnail.colors` for a frame of this size."""
    return _choose_size(size)[0] // _CELL_PX


def _choose_size(size: Size) -> Size:
    """Returns the size of the thumbnail of a landscape or an upright frame."""
    return _THUMBNAIL_SIZE if size[0] <= size[1] else _THUMBNAIL_SIZE[::-1]


def make_thumbnail(image: ImageUint8) -> Thumbnail:
    """Returns the thumbnail of an RGB image of any size."""
    height, width = _choose_size(size_of(image))
    mode: Interpolation = "area" if image.shape[0] >= height else "bilinear"
    rgb = np.asarray(resize(image, (height, width), mode), np.float32)
    grey = np.asarray(cv2.cvtColor(rgb, cv2.COLOR_RGB2GRAY), np.float32)
    fine, coarse = (gaussian_blur(grey, sigma) for sigma in _DETAIL_SIGMAS_PX)
    detail = fine - coarse
    detail /= gaussian_blur(np.abs(detail), _DETAIL_SIGMAS_PX[1]) + 0.1 + 0.01 * grey.std()
    colors = resize(rgb, (height // _CELL_PX, width // _CELL_PX), "area")
    palette = np.sort(colors.reshape(-1, 3) @ _LUMA_AND_CHROMA, axis=0)
    contrast = float(gaussian_blur(grey, _WINDOW_SIGMA_PX).std())
    return Thumbnail(grey, detail, colors, palette, contrast)


def measure_unmatched(first: Thumbnail, second: Thumbnail) -> float:
    """Returns the fraction of the textured area that finds no match in the other frame.

    The frame with the lower fraction counts, since a fade only takes texture away.
    """
    earlier, later = first.detail, second.detail
    energies = np.stack([gaussian_blur(detail**2, _WINDOW_SIGMA_PX) for detail in (earlier, later)])
    areas = (4 * energies).clip(0, 1)
    best = _correlate(earlier, later)
    weights = np.where(best < _MIN_REST_CORRELATION, 1, _REST_WEIGHT)
    totals = (weights * areas).sum(axis=(1, 2)) + _PRIOR_AREA_PX

    def measure() -> float:
        return float((areas[:, best < _MIN_MATCH_CORRELATION].sum(axis=1) / totals).min())

    for align in _follow_flow, _follow_pan:
        if measure() > _NEGLIGIBLE_UNMATCHED:
            best = np.maximum(best, _correlate(align(earlier, later), later))
    return measure()


def _follow_flow(earlier: FloatArray, later: FloatArray) -> FloatArray:
    """Aligns an earlier thumbnail's detail with a later thumbnail's detail by optical flow."""
    estimator: Any = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
    estimator.setFinestScale(1)
    images = (cv2.convertScaleAbs(detail, alpha=50, beta=128) for detail in (later, earlier))
    mode = cv2.INTER_LINEAR | cv2.WARP_RELATIVE_MAP
    maps: Any = estimator.calc(*images, None), None
    return np.asarray(cv2.remap(earlier, maps[0], maps[1], mode, borderMode=cv2.BORDER_REPLICATE))


def _follow_pan(earlier: FloatArray, later: FloatArray) -> FloatArray:
    """Aligns an earlier thumbnail's detail by one shift, which reaches further than the flow."""
    (x, y), _ = cv2.phaseCorrelate(earlier, later)
    return np.asarray(cv2.warpAffine(earlier, np.array([[1, 0, x], [0, 1, y]]), later.shape[::-1]))


def measure_color_change(first: Thumbnail, second: Thumbnail) -> float:
    """Returns the mean change of the cells' colours, in 8-bit grey levels."""
    return float(np.abs(first.colors - second.colors).max(axis=2).mean())


def measure_palette_change(first: Thumbnail, second: Thumbnail) -> float:
    """Returns the change of the colours, wherever in the frames they lie, in 8-bit grey levels."""
    return float(np.abs(first.palette - second.palette).mean(axis=0).sum())


def keeps_background(first: Thumbnail, second: Thumbnail) -> bool:
    """Returns whether only a figure changes: a small figure, or a figure that keeps its colours."""
    unchanged = (np.abs(first.grey - second.grey) <= MAX_NOISE_GREY_LEVELS).mean()
    limit = _MAX_FIGURE_RECOLORING * measure_color_change(first, second)
    has_jumped = unchanged > 1 / 2 and measure_palette_change(first, second) < limit
    return bool(has_jumped or unchanged > _MAX_UNCHANGED_FRACTION)


def share_motion_blur(first: Thumbnail, second: Thumbnail) -> bool:
    """Returns whether two frames are smeared the same way, unlike two photos."""
    return (first.smear * second.smear.conjugate()).real > _MIN_COMMON_SMEAR


def _correlate(first: FloatArray, second: FloatArray) -> FloatArray:
    """Returns the local correlation of two planes, which is 1 only where they are equal."""
    energy = gaussian_blur(first**2 + second**2, _WINDOW_SIGMA_PX)
    return 2 * gaussian_blur(first * second, _WINDOW_SIGMA_PX) / (energy + 1e-3)
