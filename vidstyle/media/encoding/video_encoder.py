"""Video encoding in two steps: frames become chunks, and chunks are joined without re-encoding.

A chunk is a playable video of consecutive frames, without audio. Each chunk has its own encoder,
so a chunk starts with an intra-coded frame and refers to no other chunk.
"""

import ctypes
import io
import logging
import math
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.codec import find_best_pix_fmt_of_list
from av.codec.context import Flags
from av.container import OutputContainer
from av.video.stream import VideoStream

from vidstyle.concurrency import parallel_map, thread_count
from vidstyle.config.sections import EncodeSettings
from vidstyle.errors import MediaError
from vidstyle.media.color_spaces import BT709, from_rgb, has_alpha
from vidstyle.media.decoding.video_decoder import Packet, demux_packets, open_video
from vidstyle.media.images.files import flatten_alpha, stack_alpha
from vidstyle.media.images.headers import READABLE_SUFFIXES
from vidstyle.media.tracks.copying import mux_with_tracks
from vidstyle.media.tracks.tags import complete_mov_languages
from vidstyle.types import Frame, MediaInfo

logger = logging.getLogger(__name__)
os.environ.setdefault("SVT_LOG", "1")  # limit SVT-AV1's logging to errors
if sys.platform == "win32":  # SVT-AV1 reads the environment of another C runtime than Python's
    ctypes.cdll.msvcrt._putenv(f"SVT_LOG={os.environ['SVT_LOG']}".encode())

CONTAINERS = {
    ".mp4": ("mp4", "libx264"),
    ".mkv": ("matroska", "libx264"),
    ".webm": ("webm", "libvpx-vp9"),
    ".mov": ("mov", "prores_ks"),
}
"""FFmpeg's container format and the default encoder for each suffix of a video output."""
_MIN_REORDERED_FRAMES = 3
"""Fewest frames that an encoder can reorder. For fewer, x265 gives invalid decoding timestamps."""
_X265_BLOCK_PX = 64
"""Side of x265's largest block. In a frame that is no wider or no higher, adaptive quantisation can
corrupt memory, and weighted prediction can give other bytes in each run."""
_ENCODER_OPTIONS: dict[str, dict[str, str]] = {
    # At these CRFs, strokes are intact at full size. With x264, fine texture softens from 26 on.
    # x264's mbtree makes stylized videos larger and non-deterministic. `stitchable` and `info`
    # keep the codec headers independent of the content and of the machine, as joining requires.
    # `ref` and `chroma-qp-offset` give x264 the colour detail and the codec headers of its preset
    # `medium`, whose chunks in stored workspaces can thus be joined without encoding them again.
    "libx264": {
        "crf": "23",
        "preset": "faster",
        "mbtree": "0",
        "x264-params": "stitchable=1:ref=3:chroma-qp-offset=-2",
    },
    "libx265": {"crf": "23", "x265-params": "log-level=error:info=0"},
    "libvpx-vp9": {"crf": "38", "b": "0", "deadline": "realtime", "cpu-used": "5", "row-mt": "1"},
    "libsvtav1": {"crf": "35", "preset": "6"},
    "dnxhd": {"profile": "dnxhr_hq"},  # DNxHD proper allows only a few sizes and bit rates
}
"""Default FFmpeg options by encoder. `EncodeSettings` can override the CRF and the profile."""
_PRORES_QUANTIZER = 8
"""Quantiser scale of ProRes 422 without a chosen profile, where 1 is the finest.

To meet a profile's data rate, the encoder tries many scales on each slice of a stylized frame,
which takes seven times as long and ends at a coarser scale.
"""
_LAMBDA_PER_QUANTIZER = 118
"""Units of FFmpeg's option `global_quality` per step of a quantiser scale: `FF_QP2LAMBDA`."""
_ENCODER_THREADS = 4
"""Number of threads per encoder.

The number is fixed because x264's output depends on the thread count, and a chunk must be the same
on whichever machine encodes the chunk.
"""
_PIX_FMTS: dict[str, tuple[str, ...]] = {
    **dict.fromkeys(("prores", "prores_aw", "prores_ks"), ("yuv422p10le", "yuva444p10le")),
    "cfhd": ("yuv422p10le", "gbrap12le"),
    "ffv1": ("bgr0", "bgra"),
    "libvpx-vp9": ("yuv420p", "yuva420p"),
    "libx264rgb": ("rgb24",),
    "png": ("rgb24", "rgba"),
    "qtrle": ("rgb24", "argb"),
    "v210": ("yuv422p10le",),
    # The entry of a profile takes precedence over the entry of the encoder.
    **dict.fromkeys(("proxy", "lt", "standard", "hq", "dnxhr_hqx"), ("yuv422p10le",)),
    **dict.fromkeys(("4444", "4444xq"), ("yuv444p10le", "yuva444p10le")),
    "dnxhr_444": ("yuv444p10le",),
    "main10": ("yuv420p10le",),
}
"""Default pixel formats, by encoder name or profile name.

The first format is for opaque frames. The second format, if alpha is supported, is for frames with
alpha. Other encoders get yuv420p. An encoder that does not list its format gets the closest one.
"""
_BYTES_PER_PIXEL = 2.5, 0.6, 0.05
"""Rough size of a stylized frame, in bytes per pixel: in a lossless codec such as FFV1, in an
intra-frame codec such as ProRes, and in an inter-frame codec such as H.264."""
_TRIAL_VIDEO = MediaInfo(Path(), "video", 256, 128, Fraction(25), 25, Fraction(1))
"""Properties of a small video that all common encoders accept."""
_MIN_CLOCK_HZ = 90_000
"""Lowest resolution of the output's timestamps, in ticks per second."""


def container_format(path: Path) -> str:
    """Returns FFmpeg's name of the container format that the suffix of a video output selects."""
    return CONTAINERS[path.suffix.lower()][0]


def has_container(info: MediaInfo) -> bool:
    """Returns whether a source can have audio and other tracks, unlike images and animations."""
    return info.kind == "video" and info.path.suffix.lower() not in READABLE_SUFFIXES


def estimate_video_bytes(output: Path, settings: EncodeSettings, info: MediaInfo) -> float:
    """Returns the rough size of the stylized video of a source, judged by the kind of codec."""
    codec = av.Codec(choose_encoder(output, settings)[0], "w")
    lossless, intra_frame, inter_frame = _BYTES_PER_PIXEL
    lossy = intra_frame if codec.intra_only else inter_frame
    return (lossy if codec.lossy else lossless) * info.width * info.height * info.frames


# Encoding a chunk -----------------------------------------------------------------------------


def encode_video_chunk(
    file: Path, output: Path, frames: Iterable[Frame], info: MediaInfo, settings: EncodeSettings
) -> None:
    """Encodes consecutive frames into `file`, and reads the file back to count its frames.

    Args:
        output: the video of which the chunk will be a part. The video's suffix selects the format.
        info: the properties of the whole video, so that all chunks get the same encoder settings.

    Raises:
        ValueError, av.FFmpegError: the encoder rejects the settings.
        OSError, MediaError: the file cannot be written, or lacks frames.
    """
    frame_count = 0
    with _open_container(file, output) as container:
        stream = _add_encoder(container, output, settings, info)
        for video_frame in _to_video_frames(frames, stream.codec_context, info):
            container.mux(stream.encode(video_frame))
            frame_count += 1
        for packet in stream.encode(None):
            if frame_count < _MIN_REORDERED_FRAMES:
                packet.dts = packet.pts
            container.mux(packet)
    with open_video(file) as (chunk, video):
        packet_count = sum(not packet.is_discard for packet in demux_packets(chunk, [video]))
    if packet_count != frame_count:
        raise MediaError(
            f"cannot encode {output}: the encoder wrote {packet_count} of {frame_count} frames; "
            "choose another --codec"
        )


def _open_container(file: Path, output: Path) -> OutputContainer:
    """Opens `file` for writing, in the container format of `output`."""
    name = container_format(output)
    options = {"fflags": "+bitexact"}  # otherwise, Matroska files contain random identifiers
    if name in ("mp4", "mov"):
        options["movflags"] = "+faststart"
        options["movie_timescale"] = "1000"  # PyAV would round chapters to the video's clock
    return av.open(f"file:{file}", "w", format=name, container_options=options)


def _clock(info: MediaInfo) -> Fraction:
    """Returns the output's time base in seconds per tick. A frame lasts a whole number of ticks."""
    return Fraction(1, info.rate.numerator * (_MIN_CLOCK_HZ // info.rate.numerator + 1))


def choose_encoder(
    output: Path, settings: EncodeSettings, with_alpha: bool = False
) -> tuple[str, dict[str, str], str]:
    """Returns FFmpeg's name of a video's encoder, the encoder's options, and the pixel format.

    Raises:
        ValueError: there is no video encoder with the name and pixel format that `settings` gives.
    """
    name = settings.codec or CONTAINERS[output.suffix.lower()][1]
    try:
        encoder = av.Codec(name, "w")
    except ValueError:
        raise ValueError(f"PyAV's FFmpeg has no encoder named {name}") from None
    codec = encoder.name
    if encoder.type != "video":
        raise ValueError(f"{codec} is not a video codec")
    options = dict(_ENCODER_OPTIONS.get(codec, {}))
    if settings.codec_profile is not None:
        options["profile"] = settings.codec_profile
    pix_fmts = _PIX_FMTS.get(options.get("profile", "")) or _PIX_FMTS.get(codec) or ("yuv420p",)
    requested = av.VideoFormat(settings.pix_fmt or pix_fmts[-1 if with_alpha else 0])
    listed = [pixel_format.name for pixel_format in encoder.video_formats or [requested]]
    pix_fmt = settings.pix_fmt or requested.name
    if requested.name not in listed:
        if settings.pix_fmt:
            raise ValueError(f"{codec} does not take {pix_fmt}, only {', '.join(listed)}")
        closest, _ = find_best_pix_fmt_of_list(listed, requested, has_alpha(requested))
        pix_fmt = closest.name if closest else listed[0]
    if (codec, pix_fmt, settings.codec_profile) == ("prores_ks", "yuv422p10le", None):
        options["global_quality"] = str(_PRORES_QUANTIZER * _LAMBDA_PER_QUANTIZER)
    return codec, options, pix_fmt


def keeps_alpha(output: Path, settings: EncodeSettings) -> bool:
    """Returns whether the format and the encoder of a video output can store alpha."""
    with suppress(ValueError):  # `check_output` reports an unknown encoder or pixel format
        codec, _, pix_fmt = choose_encoder(output, settings, with_alpha=True)
        is_dropped = codec.startswith("libvpx") and container_format(output) in ("mp4", "mov")
        return has_alpha(av.VideoFormat(pix_fmt)) and not is_dropped
    return False


def list_containers(settings: EncodeSettings) -> list[str]:
    """Returns the suffixes of the containers that can hold the codec that `settings` names.

    If the encoder fails in every container, then all are returned: the container is not at fault.
    """
    if settings.codec is None:
        return [*CONTAINERS]
    suffixes = []
    settings = settings.model_copy(update={"crf": None})  # only a job warns about an ignored CRF
    # FFmpeg's own list is too generous: MOV refuses VP9 and AV1 only when it writes the header.
    for suffix, (name, _) in CONTAINERS.items():
        with suppress(av.FFmpegError, ValueError), av.open(io.BytesIO(), "w", name) as container:
            _add_encoder(container, Path(f"output{suffix}"), settings, _TRIAL_VIDEO)
            container.start_encoding()
            suffixes.append(suffix)
    return suffixes or [*CONTAINERS]


def allows_reordering(info: MediaInfo) -> bool:
    """Returns whether a video may have B-frames. MP4 sums durations in decoding order."""
    return not info.has_variable_rate and info.frames >= _MIN_REORDERED_FRAMES


def _add_encoder(
    container: OutputContainer, output: Path, settings: EncodeSettings, info: MediaInfo
) -> VideoStream:
    """Adds the video stream to a container, and opens the stream's encoder."""
    codec, options, pix_fmt = choose_encoder(output, settings, info.has_alpha)
    stream: Any = container.add_stream(codec, rate=info.rate, options=options)
    context = stream.codec_context
    if settings.crf is not None:
        if any(option.name == "crf" for option in context.supported_options.private):
            context.options["crf"] = f"{settings.crf:g}"
        else:
            logger.warning("%s: %s ignores --crf", output, codec)
    context.height, context.width = info.size
    context.pix_fmt = pix_fmt
    if context.codec.canonical_name in ("h264", "hevc"):  # need whole chroma samples
        context.width += info.width % 2 * (context.format.chroma_width(2) == 1)
        context.height += info.height % 2 * (context.format.chroma_height(2) == 1)
    context.time_base = stream.time_base = _clock(info)
    is_rgb = context.format.is_rgb
    context.colorspace = 0 if is_rgb else BT709
    context.color_range = 2 if is_rgb else 1
    context.color_primaries = context.color_trc = BT709
    if context.codec.canonical_name == "hevc":
        context.codec_tag = "hvc1"  # required by Apple's players
    if codec == "libx265" and min(context.width, context.height) <= _X265_BLOCK_PX:
        context.options["x265-params"] += ":aq-mode=0:cutree=0:weightp=0"
    if not allows_reordering(info):
        context.max_b_frames = 0
    context.thread_type = "AUTO"
    context.thread_count = _ENCODER_THREADS
    context.flags |= Flags.frame_duration
    # When run as root, SVT-AV1 permanently gives the opening thread real-time priority. On the
    # main thread, stylization would then starve all other processes.
    with ThreadPoolExecutor(1) as executor:
        executor.submit(context.open).result()
    if info.has_alpha and not has_alpha(context.format):
        logger.warning(
            "%s: this format has no alpha channel, so the background will be white;"
            " use .webm or .mov to keep transparency",
            output,
        )
    return stream


def _to_video_frames(
    frames: Iterable[Frame], context: Any, info: MediaInfo
) -> Iterator[av.VideoFrame]:
    """Converts frames to the size and pixel format of an encoder's context, timed from 0."""
    clock, pixel_format = _clock(info), context.format
    padding = (0, context.height - info.height), (0, context.width - info.width), (0, 0)
    is_padded, keeps_alpha = info.size != (context.height, context.width), has_alpha(pixel_format)

    def convert(frame: Frame) -> tuple[Fraction, av.VideoFrame]:
        image: Any = stack_alpha(frame) if keeps_alpha else flatten_alpha(stack_alpha(frame))
        if is_padded:  # repeat the last row or column
            image = np.pad(image, padding, "edge")
        return frame.time, from_rgb(image, pixel_format.name)

    start = None
    for time, video_frame in parallel_map(convert, frames, math.ceil(thread_count() / 3)):
        start = time if start is None else start
        video_frame.color_primaries = video_frame.color_trc = BT709  # ProRes reads only these tags
        video_frame.time_base = clock
        video_frame.pts = round((time - start) / clock)
        video_frame.duration = round(1 / info.rate / clock)  # matters for the chunk's last frame
        yield video_frame


# Joining chunks -------------------------------------------------------------------------------


def read_codec_headers(chunk: Path) -> bytes | None:
    """Returns the codec headers of a chunk, which all chunks of a video must share."""
    with open_video(chunk) as (_, video):
        return video.codec_context.extradata


def join_video_chunks(
    file: Path, output: Path, chunks: Sequence[Path], times: Sequence[Fraction], info: MediaInfo
) -> None:
    """Copies the packets of chunks into `file`, with the source's audio, subtitles and metadata.

    Args:
        output: the final path of the joined video, whose suffix selects the format.
        chunks: the files from `encode_video_chunk`, in order.
        times: the presentation time of each frame in the source, in seconds.
        info: the properties of the selected range of the source.
    """
    with _open_container(file, output) as container:
        with open_video(chunks[0]) as (_, template):
            stream: Any = container.add_stream_from_template(template, opaque=True)
            stream.time_base = _clock(info)
            stream.codec_context.framerate = info.rate
            stream.codec_context.codec_tag = template.codec_context.codec_tag  # ProRes's profile
            if "alpha_mode" in template.metadata:  # VP9, whose alpha is side data of the packets
                stream.codec_context.pix_fmt = "yuva420p"
        packets = _retime_packets(chunks, stream, times, info)
        if has_container(info):
            mux_with_tracks(container, packets, info)
        else:
            for packet in packets:
                container.mux(packet)
        languages = [track.metadata.get("language") for track in container.streams]
    if container_format(output) == "mov":
        complete_mov_languages(file, languages)


def _retime_packets(
    chunks: Sequence[Path], stream: VideoStream, times: Sequence[Fraction], info: MediaInfo
) -> Iterator[Packet]:
    """Yields the packets of all chunks in decoding order, with the timestamps of the source.

    A chunk's own timestamps only give the order of the frames: Matroska rounds timestamps, and at
    a variable frame rate the decoding times of two chunks can overlap.
    """
    clock = _clock(info)
    end = info.start + info.duration
    ticks = [round((time - info.file_start) / clock) for time in (*times, end)]
    delay = stream.codec_context.reorder_depth  # frames by which decoding must precede display
    frame_ticks = round(1 / info.rate / clock)
    decode_ticks = [*range(ticks[0] - delay * frame_ticks, ticks[0], frame_ticks), *ticks]
    for decode_index, (index, packet) in enumerate(_read_packets(chunks, stream)):
        packet.stream = stream
        packet.time_base = clock
        packet.pts = ticks[index]
        packet.dts = decode_ticks[decode_index]
        packet.duration = ticks[index + 1] - ticks[index]
        yield packet


def _read_packets(chunks: Sequence[Path], stream: VideoStream) -> Iterator[tuple[int, Packet]]:
    """Yields (frame index, packet) in decoding order, from chunks with the headers of `stream`."""
    headers = stream.codec_context.extradata
    first_index = 0
    for chunk in chunks:
        with open_video(chunk) as (container, video):
            if video.codec_context.extradata != headers:
                raise MediaError(f"{chunk} has other codec headers than {chunks[0].name}")
            timestamps = sorted(packet.pts or 0 for packet in demux_packets(container, [video]))
        indices = {pts: index for index, pts in enumerate(timestamps, first_index)}
        with open_video(chunk) as (container, video):  # a chunk may be too large for the memory
            for packet in demux_packets(container, [video]):
                yield indices[packet.pts or 0], packet
        first_index += len(timestamps)
