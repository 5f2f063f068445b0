"""Writes animated GIF, WebP and PNG files frame by frame, with FFmpeg's encoders."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from fractions import Fraction
from itertools import chain
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.filter import Graph
from PIL import Image

from vidstyle.media.images import atomic_write, stack_alpha
from vidstyle.types import Frame, MediaInfo, to_uint8

_TICK_SECONDS = Fraction(1, 100)
"""Unit of the delays between the frames of a GIF, which the other formats share here."""
_MIN_DELAY_TICKS = 2
"""Shortest delay between two frames. Browsers slow down frames that are shorter."""
_ENCODERS = {".gif": ("gif", "pal8"), ".webp": ("libwebp", "bgra"), ".apng": ("apng", "rgba")}
"""Suffix → FFmpeg's encoder and its pixel format. `libwebp` stores every frame whole, whereas
`libwebp_anim` skips small changes, which add up in a fade."""
_GIF_HEADER_BYTES = 13 + 3 * 256
"""Length of the header and the palette that precede the first frame of a GIF."""
_GIF_CONTROL_BLOCK = b"\x21\xf9\x04"
"""Start of the graphic control extension, which precedes each frame of a GIF."""
_GIF_DISPOSAL = b"\x09\x00\x00\xff"
"""Contents of a graphic control extension: restore the background, a delay that the muxer fills in,
and 255 as the transparent palette entry."""
_WEBP_HEADER_BYTES = 12
"""Length of the RIFF header that precedes the chunks of a WebP file."""
_WEBP_FLAGS_OFFSET = 15
"""Position of the flags in the payload of an ANMF chunk, which holds one frame of a WebP file."""
_WEBP_NO_BLENDING = b"\x02"
"""Flags of an ANMF chunk whose frame replaces the frame before, transparent pixels included."""


def write_animation(
    path: Path,
    read_frames: Callable[[], Iterable[Frame]],
    times: Sequence[Fraction],
    info: MediaInfo,
) -> None:
    """Writes a looping GIF, WebP or APNG. Above 50 frames per second, frames are dropped.

    Memory use does not grow with the number of frames.

    Args:
        read_frames: a function that returns all frames. A GIF calls the function twice, since the
            palette comes first.
        times: the presentation time of each frame, in seconds.
        info: the properties of the source, with `has_alpha` set if any frame has alpha.

    Raises:
        MediaError: the file cannot be written.
    """
    ticks: dict[int, int] = {}  # by the position of each frame that is shown
    last_tick = -_MIN_DELAY_TICKS
    for position, time in enumerate(times):
        tick = round((time - info.start) / _TICK_SECONDS)
        if tick >= last_tick + _MIN_DELAY_TICKS:
            ticks[position] = last_tick = tick
    last_delay = max(round(info.duration / _TICK_SECONDS) - last_tick, _MIN_DELAY_TICKS)
    codec, pix_fmt = _ENCODERS[path.suffix.lower()]

    def read_video_frames() -> Iterator[av.VideoFrame]:
        for position, frame in enumerate(read_frames()):
            if position in ticks:
                pixels: Any = np.array(
                    Image.fromarray(to_uint8(stack_alpha(frame))).convert("RGBA")
                )
                video_frame = av.VideoFrame.from_ndarray(pixels, "rgba")
                video_frame.pts, video_frame.time_base = ticks[position], _TICK_SECONDS
                yield video_frame

    options = {"quality": "93", "pred": "paeth"}
    if info.has_alpha:  # a GIF's frame must not build on the frame before, which would show through
        options["gifflags"] = "0"
    muxer_options = {"loop": "0"}
    if codec == "apng":
        muxer_options = {"plays": "0", "final_delay": str(last_delay * _TICK_SECONDS)}
    frames = _quantize(read_video_frames, info) if codec == "gif" else read_video_frames()
    with atomic_write(path) as temporary:
        with av.open(f"file:{temporary}", "w", container_options=muxer_options) as container:
            stream: Any = container.add_stream(codec, options=options, time_base=_TICK_SECONDS)
            stream.height, stream.width = info.size
            stream.pix_fmt = pix_fmt
            for frame in chain(frames, [None]):  # None flushes
                for packet in stream.encode(frame):
                    packet.duration = last_delay  # the timestamps give all other delays
                    if codec == "gif" and info.has_alpha:
                        _enable_gif_disposal(packet)
                    container.mux(packet)
        if codec == "libwebp" and info.has_alpha:
            _disable_webp_blending(temporary)


def _quantize(
    read_frames: Callable[[], Iterable[av.VideoFrame]], info: MediaInfo
) -> Iterator[av.VideoFrame]:
    """Maps RGBA frames to one palette, without dithering, so that still pixels stay still."""
    graph = Graph()
    geometry = None, info.width, info.height, av.VideoFormat("rgba"), None, _TICK_SECONDS
    samples, source = graph.add_buffer(*geometry), graph.add_buffer(*geometry)
    generator, mapper = graph.add("palettegen"), graph.add("paletteuse", "dither=none")
    samples.link_to(generator)
    generator.link_to(mapper, input_idx=1)
    graph.link_nodes(source, mapper, graph.add("buffersink")).configure()
    for frame in read_frames():
        samples.push(frame)
        with suppress(av.BlockingIOError):  # pulling makes the filter consume the frame
            graph.vpull()
    samples.push(None)
    for frame in read_frames():
        source.push(frame)
        yield graph.vpull()


def _enable_gif_disposal(packet: av.Packet[Any]) -> None:
    """Makes a GIF's frame vanish before the next frame, which FFmpeg omits for an opaque frame."""
    data = bytearray(packet)
    start = data.index(_GIF_CONTROL_BLOCK, _GIF_HEADER_BYTES if data.startswith(b"GIF") else 0)
    position = start + len(_GIF_CONTROL_BLOCK)
    data[position : position + len(_GIF_DISPOSAL)] = _GIF_DISPOSAL
    packet.update(bytes(data))


def _disable_webp_blending(path: Path) -> None:
    """Makes each frame of an animated WebP replace the frame before, which FFmpeg cannot do."""
    with path.open("r+b") as file:
        file.seek(_WEBP_HEADER_BYTES)
        while header := file.read(8):
            name, size = struct.unpack("<4sI", header)
            payload = file.tell()
            if name == b"ANMF":
                file.seek(payload + _WEBP_FLAGS_OFFSET)
                file.write(_WEBP_NO_BLENDING)
            file.seek(payload + size)
