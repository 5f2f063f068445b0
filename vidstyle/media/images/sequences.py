"""Image sequences: a directory of images, or a numbered pattern such as `shot.%04d.png`."""

import logging
import os
import re
import sys
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import groupby, islice, pairwise, zip_longest
from pathlib import Path
from unicodedata import normalize

from vidstyle.errors import UsageError
from vidstyle.media.images.files import WRITABLE_SUFFIXES
from vidstyle.media.images.headers import READABLE_SUFFIXES
from vidstyle.paths import identify_file
from vidstyle.types import MediaInfo

logger = logging.getLogger(__name__)
VIDEO_SUFFIXES = frozenset(
    {".mp4", ".m4v", ".mov", ".mkv", ".webm", ".avi", ".mpg", ".mpeg", ".ts", ".mts", ".m2ts"}
    | {".mxf", ".wmv", ".flv", ".ogv", ".3gp"}
)
"""Lower-case suffixes by which videos are recognised without opening them."""
_FRAME_PATTERN = "frame_%06d.png"
"""Pattern of the file names of a video's frames."""
_PATTERN_NAME = re.compile("[^%]*%(0[1-9]d|d(?![a-z]))[^%]*")
"""Matches a file name with a place for a frame number, but not a name such as `50%discount.gif`."""
_STREAM_NAME = re.compile(r"(-|pipe:\d*|/dev/std(in|out|err))(/|$)|[a-zA-Z][a-zA-Z0-9+]+:/")
"""Pattern of the names that denote a standard stream, a pipe or a URL instead of a file.

The pattern expects a single slash after a URL's scheme, because `Path` collapses double slashes.
"""


class LiteralPath(type(Path())):  # type: ignore[misc]
    """A path that names one file or directory, even if its name has a `%d` like a pattern."""


def check_not_stream(path: Path) -> None:
    """Raises UsageError for `-`, a URL, a pipe or a device, since a job must seek and resume.

    On Windows, a name with a character that no file can have is refused too.
    """
    if sys.platform == "win32" and re.search('[<>"|?*]', str(path).removeprefix(path.drive)):
        raise UsageError(
            f'{path}: Windows allows none of <>"|?* in a name; give a directory instead of a '
            "wildcard (see --batch), and put no backslash before a closing quote"
        )
    is_special = path.exists() and not (path.is_file() or path.is_dir())
    if is_special or _STREAM_NAME.match(path.as_posix()):
        name = re.sub(r"^(\w\w+:)/", r"\1//", path.as_posix())
        raise UsageError(f"{name}: pipes, devices and URLs are not supported; use a file on disk")


def list_images(directory: Path) -> list[Path]:
    """Lists the images in a directory in natural order: `frame2` before `Frame10`."""

    def natural_key(path: Path) -> list[str | int]:
        parts = re.split("([0-9]+)", path.name.casefold())
        return [int(part) if part.isdecimal() else part for part in parts]

    files = (
        path
        for path in directory.iterdir()
        if path.suffix.lower() in READABLE_SUFFIXES
        and not path.name.startswith(".")
        and path.is_file()
    )
    return sorted(files, key=natural_key)


def is_sequence(path: Path) -> bool:
    """Returns whether a path is a pattern such as `shot.%04d.png`, and not a video or a file."""
    if isinstance(path, LiteralPath) or not _PATTERN_NAME.fullmatch(path.name):
        return False
    return path.suffix.lower() not in VIDEO_SUFFIXES and not path.exists()


def frame_files(path: Path) -> dict[int, Path]:
    """Maps frame numbers to the files of an image, a directory or a numbered sequence.

    A numbered sequence uses the numbers in its file names. Other inputs are numbered from 0.

    Raises:
        UsageError: a sequence is empty or has gaps.
    """
    if not is_sequence(path):
        paths = list_images(path) if path.is_dir() else [path]
        return dict(enumerate(paths))
    files = _numbered_files(path)
    if not files:
        raise UsageError(
            f"{path}: found no files named like {path.name % 1};"
            " check the name and the number of digits"
        )
    missing = (str(number) for number in range(min(files), max(files)) if number not in files)
    if listed := ", ".join(islice(missing, 10)):  # a date in a name leaves a gap of millions
        more = ", …" if any(missing) else ""
        raise UsageError(f"{path}: frames are missing: {listed}{more}; add them")
    return files


def existing_frames(path: Path) -> list[Path]:
    """Lists the images of a directory or a numbered sequence. Other paths give an empty list."""
    if is_sequence(path):
        return list(_numbered_files(path).values())
    return list_images(path) if path.is_dir() else []


def parse_numbers(names: Iterable[str]) -> list[int]:
    """Returns the one number in which file names differ, or [] if the names differ otherwise."""
    parts = [re.split("([0-9]+)", Path(name).stem) for name in names]
    varying = [column for column in zip_longest(*parts, fillvalue="") if len(set(column)) > 1]
    is_numbered = len(varying) == 1 and all(map(str.isdecimal, varying[0]))
    return [*map(int, varying[0])] if is_numbered else []


def measure_steps(numbers: Iterable[int]) -> list[int]:
    """Returns the difference from each file number to the next. A step above 1 is a gap."""
    return [following - number for number, following in pairwise(numbers)]


def format_frames(numbers: Iterable[int]) -> str:
    """Formats frame numbers as ranges: `frame 3`, or `frames 3-5, 9`."""
    ordered = sorted(numbers)
    ranges = []
    for _, group in groupby(enumerate(ordered), key=lambda pair: pair[1] - pair[0]):
        first, *others = (number for _, number in group)
        ranges.append(f"{first}-{others[-1]}" if others else str(first))
    return f"{'frame' if len(ordered) == 1 else 'frames'} {', '.join(ranges)}"


def warn_about_gaps(files: list[Path]) -> None:
    """Logs a warning if the numbers in the names of consecutive frame files have uneven steps."""
    steps = measure_steps(parse_numbers(file.name for file in files))
    if len(set(steps)) > 1:
        logger.warning(
            "frames are missing after %s, so the later ones come early; add them",
            files[steps.index(max(steps))],
        )


def _numbered_files(path: Path) -> dict[int, Path]:
    """Maps frame numbers, in ascending order, to the files that a pattern names.

    The file system decides whether a name in another letter case or Unicode form is the same file.
    """
    prefix, suffix = re.split("%[0-9]*d", normalize("NFC", path.name))
    files = {}
    for file in path.parent.glob("*"):
        digits = normalize("NFC", file.name)[len(prefix) : -len(suffix) or None]
        if digits.isdecimal() and os.path.lexists(named := path.with_name(path.name % int(digits))):
            files[int(digits)] = named
    return dict(sorted(files.items()))


# Writing --------------------------------------------------------------------------------------


def check_sequence_output(path: Path, overwrite: bool) -> None:
    """Raises UsageError if an output of frames is a file, or contains files without `overwrite`."""
    check_not_stream(path)
    if path.is_file():
        raise UsageError(f"{path} is a file; choose a directory for the frames")
    if not overwrite and (existing_frames(path) or any(path.glob("[!.]*"))):
        raise UsageError(
            f"{path} already contains files;"
            " pass --overwrite to replace frames with the same names, or choose another name,"
            " such as a file in that directory"
        )


def check_no_leftovers(output: Path, names: Sequence[str]) -> None:
    """Raises UsageError if an output would mix a job's frames with an earlier job's frames.

    Args:
        names: the result of `name_output_frames`. Files whose names differ from these only in
            numbers count as frames.
    """
    own = {name.casefold() for name in names}
    templates = {re.sub("[0-9]+", "0", name) for name in own}
    others = (file for file in existing_frames(output) if file.name.casefold() not in own)
    stale = [file for file in others if re.sub("[0-9]+", "0", file.name.casefold()) in templates]
    if stale:
        raise UsageError(
            f"{output} has frames that this job would not replace ({len(stale)}, from "
            f"{stale[0].name} on); move or delete them, or choose another output"
        )


def written_paths(output: Path, source: Path) -> list[Path]:
    """Lists the paths that writing the frames of `source` to `output` can replace.

    The list has `output` itself and, for a directory or a numbered sequence, the frame files.
    For a directory, the list also has the pattern of a video's frames.
    """
    target = Path(os.path.realpath(output))
    if not target.is_dir():
        return [output, *existing_frames(target)]
    names = {_FRAME_PATTERN, *(file.name for file in existing_frames(target / _FRAME_PATTERN))}
    for file in existing_frames(source) or [source]:
        if file.suffix.lower() in READABLE_SUFFIXES:
            names.add(_with_writable_suffix(file).name)
    return [output, *(output / name for name in sorted(names))]


def _with_writable_suffix(file: Path) -> Path:
    """Returns `file`, with the suffix changed to `.png` if the image format cannot be written."""
    return file if file.suffix.lower() in WRITABLE_SUFFIXES else file.with_suffix(".png")


def warn_about_stale_frames(path: Path, written: Iterable[Path]) -> None:
    """Logs a warning if a directory or a numbered sequence has images that are not in `written`."""
    own = set(map(identify_file, written))
    if stale := [file for file in existing_frames(path) if identify_file(file) not in own]:
        logger.warning(
            "%s also has images that are not from this job (%d, from %s on); move or delete them",
            path,
            len(stale),
            stale[0].name,
        )


def frame_name(number: int) -> str:
    """Returns the file name for a numbered frame of a video, such as `frame_000012.png`."""
    return _FRAME_PATTERN % number


def name_output_frames(output: Path, input_names: list[str], info: MediaInfo) -> list[str]:
    """Returns the file name of each frame in an output directory or a numbered sequence.

    Args:
        input_names: the `Source.names` of the selected frames.
        info: the properties of the source, whose frame numbers a numbered sequence keeps.

    Raises:
        UsageError: two frames would get the same name.
    """
    if is_sequence(output):
        first = info.file_offset + info.number
        input_names = [output.name % (first + index) for index in range(len(input_names))]
    names = [_with_writable_suffix(Path(name)).name for name in input_names]
    name, count = Counter(names).most_common(1)[0]
    if count > 1:
        raise UsageError(f"{info.path}: several frames would be written as {name}; rename one")
    return names
