"""User keyframes: exporting frames for an artist to edit, and reading the edits back."""

from __future__ import annotations

import logging
import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.encode import check_no_overlap, check_parent_writable
from vidstyle.media.images import check_aspect_ratio, read_image, write_image
from vidstyle.media.keyframes import is_edited, prepare_keyframe
from vidstyle.media.sequences import (
    check_sequence_output,
    frame_files,
    warn_about_stale_frames,
)
from vidstyle.media.source import Source, open_source
from vidstyle.ops.resize import resize, size_of
from vidstyle.shots.cuts import split_shots
from vidstyle.types import ImageArray

logger = logging.getLogger(__name__)

_EXPORT_INTERVAL_SECONDS = 2
"""Time between the frames of a shot that `export_keyframes` writes, in seconds."""


class UserKeyframe(NamedTuple):
    """A frame that the user has painted over."""

    file: Path
    image: ImageArray
    """The painted image, (H, W, 3) at the frame's size. If the file has transparency, the image is
    composited over the content frame."""


def export_keyframes(
    source: Path, directory: Path, settings: Settings, overwrite: bool, styles: Iterable[Path] = ()
) -> None:
    """Exports frames to paint over, as PNG files: one every two seconds from each shot's start.

    The files may replace neither `styles` nor any other input of the job.
    """
    video = open_source(source, settings)
    names = video.input_names
    files = [directory / f"{Path(names[number]).stem}.png" for number in video.numbers]
    check_no_overlap([directory, *set(files)], [source, *styles, *settings.input_paths])
    check_sequence_output(directory, overwrite)
    check_parent_writable(files[0])
    written = []
    interval = round(_EXPORT_INTERVAL_SECONDS * video.info.rate) or 1
    for shot in split_shots(video.frames()):
        for frame in shot.frames:
            if (frame.index - shot.first) % interval == 0:
                write_image(files[frame.index], frame.image)
                written.append(files[frame.index])
    warn_about_stale_frames(directory, written)


def check_keyframes(paths: Iterable[str], source: Source) -> None:
    """Validates keyframe images, or directories of them, without loading torch."""
    for _, file in find_keyframe_files(paths, source):
        check_aspect_ratio(file.name, size_of(read_image(file)), source.info.size)


def read_keyframes(paths: Iterable[str], source: Source) -> dict[int, UserKeyframe]:
    """Reads the edited user keyframes in the source's selected range, keyed by frame index.

    A keyframe counts as edited if it differs from its content frame by more than JPEG artefacts.
    If `fps` drops a keyframe's frame, the keyframe applies to the next frame.
    `paths` must have passed `check_keyframes`.

    Raises:
        UsageError: the range has no edited keyframe, and some files are outside the range.
    """
    keyframes = {}
    outside = []
    first, last = source.numbers[0], source.numbers[-1]
    for number, path in sorted(find_keyframe_files(paths, source)):
        if not first <= number <= last:
            outside.append(path.name)
            continue
        image = prepare_keyframe(path.name, read_image(path), next(source.read([number])))
        if image is not None and not _is_resized_export(image, source, number):
            keyframes[bisect_left(source.numbers, number)] = UserKeyframe(path, image)
    if outside:
        problem = f"{outside[0]} is outside the range, frames {first} to {last}"
        if not keyframes:
            raise UsageError(
                f"--keyframes: {problem}, which has no edited keyframe; choose another range"
            )
        logger.warning("%s; skipping all such keyframes", problem)
    return keyframes


def _is_resized_export(keyframe: ImageArray, source: Source, number: int) -> bool:
    """Returns whether a keyframe is the unedited frame `number`, exported at full size and resized.

    With HDR, such a keyframe differs from the source's frame, which is resized before tone mapping.
    """
    if source.info.size == source.input_size:
        return False
    exported = next(source.convert(source.input_size, 8).read([number]))[..., :3]
    return not is_edited(keyframe, resize(exported, source.info.size))


def find_keyframe_files(paths: Iterable[str], source: Source) -> Iterator[tuple[int, Path]]:
    """Yields (frame number in the whole input, file) for each user keyframe file in `paths`.

    A file belongs to the frame whose name, without the suffix, starts the file's name. A frame can
    have several files, since an image editor may save a JPEG next to the exported PNG.

    Raises:
        UsageError: a path does not exist, or a file matches no frame.
    """
    files: list[Path] = []
    for path in map(Path, paths):
        if not path.exists():
            raise UsageError(
                f"--keyframes: {path} does not exist; create it with --export-keyframes"
            )
        files += frame_files(path).values()
    if not files:
        return
    numbers = {Path(name).stem: number for number, name in enumerate(source.input_names)}
    for file in files:
        prefixes = accumulate(re.findall(r"\d+|.", file.stem))  # so that 12 is not frame 1
        matches = [numbers[prefix] for prefix in prefixes if prefix in numbers]
        if not matches:
            raise UsageError(
                f"{file.name}: {source.info.path.name} has no frame with this name; "
                f"keep the name of the frame, such as {source.names[0]}"
            )
        yield matches[-1], file
