"""Output validation and video encoding.

`write_frames` writes all kinds of output. A file appears at its path only when it is complete.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.codec.context import Flags
from av.container import OutputContainer
from av.video.stream import VideoStream

from vidstyle.config.settings import EncodeSettings
from vidstyle.errors import UsageError
from vidstyle.media.color import BT709, from_rgb, has_alpha
from vidstyle.media.decode import lost_in_decoding, open_video
from vidstyle.media.diagnostics import capture_ffmpeg_log
from vidstyle.media.exr import import_openexr
from vidstyle.media.images import (
    ANIMATED_SUFFIXES,
    READABLE_SUFFIXES,
    WRITABLE_SUFFIXES,
    atomic_write,
    flatten_alpha,
    stack_alpha,
    write_image_output,
)
from vidstyle.media.sequences import (
    check_not_stream,
    check_sequence_output,
    existing_frames,
    is_sequence,
    write_sequence,
)
from vidstyle.media.tracks import lost_tracks, mux_with_tracks
from vidstyle.paths import PathLike, expand_path, to_path
from vidstyle.types import Frame, MediaInfo, MediaKind

logger = logging.getLogger(__name__)
os.environ.setdefault("SVT_LOG", "1")  # limit SVT-AV1's logging to errors

_CONTAINERS = {
    ".mp4": ("mp4", "libx264"),
    ".mkv": ("matroska", "libx264"),
    ".webm": ("webm", "libvpx-vp9"),
    ".mov": ("mov", "prores_ks"),
}
"""The container format and default encoder for each suffix."""
_ENCODER_OPTIONS: dict[str, dict[str, str]] = {
    # At these CRFs, strokes are intact at full size. With x264, fine texture softens from 26 on.
    # Its mbtree makes stylized videos larger and non-deterministic.
    "libx264": {"crf": "23", "preset": "medium", "mbtree": "0"},
    "libx265": {"crf": "23", "x265-params": "log-level=error"},
    "libvpx-vp9": {"crf": "38", "b": "0", "deadline": "good", "cpu-used": "2", "row-mt": "1"},
    "libsvtav1": {"crf": "35", "preset": "6"},
    "dnxhd": {"profile": "dnxhr_hq"},  # DNxHD proper allows only a few sizes and bit rates
}
_PIX_FMTS: dict[str, tuple[str, ...]] = {
    **dict.fromkeys(("prores", "prores_aw", "prores_ks"), ("yuv422p10le", "yuva444p10le")),
    "cfhd": ("yuv422p10le", "gbrap12le"),
    "ffv1": ("bgr0", "bgra"),
    "libvpx-vp9": ("yuv420p", "yuva420p"),
    "libx264rgb": ("rgb24",),
    "png": ("rgb24", "rgba"),
    "qtrle": ("rgb24", "argb"),
    # Profiles, which take precedence.
    **dict.fromkeys(("proxy", "lt", "standard", "hq", "dnxhr_hqx"), ("yuv422p10le",)),
    **dict.fromkeys(("4444", "4444xq"), ("yuv444p10le", "yuva444p10le")),
    "dnxhr_444": ("yuv444p10le",),
    "main10": ("yuv420p10le",),
}
"""The pixel format, then that for alpha, if any. Otherwise yuv420p, or the encoder's first."""


def output_path(name: PathLike) -> Path:
    """Converts the name of an output to a path.

    A trailing slash selects a directory, but `Path` drops it. If the name would then be taken for
    a file, as `out_0.01/` would, the directory is created.

    Raises:
        UsageError: the directory cannot be created.
    """
    path = to_path(name)
    check_not_stream(path)
    if path.suffix and expand_path(name).endswith(("/", os.sep)):
        try:
            path.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise UsageError(
                f"cannot create the directory {path}: {error.strerror}; choose another path"
            ) from None
    return path


def output_kind(path: Path) -> MediaKind:
    """Infers the kind of an output from its path.

    A path without a suffix, an existing directory or a pattern such as `%04d` means "frames".

    Raises:
        UsageError: the suffix is not supported.
    """
    check_not_stream(path)
    suffix = path.suffix.lower()
    if not suffix or path.is_dir() or (suffix in WRITABLE_SUFFIXES and is_sequence(path)):
        return "frames"
    if suffix in WRITABLE_SUFFIXES:
        return "image"
    if suffix in _CONTAINERS:
        return "video"
    raise UsageError(
        f"{path}: cannot write {suffix} files; choose {' '.join(_CONTAINERS)} for a video,"
        f" {' '.join(WRITABLE_SUFFIXES)} for an image, or a trailing / for a directory of frames"
    )


def check_output(
    path: Path, encode: EncodeSettings, overwrite: bool, info: MediaInfo, flag: str = "-o"
) -> None:
    """Checks that the source `info` can be written to `path`, the value of `flag`.

    Logs a warning that names what the output will lose of the source.

    Raises:
        UsageError: the output exists and `overwrite` is false, its directory is not writable, the
            format holds only one frame, or the encoder rejects the settings.
    """
    kind = output_kind(path)
    check_parent_writable(path)
    if path.suffix.lower() == ".exr":
        import_openexr()
    if kind == "frames":
        example = f"{flag} {_suggest_file(path, info)}" if path.is_dir() else ""
        check_sequence_output(path, overwrite, example)
        if _has_variable_rate(info):
            logger.warning(
                "%s: images cannot keep the variable frame rate of %s; to stay in sync, set --fps",
                path,
                info.path,
            )
    else:
        check_file(path, overwrite)
    if kind == "video":
        _check_video(path, encode, info)
    elif kind == "image" and info.frames > 1 and path.suffix.lower() not in ANIMATED_SUFFIXES:
        raise UsageError(
            f"{path}: this format holds only one frame, but {info.path} has {info.frames};"
            " choose a video format, .gif or .webp"
        )
    if _has_container(info):
        _warn_about_losses(path, info)


def _suggest_file(directory: Path, info: MediaInfo) -> Path:
    """Returns an output file in a directory, named after the source if possible."""
    suffix = ".png" if info.kind == "image" else ".mp4"
    file = directory / f"{info.path.absolute().stem}{suffix}"
    return file.with_stem("stylized") if file.exists() or is_sequence(file) else file


def _has_container(info: MediaInfo) -> bool:
    """Returns whether a source can have audio and other tracks, unlike images and animations."""
    return info.kind == "video" and info.path.suffix.lower() not in READABLE_SUFFIXES


def _has_variable_rate(info: MediaInfo) -> bool:
    return abs(info.frames - info.duration * info.rate) > 1


def _warn_about_losses(path: Path, info: MediaInfo) -> None:
    """Names the kinds of things that `path` will lack of the source."""
    container = _container_format(path) if output_kind(path) == "video" else None
    with open_video(info.path) as (source, video):
        lost = {*lost_tracks(source, video, container, info), *lost_in_decoding(source, video)}
    if lost:
        kinds = ", ".join(sorted(lost))
        logger.warning("%s will lack these parts of %s: %s", path, info.path, kinds)


def check_parent_writable(path: Path) -> None:
    """Raises UsageError unless the nearest existing ancestor of `path` is a writable directory."""
    check_not_stream(path)
    directory = next(parent for parent in path.parents or [Path()] if parent.exists())
    if not (directory.is_dir() and os.access(directory, os.W_OK)):
        raise UsageError(
            f"cannot write to {path}: {directory} is not a writable directory; choose another path"
        )


def check_file(path: Path, overwrite: bool) -> None:
    """Raises UsageError if the file exists and `overwrite` is false."""
    if path.exists() and not overwrite:
        raise UsageError(
            f"{path} already exists; pass --overwrite to replace it, or choose another name"
        )


def check_no_overlap(outputs: Iterable[Path], inputs: Iterable[Path]) -> None:
    """Raises UsageError if an output is an input or another output, under any name.

    Args:
        outputs: all that is written or deleted; see `written_paths`.
        inputs: files, directories of frames and numbered sequences.
    """
    read = {_identity(file) for path in inputs for file in (path, *existing_frames(path))}
    written = set()
    for output in outputs:
        if _identity(output) in read:
            raise UsageError(f"{output} is also an input of this job; choose another name")
        target = os.path.realpath(output)
        if target in written:
            raise UsageError(f"{output} is also the output; choose another name")
        written.add(target)


def _identity(path: Path) -> object:
    """Returns a value that all links to a file and all spellings of its path share."""
    target = os.path.realpath(path)
    with suppress(OSError):
        status = Path(target).stat()
        return status.st_dev, status.st_ino or target  # some network drives have no inodes
    return target


def write_frames(
    path: Path, frames: Iterable[Frame], info: MediaInfo, encode: EncodeSettings
) -> None:
    """Writes a video, an image or an image sequence, replacing any existing output.

    Call `check_output` first.

    Args:
        path: left unchanged if iterating over `frames` raises an exception.
        frames: must have the size given in `info`.
        info: the source. Its other tracks and its metadata are copied into a video.

    Raises:
        MediaError: the output cannot be written.
    """
    kind = output_kind(path)
    if kind == "frames":
        write_sequence(path, frames, info)
    elif kind == "image":
        write_image_output(path, frames, info)
    else:
        _write_video(path, frames, info, encode)


# Videos ---------------------------------------------------------------------------------------


def _check_video(path: Path, encode: EncodeSettings, info: MediaInfo) -> None:
    """Writes a frame and the other tracks to the null device, so that problems show up early."""
    one_frame = replace(info, frames=1, duration=1 / info.rate)
    black = Frame(0, info.start, np.zeros((*info.size, 3), np.uint8))
    try:
        with (
            capture_ffmpeg_log(av.logging.ERROR) as log,
            av.open(f"file:{os.devnull}", "w", format=_container_format(path)) as trial,
        ):
            stream = _add_video_stream(trial, path, encode, one_frame)
            context = stream.codec_context
            if "crf" in context.options:  # the options that the encoder has not taken
                logger.warning("%s: %s ignores --crf", path, context.name)
            _mux(trial, _encode_frames([black], stream, one_frame), info)
    except (av.FFmpegError, ValueError) as error:
        reason = " ".join(word for *_, message in log[:2] for word in message.split())
        raise UsageError(
            f"cannot encode {path}: {reason.rstrip('.') or error}; "
            "change --codec, --codec-profile, --pix-fmt, --crf, --size or the extension"
        ) from None


def _write_video(
    path: Path, frames: Iterable[Frame], info: MediaInfo, encode: EncodeSettings
) -> None:
    """Encodes the frames, and interleaves them with the source's audio and subtitles."""
    container = _container_format(path)
    options = {"movflags": "+faststart"} if container in ("mp4", "mov") else {}
    with (
        atomic_write(path) as temporary,
        av.open(f"file:{temporary}", "w", format=container, container_options=options) as output,
    ):
        stream = _add_video_stream(output, path, encode, info)
        _mux(output, _encode_frames(frames, stream, info), info)


def _mux(output: OutputContainer, packets: Iterable[av.Packet[Any]], info: MediaInfo) -> None:
    if _has_container(info):
        mux_with_tracks(output, packets, info)
    else:
        for packet in packets:
            output.mux(packet)


def _container_format(path: Path) -> str:
    return _CONTAINERS[path.suffix.lower()][0]


def _add_video_stream(
    output: OutputContainer, path: Path, encode: EncodeSettings, info: MediaInfo
) -> VideoStream:
    """Adds the video stream and opens its encoder. Raises ValueError or FFmpegError."""
    name = encode.codec or _CONTAINERS[path.suffix.lower()][1]
    try:
        encoder = av.Codec(name, "w")
    except ValueError:
        raise ValueError(f"PyAV's FFmpeg has no encoder named {name}") from None
    codec = encoder.name
    if encoder.type != "video":
        raise ValueError(f"{codec} is not a video codec")
    options = dict(_ENCODER_OPTIONS.get(codec, {}))
    if encode.crf is not None:
        options["crf"] = f"{encode.crf:g}"
    if encode.codec_profile is not None:
        options["profile"] = encode.codec_profile
    listed = [pixel_format.name for pixel_format in encoder.video_formats or ()]
    fallback = "yuv420p" if "yuv420p" in listed or not listed else listed[0]
    pix_fmts = _PIX_FMTS.get(options.get("profile", "")) or _PIX_FMTS.get(codec) or (fallback,)
    pix_fmt = encode.pix_fmt or pix_fmts[-1 if info.has_alpha else 0]
    stream: Any = output.add_stream(codec, rate=info.rate, options=options)
    context = stream.codec_context
    context.width = info.width
    context.height = info.height
    if codec.startswith("libx26"):  # few players support odd dimensions
        context.width -= info.width % 2
        context.height -= info.height % 2
    context.pix_fmt = pix_fmt
    # A clock of at least 90 kHz on which the frame duration is an integer.
    ticks_per_second = info.rate.numerator * (90_000 // info.rate.numerator + 1)
    context.time_base = stream.time_base = Fraction(1, ticks_per_second)
    is_rgb = stream.format.is_rgb
    context.colorspace = 0 if is_rgb else BT709
    context.color_range = 2 if is_rgb else 1
    context.color_primaries = context.color_trc = BT709
    if codec == "libx265":
        context.codec_tag = "hvc1"  # required by Apple's players
    # MP4 sums durations in decoding order, which B-frames permute. With few frames, x265 would
    # leave the decoding timestamps uninitialised.
    if _has_variable_rate(info) or info.frames < 3:
        context.max_b_frames = 0
    context.thread_type = "AUTO"
    context.flags |= Flags.frame_duration
    # When run as root, SVT-AV1 permanently gives the opening thread real-time priority. On the
    # main thread, stylization would then starve all other processes.
    with ThreadPoolExecutor(1) as executor:
        executor.submit(context.open).result()
    if info.has_alpha and not has_alpha(stream.format):
        logger.warning(
            "%s: this format has no alpha channel, so the background will be white;"
            " use .webm or .mov to keep transparency",
            path,
        )
    return stream


def _encode_frames(
    frames: Iterable[Frame], stream: VideoStream, info: MediaInfo
) -> Iterator[av.Packet[Any]]:
    """Yields encoded packets. The first frame starts at 0, and the last ends with the source."""
    # The muxer overwrites `stream.time_base`, so use the encoder's.
    time_base = stream.codec_context.time_base or Fraction(1)
    end = info.start + info.duration
    for frame in frames:
        image = stack_alpha(frame)
        if not has_alpha(stream.format):
            image = flatten_alpha(image)
        video_frame = from_rgb(image[: stream.height, : stream.width], stream.format.name)
        video_frame.time_base = time_base
        video_frame.pts = round((frame.time - info.start) / time_base)
        if frame.index == info.frames - 1:
            video_frame.duration = round((end - frame.time) / time_base)
        yield from stream.encode(video_frame)
    yield from stream.encode(None)
