"""Reads consecutive ranges of frames with one decoder, and ahead of their use."""

from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from itertools import repeat

from vidstyle.concurrency import parallel_map, thread_count


def read_ahead[Item](items: Iterator[Item]) -> Generator[Item]:
    """Yields items other than None, which a thread reads a few items ahead."""
    read = parallel_map(
        lambda _: next(items, None), repeat(None), thread_count() // 2 or 1, threads=1
    )
    with closing(read):
        while (item := next(read)) is not None:
            yield item


class FrameCursor[Item]:
    """Reads ranges of frames, and seeks only if a range does not continue the range before.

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
            if index != self._next_index:
                self._frames = self._read_from(index)
            self._next_index = -1  # in case of an error
            frame = next(self._frames)
            self._next_index = index + 1
            yield frame

    def close(self) -> None:
        """Drops the decoder, which ends its threads."""
        self._frames, self._next_index = iter(()), -1
