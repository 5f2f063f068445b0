"""Owns a job's paintings and its choice of styles, for jobs on files and for `Stylizer` alike."""

import hashlib
from collections import UserDict
from collections.abc import Callable, Iterable
from contextlib import suppress
from copy import copy
from functools import partial
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.errors import MediaError
from vidstyle.media.decoding.source import RenderFormat
from vidstyle.media.images.files import check_aspect_ratio, read_style, swap_channels, to_style
from vidstyle.media.user_inputs.spool import Spool
from vidstyle.ops.resize import resize
from vidstyle.types import ImageArray, Size, to_uint8


class Paintings(UserDict[int, Any]):
    """A job's paintings by frame index, as they were when the job began. Picklable, for workers.

    The paintings are stored as PNG in a `Spool`. After `fit`, indexing returns a painting as
    (H, W, 3) at the render size.

    Args:
        images: pairs of a frame index and a painting, (h, w, 3 or 4) uint8 or uint16, in the
            order of the frames.
        files: the files that the user has named as paintings, whether the job uses them or not.

    Attributes:
        transparent: the indices of the paintings that have alpha.
        digests: the SHA-256 digest of each painting's pixels, by frame index.
    """

    _render: RenderFormat
    _read_frame: Callable[[int], ImageArray]

    def __init__(self, images: Iterable[tuple[int, ImageArray]], files: Iterable[Path]) -> None:
        super().__init__()
        self._files = [file.absolute() for file in files]
        self._spool = Spool()
        self.transparent: set[int] = set()
        self.digests: dict[int, str] = {}
        for index, image in images:
            if image.shape[2] == 4:
                self.transparent.add(index)
            content = repr(image.shape).encode() + image.tobytes()
            self.digests[index] = hashlib.sha256(content).hexdigest()
            self.data[index] = self._spool.append(cv2.imencode(".png", swap_channels(image))[1])

    def fit(self, render: RenderFormat, read_frame: Callable[[int], ImageArray]) -> Paintings:
        """Returns a copy of the paintings that reads each painting at the size of `render`.

        Args:
            read_frame: returns the input frame with an index, (H, W, 3 or 4) at the output size.
                Called only for the frame under a transparent painting.
        """
        fitted = copy(self)
        fitted._render, fitted._read_frame = render, read_frame
        return fitted

    def __getitem__(self, index: int) -> ImageArray:
        """Reads the painting of a frame."""
        read_frame = partial(self._read_frame, index)
        image = flatten_painting(self.read_original(index), self._render.output_size, read_frame)
        return resize(image, self._render.size)

    def read_original(self, index: int) -> Any:
        """Returns the painting of a frame as the user has given it, (h, w, 3 or 4)."""
        return swap_channels(cv2.imdecode(self._spool[self.data[index]], cv2.IMREAD_UNCHANGED))

    def is_painting(self, style: ImageArray) -> bool:
        """Returns whether a style image, (H, W, 3), was made from one of the paintings."""
        for file in self._files:
            with suppress(MediaError):  # the artist may be saving the file, or have deleted it
                if np.array_equal(style, read_style(file)):
                    return True
        return any(np.array_equal(style, to_style(self.read_original(index))) for index in self)


def are_all_styles(settings: Settings, mask_count: int) -> bool:
    """Returns whether weights or masks assign all paintings as styles, if there are no styles."""
    return len(settings.style_blend or ()) > 1 or mask_count > 1


def find_lender(shot: range, painted: Iterable[int]) -> int:
    """Returns the frame index of the painting that a shot without a style takes as its style.

    The result is the shot's first painting, or else the painting nearest to the shot.
    """
    return min(sorted(painted), key=lambda index: max(shot[0] - index, index - shot[-1], 0))


def check_painting_size(name: str, size: Size, frame_size: Size) -> None:
    """Raises UsageError if a painting lacks the frames' aspect ratio. Sizes are (height, width)."""
    height, width = frame_size
    advice = f"if it is stretched, resize it to {width}×{height}, or else use an uncropped frame"
    check_aspect_ratio(name, size, frame_size, advice)


def flatten_painting(
    painting: ImageArray, size: Size, read_frame: Callable[[], ImageArray]
) -> ImageArray:
    """Resizes a painting to `size`, (H, W), and composites a transparent painting over its frame.

    Args:
        painting: the user's image, (h, w, 3 or 4) uint8 or uint16.
        read_frame: returns the input frame, (H, W, 3 or 4). Called only for a painting with alpha.

    Returns:
        (H, W, 3): uint8 if the painting has alpha, and otherwise in the painting's dtype.
    """
    image = resize(painting, size)
    if image.shape[2] == 3:
        return image
    alpha = image[..., 3:] / np.iinfo(image.dtype).max
    blended = alpha * to_uint8(image[..., :3]) + (1 - alpha) * to_uint8(read_frame()[..., :3])
    return np.asarray(blended.round(), np.uint8)
