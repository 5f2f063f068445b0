"""Writes films, pictures and folders of frames.

An output appears at its path when it is complete.
"""

from __future__ import annotations

import io
import logging
import os
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from fractions import Fraction
from heapq import merge
from pathlib import Path
from typing import Any

import av
from av.codec.context import Flags
from av.container import OutputContainer
from av.video.format import VideoFormat
from av.video.stream import VideoStream

from vidstyle.errors import UsageError
from vidstyle.media.color import BT709, from_rgb, has_alpha
from vidstyle.media.films import decode_time, open_film
from vidstyle.media.images import (
    ANIMATED,
    WRITABLE,
    flatten,
    replacing,
    with_alpha,
    write_image,
)
from vidstyle.media.sequences import check_frames, is_sequence, write_folder
from vidstyle.media.tracks import add_tracks, track_packets
from vidstyle.settings import EncodeSettings
from vidstyle.types import Frame, MediaInfo, MediaKind

logger = logging.getLogger(__name__)
os.environ.setdefault("SVT_LOG", "1")  # SVT-AV1 prints errors only

_CONTAINERS = {
    ".mp4": ("mp4", "libx264"),
    ".mkv": ("matroska", "libx264"),
    ".webm": ("webm", "libvpx-vp9"),
    ".mov": ("mov", "prores_ks"),
}
"""Extension → container, default encoder."""
_OPTIONS: dict[str, dict[str, str]] = {
    # High quality, since painted texture is hard to compress. mbtree makes files larger, and
    # different each time.
    "libx264": {"crf": "16", "preset": "slow", "mbtree": "0"},
    "libx265": {"crf": "18", "x265-params": "log-level=error"},
    "libvpx-vp9": {"crf": "20", "b": "0", "deadline": "good", "cpu-used": "2", "row-mt": "1"},
    "libsvtav1": {"crf": "26", "preset": "6"},
}
_PIX_FMTS = {"prores_ks": "yuv422p10le", "ffv1": "bgr0", "libx264rgb": "rgb24"}
"""Encoder → default pixel format. Others use yuv420p."""
_WITH_ALPHA = {"prores_ks": "yuva444p10le", "libvpx-vp9": "yuva420p", "ffv1": "bgra"}
"""Encoder → pixel format for films with alpha."""


def output_kind(path: Path) -> MediaKind:
    """Returns the kind of an output by its name.

    No extension, an existing directory, or a number field (`%04d`) mean frames.

    Raises:
        UsageError: the extension is not supported.
    """
    suffix = path.suffix.lower()
    if not suffix or path.is_dir() or (suffix in WRITABLE and is_sequence(path)):
        return "frames"
    if suffix in WRITABLE:
        return "image"
    if suffix in _CONTAINERS:
        return "video"
    raise UsageError(
        f"{path}: cannot write {suffix} files; choose {' '.join(_CONTAINERS)} for a film,"
        f" {' '.join(WRITABLE)} for a picture, or no extension for a folder of frames"
    )


def check_output(path: Path, encode: EncodeSettings, overwrite: bool, info: MediaInfo) -> None:
    """Checks that an output can be written, and warns of what it cannot hold.

    `info` describes the source.

    Raises:
        UsageError: it exists already (without `overwrite`), its folder cannot be written, it cannot
            hold the frames, or the encoder rejects the settings.
    """
    kind = output_kind(path)
    _check_folder(path)
    if kind == "frames":
        check_frames(path, overwrite)
        return
    check_file(path, overwrite)
    if kind == "video":
        _check_film(path, encode, info)
    elif info.frames > 1 and path.suffix.lower() not in ANIMATED:
        raise UsageError(
            f"{path}: this format holds only one frame, but {info.path} has {info.frames};"
            " name a film, a .gif or .webp"
        )


def _check_folder(path: Path) -> None:
    """Raises UsageError if nothing can be written beside a path. Missing folders are made later."""
    folder = next(parent for parent in path.parents or [Path()] if parent.exists())
    if not (folder.is_dir() and os.access(folder, os.W_OK)):
        raise UsageError(f"{path}: {folder} is no folder that you can write to; choose another")


def check_file(path: Path, overwrite: bool) -> None:
    """Raises UsageError if a file exists already, unless it may be replaced."""
    if path.exists() and not overwrite:
        raise UsageError(
            f"{path}: exists already; give overwrite=True to replace it, or another name"
        )


def check_no_overlap(output: Path, inputs: Iterable[Path]) -> None:
    """Raises UsageError if an output is also an input, maybe by another name."""
    for path in inputs:
        is_same = output.exists() and path.exists() and output.samefile(path)
        if is_same or output == path:  # numbered frames have a path that is no file
            raise UsageError(f"{output}: is also an input of this job; give another name")


def write_frames(
    path: Path, frames: Iterable[Frame], info: MediaInfo, encode: EncodeSettings
) -> None:
    """Writes an output of any kind, and replaces an older one. See `check_output`.

    Args:
        path: where to write. Nothing changes there if `frames` raises an exception.
        frames: of the size in `info`.
        info: describes the source. A film gets its sound and subtitles.

    Raises:
        MediaError: it cannot be written.
    """
    kind = output_kind(path)
    if kind == "frames":
        write_folder(path, frames, info)
    elif kind == "image":
        write_image(path, frames, info)
    else:
        _write_film(path, frames, info, encode)


# Films ----------------------------------------------------------------------------------------


def _check_film(path: Path, encode: EncodeSettings, info: MediaInfo) -> None:
    """Tries the settings, and warns of what a film cannot hold. See `check_output`."""
    with av.open(io.BytesIO(), "w", format=_container(path)) as trial:
        picture = _add_picture(trial, path, encode, info)
        if info.has_alpha and not has_alpha(picture.format):
            logger.warning(
                "%s: cannot be transparent, so the background will be white;"
                " .webm and .mov keep transparency",
                path,
            )
        if info.kind == "video":
            with open_film(info.path) as (source, _):
                tracks = add_tracks(source, trial)
                if not tracks.keys() >= {*source.streams.subtitles}:
                    logger.warning(
                        "%s: cannot hold the subtitles of %s; write %s to keep them",
                        path,
                        info.path.name,
                        info.path.suffix,
                    )


def _write_film(
    path: Path, frames: Iterable[Frame], info: MediaInfo, encode: EncodeSettings
) -> None:
    """Writes a film, which begins with the first frame."""
    container = _container(path)
    options = {"movflags": "+faststart"} if container in ("mp4", "mov") else {}
    with (
        replacing(path) as partial,
        av.open(f"file:{partial}", "w", format=container, container_options=options) as output,
    ):
        stream = _add_picture(output, path, encode, info)
        picture = _encoded(frames, stream, info)
        if info.kind != "video":
            for packet in picture:
                output.mux(packet)
            return
        with open_film(info.path) as (source, _):
            tracks = add_tracks(source, output)
            sound = track_packets(source, tracks, info.start, info.duration)
            output.start_encoding()
            for packet in merge(picture, sound, key=decode_time):
                with suppress(ValueError):  # times decrease, as where recordings were joined
                    output.mux(packet)


def _container(path: Path) -> str:
    return _CONTAINERS[path.suffix.lower()][0]


def _add_picture(
    output: OutputContainer, path: Path, encode: EncodeSettings, info: MediaInfo
) -> VideoStream:
    """Adds the video stream and opens its encoder.

    Raises:
        UsageError: the encoder rejects the settings.
    """
    try:
        codec = av.Codec(encode.codec or _CONTAINERS[path.suffix.lower()][1], "w").name
        options = dict(_OPTIONS.get(codec, {}))
        if encode.crf is not None:
            options["crf"] = f"{encode.crf:g}"
        pix_fmt = encode.pix_fmt or _PIX_FMTS.get(codec, "yuv420p")
        if info.has_alpha and encode.pix_fmt is None:
            pix_fmt = _WITH_ALPHA.get(codec, pix_fmt)
        stream: Any = output.add_stream(codec, rate=info.rate, options=options)
        context = stream.codec_context
        context.width = info.width
        context.height = info.height
        if codec.startswith("libx26"):  # few players support odd sides
            context.width -= info.width % 2
            context.height -= info.height % 2
        context.pix_fmt = pix_fmt
        # At least 90,000 ticks a second, of which a frame lasts a whole number.
        ticks = info.rate.numerator * (90_000 // info.rate.numerator + 1)
        context.time_base = stream.time_base = Fraction(1, ticks)
        is_rgb = VideoFormat(pix_fmt).is_rgb
        context.colorspace = 0 if is_rgb else BT709
        context.color_range = 2 if is_rgb else 1
        context.color_primaries = context.color_trc = BT709
        if codec == "libx265":
            context.codec_tag = "hvc1"  # for Apple's players
        if abs(info.frames - info.duration * info.rate) > 1:
            # MP4 adds up durations in decoding order, which is wrong if they vary.
            context.max_b_frames = 0
        context.thread_type = "AUTO"
        context.flags |= Flags.frame_duration
        # For root, SVT-AV1 gives the thread that opens it real-time priority, for good. In the main
        # thread, painting would then block the machine.
        with ThreadPoolExecutor(1) as aside:
            aside.submit(context.open).result()
    except (av.FFmpegError, ValueError) as error:
        raise UsageError(
            f"{path}: cannot be encoded like this ({error});"
            " change encode.codec, encode.pix_fmt, encode.crf or run.size"
        ) from None
    return stream


def _encoded(
    frames: Iterable[Frame], stream: VideoStream, info: MediaInfo
) -> Iterator[av.Packet[Any]]:
    """Encodes frames. The first one begins at 0, and the last one ends with the source."""
    tick = stream.codec_context.time_base or Fraction(1)  # that of the stream is the container's
    end = info.start + info.duration
    for frame in frames:
        picture = with_alpha(frame)
        if not has_alpha(stream.format):
            picture = flatten(picture)
        encoded = from_rgb(picture[: stream.height, : stream.width], stream.format.name)
        encoded.time_base = tick
        encoded.pts = round((frame.time - info.start) / tick)
        if frame.index == info.frames - 1:
            encoded.duration = round((end - frame.time) / tick)
        yield from stream.encode(encoded)
    yield from stream.encode(None)
