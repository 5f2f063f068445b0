"""Array aliases and the records that pass between stages."""

import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from fractions import Fraction
from functools import cached_property
from pathlib import Path
from typing import Any, Literal, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

type MediaKind = Literal["video", "image", "frames"]
"""Kind of a media path: a video file, a single image, or an image sequence (`frames`)."""

type Size = tuple[int, int]
"""Size of an image, (height, width) in pixels."""

type PeopleDetector = Literal["dinov2", "hue", "none"]
"""The method that finds people: a model, the hue of skin if the model is missing, or none."""
type NetworkWidth = Literal["full", "half", "quarter"]
"""The share of VGG's channels that a network has; see `networks.prune`."""
type BitDepth = Literal[8, 16]
"""Bits per channel of an image array. Video with 10 or 12 bits is held in 16."""

type Region = tuple[slice, slice]
"""Rectangle in an image, as (row slice, column slice)."""

WHOLE_IMAGE: Region = slice(0, sys.maxsize), slice(0, sys.maxsize)
"""The region that covers an image of any size."""

type AnyArray = npt.NDArray[Any]
"""Array of any data type, shape and range."""

type ImageUint8 = npt.NDArray[np.uint8]
"""RGB image, (H, W, 3), with 8 bits per channel."""

type ImageUint16 = npt.NDArray[np.uint16]
"""RGB image, (H, W, 3), with 16 bits per channel."""

type ImageArray = ImageUint8 | ImageUint16
"""RGB image, (H, W, 3), full range, with 8 or 16 bits per channel."""

type FloatArray = npt.NDArray[np.float32]
"""Array of float32, of any shape and range."""

type Mask = FloatArray
"""Soft mask or per-pixel weight, (H, W) in [0, 1]."""

type BoolMask = npt.NDArray[np.bool_]
"""Binary mask, (H, W)."""

type Flow = FloatArray
"""Optical flow from the current frame into a reference frame, (H, W, 2) as (dx, dy) in pixels:
current(x, y) ≈ reference(x + dx, y + dy)."""


class People[ArrayT](NamedTuple):
    """The masks of the people in a frame, in [0, 1]: arrays, (h, w), or tensors, (1, 1, h, w)."""

    faces: ArrayT
    """Mask of the faces, with eyes and mouths. Faces keep their features."""
    skin: ArrayT
    """Mask of all bare skin, including the faces. Skin keeps its colour, and gets soft strokes."""
    hair: ArrayT
    """Mask of the hair on people's heads, without skin. Hair keeps its colour, and gets the style's
    strokes."""

    @property
    def skin_and_hair(self: People[Any]) -> ArrayT:
        """Mask of all that keeps its colour. Unlike a maximum, a sum has no gap at the hairline."""
        mask: ArrayT = (self.skin + self.hair).clip(0, 1)
        return mask

    def transform[ResultT](self, function: Callable[[ArrayT], ResultT]) -> People[ResultT]:
        """Returns the masks after a function, such as a warp, has been applied to each mask."""
        return People(*map(function, self))


def to_uint8(image: AnyArray) -> ImageUint8:
    """Converts a uint8 or uint16 image to uint8, scaling 65535 to 255 with rounding."""
    if image.dtype == np.uint8:
        return image
    return np.asarray(cv2.convertScaleAbs(image, alpha=1 / 257), np.uint8).reshape(image.shape)


def to_uint16(image: AnyArray) -> ImageUint16:
    """Converts a uint8 or uint16 image to uint16, scaling 255 to 65535."""
    if image.dtype == np.uint16:
        return image
    return image.astype(np.uint16) * np.uint16(257)


def to_float(image: AnyArray) -> FloatArray:
    """Converts a uint8 or uint16 image to float32 in [0, 1]."""
    return np.divide(image, np.iinfo(image.dtype).max, dtype=np.float32)


@dataclass(frozen=True)
class Frame:
    """A decoded, upright frame and its timestamp."""

    index: int
    """Index of the frame in the selected time range of the input, counted from 0 without gaps."""
    time: Fraction
    """Presentation time in seconds."""
    image: ImageArray = field(repr=False)
    """RGB pixels, (H, W, 3) uint8 or uint16."""
    name: str = ""
    """File name without the directory, for messages. Video frames get numbered names."""
    alpha: ImageArray | None = field(default=None, repr=False)
    """Opacity, (H, W). None if the frame is opaque."""
    is_still: bool = False
    """Whether the frame is a single image rather than a frame of a video."""
    section: int = 0
    """Number of user-specified cuts (`--cuts`) at or before the frame. Frames with different
    numbers never belong to the same shot."""
    detect_cuts: bool = True
    """Whether a detected cut may start a shot at this frame."""
    active_area: Region = WHOLE_IMAGE
    """The part of the frame between the letterbox bars, which `split_shots` finds."""
    cells: ImageUint8 | None = field(default=None, repr=False)
    """The grey levels of a coarse grid, (C,), from `split_shots`, to recognise the frame by."""

    @cached_property
    def rgb(self) -> ImageUint8:
        """The frame's RGB pixels, (H, W, 3), converted to uint8."""
        return to_uint8(self.image)


@dataclass(frozen=True, slots=True)
class MediaInfo:
    """Properties of an input, restricted to the time range that `--start` and `--end` select."""

    path: Path
    kind: MediaKind
    width: int
    """Frame width in pixels, after rotation and scaling to `--size`."""
    height: int
    """Frame height in pixels, after rotation and scaling to `--size`."""
    rate: Fraction
    """Nominal frames per second. An estimate if the frame rate is variable."""
    frames: int
    """Number of frames in the selected range."""
    duration: Fraction
    """Seconds from the start of the first frame to the end of the last."""
    start: Fraction = Fraction(0)
    """Presentation time of the first frame in seconds."""
    has_alpha: bool = False
    number: int = 0
    """Position of the first selected frame in the whole input, from 0, as messages show it."""
    bytes_per_channel: int = 1
    """Bytes per colour channel of the first decoded frame: 1 for uint8, 2 for uint16."""
    file_offset: int = 0
    """Offset from frame numbers to the numbers in the file names of an image sequence: 1001 if the
    first file is `shot.1001.png`."""
    has_variable_rate: bool = False
    """Whether the times of the frames depart from `rate` by more than jitter."""
    audio_lead: Fraction = Fraction(0)
    """Seconds of audio before the first frame that belong to the selected range."""
    audio_tail: Fraction = Fraction(0)
    """Seconds of audio after the last frame that belong to the selected range."""

    @property
    def file_start(self) -> Fraction:
        """The time of the input, in seconds, that becomes time 0 in a video file."""
        return self.start - self.audio_lead

    @property
    def file_duration(self) -> Fraction:
        """The duration of a video file in seconds, with the audio around the frames."""
        return self.audio_lead + self.duration + self.audio_tail

    @property
    def size(self) -> Size:
        """Frame size, (height, width) in pixels."""
        return self.height, self.width


@dataclass(frozen=True, slots=True)
class Shot:
    """Consecutive frames without a cut."""

    index: int
    """Position of the shot among the shots of the video, from 0."""
    first: int
    """`Frame.index` of the shot's first frame."""
    frames: Iterator[Frame]
    """The shot's frames, which are read lazily and can be iterated only once."""
    reason: str = ""
    """Why a cut precedes the shot, as a clause for the log."""


type ObjectSelector = Callable[[Frame], BoolMask]
"""A function that segments the object to track in a frame, at the tracker's coarse size."""

type MaskReader = Callable[[Frame], Mask]
"""Function that returns the mask of a frame, (H, W) in [0, 1], at the frame's size."""
