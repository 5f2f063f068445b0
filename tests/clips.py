"""Synthetic test clips, and video readers that are independent of vidstyle."""

from collections.abc import Iterable, Sequence
from fractions import Fraction
from pathlib import Path
from typing import Any, NamedTuple

import av
import numpy as np

from vidstyle.types import ImageUint8


def moving(index: int, width: int = 64, height: int = 48) -> ImageUint8:
    """Returns frame `index` of a clip in which a bright square moves right over a gradient."""
    y, x = np.mgrid[0:height, 0:width].astype(np.float32)
    image = np.stack(
        [40 + 150 * x / width, 60 + 120 * y / height, 200 - 100 * (x + y) / (width + height)],
        axis=-1,
    )
    left, top, side = (4 * index) % max(width - 12, 1), height // 3, max(min(width, height) // 4, 2)
    image[top : top + side, left : left + side] = (240, 220, 40)
    return image.astype(np.uint8)


def quadrants(width: int = 64, height: int = 48) -> ImageUint8:
    """Returns red, green, blue and white quadrants, which make every orientation distinct."""
    image = np.empty((height, width, 3), np.uint8)
    image[: height // 2, : width // 2] = (220, 30, 30)
    image[: height // 2, width // 2 :] = (30, 200, 30)
    image[height // 2 :, : width // 2] = (30, 30, 220)
    image[height // 2 :, width // 2 :] = (230, 230, 230)
    return image


class Colors(NamedTuple):
    """The YUV encoding and the colour tags of a clip, as FFmpeg's codes."""

    matrix: int = 1
    color_range: int = 1
    tagged: bool = True
    """Whether `matrix` and `color_range` are stored, with a matching transfer and primaries."""
    transfer: int | None = None
    primaries: int | None = None


class Display(NamedTuple):
    """How a player must stretch, rotate and mirror the frames of a clip."""

    aspect: Fraction | None = None
    """Width of a pixel divided by its height."""
    rotation: int = 0
    """Anticlockwise, in degrees."""
    mirrored: bool = False


class Extras(NamedTuple):
    """Further contents of a clip's container, and the options of its muxer."""

    audio_seconds: float | None = None
    """Duration of the audio. Defaults to that of the video."""
    subtitles: list[tuple[float, float, str]] | None = None
    """(start, end, text), in seconds. Stored as SubRip in Matroska and as mov_text elsewhere."""
    chapters: list[tuple[float, float, str]] | None = None
    """(start, end, title), in seconds."""
    font: bytes | None = None
    metadata: dict[str, str] | None = None
    container_options: dict[str, str] | None = None


def make_clip(
    path: Path,
    images: list[ImageUint8] | int = 12,
    *,
    size: tuple[int, int] = (64, 48),
    pts: list[int] | None = None,
    time_base: Fraction | None = None,
    rate: Fraction | int = 25,
    codec: str = "libx264",
    pix_fmt: str = "yuv420p",
    options: dict[str, str] | None = None,
    audio: str | Sequence[str] | None = None,
    colors: Colors | None = None,
    display: Display | None = None,
    extras: Extras | None = None,
) -> Path:
    """Writes a video and returns its path.

    Args:
        images: the frames, (H, W, 3) uint8, or the number of `moving` frames to generate.
        size: (width, height) of the generated frames.
        pts, time_base: exact timestamps. By default, frames are evenly spaced at `rate`.
        audio: the codec of a mono sine track (`aac`, `libopus`, …), or one codec per track.
    """
    colors, display, extras = colors or Colors(), display or Display(), extras or Extras()
    frames = [moving(i, *size) for i in range(images)] if isinstance(images, int) else images
    pts = list(range(len(frames))) if pts is None else pts
    time_base = time_base or 1 / Fraction(rate)
    duration = extras.audio_seconds or float((pts[-1] + 1) * time_base)
    if codec == "libx264":
        options = {"crf": "10", **(options or {})}
    with av.open(str(path), "w", container_options=extras.container_options or {}) as container:
        container.metadata.update(extras.metadata or {})
        video = container.add_stream(codec, rate=Fraction(rate), options=options)
        context = video.codec_context
        context.height, context.width = frames[0].shape[:2]
        context.pix_fmt = pix_fmt
        video.time_base = context.time_base = time_base
        if display.aspect:
            context.sample_aspect_ratio = display.aspect
        if colors.tagged:
            context.colorspace, context.color_range = colors.matrix, colors.color_range
            context.color_primaries = context.color_trc = {1: 1, 9: 9}.get(colors.matrix, 6)
        if colors.transfer:
            context.color_trc = colors.transfer
        if colors.primaries:
            context.color_primaries = colors.primaries
        if display.rotation or display.mirrored:
            video.set_display_rotation(display.rotation, hflip=display.mirrored)
        packets: list[av.Packet] = []
        for audio_codec in [audio] if isinstance(audio, str) else audio or ():
            packets += _add_sine_audio(container, audio_codec, duration)
        if extras.subtitles:
            packets += _add_subtitles(container, extras.subtitles)
        if extras.font:
            container.add_attachment("sign.ttf", "font/ttf", extras.font)
        if extras.chapters:
            container.set_chapters([_chapter(*chapter) for chapter in extras.chapters])
        for image, timestamp in zip(frames, pts, strict=True):
            # 4 | 0x6000 | 0x40000: bicubic, full chroma, accurate rounding.
            frame = av.VideoFrame.from_ndarray(image).reformat(
                format=pix_fmt,
                dst_colorspace={6: 5}.get(colors.matrix, colors.matrix),
                dst_color_range=colors.color_range,
                interpolation=4 | 0x6000 | 0x40000,
            )
            if not colors.tagged:
                frame.colorspace, frame.color_range = 2, 0
            frame.pts, frame.time_base = timestamp, time_base
            packets += video.encode(frame)
        packets += video.encode(None)
        packets.sort(key=lambda p: float((p.dts if p.dts is not None else p.pts) * p.time_base))
        for packet in packets:
            container.mux(packet)
    return path


def _chapter(start: float, end: float, title: str) -> dict[str, Any]:
    return {
        "id": int(start * 1000) + 1,
        "start": int(start * 1000),
        "end": int(end * 1000),
        "time_base": Fraction(1, 1000),
        "metadata": {"title": title},
    }


def make_variable_size_clip(path: Path, sizes: list[tuple[int, int]]) -> Path:
    """Writes a VP8 video with four `moving` frames at each (width, height) in `sizes`."""
    with av.open(str(path), "w") as container:
        stream = container.add_stream("libvpx", rate=25)
        stream.codec_context.width, stream.codec_context.height = sizes[0]
        for segment, (width, height) in enumerate(sizes):
            encoder = av.CodecContext.create("libvpx", "w")
            encoder.width, encoder.height, encoder.pix_fmt = width, height, "yuv420p"
            encoder.time_base, encoder.bit_rate = Fraction(1, 25), 2_000_000
            packets = []
            for index in range(4 * segment, 4 * segment + 4):
                frame = av.VideoFrame.from_ndarray(moving(index, width, height))
                frame.pts, frame.time_base = index, Fraction(1, 25)
                packets += encoder.encode(frame.reformat(format="yuv420p"))
            for packet in [*packets, *encoder.encode(None)]:
                packet.stream, packet.time_base = stream, Fraction(1, 25)
                container.mux(packet)
    return path


def _add_sine_audio(
    container: av.container.OutputContainer, codec: str, seconds: float
) -> list[av.Packet]:
    stream, packets = container.add_stream(codec, rate=48000), []
    stream.codec_context.layout = "mono"
    stream.metadata.update({"language": "fra", "title": "La voix"})
    stream.codec_context.open(strict=False)
    size = stream.codec_context.frame_size or 1024
    for start in range(0, int(seconds * 48000), size):
        format_name = stream.codec_context.format.name
        times = np.arange(start, start + size) / 48000
        samples = 0.3 * np.sin(2 * np.pi * 440 * times, dtype=np.float32)[None]
        if format_name in ("s16", "s16p"):
            samples = (samples * 32767).astype(np.int16)
        frame = av.AudioFrame.from_ndarray(samples, format=format_name, layout="mono")
        frame.sample_rate, frame.pts, frame.time_base = 48000, start, Fraction(1, 48000)
        packets += stream.encode(frame)
    return packets + stream.encode(None)


def _add_subtitles(
    container: av.container.OutputContainer, subtitles: list[tuple[float, float, str]]
) -> list[av.Packet]:
    is_subrip, packets = container.format.name == "matroska", []
    stream = container.add_stream("subrip" if is_subrip else "mov_text")
    stream.codec_context.subtitle_header = (
        b"[Script Info]\nScriptType: v4.00+\n\n[V4+ Styles]\n\n[Events]\n"
    )
    stream.time_base = Fraction(1, 1000)
    stream.metadata["language"] = "deu"
    for start, end, text in subtitles:
        data = text.encode()
        packet = av.Packet(data if is_subrip else len(data).to_bytes(2, "big") + data)
        packet.stream, packet.time_base = stream, Fraction(1, 1000)
        packet.pts = packet.dts = int(start * 1000)
        packet.duration = int((end - start) * 1000)
        packet.is_keyframe = True
        packets.append(packet)
    return packets


def corrupt_packets(path: Path, output: Path, numbers: Iterable[int]) -> Path:
    """Copies a video, corrupting the video packets with these numbers in decoding order."""
    with av.open(str(path)) as container:
        spans = [(packet.pos, packet.size) for packet in container.demux(video=0) if packet.size]
    data = bytearray(path.read_bytes())
    for position, size in (spans[number] for number in numbers):
        data[position + _PACKET_HEADER_BYTES : position + size] = bytes([0x5A]) * (
            size - _PACKET_HEADER_BYTES
        )
    output.write_bytes(data)
    return output


_PACKET_HEADER_BYTES = 8
"""Left intact, because they can hold the container's framing."""


def read_frames(path: Path) -> list[ImageUint8]:
    """Decodes all frames to (H, W, 3) uint8, according to their colour tags."""
    with av.open(str(path)) as container:
        return [frame.to_ndarray(format="rgb24") for frame in container.decode(video=0)]


def read_times(path: Path) -> list[Fraction]:
    """Returns the exact presentation time of every frame in seconds."""
    with av.open(str(path)) as container:
        return [frame.pts * frame.time_base for frame in container.decode(video=0)]


def read_packets(path: Path, kind: str, number: int = 0) -> list[tuple[Fraction, bytes]]:
    """Returns (time in seconds, payload) for each packet of the `number`-th stream of a kind."""
    with av.open(str(path)) as container:
        stream = [stream for stream in container.streams if stream.type == kind][number]
        return [
            (packet.pts * packet.time_base, bytes(packet))
            for packet in container.demux(stream)
            if packet.size
        ]
