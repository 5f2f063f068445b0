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
"""Most distinct colours in a label map (a segmentation image), and the bound on its class numbers.

Grey levels below this value can be class numbers, so a higher value takes more dark masks for
label maps.
"""
_MIN_MASK_WHITE = 0.9
"""Mask value in [0, 1] that some pixel must exceed, or `check_mask` warns of a missing white."""


def _is_label_map(path: Path) -> bool:
    """Returns whether a mask input holds only a few class numbers or palette colours on black.

    Every frame must qualify, since the dark start of a fade alone looks like class numbers. A video
    is never a label map.
    """
    if input_kind(path) == "video":
        return False
    return all(map(_has_only_labels, open_source(path).frames()))


def _has_only_labels(frame: Frame) -> bool:
    """Returns whether a frame has few colours, including black, and greys only as class numbers."""
    counts: Any = Image.fromarray(frame.rgb).getcolors(_MAX_LABELS) or []
    greys = [red for _, (red, green, blue) in counts if red == green == blue]
    if 255 in greys and len(greys) > 2:  # next to class numbers, 255 is the ignore label
        greys.remove(255)
    return 0 in greys and max(greys) < _MAX_LABELS


def _to_mask(frame: Frame, has_labels: bool) -> Mask:
    """Converts a frame of a mask input to a mask, (H, W) in [0, 1].

    The mask is the opacity if the frame has transparency. Otherwise, the mask is 1 at every
    non-black pixel of a label map (`has_labels`), or the brightness of any other image.
    """
    if frame.alpha is not None:
        alpha = np.asarray(frame.alpha / np.iinfo(frame.alpha.dtype).max, np.float32)
        if alpha.min() < 1:
            return alpha
    if has_labels:
        return np.asarray(frame.image.any(axis=2), np.float32)
    return frame.rgb.mean(axis=2, dtype=np.float32) / 255


def read_masks(path: Path) -> Iterator[Mask]:
    """Yields the masks of an image, a video or an image sequence: (H, W) in [0, 1], not resized."""
    has_labels = _is_label_map(path)
    return (_to_mask(frame, has_labels) for frame in open_source(path).frames())


def check_mask(path: Path, frame_size: Size, invert: bool) -> None:
    """Checks that a mask input fits the frames and selects something.

    Logs a warning if no mask has a nearly white pixel, or with `invert` a nearly black pixel.

    Args:
        frame_size: (height, width) of the frames to which the masks will be applied.
        invert: whether the masks will be inverted, so that an all-white mask selects nothing.

    Raises:
        UsageError: a mask has the wrong aspect ratio, or the masks are empty in every frame.
    """
    strongest = 0.0
    for values in read_masks(path):
        check_aspect_ratio(f"--mask: {path}", size_of(values), frame_size)
        strongest = max(strongest, 1 - values.min() if invert else values.max())
        if strongest > _MIN_MASK_WHITE:
            return
    if not strongest:
        color = "white" if invert else "black or transparent"
        raise UsageError(f"--mask: {path} is entirely {color}; mark the region to stylize")
    color = "black" if invert else "white"
    logger.warning(
        "%s has no %s, so it selects nothing fully; paint the region %s", path, color, color
    )


class MaskSequence:
    """Reads masks from an image, a video or an image sequence, synchronised with the input.

    If there are fewer masks than frames, the last mask is repeated.

    Args:
        path: the mask input. White pixels are selected, or opaque pixels if there is transparency.
        run: the settings whose start, end and frame rate apply to the masks as to the input.
        info: the properties of the input that is stylized.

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
        """Returns the mask for a frame of the input, (H, W) in [0, 1], at the frame's size."""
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
