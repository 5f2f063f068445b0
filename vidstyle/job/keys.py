"""Keys that an artist paints: saves some frames, and reads them back."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vidstyle.errors import UsageError
from vidstyle.media.images import check_shape, read_picture, resize_picture, write_picture
from vidstyle.media.reader import Source, open_source
from vidstyle.media.sequences import check_frames, frame_files
from vidstyle.settings import Settings
from vidstyle.types import Picture, Rgb, to_8_bit
from vidstyle.video.shots import split_shots

if TYPE_CHECKING:
    from vidstyle.video.drawings import Piece

_SECONDS = 2
"""Time from one saved frame to the next."""


def export_keys(source: Path, folder: Path, settings: Settings, overwrite: bool) -> None:
    """Saves the first frame of every shot, and then one every two seconds.

    Raises:
        UsageError, MediaError: the film cannot be read, or the folder not written.
    """
    film = open_source(source, settings.run)
    check_frames(folder, overwrite)
    every = round(_SECONDS * film.info.rate) or 1
    for shot in split_shots(film.frames()):
        for frame in shot.frames:
            if (frame.index - shot.first) % every == 0:
                write_picture(folder / f"{Path(frame.name).stem}.png", frame.picture)


class Key(NamedTuple):
    """A frame that an artist painted over or drew on."""

    file: Path
    picture: Picture
    """(H, W, 3), of the frame's size. Transparent parts show the frame."""
    drawing: list[Piece]
    """What was drawn on it; empty if it was painted over."""


def check_keys(paths: Iterable[str], source: Source) -> None:
    """Raises UsageError if a key is cropped, or belongs to no frame; see `_find_keys`."""
    frame_size = source.info.height, source.info.width
    for files in _find_keys(paths, source).values():
        for file in files:
            check_shape(file.name, read_picture(file).shape[:2], frame_size)


def _find_keys(paths: Iterable[str], source: Source) -> dict[int, list[Path]]:
    """Returns the files of keys, by the indices of their frames.

    `paths` are pictures, or folders of them. A picture's name begins with that of its frame.

    Raises:
        UsageError: one does not exist, or belongs to no frame of the `source`.
    """
    given: list[Path] = []
    for path in map(Path, paths):
        if not path.exists():
            raise UsageError(f"style.keys {path}: does not exist; make it with export_keys")
        given += frame_files(path).values()
    indices = {Path(name).stem: index for index, name in enumerate(source.names)}
    files: dict[int, list[Path]] = {}  # programs may save a JPEG next to the PNG
    for file in given:
        names = [name for name in indices if file.stem.startswith(name)]
        if not names:
            raise UsageError(
                f"{file.name}: {source.info.path.name} has no frame of this name; "
                "keep the name that it was saved under"
            )
        files.setdefault(indices[max(names, key=len)], []).append(file)
    return files


def read_keys(paths: Iterable[str], source: Source) -> dict[int, Key]:
    """Returns the frames that were changed, by their indices. Call `check_keys` first."""
    from vidstyle.video.drawings import is_changed, pieces  # loads torch

    files = _find_keys(paths, source)
    keys = {}
    for frame in source.only(sorted(files)):
        for path in files[frame.index]:
            picture = _read_key(path, frame.rgb)
            if is_changed(picture, frame.rgb):
                keys[frame.index] = Key(path, picture, pieces(picture, frame.rgb))
    return keys


def _read_key(path: Path, frame: Rgb) -> Picture:
    """Reads a painting of a `frame`, at its size, and puts transparent parts on it."""
    picture = resize_picture(read_picture(path), frame.shape[:2])
    if picture.shape[2] == 3:
        return picture
    share = picture[..., 3:] / np.iinfo(picture.dtype).max
    mixed = share * to_8_bit(picture[..., :3]) + (1 - share) * frame
    return np.asarray(mixed.round(), np.uint8)
