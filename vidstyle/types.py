"""Array aliases and the records that pass between stages."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from fractions import Fraction
from functools import cached_property
from pathlib import Path
from typing import Literal

import numpy as np
import numpy.typing as npt

MediaKind = Literal["video", "image", "frames"]

Size = tuple[int, int]
"""(height, width) in pixels."""

Region = tuple[slice, slice]
"""The rows and columns of a rectangle."""

ImageArray = npt.NDArray[np.uint8] | npt.NDArray[np.uint16]
"""(H, W, 3) RGB, full range, with 8 or 16 bits per channel."""

ImageUint8 = npt.NDArray[np.uint8]
"""(H, W, 3) RGB with 8 bits per channel."""

FloatArray = npt.NDArray[np.float32]

Mask = npt.NDArray[np.float32]
"""(H, W) in [0, 1]."""

BoolMask = npt.NDArray[np.bool_]
"""(H, W)."""

Flow = npt.NDArray[np.float32]
"""(H, W, 2) as (dx, dy) in pixels, from the current frame into a reference frame:
current(x, y) ≈ reference(x + dx, y + dy)."""


def to_uint8(image: ImageArray) -> ImageUint8:
    """Converts uint8 or uint16 to uint8, with rounding."""
    if image.dtype == np.uint8:
        return np.asarray(image, np.uint8)
    return ((image.astype(np.uint32) + 128) // 257).astype(np.uint8)


def to_uint16(image: ImageArray) -> npt.NDArray[np.uint16]:
    """Converts uint8 or uint16 to uint16."""
    if image.dtype == np.uint16:
        return np.asarray(image, np.uint16)
    return image.astype(np.uint16) * np.uint16(257)


@dataclass(frozen=True)
class Frame:
    """A decoded, upright frame and its timestamp."""

    index: int
    """Position in the selected part of the input, counted from 0 without gaps."""
    time: Fraction
    """Presentation time in seconds."""
    image: ImageArray = field(repr=False)
    name: str = ""
    """File name without the directory. Video frames get numbered names."""
    alpha: npt.NDArray[np.uint8] | npt.NDArray[np.uint16] | None = field(default=None, repr=False)
    """Opacity, (H, W). None if the frame is opaque."""
    is_still: bool = False
    """Whether this is a single image rather than a frame of a video."""
    section: int = 0
    """How many of `run.cuts` precede the frame. Frames of different sections share no shot."""
    detect_cuts: bool = True
    """Whether a detected cut may start a shot at this frame."""

    @cached_property
    def rgb(self) -> ImageUint8:
        """The image as uint8."""
        return to_uint8(self.image)


@dataclass(frozen=True, slots=True)
class MediaInfo:
    """Properties of the selected part of an input."""

    path: Path
    kind: MediaKind
    width: int
    """In pixels, after rotation and scaling to `run.size`."""
    height: int
    rate: Fraction
    """Nominal frames per second. An estimate if the frame rate is variable."""
    frames: int
    duration: Fraction
    """Seconds from the start of the first frame to the end of the last."""
    start: Fraction = Fraction(0)
    """Presentation time of the first frame in seconds."""
    has_alpha: bool = False
    number: int = 0
    """Number of the first frame, as users see it: its position in the whole input, from 0."""
    bytes_per_channel: int = 1
    """Of the first decoded frame."""
    file_offset: int = 0
    """What the file names of a numbered sequence (`shot.1001.png`) add to the frame numbers."""

    @property
    def size(self) -> Size:
        """(height, width) in pixels."""
        return self.height, self.width


@dataclass(frozen=True, slots=True)
class Shot:
    """Consecutive frames without a cut. `frames` is lazy and can be iterated once."""

    index: int
    first: int
    """`Frame.index` of the shot's first frame."""
    frames: Iterator[Frame]


MaskReader = Callable[[Frame], Mask]
"""Returns the mask of a frame, at the frame's size."""
