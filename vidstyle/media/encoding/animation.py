"""Writes animated GIF, WebP and PNG files frame by frame, with FFmpeg and Pillow.

Known limits:

- In a WebP, a fade to black can end at grey level 5, and a saturated object can leave a faint
  outline for up to four frames.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from fractions import Fraction
from itertools import chain, pairwise
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.filter import Graph
from PIL import Image, ImageChops

from vidstyle.media.decoding.video_decoder import Packet
from vidstyle.media.images.files import stack_alpha
from vidstyle.paths import atomic_write
from vidstyle.types import Frame, ImageUint8, MediaInfo, to_uint8

_TICK_SECONDS = Fraction(1, 100)
"""Unit of the delays between the frames of a GIF, which the other formats share here."""
_MIN_DELAY_TICKS = 2
"""Shortest delay between two frames. Browsers slow down frames that are shorter."""
_WEBP_QUALITY = 90
"""Quality of a WebP, from 0 to 100. The encoder skips changes that are small for this quality, so a
lower value leaves stale blocks in a fade."""
_APNG_COMPRESSION_LEVEL = 1
"""zlib's level for an APNG, from 0 to 9. The default takes three times as long to save 3 %."""
_MAX_PALETTE_SAMPLES = 1 << 16
"""About the most pixels of each frame from which the palette of a GIF is chosen."""
_SEARCHED_COLORS = 512
"""Number of colours compared with a palette at a time, so that the distances stay in the cache."""
_GIF_TRANSPARENT_ENTRY = 255
"""Index of the palette entry that FFmpeg's filter `palettegen` reserves for transparency."""
_GIF_HEADER_BYTES = 13 + 3 * 256
"""Length of the header and the palette that precede the first frame of a GIF."""
_GIF_CONTROL_BLOCK = b"\x21\xf9\x04"
"""Start of the graphic control extension, which precedes each frame of a GIF."""
_GIF_DISPOSAL = b"\x09\x00\x00\xff"
"""Contents of a graphic control extension: restore the background, a delay that the muxer fills in,
and 255 as the transparent palette entry."""

type _ImageReader = Callable[[], Iterator[Image.Image]]
"""Function that returns the RGBA images of an animation, anew on each call."""


def write_animation(
    path: Path,
    read_frames: Callable[[], Iterable[Frame]],
    times: Sequence[Fraction],
    info: MediaInfo,
) -> None:
    """Writes a looping GIF, WebP or APNG. Above 50 frames per second, frames are dropped.

    Only a few frames are in memory at a time, and a WebP's compressed data.

    Args:
        read_frames: a function that returns all frames. A GIF calls the function twice, since the
            palette comes first.
        times: the presentation time of each frame, in seconds.
        info: the properties of the source, with `has_alpha` set if any frame has alpha.
    """
    ticks: dict[int, int] = {}  # by the position of each frame that is shown
    last_tick = -_MIN_DELAY_TICKS
    for position, time in enumerate(times):
        tick = round((time - info.start) / _TICK_SECONDS)
        if tick >= last_tick + _MIN_DELAY_TICKS:
            ticks[position] = last_tick = tick
    end_tick = max(round(info.duration / _TICK_SECONDS), last_tick + _MIN_DELAY_TICKS)

    def read_images() -> Iterator[Image.Image]:
        for position, frame in enumerate(read_frames()):
            if position in ticks:
                yield Image.fromarray(to_uint8(stack_alpha(frame))).convert("RGBA")

    write = _write_webp if path.suffix.lower() == ".webp" else _write_gif_or_apng
    with atomic_write(path, av.FFmpegError) as temporary:
        write(temporary, read_images, [*ticks.values(), end_tick], info)


class _ImageStream(Image.Image):
    """Presents RGBA images to Pillow as one animation, which is read once, frame by frame.

    Pillow would collect separate images in a list before it encodes the first image.
    """

    def __init__(self, images: Iterator[Image.Image], count: int) -> None:
        super().__init__()
        self.n_frames = count
        self._images = images
        self._mode = "RGBA"

    def seek(self, frame: int) -> None:
        """Advances to the next image, whatever `frame` is."""
        image = next(self._images)
        self.im, self._size = image.im, image.size


def _write_webp(path: Path, read_images: _ImageReader, ticks: list[int], info: MediaInfo) -> None:
    """Writes a WebP, given the start of each image and the end of the last image, in ticks."""
    delays_ms = [int(1000 * _TICK_SECONDS * (end - start)) for start, end in pairwise(ticks)]
    images = read_images()
    first, later = next(images), _ImageStream(images, len(delays_ms) - 1)
    if info.has_alpha:
        # libwebp crops transparent margins, and declares the file opaque if the rest is. One
        # translucent pixel prevents that.
        *color, alpha = np.asarray(first)[0, 0].tolist()
        first.putpixel((0, 0), (*color, min(max(alpha, 1), 254)))
    first.save(
        path,
        "WEBP",
        save_all=True,
        append_images=[later],
        duration=delays_ms,
        quality=_WEBP_QUALITY,
    )


def _write_gif_or_apng(
    path: Path, read_images: _ImageReader, ticks: list[int], info: MediaInfo
) -> None:
    """Writes a GIF or an APNG, given the same arguments as `_write_webp`."""
    last_delay = ticks[-1] - ticks[-2]
    is_gif = path.suffix.lower() == ".gif"
    if is_gif:
        codec, pix_fmt, frames = "gif", "pal8", _quantize(read_images, info)
        # A transparent frame must not build on the frame before, which would show through.
        options = {"gifflags": "0"} if info.has_alpha else {}
        muxer_options = {"loop": "0"}
    else:
        # With alpha, the encoder compresses each frame up to six times, to compare ways to blend.
        codec, pix_fmt = "apng", "rgba" if info.has_alpha else "rgb24"
        frames = (av.VideoFrame.from_ndarray(np.array(image), "rgba") for image in read_images())
        options = {"pred": "paeth", "compression_level": str(_APNG_COMPRESSION_LEVEL)}
        muxer_options = {"plays": "0", "final_delay": str(last_delay * _TICK_SECONDS)}
    with av.open(f"file:{path}", "w", container_options=muxer_options) as container:
        stream: Any = container.add_stream(codec, options=options, time_base=_TICK_SECONDS)
        stream.codec_context.height, stream.codec_context.width = info.size
        stream.codec_context.pix_fmt = pix_fmt
        for frame, tick in zip(chain(frames, [None]), ticks, strict=True):  # None flushes
            if frame is not None:
                frame.pts, frame.time_base = tick, _TICK_SECONDS
            for packet in stream.encode(frame):
                packet.duration = last_delay  # the timestamps give all other delays
                if is_gif and info.has_alpha:
                    _enable_gif_disposal(packet)
                container.mux(packet)


def _quantize(read_images: _ImageReader, info: MediaInfo) -> Iterator[av.VideoFrame]:
    """Maps RGBA images to one palette, without dithering, so that still pixels stay still.

    FFmpeg's filter `paletteuse` is slow for the millions of colours of a stylized video.
    """
    palette = _choose_palette(read_images(), info)
    # The palette entry of each 24-bit colour, which is searched when the colour first occurs.
    entries = np.full(1 << 24, _GIF_TRANSPARENT_ENTRY, np.uint8)
    for image in read_images():
        pixels = np.asarray(image)
        codes = pixels.view("<u4")[..., 0] & 0xFFFFFF
        indices = entries.take(codes)
        is_new = indices == _GIF_TRANSPARENT_ENTRY
        nearest = _find_nearest(pixels[is_new][:, :3], palette[:_GIF_TRANSPARENT_ENTRY, 1:])
        indices[is_new] = entries[codes[is_new]] = nearest
        indices[pixels[..., 3] < 128] = _GIF_TRANSPARENT_ENTRY
        yield av.VideoFrame.from_ndarray((indices, palette), "pal8")


def _choose_palette(images: Iterable[Image.Image], info: MediaInfo) -> ImageUint8:
    """Returns a palette for RGBA images, (256, 4) ARGB, whose last entry is transparent."""
    step = math.ceil(math.sqrt(info.width * info.height / _MAX_PALETTE_SAMPLES))
    width, height = math.ceil(info.width / step), math.ceil(info.height / step)
    graph = Graph()
    samples = graph.add_buffer(None, width, height, av.VideoFormat("rgba"), None, _TICK_SECONDS)
    graph.link_nodes(samples, graph.add("palettegen"), graph.add("buffersink")).configure()
    for index, image in enumerate(images):
        shifted = ImageChops.offset(image, index % step)  # or a thin line could miss every sample
        sample = shifted.resize((width, height), Image.Resampling.NEAREST)  # mixes no colours
        samples.push(av.VideoFrame.from_ndarray(np.array(sample), "rgba"))
        with suppress(av.BlockingIOError):  # pulling makes the filter consume the frame
            graph.vpull()
    samples.push(None)
    palette: Any = graph.vpull().to_ndarray(format="argb")
    return np.ascontiguousarray(palette.reshape(256, 4))


def _find_nearest(colors: ImageUint8, palette: ImageUint8) -> ImageUint8:
    """Returns the index of the nearest of up to 256 palette colours for each colour, (N, 3)."""
    entries = palette.astype(np.float32)  # the sums below are exact, and so the same on any CPU
    offsets = (entries**2).sum(axis=1) / 2
    parts = np.array_split(colors, len(colors) // _SEARCHED_COLORS + 1)
    nearest = [(offsets - part @ entries.T).argmin(axis=1) for part in parts]
    return np.concatenate(nearest).astype(np.uint8)


def _enable_gif_disposal(packet: Packet) -> None:
    """Makes a GIF's frame vanish before the next frame, which FFmpeg omits for an opaque frame."""
    data = bytearray(packet)
    start = data.index(_GIF_CONTROL_BLOCK, _GIF_HEADER_BYTES if data.startswith(b"GIF") else 0)
    position = start + len(_GIF_CONTROL_BLOCK)
    data[position : position + len(_GIF_DISPOSAL)] = _GIF_DISPOSAL
    packet.update(bytes(data))
