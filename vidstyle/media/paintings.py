"""Prepares paintings from arrays, for jobs on files and for `Stylizer` alike."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

import numpy as np

from vidstyle.media.images import check_aspect_ratio
from vidstyle.ops.resize import resize
from vidstyle.types import ImageArray, Size, to_uint8


@dataclass(frozen=True)
class LazyPaintings(Mapping[int, ImageArray]):
    """The user's paintings by frame index, each read when needed, so that memory stays bounded."""

    readers: dict[int, Callable[[], ImageArray]]
    """Frame index → function that returns the painting, (H, W, 3) at the output size."""
    size: Size
    """The render size, (height, width), at which the paintings are returned."""

    def __getitem__(self, index: int) -> ImageArray:
        """Reads the painting of a frame."""
        return resize(self.readers[index](), self.size)

    def __contains__(self, index: object) -> bool:
        """Returns whether a frame has a painting, without reading the painting."""
        return index in self.readers

    def __iter__(self) -> Iterator[int]:
        """Yields the indices of the painted frames."""
        return iter(self.readers)

    def __len__(self) -> int:
        """Returns the number of paintings."""
        return len(self.readers)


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
