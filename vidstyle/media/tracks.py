"""Copying of audio, subtitles, attachments, chapters and tags from a source video to the output.

If the output container does not support a codec, audio is transcoded and other streams are
dropped. Audio whose channels or sample rate change is transcoded too. `lost_tracks` names
everything that `mux_with_tracks` does not copy.
"""

from __future__ import annotations

import io
import logging
import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from fractions import Fraction
from functools import cache, lru_cache
from heapq import merge
from typing import Any

import av
from av.container import InputContainer, OutputContainer
from av.stream import Discard, Stream

from vidstyle.media.decode import (
    Packet,
    VideoDecoder,
    decode_time,
    demux_packets,
    index_video,
    open_video,
    start_time,
)
from vidstyle.types import MediaInfo

logger = logging.getLogger(__name__)

_MP4_CODECS = {"aac", "mp3float", "ac3", "eac3", "alac", "mov_text"}
"""Decoder names of the audio and subtitle codecs that players support in MP4."""
_PLAYABLE_CODECS = {
    "mp4": _MP4_CODECS,
    "mov": _MP4_CODECS | {"pcm_s16le", "pcm_s16be", "pcm_s24le", "pcm_s24be"},
    "webm": {"opus", "vorbis", "webvtt"},
}
"""Decoder names of the audio and subtitle codecs that players support, by container format.

Matroska has no entry, and takes every codec that FFmpeg can write to it.
"""
_LAYOUTS = {1: "mono", 2: "stereo", 6: "5.1", 8: "7.1"}
"""Channel layouts of transcoded audio, by channel count. Other counts are mixed down to stereo."""
_AUDIO_PRIMING_SECONDS = Fraction(1, 20)
"""Duration of the audio that is kept before the first frame, as pre-roll for the audio decoder."""
_MAX_AUDIO_OVERHANG_SECONDS = 0.5
"""Longest audio before the first frame or after the last frame that is cut without a warning.

Recordings often have this much extra audio.
"""
_INTERLEAVE_MARGIN_SECONDS = 1.0
"""Extra time for which packets are read beyond the selected range, so that no packet is missed.

After a seek, FFmpeg can interleave the packets of an MP4 differently by this much.
"""
_LOCATION_TAG = re.compile("location", re.IGNORECASE)
"""Pattern of the tag names that are removed for privacy, since phones record GPS coordinates."""
_ENCODING_TAG = re.compile(
    "(encoder|major_brand|minor_version|compatible_brands|vendor_id|alpha_mode|stereo_mode|timecode"
    r"|duration|bps|number_of_\w+|_statistics_\w+)(-\w+)?$",
    re.IGNORECASE,
)
"""Pattern of the tag names that are removed because they describe how the source was encoded.

Such tags could be false of the output.
"""
_STANDARD_MP4_TAGS = {
    "title",
    "artist",
    "album",
    "comment",
    "date",
    "genre",
    "creation_time",
    "copyright",
    "description",
}
"""Names of the tags for which both MP4 and MOV have a standard field."""


# What is lost ---------------------------------------------------------------------------------


def lost_tracks(
    source: InputContainer, video: Stream, container: str | None, info: MediaInfo
) -> Iterator[str]:
    """Yields, for a warning, the names of the source's tracks and metadata that an output loses.

    Examples are "subtitle tracks" and "the timecode". A name can occur more than once.

    Args:
        video: the stream that is stylized.
        container: FFmpeg's name of the output format, or None for images.
        info: the properties of the selected range of the source.
    """
    index = index_video(info.path)
    stream: Any
    for stream in source.streams:
        if stream is video or _is_metadata_track(stream):
            continue
        if container is None or not _is_kept(stream, container):
            yield "other video tracks" if stream.type == "video" else f"{stream.type} tracks"
    if container and {*_plan_transcoding(container, info, index).values()} - _LAYOUTS.keys():
        yield "audio channels"
    if container is None and _chapters(source, info):
        yield "chapters"
    if _timecode(source) and not (container and _has_same_clock(info)):
        yield "the timecode"
    if container and any(map(_LOCATION_TAG.search, source.metadata)):
        yield "the location (for privacy)"
    if index.has_late_streams:
        yield "tracks that begin mid-file"
    is_trimmed = info.duration < index.times[-1] - index.times[0] - 1 / info.rate
    overhang = max(index.times[0], index.audio_end - index.times[-1])
    if index.audio_end and overhang > _MAX_AUDIO_OVERHANG_SECONDS and not is_trimmed:
        yield "audio beyond the frames"


def warn_about_transcoding(source: InputContainer, container: str, info: MediaInfo) -> None:
    """Logs a warning for each audio stream that is transcoded, where a user expects a copy.

    No copy is expected of a codec other than Opus and Vorbis in WebM.

    Args:
        container: FFmpeg's name of the output format.
        info: the properties of the selected range of the source.
    """
    for index in _plan_transcoding(container, info, index_video(info.path)):
        stream: Any = source.streams[index]
        name = stream.codec_context.name
        if name in _playable_codecs(container):
            reason = "its channels, sample rate or profile change within the file"
        elif container != "webm":
            reason = f"players lack {name} in {container.upper()}; to copy it, write .mkv"
        else:
            continue
        logger.warning("%s: the audio will be encoded again, since %s", info.path, reason)


def _is_metadata_track(stream: Stream) -> bool:
    """Returns whether a stream is an MP4 chapter or timecode track, which the muxer recreates."""
    is_timecode = "timecode" in stream.metadata and stream.frames <= 1
    return stream.type == "data" and (is_timecode or stream.discard == Discard.all)


def _is_kept(stream: Any, container: str) -> bool:
    """Returns whether a source stream is copied or transcoded into this container format."""
    if stream.type == "attachment":
        return container == "matroska"
    if stream.codec_context is None:  # no decoder, as for the spatial audio of phones
        return False
    if stream.type == "audio":  # a broadcast can announce streams that it never sends
        return bool(stream.codec_context.sample_rate and stream.codec_context.channels)
    return stream.type == "subtitle" and stream.codec_context.name in _playable_codecs(container)


@lru_cache(maxsize=1)
def _plan_transcoding(container: str, info: MediaInfo, _index: VideoDecoder) -> dict[int, int]:
    """Returns the largest channel count of each audio stream to transcode, by stream index.

    A stream is transcoded if its codec is not playable in the container format. A container also
    holds only one configuration, so the selected range is decoded, and a stream is transcoded if
    its channels, sample rate or profile differ from the stream's header anywhere.

    Args:
        _index: the source's `index_video`, which makes the cache miss if the file has changed.
    """

    def describe(codec: Any) -> tuple[int, int, str | None]:
        return codec.channels, codec.sample_rate, codec.profile

    with open_video(info.path) as (source, _):
        streams = [stream for stream in source.streams.audio if _is_kept(stream, container)]
        declared = {stream: describe(stream.codec_context) for stream in streams}
        found = defaultdict(set)
        for packet in _demux_audio(source, streams, info):
            with suppress(av.FFmpegError):  # a damaged packet has no configuration
                packet.decode()
                found[packet.stream].add(describe(packet.stream.codec_context))
        playable = _playable_codecs(container)
        return {
            stream.index: max(channels for channels, *_ in found[stream] or [header])
            for stream, header in declared.items()
            if stream.codec_context.name not in playable or found[stream] - {header}
        }


@cache
def _playable_codecs(container: str) -> set[str]:
    """Returns the names of the codecs that can be copied into this container format."""
    with av.open(io.BytesIO(), "w", format=container) as output:
        return _PLAYABLE_CODECS.get(container) or output.supported_codecs


# Metadata -------------------------------------------------------------------------------------


def _copy_metadata(
    source: InputContainer, video: Stream, output: OutputContainer, info: MediaInfo
) -> None:
    """Copies the chapters, and the tags of the container and of the video stream."""
    chapters = _chapters(source, info)
    is_mp4 = output.format.name in ("mp4", "mov")
    if chapters and is_mp4:
        chapters = _close_gaps(chapters, round(1000 * info.duration))
    output.set_chapters(chapters)
    output.metadata.update(_tags(source.metadata))
    if is_mp4 and not {name.lower() for name in output.metadata} <= _STANDARD_MP4_TAGS:
        # Stores any tag, such as the camera model, but in a form that fewer players show.
        options = output.container_options
        options["movflags"] = options.get("movflags", "") + "+use_metadata_tags"
    tags = output.streams.video[0].metadata
    tags.update(_tags(video.metadata))
    if (timecode := _timecode(source)) and _has_same_clock(info):
        tags["timecode"] = timecode


def _tags(metadata: Mapping[str, str]) -> dict[str, str]:
    """Returns the tags to copy: all except the location and details of the source's encoding."""
    return {
        name: value
        for name, value in metadata.items()
        if not (_LOCATION_TAG.search(name) or _ENCODING_TAG.match(name))
    }


def _chapters(source: InputContainer, info: MediaInfo) -> list[Any]:
    """Returns the chapters, clipped to the selected range and shifted to begin at 0."""
    offset = info.start + start_time(source)
    chapters: list[Any] = []
    for chapter in source.chapters():
        time_base = chapter["time_base"] or Fraction(0)
        start = round(1000 * max(chapter["start"] * time_base - offset, Fraction(0)))
        end = round(1000 * min(chapter["end"] * time_base - offset, info.duration))
        if start < end or (start == end > 0 and chapter["start"] == chapter["end"]):  # a marker
            timing = {"start": start, "end": end, "time_base": Fraction(1, 1000)}
            chapters.append({**chapter, **timing, "id": len(chapters) + 1})
    return chapters


def _close_gaps(chapters: list[Any], duration_ms: int) -> list[Any]:
    """Makes chapters contiguous from time 0, since MP4 stores only the duration of each chapter."""
    if chapters[0]["start"]:
        chapters = [{**chapters[0], "id": 0, "start": 0, "metadata": {"title": ""}}, *chapters]
    ends = [chapter["start"] for chapter in chapters[1:]] + [duration_ms]
    return [{**chapter, "end": end} for chapter, end in zip(chapters, ends, strict=True)]


def _timecode(source: InputContainer) -> str | None:
    """Returns the SMPTE timecode of the source's first frame, or None if there is no timecode."""
    for tags in (source.metadata, *(stream.metadata for stream in source.streams)):
        if timecode := tags.get("timecode") or tags.get("TIMECODE"):
            return timecode
    return None


def _has_same_clock(info: MediaInfo) -> bool:
    """Returns whether the output has the first frame and the frame rate of the source."""
    index = index_video(info.path)
    return info.start == index.times[0] and info.rate == index.rate


# Packets --------------------------------------------------------------------------------------


def mux_with_tracks(
    output: OutputContainer, video_packets: Iterable[Packet], info: MediaInfo
) -> None:
    """Writes video packets to `output`, with the source's audio, subtitles and metadata.

    Only the selected range of the source is copied. Audio and subtitle packets that are corrupt or
    out of order are skipped with a warning.

    Args:
        output: an open container whose only stream so far is the video stream.
        video_packets: the encoded frames in decoding order, with timestamps from the range's start.
        info: the properties of the selected range of the source.
    """
    skipped: Counter[str] = Counter()
    channels = _plan_transcoding(output.format.name, info, index_video(info.path))
    with open_video(info.path) as (source, video):
        _copy_metadata(source, video, output, info)
        tracks = {
            stream.index: _add_track(output, stream, channels.get(stream.index))
            for stream in source.streams
            if _is_kept(stream, output.format.name)
        }
        output.start_encoding()
        subtitles = _subtitle_packets(source, tracks, info)
    audio = _audio_packets(tracks, info, skipped)
    for packet in merge(video_packets, audio, subtitles, key=decode_time):
        try:
            output.mux(packet)
        except ValueError:  # the packet is invalid; a failing disk raises OSError
            if packet.stream.type == "video":
                raise
            skipped[packet.stream.type] += 1
    for kind, count in skipped.items():
        logger.warning(
            "%s: skipping %d %s packets that are damaged or out of order", info.path, count, kind
        )


def _add_track(output: OutputContainer, stream: Any, channels: int | None) -> Any:
    """Adds and returns the output stream into which a source stream is copied or transcoded.

    Args:
        channels: the number of audio channels to transcode, or None to copy the stream.
    """
    track: Any
    if channels:
        encoder = "libopus" if output.format.name == "webm" else "aac"
        layout = _LAYOUTS.get(channels, "stereo")
        track = output.add_stream(encoder, rate=48000, layout=layout)
    else:
        track = output.add_stream_from_template(stream, opaque=True)
    track.disposition = stream.disposition
    track.metadata.update(_tags(stream.metadata))
    return track


def _demux_until_end(
    source: InputContainer, streams: Sequence[Stream], info: MediaInfo
) -> Iterable[Packet]:
    """Returns the packets of `streams`, timed from the start of the selected range.

    Reading continues past the end of the range, until no packet of the range can follow.
    """
    end = info.duration + index_video(info.path).interleave_delta + _INTERLEAVE_MARGIN_SECONDS
    return demux_packets(source, streams, info.start, end) if streams else []


def _demux_audio(
    source: InputContainer, streams: Sequence[Stream], info: MediaInfo
) -> Iterator[Packet]:
    """Yields the packets of audio streams in the selected range, with the decoder's pre-roll."""
    index = index_video(info.path)
    index.seek(source, info.start - index.interleave_delta)
    for packet in _demux_until_end(source, streams, info):
        if -_AUDIO_PRIMING_SECONDS <= decode_time(packet) < info.duration:
            yield packet


def _audio_packets(
    tracks: Mapping[int, Any], info: MediaInfo, skipped: Counter[str]
) -> Iterator[Packet]:
    """Yields the audio of the selected range, and counts corrupt packets in `skipped`.

    `tracks` maps the indices of source streams to output streams.
    """
    resamplers: dict[tuple[Any, ...], av.AudioResampler] = {}
    with open_video(info.path) as (source, _):
        streams = [stream for stream in source.streams.audio if stream.index in tracks]
        for packet in _demux_audio(source, streams, info):
            _clip_end(packet, info.duration)
            track = tracks[packet.stream.index]
            codec = track.codec_context
            if not codec.is_encoder:
                packet.stream = track
                yield packet
                continue
            try:
                frames: list[Any] = packet.decode()
            except av.FFmpegError:
                skipped["audio"] += 1
                continue
            for frame in frames:
                # A broadcast can switch between stereo and 5.1, but a resampler has one input.
                key = track.index, frame.format.name, frame.layout.name, frame.sample_rate
                if key not in resamplers:
                    resamplers[key] = av.AudioResampler(codec.format, codec.layout, codec.rate)
                resampled: Any
                for resampled in resamplers[key].resample(frame):
                    # The encoder would take the first frame's time base for all frames.
                    resampled.pts = round(resampled.time * codec.rate)
                    resampled.time_base = Fraction(1, codec.rate)
                    yield from track.encode(resampled)
        for stream in streams:
            if tracks[stream.index].codec_context.is_encoder:
                yield from tracks[stream.index].encode(None)


def _subtitle_packets(
    source: InputContainer, tracks: Mapping[int, Any], info: MediaInfo
) -> list[Packet]:
    """Returns the subtitle packets of the selected range, in decoding order.

    Subtitles that are already on screen at the start of the range are moved to time 0.
    """
    streams = [stream for stream in source.streams.subtitles if stream.index in tracks]
    earlier = defaultdict(list)
    within = []
    for packet in _demux_until_end(source, streams, info):
        if decode_time(packet) < 0:
            earlier[packet.stream].append(packet)
        elif decode_time(packet) < info.duration:
            within.append(packet)
    shown = [packet for packets in earlier.values() for packet in _shown_at_zero(packets)]
    for packet in shown:
        packet.duration = max((packet.pts or 0) + (packet.duration or 0), 0)
        packet.pts = packet.dts = 0
    selected = shown + within
    for packet in selected:
        _clip_end(packet, info.duration)
        packet.stream = tracks[packet.stream.index]
    return sorted(selected, key=decode_time)


def _shown_at_zero(earlier: list[Packet]) -> list[Packet]:
    """Selects the earlier packets of a subtitle stream that are still on screen at time 0.

    The bitmap subtitles of discs and broadcasts often have no duration: a bitmap stays until the
    next bitmap, which may be empty. A bitmap can also span several packets.
    """
    timed, bitmap, incomplete = [], [], []
    for packet in earlier:
        if packet.duration or packet.stream.codec_context.codec.text_sub:
            if (packet.pts or 0) + (packet.duration or 0) > 0:
                timed.append(packet)
            continue
        incomplete.append(packet)
        with suppress(av.FFmpegError):  # a corrupt bitmap is not on screen
            if (subtitle := packet.stream.codec_context.decode2(packet)) is not None:
                timeout = subtitle.end_display_time / 1000 or math.inf
                is_shown = subtitle.rects and decode_time(packet) + timeout > 0
                bitmap, incomplete = incomplete if is_shown else [], []
    return timed + bitmap


def _clip_end(packet: Packet, end: Fraction) -> None:
    """Shortens the duration of a packet in place, so that the packet ends by `end` seconds."""
    remaining = round((end - decode_time(packet)) / packet.time_base)
    packet.duration = min(packet.duration or 0, remaining)
