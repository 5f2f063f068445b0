"""Copying of audio, subtitles and metadata from the source video to the output.

If the output container does not support a codec, audio is transcoded and subtitles are dropped.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from fractions import Fraction
from typing import Any

import av
from av.container import InputContainer, OutputContainer
from av.stream import Stream

from vidstyle.media.decode import decode_time, demux_packets

_MP4_CODECS = {"aac", "mp3float", "ac3", "eac3", "alac", "mov_text"}
_PLAYABLE_CODECS = {
    "mp4": _MP4_CODECS,
    "mov": _MP4_CODECS | {"pcm_s16le", "pcm_s16be", "pcm_s24le", "pcm_s24be"},
    "webm": {"opus", "vorbis", "webvtt"},
}
"""The codecs that players support in each container, by decoder name. Matroska has no limits."""
_AUDIO_PRIMING_SECONDS = Fraction(1, 20)
"""Pre-roll that an audio decoder may need before the first frame."""


def add_tracks(source: InputContainer, output: OutputContainer) -> dict[Stream, Any]:
    """Copies the source's metadata, and adds output streams for its audio and subtitles.

    Returns:
        The output stream for each source stream. Unsupported subtitles are omitted, as is audio
        that FFmpeg cannot decode, such as the spatial audio of phones.
    """
    for name, value in source.metadata.items():
        if "location" not in name.lower():  # for privacy: phones record GPS coordinates
            output.metadata[name] = value
    playable = _PLAYABLE_CODECS.get(output.format.name, output.supported_codecs)
    tracks: dict[Stream, Any] = {}
    streams: list[Any] = [*source.streams.audio, *source.streams.subtitles]
    for stream in streams:
        if stream.codec_context is None:
            continue
        if stream.codec_context.name in playable:
            tracks[stream] = output.add_stream_from_template(stream, opaque=True)
        elif stream.type == "audio":
            encoder = "libopus" if output.format.name == "webm" else "aac"
            layout = "mono" if stream.channels == 1 else "stereo"
            tracks[stream] = output.add_stream(encoder, rate=48000, layout=layout)
    for stream, track in tracks.items():
        track.disposition = stream.disposition
        track.metadata.update(stream.metadata)
    return tracks


def track_packets(
    source: InputContainer, tracks: Mapping[Stream, Any], start: Fraction, duration: Fraction
) -> Iterator[av.Packet[Any]]:
    """Yields the output packets for `duration` seconds from `start`, shifted to begin at 0.

    `tracks` is the result of `add_tracks`.
    """
    transcoded = [track for track in tracks.values() if track.codec_context.is_encoder]
    for packet in demux_packets(source, list(tracks), start):
        time = decode_time(packet)
        if not -_AUDIO_PRIMING_SECONDS <= time < duration:
            continue
        remaining = round((duration - time) / packet.time_base)
        packet.duration = min(packet.duration or 0, remaining)
        track = tracks[packet.stream]
        if track not in transcoded:
            packet.stream = track
            yield packet
            continue
        with suppress(av.FFmpegError):  # skip corrupt packets
            for frame in packet.decode():
                yield from track.encode(frame)
    for track in transcoded:
        yield from track.encode(None)
