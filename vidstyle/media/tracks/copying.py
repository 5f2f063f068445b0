"""Copying of audio, subtitles and attached fonts from a source video to the output.

If the output container does not support a codec, audio and text subtitles are transcoded, and other
streams are dropped. Audio whose channels or sample rate change is transcoded too, as is PCM, which
is thus cut at the exact sample. `lost_tracks` names everything that the output lacks.

A `container` is FFmpeg's name of the output format, or None for images. An `info` describes the
selected range of the source.
"""

import io
import logging
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, lru_cache
from heapq import merge
from typing import Any

import av
from av.container import InputContainer, OutputContainer
from av.filter import Graph
from av.stream import Discard, Stream

from vidstyle.media.decoding.timeline import AUDIO_PRIMING_SECONDS
from vidstyle.media.decoding.video_decoder import (
    Packet,
    VideoDecoder,
    decode_time,
    index_video,
    open_video,
    stream_of,
)
from vidstyle.media.privacy import filter_tags
from vidstyle.media.tracks.packets import clip_end, demux_until_end
from vidstyle.media.tracks.subtitles import (
    Cue,
    add_text_track,
    convert_cues,
    read_cues,
    strip_header,
)
from vidstyle.media.tracks.tags import copy_metadata, lost_metadata
from vidstyle.types import MediaInfo

logger = logging.getLogger(__name__)

_MP4_CODECS = {"aac", "mp3float", "ac3", "eac3", "alac", "mov_text"}
"""Decoder names of the audio and subtitle codecs that players support in MP4."""
_PLAYABLE_CODECS = {"mp4": _MP4_CODECS, "mov": _MP4_CODECS, "webm": {"opus", "vorbis", "webvtt"}}
"""Decoder names of the audio and subtitle codecs that are copied, by container format.

Matroska has no entry, and takes every codec that FFmpeg can write to it.
"""
_PCM_ENCODERS = {"u8": "pcm_u8", "s16": "pcm_s16le", "s32": "pcm_s32le", "flt": "pcm_f32le"}
"""Encoders that keep every bit in MOV and Matroska, by sample format. Others get 64-bit floats."""
_FILL_GAPS = "async=1:min_hard_comp=0.03"
"""Options of `aresample` that fill gaps of over 30 ms with silence, and drop such overlaps.
MOV times uncompressed audio by counting its samples."""
_LAYOUTS = {1: "mono", 2: "stereo", 6: "5.1", 8: "7.1"}
"""Channel layouts of AAC and Opus, by channel count. Other counts are mixed down to stereo."""
_FONT = re.compile(r"font|opentype|truetype|\.(tt[fc]|otf|woff2?)$", re.IGNORECASE)
"""Pattern of the media type or the file name of an attached font. Other attachments, such as a
photo or a GPS log, can hold a position."""


# What is lost ---------------------------------------------------------------------------------


def lost_tracks(
    source: InputContainer, video: Stream, container: str | None, info: MediaInfo
) -> Iterator[str]:
    """Yields, for a warning, the names of the source's tracks and metadata that an output loses.

    Examples are "subtitle tracks" and "the timecode". A name can occur more than once.

    Args:
        video: the stream that is stylized.
    """
    index = index_video(info.path)
    stream: Any
    for stream in source.streams:
        if stream is video or _is_metadata_track(stream):
            continue
        if container is None or not _is_kept(stream, container):
            yield "other video tracks" if stream.type == "video" else f"{stream.type} tracks"
    for number, channels in _plan_transcoding(container, info, index).items() if container else ():
        if channels not in _LAYOUTS and not _choose_pcm(source.streams[number], container):
            yield "audio channels"
    if index.has_late_streams:
        yield "tracks that begin mid-file"
    yield from lost_metadata(source, container, info)
    if container and read_cues(source, _list_subtitles(source, container), info)[1]:
        yield "subtitles with a position or telemetry (for privacy)"


def warn_about_transcoding(source: InputContainer, container: str, info: MediaInfo) -> None:
    """Logs a warning for each audio stream that is transcoded, where a user expects a copy.

    No copy is expected of a codec other than Opus and Vorbis in WebM. PCM counts as a copy.
    """
    for index in _plan_transcoding(container, info, index_video(info.path)):
        stream: Any = source.streams[index]
        name = stream.codec_context.name
        if _can_copy(stream, container):
            reason = "its channels, sample rate or profile change within the file"
        elif container != "webm" and not _choose_pcm(stream, container):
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
        description = f"{stream.metadata.get('mimetype')} {stream.metadata.get('filename')}"
        return container == "matroska" and _FONT.search(description) is not None
    if stream.codec_context is None:  # no decoder, as for the spatial audio of phones
        return False
    if stream.type == "audio":  # a broadcast can announce streams that it never sends
        return bool(stream.codec_context.sample_rate and stream.codec_context.channels)
    codec = stream.codec_context.codec
    return stream.type == "subtitle" and (codec.text_sub or _can_copy(stream, container))


def _can_copy(stream: Any, container: str) -> bool:
    """Returns whether the packets of a source stream can be copied into this container format."""
    name = stream.codec_context.name
    playable = _PLAYABLE_CODECS.get(container) or _writable_codecs(container)
    return name in playable and not name.startswith("pcm_")


def _choose_pcm(stream: Any, container: str | None) -> str | None:
    """Returns the encoder that keeps the samples of lossless audio, or None for AAC or Opus."""
    codec, sample_format = stream.codec_context.codec, stream.codec_context.format
    is_pcm = codec.name.startswith("pcm_")
    if container not in ("mov", "matroska") or (codec.lossy and not is_pcm) or not sample_format:
        return None
    if is_pcm and codec.name in _writable_codecs(container):
        return str(codec.name)
    return _PCM_ENCODERS.get(sample_format.packed.name, "pcm_f64le")


def _list_subtitles(source: InputContainer, container: str) -> list[Any]:
    """Returns the subtitle streams that are copied or converted into this container format."""
    return [stream for stream in source.streams.subtitles if _is_kept(stream, container)]


@lru_cache(maxsize=1)
def _plan_transcoding(container: str, info: MediaInfo, _index: VideoDecoder) -> dict[int, int]:
    """Returns the largest channel count of each audio stream to transcode, by stream index.

    A stream is transcoded if its codec cannot be copied into the container format. A container also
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
            if not _is_in_range(packet, info):
                continue
            with suppress(av.FFmpegError):  # a damaged packet has no configuration
                packet.decode()
                found[packet.stream].add(describe(stream_of(packet).codec_context))
        return {
            stream.index: max(channels for channels, *_ in found[stream] or [header])
            for stream, header in declared.items()
            if not _can_copy(stream, container) or found[stream] - {header}
        }


@cache
def _writable_codecs(container: str) -> set[str]:
    """Returns the names of the codecs that FFmpeg can write to this container format."""
    with av.open(io.BytesIO(), "w", format=container) as output:
        return output.supported_codecs


# Packets --------------------------------------------------------------------------------------


def mux_with_tracks(
    output: OutputContainer, video_packets: Iterable[Packet], info: MediaInfo
) -> None:
    """Writes video packets to `output`, with the source's audio, subtitles and metadata.

    Only the selected range of the source is copied. Audio and subtitle packets that are corrupt or
    out of order are skipped with a warning.

    Args:
        output: an open container whose only stream so far is the video stream.
        video_packets: the encoded frames in decoding order, timed from `info.file_start`.
    """
    skipped: Counter[str] = Counter()
    container = output.format.name
    channels = _plan_transcoding(container, info, index_video(info.path))
    with open_video(info.path) as (source, video):
        copy_metadata(source, video, output, info)
        cues, _ = read_cues(source, _list_subtitles(source, container), info)
        tracks = {
            stream.index: _add_track(output, stream, channels.get(stream.index))
            for stream in source.streams
            if (stream in cues if stream.type == "subtitle" else _is_kept(stream, container))
        }
        output.start_encoding()
        subtitles = [
            [*_subtitle_packets(cues[stream], tracks[stream.index], _can_copy(stream, container))]
            for stream in cues
        ]
        converted = (cues[stream] for stream in cues if not _can_copy(stream, container))
        if illegible_count := sum(cue.text is None for track in converted for cue in track):
            logger.warning(
                "%s: skipping %d subtitles that are not valid UTF-8; to copy them, "
                "write the input's format",
                info.path,
                illegible_count,
            )
    audio = _audio_packets(tracks, info, skipped)
    for packet in merge(video_packets, audio, *subtitles, key=decode_time):
        try:
            output.mux(packet)
        except ValueError:  # the packet is invalid; a failing disk raises OSError
            if stream_of(packet).type == "video":
                raise
            skipped[stream_of(packet).type] += 1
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
    if channels and (pcm := _choose_pcm(stream, output.format.name)):
        codec = stream.codec_context
        layout = codec.layout if channels == codec.channels else f"{channels}c"
        track = output.add_stream(pcm, rate=codec.rate, layout=layout)
    elif channels:
        encoder = "libopus" if output.format.name == "webm" else "aac"
        layout = _LAYOUTS.get(channels, "stereo")
        track = output.add_stream(encoder, rate=48000, layout=layout)
    elif stream.type == "subtitle" and not _can_copy(stream, output.format.name):
        track = add_text_track(output)
    else:
        track = output.add_stream_from_template(stream, opaque=True)
        if stream.type == "subtitle":
            strip_header(track.codec_context)
    track.disposition = stream.disposition
    track.metadata.update(filter_tags(stream.metadata))
    return track


def _demux_audio(
    source: InputContainer, streams: Sequence[Stream], info: MediaInfo
) -> Iterator[Packet]:
    """Yields the packets of audio streams in and around the selected range."""
    index = index_video(info.path)
    index.seek(source, info.file_start - index.interleave_delta)
    started = set()
    for packet in demux_until_end(source, streams, info):
        if not packet.is_discard:
            started.add(packet.stream)
        elif packet.stream in started:  # the packet lies between two edits of a MOV
            continue
        yield packet


def _is_in_range(packet: Packet, info: MediaInfo) -> bool:
    """Returns whether an audio packet is in the selected range, or in the decoder's pre-roll."""
    return -AUDIO_PRIMING_SECONDS <= decode_time(packet) < info.file_duration


def _audio_packets(
    tracks: Mapping[int, Any], info: MediaInfo, skipped: Counter[str]
) -> Iterator[Packet]:
    """Yields the audio of the selected range, and counts corrupt packets in `skipped`.

    `tracks` maps the indices of source streams to output streams.
    """
    graphs: dict[Any, tuple[Any, Graph]] = {}
    with open_video(info.path) as (source, _):
        streams = [stream for stream in source.streams.audio if stream.index in tracks]
        for packet in _demux_audio(source, streams, info):
            track = tracks[stream_of(packet).index]
            if not track.codec_context.is_encoder:
                if _is_in_range(packet, info):
                    clip_end(packet, info.file_duration)
                    packet.stream = track
                    yield packet
                continue
            try:  # also around the range, since a DVD's packets can begin inside a sample
                frames: list[Any] = packet.decode()
            except av.FFmpegError:
                if _is_in_range(packet, info):
                    skipped["audio"] += 1
                continue
            for frame in frames:
                # A broadcast can switch between stereo and 5.1, but a graph has one input.
                key = frame.format.name, frame.layout.name, frame.sample_rate
                if track not in graphs or graphs[track][0] != key:
                    graphs[track] = key, _build_audio_graph(frame, track.codec_context, info)
                _, graph = graphs[track]
                with suppress(av.BlockingIOError, av.EOFError):
                    graph.push(frame)
                    while True:
                        yield from track.encode(graph.pull())
        for stream in streams:
            if tracks[stream.index].codec_context.is_encoder:
                yield from tracks[stream.index].encode(None)


def _build_audio_graph(frame: av.AudioFrame, codec: Any, info: MediaInfo) -> Graph:
    """Returns the filters that convert frames like `frame` for an encoder, and trim them."""
    start, end = (time - info.file_start for time in index_video(info.path).audio_span or (0, 0))
    # Without a range, all samples stay, even those just outside the frames or a rounded end.
    trim = f"start={float(start if start >= -AUDIO_PRIMING_SECONDS and not info.number else 0):f}"
    if end > info.file_duration:
        trim += f":end={float(info.file_duration):f}"
    graph = Graph()
    graph.link_nodes(
        graph.add_abuffer(
            None, frame.sample_rate, frame.format, frame.layout, time_base=frame.time_base
        ),
        graph.add("aresample", _FILL_GAPS if codec.name.startswith("pcm_") else None),
        graph.add("aformat", f"f={codec.format.name}:r={codec.rate}:cl={codec.layout.name}"),
        graph.add("atrim", trim),
        graph.add("abuffersink"),
    ).configure()
    return graph


def _subtitle_packets(cues: Iterable[Cue], track: Any, is_copy: bool) -> Iterator[Packet]:
    """Yields the packets of cues for an output stream: copied, or else converted."""
    if not is_copy:
        yield from convert_cues(cues, track)
        return
    for packet, _ in cues:
        packet.stream = track
        yield packet
