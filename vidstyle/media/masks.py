"""Interpretation of images as masks: by opacity, by brightness or as label maps."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from fractions import Fraction
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from vidstyle.config.settings import RunSettings
from vidstyle.errors import UsageError
from vidstyle.media.images import check_aspect_ratio
from vidstyle.media.source import input_kind, open_matching, open_source
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import Frame, Mask, MediaInfo, Size

logger = logging.getLogger(__name__)

_MAX_LABELS = 32
_MIN_MASK_WHITE = 0.9


def _is_label_map(path: Path) -> bool:
    """Returns whether images hold only a few class numbers or palette colours on black.

    All frames decide together, since the start of a fade looks like class numbers.
    """
    if input_kind(path) == "video":
        return False
    return all(map(_has_only_labels, open_source(path).frames()))


def _has_only_labels(frame: Frame) -> bool:
    counts: Any = Image.fromarray(frame.rgb).getcolors(_MAX_LABELS) or []
    greys = [red for _, (red, green, blue) in counts if red == green == blue]
    if 255 in greys and len(greys) > 2:  # next to class numbers, it is the ignore label
        greys.remove(255)
    return 0 in greys and max(greys) < _MAX_LABELS


def _to_mask(frame: Frame, has_labels: bool) -> Mask:
    """Returns the opacity if there is transparency, else any label but 0, or the brightness."""
    if frame.alpha is not None:
        alpha = np.asarray(frame.alpha / np.iinfo(frame.alpha.dtype).max, np.float32)
        if alpha.min() < 1:
            return alpha
    if has_labels:
        return np.asarray(frame.image.any(axis=2), np.float32)
    return frame.rgb.mean(axis=2, dtype=np.float32) / 255


def read_masks(path: Path) -> Iterator[Mask]:
    """Yields all masks of an image, a video or an image sequence, at their own size."""
    has_labels = _is_label_map(path)
    return (_to_mask(frame, has_labels) for frame in open_source(path).frames())


def check_mask(path: Path, frame_size: Size, invert: bool) -> None:
    """Raises UsageError if a mask has the wrong aspect ratio or is empty in every frame."""
    darkest, brightest = 1.0, 0.0
    for values in read_masks(path):
        check_aspect_ratio(f"--mask: {path}", size_of(values), frame_size)
        darkest, brightest = min(darkest, values.min()), max(brightest, values.max())
        is_empty = darkest == 1 if invert else brightest == 0
        if brightest > _MIN_MASK_WHITE and not is_empty:
            return
    if is_empty:
        color = "white" if invert else "black or transparent"
        raise UsageError(f"--mask: {path} is entirely {color}; mark the region to stylize")
    logger.warning("%s has no white, so it selects nothing fully; paint the region white", path)


class MaskSequence:
    """Reads masks from an image, a video or an image sequence, synchronised with the input.

    If there are fewer masks than frames, the last one is repeated.

    Args:
        path: white, or opaque in an image with transparency, selects a pixel.
        run: its start, end and frame rate select the same range as they do of the input.
        info: properties of the input.

    Raises:
        UsageError: the path does not exist or has an unsupported format.
        MediaError: the masks cannot be read.
    """

    def __init__(self, path: Path, run: RunSettings, info: MediaInfo) -> None:
        reference = info
        if run.fps and info.kind == "video" and input_kind(path) == "frames":
            # An image sequence has a mask for every input frame, including those run.fps drops.
            reference = open_source(info.path, run.model_copy(update={"fps": None})).info
        self._masks_per_frame = reference.rate / info.rate
        selection = RunSettings(start=run.start, end=run.end, fps=run.fps)
        self._source = open_matching(path, selection, reference)
        self._has_labels = _is_label_map(path)
        self._size = info.size
        num_masks = self._source.info.frames
        if 1 < num_masks < reference.frames - 1:
            logger.warning(
                "--mask: %s has only %d frames, but the input has %d; repeating the last mask",
                path,
                num_masks,
                reference.frames,
            )
        self._frames = self._source.frames()
        self._cached_index = -1
        self._cached_mask: Mask

    def at(self, frame: Frame) -> Mask:
        """Returns the mask for a frame, at the frame's size."""
        tolerance = min(self._masks_per_frame, Fraction(1)) / 4  # same rounding as run.fps
        last_index = self._source.info.frames - 1
        mask_index = min(int(frame.index * self._masks_per_frame + tolerance), last_index)
        if mask_index == self._cached_index:
            return self._cached_mask
        if mask_index != self._cached_index + 1:
            self._frames = self._source.frames(mask_index)
        self._cached_mask = resize(_to_mask(next(self._frames), self._has_labels), self._size)
        self._cached_index = mask_index
        return self._cached_mask
