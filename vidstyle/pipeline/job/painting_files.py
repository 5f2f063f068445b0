"""Exports frames for an artist to paint over, and finds the files of the paintings."""

import logging
import re
from bisect import bisect_left
from collections.abc import Container, Iterable
from itertools import accumulate, compress
from pathlib import Path

from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import Source, open_source
from vidstyle.media.encoding.output import check_no_overlap, check_parent_writable
from vidstyle.media.images.files import read_image, read_image_size, write_image
from vidstyle.media.images.sequences import (
    check_sequence_output,
    frame_files,
    warn_about_stale_frames,
)
from vidstyle.media.user_inputs.edits import is_edited
from vidstyle.media.user_inputs.paintings import check_painting_size
from vidstyle.ops.resize import size_of
from vidstyle.shots.cuts import split_shots

logger = logging.getLogger(__name__)

_EXPORT_INTERVAL_SECONDS = 2
"""Time between the frames of a shot that `export_frames` writes, in seconds."""


def export_frames(
    source: Path, directory: Path, settings: Settings, overwrite: bool, styles: Iterable[Path] = ()
) -> None:
    """Exports frames to paint over, as PNG files: one every two seconds of each shot.

    The count starts at a shot's first clear frame, and leaves out frames that have faded to black.
    The files may replace neither `styles` nor any other input of the job.
    """
    video = open_source(source, settings)
    names = video.input_names
    files = [directory / f"{Path(names[number]).stem}.png" for number in video.numbers]
    check_no_overlap([directory, *set(files)], [source, *styles, *settings.input_paths])
    check_sequence_output(directory, overwrite)
    check_parent_writable(files[0])
    from vidstyle.shots.scan import scan_shot  # loads torch, which validation must not wait for

    interval = round(_EXPORT_INTERVAL_SECONDS * video.info.rate) or 1
    indices = []
    for shot in split_shots(video.frames()):
        scan = scan_shot(shot.frames, settings)
        is_lit = scan.opacity > scan.opacity.max() / 2
        lit = compress(scan.frames, is_lit)
        indices += [index for index in lit if index >= scan.reference][::interval]
    indices = indices or [0]  # even a black video can be painted on
    images = video.read([video.numbers[index] for index in indices])
    for index, image in zip(indices, images, strict=True):
        write_image(files[index], image[..., :3])
    warn_about_stale_frames(directory, [files[index] for index in indices])


def check_paintings(paths: Iterable[str], source: Source) -> None:
    """Validates the names and sizes of paintings, without decoding a file of the usual size."""
    for _, file in list_painting_files(paths, source):
        if read_image_size(file) != source.input_size:  # decoding applies any EXIF rotation
            check_painting_size(file.name, size_of(read_image(file)), source.info.size)


def find_paintings(paths: Iterable[str], source: Source, warns: bool = True) -> dict[int, Path]:
    """Finds the edited paintings in the source's selected range, keyed by frame index.

    Of two edits of one frame, the later name counts. If `fps` drops a painting's frame, the
    painting applies to the next frame.

    Args:
        warns: whether files that are not used get a warning.

    Raises:
        UsageError: a file has a wrong name or aspect ratio, or the range has no painting and some
            files are outside the range.
    """
    paintings: dict[int, Path] = {}
    outside, untouched = [], []
    first, last = source.numbers[0], source.numbers[-1]
    for number, path in dict.fromkeys(list_painting_files(paths, source)):
        if not first <= number <= last:
            outside.append(path.name)
        elif not is_edited(path, source, number):
            untouched.append(path.name)
        else:
            index = bisect_left(source.numbers, number)
            if warns and index in paintings:
                logger.warning(
                    "%s and %s are edits of the same frame; using the second, so remove one",
                    paintings[index],
                    path,
                )
            paintings[index] = path
    if warns and untouched and paintings:  # without any painting, the caller raises an error
        count = "1 file that is" if len(untouched) == 1 else f"{len(untouched)} files that are"
        logger.warning("--keyframes: skipping %s not edited, first %s", count, untouched[0])
    if outside:
        problem = f"{outside[0]} is outside the range, frames {first} to {last}"
        if not paintings:
            raise UsageError(
                f"--keyframes: {problem}, which has no edited keyframe; choose another range"
            )
        if warns:
            logger.warning("%s; skipping all such keyframes", problem)
    return paintings


def list_painting_files(paths: Iterable[str], source: Source) -> list[tuple[int, Path]]:
    """Returns (frame number in the whole input, file) for each image in `paths`, sorted.

    A file belongs to the frame whose name, without the suffix, starts the file's name. A frame can
    have several files, since an image editor may save a JPEG next to the exported PNG.

    Raises:
        UsageError: a path does not exist, or a file's name matches no frame or two frames.
    """
    files: list[Path] = []
    for path in map(Path, paths):
        if not path.exists():
            raise UsageError(
                f"--keyframes: {path} does not exist; create it with --export-keyframes"
            )
        files += frame_files(path).values()
    if not files:
        return []
    pairs = []
    numbers = {Path(name).stem: number for number, name in enumerate(source.input_names)}
    for file in files:
        name = _match_start(file.stem, numbers)
        if not name:
            raise UsageError(
                f"{file.name}: {source.info.path.name} has no frame with this name; "
                f"keep the name of the frame, such as {source.names[0]}"
            )
        # A browser or a file manager numbers a copy as in `3 (1).png`, and ComfyUI numbers
        # its outputs as in `3_00001_.png`.
        appended = re.sub(r"\(\d+\)|_\d{5}_$", "", file.stem.removeprefix(name))
        for separator in re.finditer(r"[\W_]", appended):
            other = _match_start(appended[separator.end() :], numbers)
            if other and other != name:
                raise UsageError(
                    f"{file.name} could be frame {name} or frame {other}; "
                    "rename it so that it holds only the name of its frame"
                )
        pairs.append((numbers[name], file))
    return sorted(pairs)


def _match_start(text: str, names: Container[str]) -> str:
    """Returns the longest of `names` with which a text starts, or an empty string."""
    prefixes = accumulate(re.findall(r"\d+|.", text))  # so that 12 is not frame 1
    return max((prefix for prefix in prefixes if prefix in names), key=len, default="")
