"""Helpers that read, transcode and compare media without stylizing it."""

from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import numpy.typing as npt

from tests.clips import moving
from vidstyle.config.sections import EncodeSettings, SourceSettings
from vidstyle.media.decoding.source import open_source
from vidstyle.media.encoding.output import check_output, join_chunks, output_kind, write_chunk
from vidstyle.media.images.sequences import name_output_frames
from vidstyle.types import Frame, MediaInfo


def read(path: Path, **run: Any) -> list[Frame]:
    """Returns all frames of an input."""
    return list(open_source(path, SourceSettings(**run)).frames())


def write_frames(
    path: Path,
    frames: Iterable[Frame],
    info: MediaInfo,
    encode: EncodeSettings,
    input_names: Any = (),
) -> None:
    """Writes frames to a video, an image or an image sequence, as a job of one chunk does."""
    frames = [*frames]
    times = [frame.time for frame in frames]
    names = [path.name]
    if output_kind(path) == "frames":
        numbered = [f"{frame.index}.png" for frame in frames]
        names = name_output_frames(path, input_names or numbered, info)
    with TemporaryDirectory() as directory:
        files = [Path(directory, name) for name in names]
        write_chunk(files, path, frames.copy, times, info, encode)
        join_chunks(path, files, times, info)


def convert(
    source: Path,
    output: Path,
    encode: dict[str, Any] | None = None,
    overwrite: bool = False,
    **run: Any,
) -> Path:
    """Transcodes an input, including its audio, subtitles and metadata."""
    encoding = EncodeSettings(**(encode or {}))
    opened = open_source(source, SourceSettings(**run))
    check_output(output, encoding, overwrite, opened.info)
    write_frames(output, opened.frames(), opened.info, encoding, opened.names)
    return output


def mean_abs_error(image: npt.NDArray[Any], expected: npt.NDArray[Any]) -> float:
    """Returns the mean absolute difference between two images."""
    return float(np.abs(image.astype(float) - expected).mean())


def matches_frame(image: npt.NDArray[Any], number: int) -> bool:
    """Returns whether an image matches frame `number` of `moving` better than its neighbours."""
    before, error, after = (mean_abs_error(image, moving(number + step)) for step in (-1, 0, 1))
    return error < min(before, after, 9)
