"""Interpretation of images as masks: by opacity, by brightness or as label maps."""

import logging
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import Source, open_source
from vidstyle.media.images.files import check_aspect_ratio
from vidstyle.media.user_inputs.pairing import pair_masks
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import Frame, Mask, Size, to_float

logger = logging.getLogger(__name__)

_MAX_LABELS = 32
"""Most distinct colours in a label map (a segmentation image), and the bound on its class numbers.

Grey levels below this value can be class numbers, so a higher value takes more dark masks for
label maps.
"""
_MAX_SKIPPED_MASKS = 8
"""Largest step forward in a mask video, in frames, for which decoding is faster than seeking."""
_MIN_MASK_WHITE = 0.9
"""Mask value in [0, 1] that some pixel must exceed, or `check_mask` warns of a missing white."""


def _is_label_map(masks: Source) -> bool:
    """Returns whether a mask input holds only a few class numbers or palette colours on black.

    Every frame must qualify, since the dark start of a fade alone looks like class numbers. A video
    is never a label map.
    """
    return masks.info.kind != "video" and all(map(_has_only_labels, masks.frames()))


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
        alpha = to_float(frame.alpha)
        if alpha.min() < 1:
            return alpha
    if has_labels:
        return np.asarray(frame.image.any(axis=2), np.float32)
    return frame.rgb.mean(axis=2, dtype=np.float32) / 255


def read_masks(path: Path) -> Iterator[Mask]:
    """Yields the masks of an image, a video or an image sequence: (H, W) in [0, 1], not resized."""
    masks = open_source(path)
    has_labels = _is_label_map(masks)
    return (_to_mask(frame, has_labels) for frame in masks.frames())


def check_mask(path: Path, frame_size: Size, invert: bool) -> None:
    """Checks that a mask input fits frames of this (height, width), and selects something.

    Logs a warning if no mask has a nearly white pixel, or with `invert` a nearly black pixel.

    Raises:
        UsageError: a mask has the wrong aspect ratio, or the masks are empty in every frame.
    """
    strongest = 0.0
    for values in read_masks(path):
        check_aspect_ratio(f"--mask: {path}", size_of(values), frame_size)
        strongest = max(strongest, float(1 - values.min() if invert else values.max()))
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

    `pair_masks` pairs the masks with the frames. A short mask video repeats its last mask.

    Args:
        path: the mask input. White pixels are selected, or opaque pixels if there is transparency.
        source: the input that is stylized.

    Attributes:
        source: the opened mask input.
    """

    def __init__(self, path: Path, source: Source) -> None:
        self.source = open_source(path)
        numbers, _ = pair_masks(self.source, source)
        self._mask_indices = [min(number, self.source.info.frames - 1) for number in numbers]
        self._has_labels = _is_label_map(self.source)
        self._size = source.info.size
        self._frames = self.source.frames()
        self._cached_index = -1
        self._cached_mask: Mask

    def digest(self, indices: Sequence[int]) -> list[bytes]:
        """Returns a digest of the mask of each frame with one of these ascending indices."""
        numbers = [self._mask_indices[index] for index in indices]
        distinct = sorted(set(numbers))
        images = self.source.decode(distinct)
        digests = dict(zip(distinct, map(self.source.digest, images), strict=True))
        return [digests[number] + bytes([self._has_labels]) for number in numbers]

    def at(self, frame: Frame) -> Mask:
        """Returns the mask for a frame of the input, (H, W) in [0, 1], at the frame's size."""
        mask_index = self._mask_indices[frame.index]
        if mask_index == self._cached_index:
            return self._cached_mask
        if not 0 < mask_index - self._cached_index <= _MAX_SKIPPED_MASKS:
            self._frames = self.source.frames(mask_index)
        mask_frame = next(other for other in self._frames if other.index == mask_index)
        self._cached_mask = resize(_to_mask(mask_frame, self._has_labels), self._size)
        self._cached_index = mask_index
        return self._cached_mask
