"""Converts the path arguments of the command and the Python API, and hashes and flushes files."""

from __future__ import annotations

import hashlib
import os
from contextlib import suppress
from pathlib import Path
from typing import TypeGuard

from vidstyle.errors import UsageError

PathLike = str | os.PathLike[str]
"""A file system path, as a string or as an object such as `pathlib.Path`."""


def is_path(value: object) -> TypeGuard[PathLike]:
    """Returns whether a value is a single path."""
    return isinstance(value, str | os.PathLike)


def expand_path(name: PathLike) -> str:
    """Returns a path as a string, with `~` expanded to the home directory.

    Unlike a `Path`, the string keeps a leading `./` and a trailing slash.
    """
    return os.path.expanduser(os.fsdecode(name))


def to_path(name: PathLike, keyword: str | None = None) -> Path:
    """Converts a user's argument to a `Path`, with `~` expanded to the home directory.

    Args:
        keyword: the name of the argument, for the error message. Omit the name for a source, a
            style or an output, whose error message recommends `Stylizer` instead.

    Raises:
        UsageError: `name` is neither a string nor a path object.
    """
    if is_path(name):
        return Path(expand_path(name))
    given = type(name).__name__
    if keyword:
        raise UsageError(f"{keyword}: must be a path, not {given}")
    raise UsageError(
        f"stylize takes paths, got {given}; for images in memory, use vidstyle.Stylizer"
    )


def hash_file(path: Path) -> str:
    """Returns the SHA-256 digest of a file's content, in hexadecimal digits."""
    with path.open("rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def flush_to_disk(path: Path) -> None:
    """Waits until a file's content, or a directory's list of names, would survive a power failure.

    Raises:
        OSError: the file cannot be written, for example because a network disk is full.
    """
    if not path.is_dir():
        with path.open("r+b") as file:
            os.fsync(file.fileno())
        return
    with suppress(OSError):  # Windows and some network file systems cannot flush a directory
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
