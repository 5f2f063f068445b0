"""Reads and writes the files of a workspace, and explains the errors of its disk."""

import logging
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from io import BytesIO
from pathlib import Path
from typing import Any

import numpy as np
from filelock import Timeout

from vidstyle.errors import MediaError, WorkspaceError
from vidstyle.paths import atomic_write, flush_to_disk

logger = logging.getLogger(__name__)


def list_names(directory: Path) -> list[str]:
    """Returns the names in a directory of a workspace, or none if the directory does not exist."""
    with translate_disk_errors(directory, "read"), suppress(FileNotFoundError):
        return os.listdir(directory)
    return []


def read_file(path: Path) -> bytes:
    """Returns the bytes of a file of a workspace, or no bytes if the file does not exist."""
    with translate_disk_errors(path, "read"), suppress(FileNotFoundError):
        return path.read_bytes()
    return b""


def read_arrays(path: Path, remedy: str) -> dict[str, Any]:
    """Returns the arrays of an .npz file, or an empty dict if the file is missing or damaged.

    A damaged file is deleted, with a warning that ends in `remedy`.
    """
    if not path.exists():
        return {}
    data = read_file(path)
    try:
        return dict(np.load(BytesIO(data)))
    except MemoryError, ImportError:  # NumPy imports its ZIP reader on first use
        raise
    except Exception:  # damaged files raise errors of many kinds
        logger.warning("%s is damaged; %s", path, remedy)
        path.unlink(missing_ok=True)
        return {}


def write_arrays(path: Path, arrays: Mapping[str, Any]) -> None:
    """Writes an .npz file atomically. Raises WorkspaceError if the disk is full or read-only."""
    with translate_disk_errors(path), atomic_write(path) as temporary:
        np.savez(temporary, **arrays)


def write_text(path: Path, text: str) -> None:
    """Writes a text file atomically, and flushes it to the disk."""
    with atomic_write(path) as temporary:
        temporary.write_text(text, "utf-8", newline="\n")
        flush_to_disk(temporary)


def move_file(file: Path, target: Path) -> None:
    """Renames a file, if it exists, and creates the target's directory."""
    if file.is_file():
        target.parent.mkdir(parents=True, exist_ok=True)
        file.replace(target)


@contextmanager
def translate_disk_errors(path: Path, action: str = "write to") -> Iterator[None]:
    """Re-raises lock timeouts and disk errors as WorkspaceError: "cannot `action` `path`"."""
    try:
        yield
    except Timeout:
        owner = read_file(path / "owner").decode(errors="replace") or "unknown"
        raise WorkspaceError(
            f"{path}: in use by another vidstyle process (PID {owner}); "
            "wait for it, stop it, or choose another output"
        ) from None
    except (OSError, MediaError) as error:
        cause = error.__cause__ or error
        if isinstance(cause, MediaError):  # an input cannot be read, which has its own message
            raise
        reason = getattr(cause, "strerror", cause)
        raise WorkspaceError(
            f"cannot {action} {path}: {reason}; "
            "saved frames are kept, so fix the problem and run the same "
            "command again to resume, or start over on another disk with --workspace"
        ) from None
