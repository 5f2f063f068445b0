"""Reads the packets of a source's audio and subtitles that belong into the output."""

from collections.abc import Iterable, Sequence
from fractions import Fraction

from av.container import InputContainer
from av.stream import Stream

from vidstyle.media.decoding.video_decoder import Packet, decode_time, demux_packets, index_video
from vidstyle.types import MediaInfo

_INTERLEAVE_MARGIN_SECONDS = 1.0
"""Extra time for which packets are read beyond the selected range, so that no packet is missed.

After a seek, FFmpeg can interleave the packets of an MP4 differently by this much.
"""


def demux_until_end(
    source: InputContainer, streams: Sequence[Stream], info: MediaInfo
) -> Iterable[Packet]:
    """Returns the packets of `streams`, timed from the start of the output.

    Reading continues past the end of the output, until no packet of the output can follow.
    """
    end = info.file_duration + index_video(info.path).interleave_delta + _INTERLEAVE_MARGIN_SECONDS
    return demux_packets(source, streams, info.file_start, end) if streams else []


def clip_end(packet: Packet, end: Fraction) -> None:
    """Shortens the duration of a packet in place, so that the packet ends by `end` seconds."""
    remaining = round((end - decode_time(packet)) / packet.time_base)
    packet.duration = min(packet.duration or 0, remaining)
