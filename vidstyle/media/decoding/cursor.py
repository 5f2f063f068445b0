"""Reads consecutive ranges of frames with one decoder."""

from collections.abc import Callable, Iterator
from itertools import islice

_MAX_SKIPPED_FRAMES = 500
"""Most frames that are decoded and dropped to avoid a seek: the length of two output chunks."""


class FrameCursor[Item]:
    """Reads ranges of frames, and seeks only if a range does not closely follow the previous one.

    Seeking in an MPEG stream decodes from the start, which must not happen for every shot.

    Args:
        read_from: a function such as `Source.frames`, which yields the frames from an index on.
    """

    def __init__(self, read_from: Callable[[int], Iterator[Item]]) -> None:
        self._read_from = read_from
        self._frames: Iterator[Item] = iter(())
        self._next_index = -1

    def read(self, indices: range) -> Iterator[Item]:
        """Lazily yields the frames with these indices."""
        for index in indices:
            skipped = index - self._next_index
            if self._next_index < 0 or not 0 <= skipped <= _MAX_SKIPPED_FRAMES:
                self._frames, skipped = self._read_from(index), 0
            self._next_index = -1  # in case of an error
            frame = next(islice(self._frames, skipped, None))
            self._next_index = index + 1
            yield frame

    def close(self) -> None:
        """Drops the decoder, which ends its threads."""
        self._frames, self._next_index = iter(()), -1
