"""User keyframes: exporting frames for an artist to edit, and reading the edits back."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.encode import check_no_overlap
from vidstyle.media.images import check_aspect_ratio, read_image, write_image
from vidstyle.media.sequences import check_sequence_output, frame_files, warn_about_stale_frames
from vidstyle.media.source import Source, open_source
from vidstyle.ops.resize import resize, size_of
from vidstyle.temporal.shots import split_shots
from vidstyle.types import ImageArray, ImageUint8, to_uint8

_EXPORT_INTERVAL_SECONDS = 2
_EDIT_BLUR_SIGMA_PX = 2
_MAX_JPEG_DIFFERENCE = 32
"""Difference between blurred images, in 8-bit levels, that compression can explain."""


class UserKeyframe(NamedTuple):
    """A frame that the user has painted over."""

    file: Path
    image: ImageArray
    """(H, W, 3) at the frame's size, composited over the frame if the file has transparency."""


def export_keyframes(source: Path, directory: Path, settings: Settings, overwrite: bool) -> None:
    """Writes the first frame of every shot, and one every two seconds after it, as PNG files.

    Raises:
        UsageError: a path is invalid, or the directory has frames and `overwrite` is not set.
        MediaError: the source cannot be read, or a frame cannot be written.
    """
    video = open_source(source, settings.run)
    files = [directory / f"{Path(name).stem}.png" for name in video.names]
    check_no_overlap([directory, *files], [source, *map(Path, settings.style.keyframes)])
    check_sequence_output(directory, overwrite)
    written = []
    interval = round(_EXPORT_INTERVAL_SECONDS * video.info.rate) or 1
    for shot in split_shots(video.frames()):
        for frame in shot.frames:
            if (frame.index - shot.first) % interval == 0:
                write_image(files[frame.index], frame.image)
                written.append(files[frame.index])
    warn_about_stale_frames(directory, written)


def check_keyframes(paths: Iterable[str], source: Source) -> None:
    """Validates keyframe images, or directories of them, without loading torch.

    Raises:
        UsageError: a keyframe is missing, matches no frame, or has the wrong aspect ratio.
        MediaError: a keyframe cannot be read.
    """
    for files in find_keyframe_files(paths, source).values():
        for file in files:
            check_aspect_ratio(file.name, size_of(read_image(file)), source.info.size)


def read_keyframes(paths: Iterable[str], source: Source) -> dict[int, UserKeyframe]:
    """Returns the keyframes that differ from their frames, by frame index.

    `paths` must have passed `check_keyframes`.
    """
    files = find_keyframe_files(paths, source)
    keyframes = {}
    for frame in source.frames_at(sorted(files)):
        for path in files[frame.index]:
            image = _read_keyframe(path, frame.rgb)
            if _is_edited(image, frame.rgb):
                keyframes[frame.index] = UserKeyframe(path, image)
    return keyframes


def _is_edited(keyframe: ImageArray, content: ImageUint8) -> bool:
    """Returns whether a keyframe differs from its content frame by more than JPEG artefacts."""
    difference = to_uint8(keyframe).astype(np.float32) - content
    blurred = cv2.GaussianBlur(difference, (0, 0), _EDIT_BLUR_SIGMA_PX)
    return bool(np.abs(blurred).max() > _MAX_JPEG_DIFFERENCE)


def find_keyframe_files(paths: Iterable[str], source: Source) -> dict[int, list[Path]]:
    """Groups keyframe files by frame index. A file's name starts with the name of its frame.

    A frame can have several files, since an editor may save a JPEG next to the exported PNG.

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
    indices = {Path(name).stem: index for index, name in enumerate(source.names)}
    files_by_index: dict[int, list[Path]] = {}
    for file in files:
        matches = [name for name in indices if file.stem.startswith(name)]
        if not matches:
            raise UsageError(
                f"{file.name}: {source.info.path.name} has no frame with this name; "
                "keep the name of the exported file"
            )
        files_by_index.setdefault(indices[max(matches, key=len)], []).append(file)
    return files_by_index


def _read_keyframe(path: Path, content: ImageUint8) -> ImageArray:
    """Reads a keyframe, resizes it to its content frame and alpha-composites it over that."""
    image = resize(read_image(path), size_of(content))
    if image.shape[2] == 3:
        return image
    alpha = image[..., 3:] / np.iinfo(image.dtype).max
    blended = alpha * to_uint8(image[..., :3]) + (1 - alpha) * content
    return np.asarray(blended.round(), np.uint8)
