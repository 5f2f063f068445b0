"""Prepares paintings from arrays, for jobs on files and for `Stylizer` alike."""

from __future__ import annotations

from collections import UserDict
from collections.abc import Callable
from typing import Any

import numpy as np

from vidstyle.media.images import check_aspect_ratio
from vidstyle.ops.resize import resize
from vidstyle.types import ImageArray, Size, to_uint8


class LazyPaintings(UserDict[int, Any]):
    """The user's paintings by frame index, each read when needed, so that memory stays bounded.

    Store a function for each index, which returns the painting, (H, W, 3) at the render size.
    """

    def __getitem__(self, index: int) -> ImageArray:
        """Reads the painting of a frame."""
        return self.data[index]()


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
