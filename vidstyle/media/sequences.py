"""Finds and writes frames that are picture files.

They lie in a directory, or have numbered names (`shot.%04d.png`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory

from vidstyle.errors import MediaError, UsageError
from vidstyle.media.images import READABLE, WRITABLE, with_alpha, write_picture
from vidstyle.types import Frame, MediaInfo


def pictures_in(directory: Path) -> list[Path]:
    """Lists the pictures of a directory: `frame2` before `frame10`, ignoring case."""

    def order(path: Path) -> list[str | int]:
        parts = re.split("([0-9]+)", path.name.casefold())
        return [int(part) if part.isdecimal() else part for part in parts]

    found = (
        path
        for path in directory.iterdir()
        if path.suffix.lower() in READABLE and not path.name.startswith(".") and path.is_file()
    )
    return sorted(found, key=order)


def is_sequence(path: Path) -> bool:
    """Whether a path stands for numbered files, such as `shot.%04d.png`, and is no file itself."""
    has_number = re.fullmatch("[^%]*%(0[1-9])?d[^%]*", path.name)
    return has_number is not None and not path.exists()


def frame_files(path: Path) -> dict[int, Path]:
    """Returns the files of a picture, a directory or a numbered sequence, by their numbers.

    Those of a directory are counted from 1.

    Raises:
        UsageError: a sequence has no files, or some are missing.
    """
    if not is_sequence(path):
        paths = pictures_in(path) if path.is_dir() else [path]
        return dict(enumerate(paths, start=1))
    files = _numbered_files(path)
    if not files:
        raise UsageError(
            f"{path}: there is no file such as {path.name % 1}; check the name and the number of"
            " digits"
        )
    missing = [number for number in range(min(files), max(files)) if number not in files]
    if missing:
        raise UsageError(f"{path}: frames are missing: {', '.join(map(str, missing))}; add them")
    return files


def _numbered_files(path: Path) -> dict[int, Path]:
    """Returns the existing files of a numbered sequence by their numbers, in order."""
    found = {}
    for file in path.parent.glob("*"):
        for digits in re.findall("[0-9]+", file.name):
            if path.name % int(digits) == file.name:
                found[int(digits)] = file
    return dict(sorted(found.items()))


# Writing --------------------------------------------------------------------------------------


def check_frames(path: Path, overwrite: bool) -> None:
    """Raises UsageError if a directory or sequence has frames already (without `overwrite`)."""
    if path.is_file():
        raise UsageError(f"{path}: is a file; name a folder for the frames")
    if is_sequence(path):
        taken = list(_numbered_files(path).values())
    else:
        taken = [file for file in path.glob("*") if not file.name.startswith(".")]
    if taken and not overwrite:
        raise UsageError(
            f"{path}: holds files already;"
            " give overwrite=True to replace frames with the same names, or another name"
        )


def frame_name(number: int) -> str:
    """Returns the file name for a frame of a film."""
    return f"frame_{number:06d}.png"


def write_folder(path: Path, frames: Iterable[Frame], info: MediaInfo) -> None:
    """Writes a directory of pictures, or a numbered sequence. `info` describes the source.

    A sequence keeps the source's numbers, or counts from 1. Other files in the directory stay.
    Nothing changes there before all frames are written.

    Raises:
        MediaError: it cannot be written.
    """
    is_numbered = is_sequence(path)
    directory = path.parent if is_numbered else path
    try:
        directory.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(prefix=".vidstyle-", dir=directory) as partial:
            for number, frame in enumerate(frames, start=info.number):
                name = path.name % number if is_numbered else frame.name
                picture = Path(partial, name)
                if picture.suffix.lower() not in WRITABLE:
                    picture = picture.with_suffix(".png")
                write_picture(picture, with_alpha(frame))
            for picture in Path(partial).iterdir():
                picture.replace(directory / picture.name)
    except OSError as problem:
        raise MediaError(f"{path}: cannot be written: {problem}") from problem
