"""Video decoding with FFmpeg: upright, deinterlaced sRGB frames and their timestamps."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from fractions import Fraction
from itertools import chain
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.container import InputContainer
from av.filter import Graph
from av.stream import Stream
from av.video.frame import VideoFrame
from av.video.stream import VideoStream

from vidstyle.errors import MediaError
from vidstyle.media.color import HLG, PQ, to_rgb, tone_map
from vidstyle.media.timeline import exact_rate, snap_to_frame_rate
from vidstyle.ops.resize import resize
from vidstyle.types import ImageArray

_ALLOWED_DEMUXERS = "mov,matroska,avi,mpeg,mpegts,mxf,asf,flv,ogg,dv,rm,gif,apng,webp_pipe"
"""Playlist formats are excluded, because a playlist can make FFmpeg open arbitrary files."""
_ALPHA_DECODERS = {"vp8": "libvpx", "vp9": "libvpx-vp9"}
"""Replacements for FFmpeg's native decoders, which ignore the alpha channel."""


class VideoDecoder:
    """Decodes the frames of a video by number. The file is open only while frames are read.

    Attributes:
        rate: nominal frames per second.
        times: the start of every frame and the end of the last one, in seconds.

    Raises:
        MediaError: the file cannot be read or has no frames.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        with open_video(path) as (container, stream):
            self._transfer = stream.codec_context.color_trc  # some decoders drop this tag
            self._sample_aspect_ratio = stream.sample_aspect_ratio or Fraction(1)
            self.rate = exact_rate(float(stream.guessed_rate or 25))
            self._container_times = _read_timestamps(container, stream, 1 / self.rate)
        self.times = snap_to_frame_rate(self._container_times, self.rate)

    def read(self, numbers: Sequence[int]) -> Iterator[ImageArray]:
        """Yields the frames with these ascending, zero-based numbers as (H, W, 3 or 4) sRGB.

        A corrupt frame is replaced by the next valid one, which keeps the audio in sync.

        Raises:
            MediaError: no frame can be decoded.
        """
        frames = self._decode_from(numbers[0])
        frame = next(frames, None)
        if frame is None:
            raise MediaError(
                f"cannot decode any frame of {self._path}; convert it to another format"
            )
        for number in numbers:
            while (frame.pts or 0) * (frame.time_base or 0) < self._container_times[number]:
                next_frame = next(frames, None)
                if next_frame is None:
                    break
                frame = next_frame
            image = to_rgb(frame)
            if self._transfer in (PQ, HLG):
                image = tone_map(image[..., :3], self._transfer)
            if abs(self._sample_aspect_ratio - 1) > 0.01:  # ignore rounding, such as 1281:1280
                width = round(frame.width * self._sample_aspect_ratio)
                image = resize(image, (frame.height, width))
            yield np.rot90(image, frame.rotation // 90)

    def _decode_from(self, first: int) -> Iterator[VideoFrame]:
        """Decodes and deinterlaces, starting at a seek point before frame number `first`."""
        with open_video(self._path) as (container, stream):
            is_avi = container.format.name == "avi"
            # MPEG streams have no index, so seeking in them can miss frames.
            has_index = "mpeg" not in container.format.name
            if first and has_index and not is_avi:
                container.seek(max(int((self._container_times[first] - 1) * av.time_base), 0))
            for number, frame in enumerate(
                _deinterlace(_decode_valid_frames(container, stream), stream)
            ):
                if is_avi:  # AVI stores no presentation timestamps
                    frame.time_base = 1 / self.rate
                    frame.pts = number
                yield frame


def _read_timestamps(
    container: InputContainer, stream: VideoStream, default_duration: Fraction
) -> list[Fraction]:
    """Returns the start of every frame and the end of the last one, without decoding.

    The last frame lasts `default_duration` seconds if the container stores no duration for it.
    """
    time_base = stream.time_base or Fraction(1)
    timings = sorted(
        (packet.pts or 0, packet.duration or 0)
        for packet in demux_packets(container, [stream])
        if not packet.is_discard
    )
    if not timings:
        raise MediaError(f"{container.name.removeprefix('file:')}: the video has no frames")
    if container.format.name == "avi":
        return [number * default_duration for number in range(len(timings) + 1)]
    starts = [pts * time_base for pts, _ in timings]
    return [*starts, starts[-1] + (timings[-1][1] * time_base or default_duration)]


def _decode_valid_frames(container: InputContainer, stream: VideoStream) -> Iterator[VideoFrame]:
    """Decodes frames in presentation order, skipping corrupt ones."""
    decoder: Any = stream.codec_context
    if stream.metadata.get("alpha_mode") == "1":
        decoder = av.CodecContext.create(_ALPHA_DECODERS[decoder.name], "r")
    for packet in chain(demux_packets(container, [stream]), [None]):  # None flushes
        with suppress(av.FFmpegError):
            for frame in decoder.decode(packet):
                if not frame.is_corrupt:
                    frame.time_base = stream.time_base
                    yield frame


def _deinterlace(frames: Iterator[VideoFrame], stream: VideoStream) -> Iterator[VideoFrame]:
    """Deinterlaces the frames flagged as interlaced. Yields one frame per input frame."""
    graph = Graph()
    graph.link_nodes(
        graph.add_buffer(template=stream),
        graph.add("bwdif", "mode=send_frame:deint=interlaced"),
        graph.add("buffersink"),
    )
    graph.configure()
    for frame in chain(frames, [None]):  # None flushes
        graph.vpush(frame)
        with suppress(av.BlockingIOError, av.EOFError):
            while True:
                yield graph.vpull()


@contextmanager
def open_video(path: Path) -> Iterator[tuple[InputContainer, VideoStream]]:
    """Opens a file, and yields its container and main video stream.

    Raises:
        MediaError: FFmpeg cannot read the file, or it has no decodable video stream.
    """
    options = {"protocol_whitelist": "file", "format_whitelist": _ALLOWED_DEMUXERS}
    try:  # without "file:", a colon in the name would be parsed as a protocol
        container = av.open(f"file:{path}", options=options, metadata_errors="replace")
    except (av.FFmpegError, OSError) as error:
        raise MediaError(
            f"cannot read {path} as a video: {error.strerror}; convert it to .mp4"
        ) from None
    with container:
        stream = container.streams.best("video")
        if not isinstance(stream, VideoStream) or not stream.codec_context:
            raise MediaError(f"{path}: no decodable video stream; choose another file")
        yield container, stream


def demux_packets(
    container: InputContainer, streams: Sequence[Stream], start: Fraction = Fraction(0)
) -> Iterator[av.Packet[Stream]]:
    """Yields the non-empty packets of `streams`, with timestamps relative to `start` seconds.

    The container's start time is subtracted too, since it is arbitrary in transport streams.
    """
    start += Fraction(max(container.start_time or 0, 0), av.time_base)
    for packet in container.demux(streams):
        if packet.size and packet.stream in streams:  # demux([]) yields all streams
            offset = round(start / packet.time_base)
            if packet.pts is not None:
                packet.pts -= offset
            if packet.dts is not None:
                packet.dts -= offset
            yield packet


def decode_time(packet: av.Packet[Stream]) -> Fraction:
    """Returns the decoding timestamp (DTS) in seconds, falling back to the PTS."""
    return (packet.pts or 0 if packet.dts is None else packet.dts) * packet.time_base
