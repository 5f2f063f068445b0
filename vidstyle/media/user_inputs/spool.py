"""A temporary file for images that are needed later, so that memory stays bounded."""

import os
import pickle
import threading
import weakref
from collections.abc import Iterable
from tempfile import SpooledTemporaryFile, gettempdir
from typing import Any

from vidstyle.errors import WorkspaceError

_MAX_UNSPOOLED_BYTES = 2**26
"""Size, in bytes, up to which a spool stays in memory instead of on disk."""


class Spool:
    """A growing list of picklable values in a temporary file. Threads may share a spool.

    Args:
        advice: what else the user can do about a full disk, as the end of an error message.
    """

    def __init__(self, values: Iterable[object] = (), advice: str = "") -> None:
        self._advice = advice
        self._file = SpooledTemporaryFile(_MAX_UNSPOOLED_BYTES)  # noqa: SIM115
        self._lock = threading.Lock()
        self._offsets: list[int] = []
        self.close = weakref.finalize(self, self._file.close)
        for value in values:
            self.append(value)

    def append(self, value: object) -> int:
        """Stores a value, and returns its index. Raises WorkspaceError if the disk is full."""
        with self._lock:
            try:
                self._offsets.append(self._file.seek(0, os.SEEK_END))
                pickle.dump(value, self._file)
                self._file.flush()
            except OSError as error:
                raise WorkspaceError(
                    f"cannot keep images in {gettempdir()}: {error.strerror}; "
                    f"set TMPDIR to a directory with more room{self._advice}"
                ) from None
            return len(self._offsets) - 1

    def __getitem__(self, index: int) -> Any:
        """Reads a value back."""
        with self._lock:
            self._file.seek(self._offsets[index])
            return pickle.load(self._file)

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickles the values themselves, since another machine cannot read the file."""
        return Spool, ([self[index] for index in range(len(self._offsets))], self._advice)
