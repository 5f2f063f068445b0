"""Masks the captions of a frame, which are kept as filmed, and follows them through a shot.

Known limits:

- Only opaque white, yellow or black text counts, with its highlighted words. Titles do not.
- Lines over a busy pattern, lone short words, and words of under eight frames can be missed.
- Letters without an outline drop out against a background that is as light.
- A sign counts as a caption, and thin, bright details between letters can be copied too.
"""

from collections.abc import Sequence
from typing import NamedTuple

import cv2
import numpy as np
import torch

from vidstyle.ops.filters import grow_mask, max_channel
from vidstyle.ops.resize import fit_size, resize, shrink, size_of
from vidstyle.subjects.text_lines import TextLine, find_lines
from vidstyle.subjects.text_tracing import trace_strokes
from vidstyle.types import ImageUint8

SEARCH_INTERVAL_FRAMES = 8
"""Distance between the frames of a shot that are searched whole. The other frames are searched only
where the two searches ahead and the four searches behind have found a line."""
_MAX_SIDE_PX = 1920
"""Longer side, in pixels, above which a frame is shrunk to find captions."""
_FILL_SIDE_CELLS = 96
"""Number of cells along the longer side, whose mean colours fill erased captions."""
_RIM_PX = 3
"""Width of the rim around a letter that the mask includes, in pixels."""


class CaptionHistory(NamedTuple):
    """The lines of text in the searched frames around a shot's current frame."""

    searches: tuple[tuple[TextLine, ...], ...] = ()
    """The result of each of the latest searches, oldest first."""
    next_position: int = 0
    """Position in the shot from which the next frame is searched."""

    @property
    def lines(self) -> list[TextLine]:
        """All lines that `searches` have found."""
        return [line for lines in self.searches for line in lines]

    def follow(self, position: int, frame: ImageUint8) -> CaptionHistory:
        """Returns the history with a search of the frame, (H, W, 3), at a position in the shot."""
        brightness = _measure_brightness(shrink(frame, _MAX_SIDE_PX, min_side=1))
        lines = tuple(find_lines(brightness, self.lines, searches_all_rows=True))
        return CaptionHistory((*self.searches[-5:], lines), position + SEARCH_INTERVAL_FRAMES)


def find_captions(frame: ImageUint8, known: Sequence[TextLine]) -> ImageUint8:
    """Returns an 8-bit mask, (h, w), of the letters of a frame's captions, with a rim around each.

    Args:
        frame: an unstylized RGB image, (H, W, 3). The mask of a large frame is smaller.
        known: the `CaptionHistory.lines` at this frame.
    """
    small = shrink(frame, _MAX_SIDE_PX, min_side=1)
    brightness = _measure_brightness(small)
    chroma = max_channel(small) - ~max_channel(~small)
    mask = np.zeros_like(brightness)
    for line in find_lines(brightness, known, searches_all_rows=False):
        mask[trace_strokes(brightness, line)] = 255
        # A highlighted word, in red or green, is about as saturated as the others are bright.
        mask[trace_strokes(chroma, line._replace(is_dark=False, level=0.8 * line.level))] = 255
    return np.asarray(cv2.blur(grow_mask(mask, _RIM_PX), (3, 3)), np.uint8)


def erase_captions(frame: torch.Tensor, captions: torch.Tensor | None) -> torch.Tensor:
    """Fills a mask of captions, (1, 1, H, W), with the nearby colours of a frame, (1, 3, H, W).

    Strokes would otherwise smudge the colour of the letters over the background.
    """
    if captions is None:
        return frame
    cells = fit_size(size_of(frame), _FILL_SIDE_CELLS, min_side=1)
    known = (1 - captions).clamp_min(1e-3)
    colors = resize(known * frame, cells, "bilinear") / resize(known, cells, "bilinear")
    return torch.lerp(frame, resize(colors, size_of(frame), "bilinear"), captions)


def _measure_brightness(frame: ImageUint8) -> ImageUint8:
    """Returns the mean of red and green, (H, W), in which yellow is as bright as white."""
    red, green, _ = cv2.split(frame)
    return np.asarray(cv2.addWeighted(red, 0.5, green, 0.5, 0), np.uint8)
