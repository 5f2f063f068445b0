"""Conversion of the path arguments of the command, the functions and the settings."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TypeGuard

from vidstyle.errors import UsageError

PathLike = str | os.PathLike[str]


def is_path(value: object) -> TypeGuard[PathLike]:
    """Returns whether a value is a single path."""
    return isinstance(value, str | os.PathLike)


def expand_path(name: PathLike) -> str:
    """Expands `~`. Unlike a `Path`, the result keeps a leading `./` and a trailing slash."""
    return os.path.expanduser(os.fsdecode(name))


def to_path(name: PathLike, keyword: str | None = None) -> Path:
    """Converts an argument to a path, with `~` expanded, or raises UsageError.

    Args:
        keyword: the name of the argument, unless it is a source, a style or an output.
    """
    if is_path(name):
        return Path(expand_path(name))
    given = type(name).__name__
    if keyword:
        raise UsageError(f"{keyword}: must be a path, not {given}")
    raise UsageError(
        f"stylize takes paths, got {given}; for images in memory, use vidstyle.Stylizer"
    )
