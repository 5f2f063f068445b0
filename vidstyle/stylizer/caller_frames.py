"""The caller's images on their way to the engine: converted, checked, and read ahead."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Set
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import fill_transparent_pixels
from vidstyle.media.images.files import split_alpha
from vidstyle.media.user_inputs.arrays import ImageLike, Restorer, to_pixels
from vidstyle.media.user_inputs.spool import Spool
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import Frame, ImageArray, Mask, Size


@dataclass(frozen=True, kw_only=True)
class CallerFrame(Frame):
    """One of the caller's images at the render size, with all that finishing the image needs."""

    restore: Restorer
    """Converts the finished frame back to the type and dtype of the caller's image."""
    read_original: Callable[[], ImageArray] | None = None
    """Returns the pixels at the output size, (H, W, 3 or 4). None if this frame serves instead.
    A function, since stylization reads frames far ahead, and the large pixels can wait on disk."""
    matte: Mask | None = None
    """Opacity of the objects that `select` names, (h, w) in [0, 1]."""

    def load_original(self) -> Frame:
        """Returns the frame at the output size if finishing needs that size, or else this frame."""
        return replace(self, **split_alpha(self.read_original())) if self.read_original else self


def convert_images(images: Iterable[ImageLike]) -> Iterator[tuple[ImageArray, Restorer]]:
    """Yields `to_pixels` of each image. Raises UsageError if the size or the bit depth changes."""
    first_format = None
    for index, (pixels, restore) in enumerate(map(to_pixels, images)):
        frame_format = f"{pixels.shape[1]}×{len(pixels)} with {8 * pixels.itemsize} bits"
        first_format = first_format or frame_format
        if frame_format != first_format:
            raise UsageError(
                f"frame {index} is {frame_format}, but frame 0 is {first_format}; "
                "convert all frames to one size and dtype"
            )
        yield pixels, restore


def record_frames(frames: Iterator[Frame], seen: list[Frame]) -> Iterator[Frame]:
    """Yields frames, and appends each frame that is read to `seen`."""
    for frame in frames:
        seen.append(frame)
        yield frame


def read_matte(frame: Any) -> Mask:
    """Returns the matte of a `CallerFrame` at the size of the frame's image."""
    return resize(frame.matte, size_of(frame.image), "bilinear")


class ImageQueue(Iterator[tuple[ImageArray, Restorer]]):
    """Passes on the results of `convert_images`, and reads ahead for transparent paintings.

    Args:
        painted: the indices of the frames that `read_background` can be asked for.
        size: the output size, (height, width).
    """

    def __init__(
        self, images: Iterable[tuple[ImageArray, Restorer]], painted: Set[int], size: Size
    ) -> None:
        self._spool = Spool()
        self._backgrounds: dict[int, int] = {}
        self._waiting: deque[tuple[int, Restorer]] = deque()
        self._images = enumerate(images)
        self._kept_indices = {0, *painted} if painted else set()
        self._size = size

    def __next__(self) -> tuple[ImageArray, Restorer]:
        if not self._waiting:
            return self._read_next()
        key, restore = self._waiting.popleft()
        return self._spool[key], restore

    def read_background(self, index: int, reads_ahead: bool) -> ImageArray:
        """Returns a painted frame at the output size, or frame 0 if that frame cannot be had.

        Args:
            reads_ahead: whether to wait for a later frame, which an endless source must not.
        """
        awaited_index = max(index, 0) if reads_ahead else 0
        with suppress(StopIteration):
            while awaited_index not in self._backgrounds:
                pixels, restore = self._read_next()
                self._waiting.append((self._spool.append(pixels), restore))
        pixels = self._spool[self._backgrounds.get(index, self._backgrounds[0])]
        return resize(fill_transparent_pixels(pixels), self._size)

    def _read_next(self) -> tuple[ImageArray, Restorer]:
        index, (pixels, restore) = next(self._images)
        if index in self._kept_indices:
            self._backgrounds[index] = self._spool.append(pixels)
        return pixels, restore
