"""Converts path arguments, and lists, identifies, hashes, writes and deletes files."""

import hashlib
import os
import shutil
import stat
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, TypeIs

from vidstyle.errors import MediaError, UsageError

type PathLike = str | os.PathLike[str]
"""A file system path, as a string or as an object such as `pathlib.Path`."""

_RETRY_DELAYS_SECONDS = 0.05, 0.1, 0.25, 0.5, 1
"""Pauses between the attempts to change a file that a virus scanner or a sync client holds open."""
_NAME_SURROGATE_BIT = 0x20000000
"""The bit of a reparse tag by which Windows marks any kind of link, including a junction."""


def is_path(value: object) -> TypeIs[PathLike]:
    """Returns whether a value is a single path."""
    return isinstance(value, str | os.PathLike)


def expand_path(name: PathLike) -> str:
    """Returns a path as a string, with `~` expanded to the home directory.

    Unlike a `Path`, the string keeps a leading `./` and a trailing slash.
    """
    return os.path.expanduser(os.fsdecode(name))


def to_path(name: PathLike, keyword: str | None = None) -> Path:
    """Converts a user's argument to a `Path`, with `~` expanded to the home directory.

    Convert an argument only once: `./~` becomes the path `~`, which a second call would expand.

    Args:
        keyword: the name of the argument, for the error message. Omit the name for a source, a
            style or an output, whose error message recommends `Stylizer` instead.

    Raises:
        UsageError: `name` is neither a string nor a path object.
    """
    if is_path(name):
        return resolve_missing_parents(Path(expand_path(name)))
    given = type(name).__name__
    if keyword:
        raise UsageError(f"{keyword}: must be a path, not {given}")
    raise UsageError(
        f"stylize takes paths, got {given}; for images in memory, use vidstyle.Stylizer"
    )


def to_paths(names: Any) -> list[Path]:
    """Applies `to_path` to a user's argument that is one path, or an iterable of paths."""
    is_single = is_path(names) or not isinstance(names, Iterable)
    return [*map(to_path, [names] if is_single else names)]


def resolve_missing_parents(path: Path) -> Path:
    """Resolves `missing/..` in a path, and returns any other path unchanged.

    A check finds no file at `missing/../file`, but a job that creates `missing` then reaches one.
    """
    for prefix in path, *path.parents:
        if prefix.name == os.pardir and not os.path.exists(prefix):
            return Path(os.path.realpath(prefix), path.relative_to(prefix))
    return path


def advise_directory(file: Path) -> str:
    """Returns the advice for a user who has passed several inputs, of which `file` is one."""
    return (
        f"for several inputs, pass the directory {file.parent}{os.sep} instead, "
        "with --batch unless its files are the frames of one video"
    )


def find_cache_directory() -> Path:
    """Returns vidstyle's directory in the user's cache, by the XDG Base Directory Specification."""
    configured = Path(os.getenv("XDG_CACHE_HOME", ""))
    return (configured if configured.is_absolute() else Path.home() / ".cache") / "vidstyle"


def stamp_file(path: Path) -> tuple[int, ...]:
    """Returns a file's modification time in nanoseconds and its size, or () if it is missing."""
    with suppress(FileNotFoundError):
        status = path.stat()
        return status.st_mtime_ns, status.st_size
    return ()


def identify_file(path: Path) -> object:
    """Returns a value that all links to a file and all spellings of the file's path share."""
    target = os.path.realpath(path)
    with suppress(OSError):
        status = os.stat(target)
        return status.st_dev, status.st_ino or target  # some network drives have no inodes
    return target


def walk_tree(path: Path) -> Iterator[tuple[Path, bool]]:
    """Yields a path and all paths below it, without following links. Missing paths are skipped.

    Each path comes with whether it is a regular file or directory, unlike a link, pipe or device.
    """
    waiting = [path]
    while waiting:
        path = waiting.pop()
        with suppress(FileNotFoundError, NotADirectoryError):
            status = path.lstat()
            is_junction = getattr(status, "st_reparse_tag", 0) & _NAME_SURROGATE_BIT
            is_directory = stat.S_ISDIR(status.st_mode) and not is_junction
            yield path, is_directory or stat.S_ISREG(status.st_mode)
            if is_directory:
                waiting += path.iterdir()


def retry_while_open[Result](change: Callable[[Path], Result], path: Path) -> Result:
    """Returns `change(path)`, which Windows refuses while another program holds the file open.

    Raises:
        PermissionError: the change is still refused after two seconds. The `strerror` says what to
            close.
    """
    for seconds in _RETRY_DELAYS_SECONDS:
        with suppress(PermissionError):
            return change(path)
        time.sleep(seconds)
    try:
        return change(path)
    except PermissionError as error:
        advice = f"{path.name} is open in another program, or protected; close that program"
        raise PermissionError(error.errno, advice, path) from None


def delete_file(path: Path) -> None:
    """Deletes a file or a link, if it exists. Raises OSError if the deletion is refused."""
    if os.path.lexists(path):
        retry_while_open(partial(Path.unlink, missing_ok=True), path)


def delete_spent_file(path: Path) -> None:
    """Deletes a file that is no longer needed, unless another program holds the file open."""
    with suppress(FileNotFoundError, PermissionError):
        path.unlink()


def delete_directory(path: Path) -> None:
    """Deletes a directory and its contents. Raises OSError if anything cannot be deleted."""
    if path.exists():
        retry_while_open(shutil.rmtree, path)


def hash_file(path: Path) -> str:
    """Returns the SHA-256 digest of a file's content, in hexadecimal digits."""
    with retry_while_open(lambda path: path.open("rb"), path) as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def flush_to_disk(path: Path) -> None:
    """Waits until the system has sent a file's content, or a directory's names, to the drive."""
    if not path.is_dir():
        with retry_while_open(lambda path: path.open("r+b"), path) as file:
            os.fsync(file.fileno())
        return
    with suppress(OSError):  # Windows and some network file systems cannot flush a directory
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def shorten_name(name: str) -> str:
    """Shortens a file name of over 200 bytes to 40 characters and a hash. Other names are kept.

    The result leaves room for a suffix, since most file systems allow 255 bytes.
    """
    encoded = os.fsencode(name)
    if len(encoded) <= 200:
        return name
    return f"{name[:40]}-{hashlib.sha256(encoded).hexdigest()[:16]}"


def name_temporary_file(path: Path) -> Path:
    """Returns the hidden file, beside `path`, that `atomic_write` deletes, fills and renames."""
    return path.parent / f".{shorten_name(path.stem)}.part{path.suffix}"


@contextmanager
def atomic_write(path: Path, *errors: type[Exception]) -> Iterator[Path]:
    """Yields a temporary path that atomically replaces `path` if the block succeeds.

    Missing parent directories are created. A link at either path is replaced, not followed.

    Raises:
        MediaError: the file cannot be written, or the block raises one of `errors`.
    """
    temporary, errors = name_temporary_file(path), (OSError, *errors)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        delete_file(temporary)
        yield temporary
        retry_while_open(temporary.replace, path)
    except errors as error:
        reason = getattr(error, "strerror", None) or error
        raise MediaError(f"cannot write to {path}: {reason}") from error
    finally:
        delete_spent_file(temporary)
