"""Detection of fades and letterbox bars, which must stay black in the stylized video."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.ops.resize import resize
from vidstyle.types import FloatArray, Frame, ImageUint8, Region

_MAX_BLACK_LEVEL = 24
_MIN_FADE_BRIGHTNESS = 0.05
"""Lower limit of `fade_brightness`."""
_MAX_FADE_BRIGHTNESS = 0.85
"""Relative brightness below which a frame is certainly in a fade."""
_MIN_UNFADED_BRIGHTNESS = 0.95
"""Relative brightness above which a frame is not in a fade."""
_FADE_BLOCKS = 8, 8
_FADE_QUANTILE = 0.9
_BAR_QUANTILE = 0.75
"""Fraction of the frames that must have a bar."""
_MIN_LIT_FRACTION = 0.5
"""Non-black fraction above which a line shows the scene, rather than a subtitle or stars."""
_MIN_ACTIVE_PX = 16
_BLEED_PX = 2
"""Lines of a bar into which compression can bleed."""
STABLE_BAR_FRAMES = 32
"""Number of frames over which bars must not move."""
_BORDER_FRACTION = 0.1
"""Width of the border through which objects leave the view, relative to the frame."""


class Highlights(NamedTuple):
    """Tells a fade from bright objects that leave a black ground, such as rolling credits.

    A fade dims the brightest pixel of the frame and that of its interior at once. What moves away
    leaves first one, then the other, and crosses the edge of the frame.
    """

    peaks: FloatArray
    """The levels of these two pixels in the latest frame, and of the brightest on its edge."""
    gain: float = 1.0
    """By how much they have faded since the reference frame."""

    @classmethod
    def measure(cls, image: ImageUint8) -> Highlights:
        """Returns the highlights of a frame, (H, W, 3), at full brightness."""
        top, left = (int(_BORDER_FRACTION * side) for side in image.shape[:2])
        interior = image[top : -top - 1, left : -left - 1]
        edge = max(image[[0, -1]].max(), image[:, [0, -1]].max())
        return cls(np.array([image.max(), interior.max(), edge], np.float32).clip(_MAX_BLACK_LEVEL))

    def follow(self, image: ImageUint8) -> Highlights:
        """Returns the highlights after a frame."""
        peaks = self.measure(image).peaks
        step, interior_step, _ = (peaks / self.peaks).tolist()
        peak, _, edge = self.peaks
        if edge > peak / 2:
            step = max(step, interior_step)
        return Highlights(peaks, min(step * self.gain, 1.0))


def has_black_ground(image: ImageUint8) -> bool:
    """Returns whether a frame, (H, W, 3), is mostly black, but not dark throughout."""
    return bool(np.median(image) < _MAX_BLACK_LEVEL and image.max() > 2 * _MAX_BLACK_LEVEL)


def style_opacity(frame: Frame) -> float:
    """Returns 0 for a black frame, which stays as it is, and rises to 1 at twice that level."""
    levels = _MAX_BLACK_LEVEL, 2 * _MAX_BLACK_LEVEL
    return 1.0 if frame.is_still else float(np.interp(frame.rgb.max(), levels, (0, 1)))


def fade_brightness(
    frame: FloatArray, reference: FloatArray, highlights: Highlights | None
) -> float:
    """Estimates the gain of a fade, which is 1 for a frame that is not faded.

    A fade darkens every region, unlike a dark object or a local change of lighting. The estimate
    is therefore the 90th percentile of the brightness ratios of 8 × 8 blocks.

    Args:
        frame: (H, W, 3) in [0, 1].
        reference: a frame of the same shot at full brightness.
        highlights: given if the shot has a black ground, which cannot darken.
    """
    blocks = _block_brightness(reference)
    is_lit = blocks > _MAX_BLACK_LEVEL / 255 * blocks.max()  # elsewhere, the ratio is noise
    ratio = float(np.quantile(_block_brightness(frame)[is_lit] / blocks[is_lit], _FADE_QUANTILE))
    if highlights is not None:
        ratio = max(ratio, highlights.gain)
    ratios = _MIN_FADE_BRIGHTNESS, _MAX_FADE_BRIGHTNESS, _MIN_UNFADED_BRIGHTNESS
    gains = _MIN_FADE_BRIGHTNESS, _MAX_FADE_BRIGHTNESS, 1
    return float(np.interp(ratio, ratios, gains))


def find_active_area(images: Iterable[ImageUint8]) -> Region:
    """Returns the part of frames, (H, W, 3), between the bars that most of them have."""
    rows, columns = (
        np.quantile(lines, _BAR_QUANTILE, axis=0)
        for lines in zip(*map(_lit_fractions, images), strict=True)
    )
    return _active_lines(rows), _active_lines(columns)


def do_bars_move(frames: Iterable[Frame]) -> bool:
    """Returns whether bars take more thicknesses than compression explains, as in a zoom."""
    areas = (map(_active_lines, _lit_fractions(frame.rgb)) for frame in frames)
    thicknesses = ({lines.start for lines in axis} - {0} for axis in zip(*areas, strict=True))
    return max(map(len, thicknesses)) > _BLEED_PX + 1


def fills_bars(image: ImageUint8, area: Region) -> bool:
    """Returns whether the scene of a frame, (H, W, 3), reaches beyond an active area."""
    for lit, lines in zip(_lit_fractions(image), area, strict=True):
        lit[max(lines.start - _BLEED_PX, 0) : lines.stop + _BLEED_PX] = 0
        if lit.max() > _MIN_LIT_FRACTION:
            return True
    return False


def _lit_fractions(image: ImageUint8) -> tuple[FloatArray, FloatArray]:
    """Returns the non-black fraction of each row, and of each column."""
    is_black = cv2.inRange(image, np.zeros(3), _MAX_BLACK_LEVEL * np.ones(3))
    rows, columns = (cv2.reduce(is_black, axis, cv2.REDUCE_AVG).ravel() for axis in (1, 0))
    return 1 - rows / np.float32(255), 1 - columns / np.float32(255)


def _block_brightness(frame: FloatArray) -> FloatArray:
    """Returns the mean brightness of the blocks of an 8 × 8 grid. It is above 0."""
    return np.asarray(resize(frame, _FADE_BLOCKS, "area").mean(axis=2).clip(0) + 1e-6)


def _active_lines(lit_fractions: FloatArray) -> slice:
    """Returns the rows or columns between two bars, given their non-black fractions.

    The bars must be equally thick. One of them may contain subtitles.
    """
    # Pair each line with its mirror image on the opposite side.
    both_lit = np.minimum(lit_fractions, lit_fractions[::-1])
    either_lit = np.maximum(lit_fractions, lit_fractions[::-1])
    thickness = int(np.argmax(either_lit > _MIN_LIT_FRACTION))
    inside = thickness - _BLEED_PX
    is_thin = len(lit_fractions) < 2 * thickness + _MIN_ACTIVE_PX
    is_gradual = either_lit[max(inside - 1, 0)] > _MIN_LIT_FRACTION / 2  # as a dark sky is
    if is_thin or is_gradual or inside <= 0 or both_lit[:inside].any():
        thickness = 0
    return slice(thickness, len(lit_fractions) - thickness)
