"""Video decoding with FFmpeg: upright, deinterlaced RGB frames and their timestamps."""

import logging
import math
import re
import struct
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from fractions import Fraction
from functools import lru_cache
from itertools import chain, groupby, islice, pairwise, starmap
from pathlib import Path
from typing import Any, NamedTuple

import av
import cv2
import numpy as np
from av.container import InputContainer
from av.filter import Graph
from av.sidedata.sidedata import Type as SideDataType
from av.stream import Disposition, Stream
from av.video.frame import VideoFrame
from av.video.stream import VideoStream

from vidstyle.concurrency import parallel_map, read_ahead, thread_count
from vidstyle.errors import MediaError
from vidstyle.media.color_spaces import (
    HLG,
    PQ,
    UNSUPPORTED_PRIMARIES,
    UNSUPPORTED_TRANSFERS,
    has_alpha,
    to_rgb,
)
from vidstyle.media.decoding.timeline import exact_rate, has_variable_rate, snap_to_frame_rate
from vidstyle.media.diagnostics import capture_ffmpeg_log
from vidstyle.media.images.headers import check_file_size
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import ImageArray, Size

logger = logging.getLogger(__name__)

type Packet = av.Packet[Any]
"""A unit of encoded data from a stream of any type: video, audio or subtitles."""

_ALLOWED_DEMUXERS = "mov,matroska,avi,mpeg,mpegts,mxf,asf,flv,ogg,dv,rm,gif,apng,webp_pipe"
"""FFmpeg's names of the container formats that a video input may have.

Playlist formats are excluded, because a playlist can make FFmpeg open arbitrary files.
"""
_BARE_DEMUXERS = "h264,hevc,vvc,obu,av1,m4v,mpegvideo,vc1"
"""FFmpeg's names of the formats of video streams without a container."""
_ALPHA_DECODERS = {"vp8": "libvpx", "vp9": "libvpx-vp9"}
"""Decoders that read the alpha channel, by the name of FFmpeg's native decoder that ignores it."""
_SIDE_DATA_NAMES = {
    SideDataType.A53_CC: "closed captions",
    SideDataType.DOVI_METADATA: "Dolby Vision",
    SideDataType.ICC_PROFILE: "the ICC profile",
    SideDataType.SPHERICAL: "the 360° projection",
    SideDataType.STEREO3D: "the 3D layout",
}
"""Names, for a warning, of the frame side data that players use but the output loses."""
_MAX_GAP_SECONDS = 10
"""Longest gap between the packets of an MPEG stream that is kept as a pause.

A longer gap is treated as a jump of the stream's clock, and closed. FFmpeg uses the same limit.
"""
_MAX_MISSING_SECONDS = 0.25
"""Largest excess of a file's declared duration over its contents without a truncation warning."""
_DEINTERLACE = "bwdif", "mode=send_frame:deint=interlaced"
"""FFmpeg filter that deinterlaces the frames flagged as interlaced, and keeps the frame count."""

type _DecodedFrame = tuple[VideoFrame, Fraction]
"""A decoded frame and its sample aspect ratio (the width of a pixel over its height)."""
type _ShownFrame = tuple[VideoFrame, Fraction, bytes | None]
"""A `_DecodedFrame`, with the display matrix that rotates or mirrors the frame."""


class VideoDecoder:
    """Decodes the frames of a video by number. The file is open only while frames are read.

    The constructor scans the whole file, so use `index_video`, which caches decoders. The scan logs
    a warning if the file is truncated, or if frames share a timestamp.

    Attributes:
        rate: the nominal frame rate, in frames per second.
        times: the start time of every frame, followed by the end of the last frame, in seconds.
        color_tags: FFmpeg's codes of the primaries and of the transfer function, for `to_srgb`.
        audio_span: the start and the end of the audio in seconds, or None without audio.
        interleave_delta: the most by which a packet's decoding time lags behind any packet that is
            stored earlier in the file, in seconds.
        has_late_streams: whether an audio, video or subtitle stream begins mid-file, without being
            declared in the header.

    Raises:
        MediaError: the file cannot be read or has no frames.
    """

    def __init__(self, path: Path) -> None:
        probe_video(path)  # a file that is too large is not scanned
        self._path = path
        self.audio_span: tuple[Fraction, Fraction] | None = None
        self.interleave_delta = Fraction(0)
        with open_video(path) as (container, stream):
            context = stream.codec_context  # some decoders drop these tags from the frames
            self.color_tags = context.color_primaries, context.color_trc
            crop = context.coded_side_data.get("frame_cropping")
            self._crop = struct.unpack("<4I", crop) if crop else (0, 0, 0, 0)
            self.rate = exact_rate(float(stream.guessed_rate or 25))
            self._timestamps, self._is_counted = self._scan(container, stream)
            self.has_late_streams = _has_late_streams(container)
        self.times = snap_to_frame_rate(self._timestamps, self.rate)

    def read(self, numbers: Sequence[int], threads: int = 0) -> Iterator[ImageArray]:
        """Yields the frames with these ascending, zero-based numbers as (H, W, 3 or 4) RGB.

        The colours are as `color_tags` describes them, and not yet converted to sRGB.

        A corrupt frame is replaced by the next valid frame, which keeps the audio in sync. The
        first replacement logs a warning. Frames are uint16 if the video has more than 8 bits per
        channel, and otherwise uint8.

        Args:
            threads: the number of threads that convert frames to RGB, while another decodes ahead.
                With 0, all work is done on demand.

        Raises:
            MediaError: no frame can be decoded.
        """
        frames = self._select(numbers)
        if not threads:
            return starmap(self._to_image, frames)
        # Two threads must not convert a repeated frame at once.
        runs = read_ahead([*run] for _, run in groupby(frames, id))
        return chain.from_iterable(
            parallel_map(lambda run: [self._to_image(*run[0])] * len(run), runs, threads)
        )

    def _select(self, numbers: Sequence[int]) -> Iterator[_ShownFrame]:
        """Yields the decoded frame for each number, or the frame that replaces a corrupt one."""
        frames = self._decode_from(numbers[0])
        current = next(frames, None)
        if current is None:
            raise MediaError(
                f"cannot decode any frame of {self._path}; convert it to another format"
            )
        has_warned = False
        for number in numbers:
            time = self._timestamps[number]
            while _presentation_time(current[0]) < time and (following := next(frames, None)):
                current = following
            # An offset of half a frame is not damage: a frame's two fields can be separate packets.
            if abs(_presentation_time(current[0]) - time) * self.rate > 0.75 and not has_warned:
                has_warned = True
                logger.warning(
                    "%s has damaged frames, the first at %.2f s; intact ones are repeated instead",
                    self._path,
                    float(time),
                )
            yield current

    def _to_image(
        self, frame: VideoFrame, sample_aspect_ratio: Fraction, matrix: bytes | None
    ) -> ImageArray:
        """Returns a frame in RGB, shaped as in a player: cropped, upright, with square pixels."""
        with _translate_errors(self._path):
            image = to_rgb(frame)
        top, bottom, left, right = self._crop
        if left + right < frame.width and top + bottom < frame.height:  # as FFmpeg does
            image = image[top : frame.height - bottom, left : frame.width - right]
        if abs(sample_aspect_ratio - 1) > 0.01:  # ignore rounding, such as 1281:1280
            image = resize(image, _stretch(self._path, size_of(image), sample_aspect_ratio))
        return _apply_display_matrix(image, matrix) if matrix else image

    def _decode_from(self, first: int) -> Iterator[_ShownFrame]:
        """Decodes and deinterlaces, starting at a seek point before frame number `first`."""
        with open_video(self._path) as (container, stream), _translate_errors(self._path):
            frames, matrix = _decode_progressive(container, stream), None
            if first and self._can_seek(container, self._timestamps[first]):
                # Only the first packet may name a rotation, or an encoder that needs a workaround.
                for frame, _ in islice(frames, 1):
                    matrix = _read_display_matrix(frame)
                self.seek(container, self._timestamps[first])
                frames = _decode_progressive(container, stream)
            limit = len(self._timestamps) if self._is_counted else None
            for number, (frame, ratio) in enumerate(islice(frames, limit)):
                if self._is_counted:
                    time = self._timestamps[number]
                    frame.time_base, frame.pts = Fraction(1, time.denominator), time.numerator
                matrix = _read_display_matrix(frame) or matrix
                yield frame, ratio, matrix

    def seek(self, container: InputContainer, time: Fraction) -> None:
        """Moves `container` to a seek point at least a second before `time`, given in seconds.

        Does nothing if `time` is within the first second, or if seeking is unreliable: in MPEG
        streams, and in files whose presentation timestamps are missing or wrong.
        """
        if self._can_seek(container, time):
            container.seek(int((time - 1) * av.time_base))

    def _can_seek(self, container: InputContainer, time: Fraction) -> bool:
        # MPEG streams have no seek table, so seeking in them can miss frames.
        return time > 1 and not _is_mpeg(container) and not self._is_counted

    def _scan(self, container: InputContainer, stream: VideoStream) -> tuple[list[Fraction], bool]:
        """Reads all packets to find the frame times. Sets `audio_span` and `interleave_delta`.

        Returns:
            The start of every frame and the end of the last frame, in seconds, and whether frames
            must be identified by counting, because presentation timestamps are missing or wrong.
        """
        default_duration = 1 / self.rate
        durations: dict[Fraction, Fraction] = {}
        decode_times: list[Fraction] = []
        trimmed_starts: list[Fraction] = []
        untimed: list[Fraction] = []
        edits: list[list[tuple[Fraction, Fraction]]] = [[]]
        previous = None
        end = latest = rest_end = Fraction(0)
        for packet in demux_packets(container, list(container.streams), keeps_empty=True):
            start = _presentation_time(packet)
            duration = max(packet.duration or 0, 0) * packet.time_base or default_duration
            end = max(end, start + duration)
            if not packet.size:  # Theora repeats the previous frame by an empty packet
                if packet.stream is stream:
                    rest_end = max(rest_end, start + duration)
                continue
            time = decode_time(packet)
            latest = max(latest, time)
            if packet.pts is not None and not packet.is_discard:
                self.interleave_delta = max(self.interleave_delta, latest - time)
                if stream_of(packet).type == "audio":
                    first, last = self.audio_span or (start, start)
                    first = max(min(first, start), Fraction(0))
                    self.audio_span = first, max(last, start + duration)
            if packet.stream is not stream:
                continue
            if _begins_edit(container, previous, packet):
                edits.append([])
            previous = packet
            if not packet.is_discard:
                decode_times.append(time)
                if packet.pts is None:
                    untimed.append(max(decode_times[-2:]))  # the DTS can be missing too
                else:
                    durations[start] = duration
                    edits[-1].append((time, start))
            elif start < 0:
                trimmed_starts.append(start)
        count = len(decode_times)
        if not count:
            raise MediaError(f"{self._path}: the video has no frames")
        if container.format.name == "avi":
            # AVI has a slot for each frame, in decoding order. Empty slots repeat the frame before.
            delay = max(-decode_times[0], Fraction(0))
            starts = [Fraction(0), *(time + delay for time in decode_times[1:])]
            last_slot_end = min(stream.frames * (stream.time_base or Fraction(0)), end)
            return [*starts, max(starts[-1] + default_duration, last_slot_end)], True
        shown = sorted(start for edit in edits for _, start in edit)
        if untimed:
            starts = _insert_untimed(shown, untimed, default_duration)
            if len(untimed) == 1 or has_variable_rate(starts, self.rate):
                return [*starts, starts[-1] + durations.get(starts[-1], default_duration)], True
            # Program streams time only some frames. Stored workspaces are keyed by this grid.
            offset = round(min(filter(None, durations), default=0) / default_duration)
            offset *= _is_mpeg(container)  # other containers begin at 0
            return [(offset + number) * default_duration for number in range(count + 1)], True
        if (starts := _align_edits([*filter(None, edits)])) != shown:
            return [*starts, starts[-1] + durations[shown[-1]]], True
        declared = (container.duration or 0) / av.time_base - start_time(container)
        # A lossless trim inside a frame drops the frame, but declares the frame's remaining time.
        cut_frame_seconds = -max(trimmed_starts, default=Fraction(0))
        missing_seconds = declared - end - cut_frame_seconds
        if missing_seconds > _MAX_MISSING_SECONDS and not _is_mpeg(container):  # MPEG has no header
            logger.warning(
                "%s is truncated: it ends after %.2f of %.2f s", self._path, float(end), declared
            )
        if count > len(durations):
            logger.warning(
                "%s: skipping %d frames without a timestamp of their own",
                self._path,
                count - len(durations),
            )
        starts = sorted(durations)
        return [*starts, max(starts[-1] + durations[starts[-1]], rest_end)], False


def _insert_untimed(
    starts: Sequence[Fraction], untimed: Iterable[Fraction], duration: Fraction
) -> list[Fraction]:
    """Adds frames to ascending start times, each in the first gap after its decoding time."""
    merged = [*starts]
    time = min(starts, default=Fraction(0))
    for earliest in untimed:
        time = max(time, earliest)
        index = bisect_left(merged, time - duration / 2)
        while index < len(merged) and merged[index] < time + duration / 2:
            time, index = merged[index] + duration, index + 1
        merged.insert(index, time)
    return merged


def _begins_edit(container: InputContainer, previous: Packet | None, packet: Packet) -> bool:
    """Returns whether a video packet is the first of a further edit in a MOV's edit list.

    FFmpeg extends each edit to a keyframe on both sides, with packets that are not to be shown.
    """
    if previous is None or not packet.is_keyframe or "mov" not in container.format.name:
        return False
    is_after_end = previous.is_discard and previous.is_keyframe
    return is_after_end or decode_time(packet) < decode_time(previous)


def _align_edits(edits: Sequence[Sequence[tuple[Fraction, Fraction]]]) -> list[Fraction]:
    """Returns the frames' start times, given (decoding time, presentation time) for each edit.

    FFmpeg aligns edits by their first decoding time. B-frames delay the presentation by a different
    time in each edit, so that edits would overlap or leave gaps.
    """
    delays = [min(start for _, start in edit) - edit[0][0] for edit in edits]
    pairs = zip(edits, delays, strict=True)
    return sorted(start - delay + delays[0] for edit, delay in pairs for _, start in edit)


class VideoHeader(NamedTuple):
    """Properties of a file's main video stream that are known without decoding."""

    size: Size
    """(height, width) with square pixels, before any crop or rotation."""
    has_alpha: bool


def probe_video(path: Path) -> VideoHeader:
    """Reads the header of a video. Raises MediaError if the file is no video, or is too large."""
    with capture_ffmpeg_log(av.logging.ERROR) as log, open_video(path) as (_, stream):
        codec = stream.codec_context
        for *_, message in log:  # FFmpeg forgets a size that exceeds its own limit
            if match := re.search(r"Picture size (\d+)x(\d+) is invalid", message):
                check_file_size(path, (int(match[2]), int(match[1])))
        check_file_size(path, (codec.height, codec.width))
        is_transparent = _has_side_alpha(stream) or bool(codec.format and has_alpha(codec.format))
        size = _stretch(path, (codec.height, codec.width), _sample_aspect_ratio(stream))
        return VideoHeader(size, is_transparent)


def is_audio_only(path: Path) -> bool:
    """Returns whether a file has audio, and no video stream other than cover art."""
    demuxers = f"{_ALLOWED_DEMUXERS},wav,w64,aiff,caf,flac,mp3,aac,ac3"
    with suppress(av.FFmpegError, OSError), _open_file(path, demuxers) as container:
        covers = (video.disposition & Disposition.attached_pic for video in container.streams.video)
        return bool(container.streams.audio) and all(covers)
    return False


def _sample_aspect_ratio(stream: VideoStream) -> Fraction:
    """Returns the width of a stream's pixels divided by their height, or 1 if it is unknown."""
    ratio = stream.sample_aspect_ratio or Fraction(1)
    return Fraction(ratio.numerator, ratio.denominator)


def _stretch(path: Path, size: Size, sample_aspect_ratio: Fraction) -> Size:
    """Returns a frame's size with square pixels. Raises MediaError if that size is too large."""
    height, width = size
    size = height, max(round(width * sample_aspect_ratio), 1)
    check_file_size(path, size)
    return size


def _has_side_alpha(stream: VideoStream) -> bool:
    """Returns whether a stream stores alpha beside its frames, as VP8 and VP9 do."""
    return stream.metadata.get("alpha_mode") == "1" and stream.codec_context.name in _ALPHA_DECODERS


def lost_in_decoding(container: InputContainer, stream: VideoStream) -> Iterator[str]:
    """Yields, for a warning, the names of the features of a video stream that decoding discards.

    Examples are HDR, an ICC profile and closed captions. Only the first frame is examined.
    """
    codec = stream.codec_context
    if codec.color_trc in (PQ, HLG):
        yield "HDR (tone-mapped to SDR)"
    if codec.color_primaries in UNSUPPORTED_PRIMARIES or codec.color_trc in UNSUPPORTED_TRANSFERS:
        yield "the colour space"
    for frame, _ in islice(_decode_valid_frames(container, stream), 1):
        yield from (name for kind, name in _SIDE_DATA_NAMES.items() if kind in frame.side_data)
        if 1 < frame.rotation % 90 < 89:
            yield "the oblique rotation"


def _has_late_streams(container: InputContainer) -> bool:
    """Returns whether demuxing has found audio, video or subtitles that the header omits.

    PyAV shows such streams only in FFmpeg's text description of the container.
    """
    with capture_ffmpeg_log(av.logging.INFO):
        text = container.dumps_format()
    indices = re.findall(r"(?m)^ +Stream #0:(\d+)\S*: (?:Audio|Video|Subtitle)", text)
    return any(int(index) >= len(container.streams) for index in indices)


def _presentation_time(item: VideoFrame | Packet) -> Fraction:
    """Returns the time, in seconds, at which a frame or a packet is shown, or 0 if unknown."""
    return (item.pts or 0) * (item.time_base or Fraction(0))


def _read_display_matrix(frame: VideoFrame) -> bytes | None:
    side_data: Any = frame.side_data.get("DISPLAYMATRIX")
    return None if side_data is None else bytes(side_data)


def _apply_display_matrix(image: ImageArray, data: bytes) -> ImageArray:
    """Rotates and mirrors an image as a display matrix says, to the nearest 90°."""
    matrix = np.frombuffer(data, np.int32).reshape(3, 3)[:2, :2].astype(float)
    upright: Any = image  # OpenCV is several times faster than a copy of NumPy's strided view
    if abs(matrix[0, 1]) > abs(matrix[0, 0]):  # (x, y) is shown at (x, y) @ matrix
        upright, matrix = cv2.transpose(upright), matrix[::-1]
    if matrix[0, 0] < 0:
        upright = cv2.flip(upright, 1)
    if matrix[1, 1] < 0:
        upright = cv2.flip(upright, 0)
    return upright


def index_video(path: Path) -> VideoDecoder:
    """Returns a cached `VideoDecoder` for a video. The file is scanned again if it has changed."""
    with _translate_errors(path):
        status = path.stat()
    return _cached_index(path, status.st_ino, status.st_size, status.st_mtime, status.st_ctime)


@lru_cache(maxsize=8)
def _cached_index(path: Path, *_version: float) -> VideoDecoder:
    """Creates a decoder. `_version` only extends the cache key, so that a changed file misses."""
    return VideoDecoder(path)


def _decode_progressive(container: InputContainer, stream: VideoStream) -> Iterator[_DecodedFrame]:
    """Decodes and deinterlaces frames from the container's position on."""

    def geometry(decoded: _DecodedFrame) -> tuple[Any, ...]:
        frame, ratio = decoded
        return frame.width, frame.height, frame.format.name, ratio

    frames = _decode_valid_frames(container, stream)
    for (width, height, pix_fmt, ratio), group in groupby(frames, geometry):
        graph = Graph()  # a graph accepts only one size and format
        buffer = graph.add_buffer(None, width, height, pix_fmt, time_base=stream.time_base)
        graph.link_nodes(buffer, graph.add(*_DEINTERLACE), graph.add("buffersink")).configure()
        for frame in chain((frame for frame, _ in group), [None]):  # None flushes
            graph.vpush(frame)
            with suppress(av.BlockingIOError, av.EOFError):
                while True:
                    yield graph.vpull(), ratio


def _decode_valid_frames(container: InputContainer, stream: VideoStream) -> Iterator[_DecodedFrame]:
    """Decodes frames in presentation order, skipping corrupt ones."""
    decoder: Any = stream.codec_context
    if _has_side_alpha(stream):
        decoder = av.CodecContext.create(_ALPHA_DECODERS[decoder.name], "r")
    # AV1's decoder holds more frames with more threads. Other decoders keep FFmpeg's choice, since
    # the number of threads changes how H.264 conceals damage.
    if decoder.name == "libdav1d" and not decoder.is_open:
        decoder.thread_count = thread_count()
    # The sample aspect ratio can change within a broadcast, unless the container overrides it.
    initial_ratio = _sample_aspect_ratio(stream)
    is_overridden = initial_ratio != decoder.sample_aspect_ratio
    ratios: dict[int | None, Fraction] = {}  # by PTS, since the decoder delays frames
    packets = chain([None], demux_packets(container, [stream]), [None])  # the last None flushes
    for previous, packet in pairwise(packets):
        with suppress(av.FFmpegError):  # `VideoDecoder.read` reports the missing frames
            frames = []
            if packet is not None and _begins_edit(container, previous, packet):
                frames = decoder.decode(None)  # an open GOP must not refer to the edit before
                decoder.flush_buffers()
            frames += decoder.decode(packet)
            if packet is not None and not is_overridden:
                ratios[packet.pts] = decoder.sample_aspect_ratio or initial_ratio
            for frame in frames:
                if not frame.is_corrupt:
                    frame.time_base = stream.time_base
                    yield frame, ratios.pop(frame.pts, initial_ratio)


@contextmanager
def _translate_errors(path: Path) -> Iterator[None]:
    """Turns FFmpeg and operating system errors in a `with` block into a MediaError about `path`."""
    try:
        yield
    except (av.FFmpegError, OSError) as error:
        raise MediaError(
            f"cannot read {path} as a video: {error.strerror}; if it plays, export it again"
        ) from None


@contextmanager
def open_video(path: Path) -> Iterator[tuple[InputContainer, VideoStream]]:
    """Yields a file's container and main video stream. Raises MediaError if either is unusable."""
    with _translate_errors(path):
        try:
            container = _open_file(path, _ALLOWED_DEMUXERS)
        except av.FFmpegError:  # `-c copy` would give B-frames the wrong times
            with suppress(av.FFmpegError), _open_file(path, _BARE_DEMUXERS):
                raise MediaError(
                    f"{path} is a bare video stream without timestamps; wrap it, with its frame "
                    "rate: ffmpeg -r 25 -i INPUT -crf 12 wrapped.mp4"
                ) from None
            raise
    with container:
        stream = container.streams.best("video")
        if not isinstance(stream, VideoStream) or not stream.codec_context:
            raise MediaError(f"{path}: no decodable video stream; choose another file")
        yield container, stream


def _open_file(path: Path, demuxers: str) -> InputContainer:
    """Opens a local file that has one of some formats, whose names are separated by commas."""
    options = {"protocol_whitelist": "file", "format_whitelist": demuxers}
    return av.open(f"file:{path}", options=options)  # a colon in the name would start a protocol


def demux_packets(
    container: InputContainer,
    streams: Sequence[Stream],
    start: Fraction = Fraction(0),
    end: float = math.inf,
    keeps_empty: bool = False,
) -> Iterator[av.Packet[Stream]]:
    """Yields the packets of `streams`, with timestamps relative to `start` seconds.

    The container's start time, which is arbitrary in transport streams, is subtracted too.
    Reading stops at the first packet of any stream that is over `end` seconds after `start`.

    Args:
        keeps_empty: whether to yield packets that have a timestamp, but no data.
    """
    start += start_time(container)
    packets: Iterator[Packet] = (
        packet
        for packet in container.demux()
        if packet.size or (keeps_empty and packet.pts is not None)
    )
    path = Path(container.name.removeprefix("file:"))
    # After the last packet, PyAV raises IndexError if a stream has appeared since the header.
    with _translate_errors(path), suppress(IndexError):
        for packet in _join_recordings(packets) if _is_mpeg(container) else packets:
            _shift(packet, -start)
            if decode_time(packet) > end:
                return
            if packet.stream in streams:
                yield packet


def _join_recordings(packets: Iterator[Packet]) -> Iterator[Packet]:
    """Makes timestamps continuous where the clock jumps, as between concatenated recordings.

    The first stream to reach a jump sets a new time offset. Each other stream adopts the offset if
    the resulting gap is between 0 and 1 second, which keeps the streams in sync.
    """
    latest_offset = Fraction(0)
    offsets: dict[Stream, Fraction] = {}
    decode_times: dict[Stream, Fraction] = {}
    ends: dict[Stream, Fraction] = {}
    for packet in packets:
        stream = stream_of(packet)
        if stream.type not in ("audio", "video") or None in (packet.pts, packet.dts):
            _shift(packet, offsets.get(stream, latest_offset))
            yield packet
            continue
        start = _presentation_time(packet)
        time = decode_time(packet) + offsets.setdefault(stream, latest_offset)
        if stream in ends and not (
            decode_times[stream] <= time <= max(ends.values()) + _MAX_GAP_SECONDS
        ):
            if not 0 <= start + latest_offset - ends[stream] <= 1:
                latest_offset = ends[stream] - start
            offsets[stream] = latest_offset
        end = start + offsets[stream] + (packet.duration or 1) * packet.time_base
        ends[stream] = max(ends.get(stream, end), end)
        _shift(packet, offsets[stream])
        decode_times[stream] = decode_time(packet)
        yield packet


def start_time(container: InputContainer) -> Fraction:
    """Returns the timestamp, in seconds, that players show as time 0."""
    return Fraction(max(container.start_time or 0, 0), av.time_base)


def _is_mpeg(container: InputContainer) -> bool:
    """Returns whether a container is an MPEG program or transport stream."""
    return "mpeg" in container.format.name


def _shift(packet: Packet, seconds: Fraction) -> None:
    """Adds `seconds` to the presentation and decoding timestamps of a packet, in place."""
    offset = round(seconds / packet.time_base)
    if packet.pts is not None:
        packet.pts += offset
    if packet.dts is not None:
        packet.dts += offset


def stream_of(packet: Packet) -> Any:
    """Returns the stream of a packet from a demuxer or a stream's encoder, which always has one."""
    return packet.stream


def decode_time(packet: av.Packet[Stream]) -> Fraction:
    """Returns a packet's decoding timestamp (DTS) in seconds, or else its presentation time."""
    return (packet.pts or 0 if packet.dts is None else packet.dts) * packet.time_base
