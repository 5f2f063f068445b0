"""Selects the subtitles of a source's range, removes what is private, and converts text."""

import math
import re
from codecs import BOM_UTF8
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from fractions import Fraction
from itertools import pairwise
from typing import Any, NamedTuple

import av
from av.container import InputContainer, OutputContainer
from av.subtitles.subtitle import SubtitleSet

from vidstyle.media.decoding.video_decoder import Packet, decode_time, stream_of
from vidstyle.media.privacy import has_position, is_telemetry
from vidstyle.media.tracks.packets import clip_end, demux_until_end
from vidstyle.types import MediaInfo

_TEXT_ENCODERS = {"mp4": "mov_text", "mov": "mov_text", "webm": "webvtt", "matroska": "subrip"}
"""The encoder of converted text subtitles, by container format."""
_PLAIN_HEADER = b"""[Script Info]
ScriptType: v4.00+

[V4+ Styles]
Format: Name, Fontname, Fontsize, PrimaryColour, Alignment
Style: Default,Arial,16,&Hffffff,2

[Events]
"""
"""FFmpeg's default style as a header of ASS, through which FFmpeg converts all text subtitles."""
_PLAIN_EVENT = b"0,0,Default,,0,0,0,,"
"""The fields of an ASS event that precede the text."""
_ASS_DECODERS = "ass", "ssa"
"""FFmpeg's names of the decoder of ASS and SSA subtitles."""
_ASS_RENDERING_LINES = re.compile(
    rb"""^(?:(?i:\[(?:Script\ Info|V4\+?\ Styles\+?|Events)\]|(?:Format|Style|ScriptType|Collisions
    |(?:Play|Layout)Res[XY]|Timer|WrapStyle|ScaledBorderAndShadow|Kerning|YCbCr\ Matrix):).*\n?
    |\[Fonts\]\s+(?:(?:fontname:.*|[!-`]+)[\r\n]+)*)""",
    re.MULTILINE | re.VERBOSE,
)
"""Pattern of the lines of an ASS header that affect rendering, unlike comments and file paths."""
_ASS_TAGS = rb"(?<!\\)\{\\[^{}]*\}"
"""Pattern of a block of ASS tags. A backslash before a brace makes it text."""
_ASS_DRAWING = re.compile(rb"(\\p0*[1-9][^{}]*\}).*?(?=\{[^{}]*\\p0|\Z)", re.DOTALL)
"""Pattern of the end of the tags that start a drawing, and of the drawing's commands."""
_ASS_ESCAPES = {rb"\{{}": b"{", rb"\{": b"{", rb"\}": b"}", rb"\h": "\N{NBSP}".encode()}
"""Escape sequences of ASS → their characters. FFmpeg's other encoders do not restore them."""
_WEBVTT_ESCAPES = {b"&amp;": b"&amp;", b"&": b"&amp;", b"<": b"&lt;", b">": b"&gt;"}
"""Characters that are markup in WebVTT → their entities. FFmpeg's encoder does not escape them."""
_SUBRIP_BRACKET = re.compile(rb"<(?!/?(?:[bius]|br ?/?|font\b[^<>]*)>)", re.IGNORECASE)
"""Pattern of a bracket that is text in SubRip. FFmpeg would drop the words up to the next `>`."""
_BRACKET_STAND_IN = "\ufdd0".encode()
"""Unicode noncharacter that replaces each match of `_SUBRIP_BRACKET` during decoding."""
_TICK_SECONDS = Fraction(1, 1000)
"""Time base of converted subtitles."""


class Cue(NamedTuple):
    """A packet of subtitles, timed from the start of the output."""

    packet: Packet
    text: bytes | None
    """The text with ASS markup. Empty for a bitmap, a drawing or a gap, and None if illegible."""


def read_cues(
    source: InputContainer, streams: Sequence[Any], info: MediaInfo
) -> tuple[dict[Any, list[Cue]], bool]:
    """Reads the subtitles of the selected range, without telemetry and cues with a position.

    Subtitles that are already on screen at the start of the range are moved to time 0.

    Returns:
        The cues of each stream, and whether a cue or a stream was left out.
    """
    earlier, within = defaultdict(list), defaultdict(list)
    for packet in demux_until_end(source, streams, info):
        if decode_time(packet) < 0:
            earlier[packet.stream].append(packet)
        elif decode_time(packet) < info.file_duration:
            within[packet.stream].append(packet)
    selected, has_private = {}, False
    for stream in streams:
        # The earlier cues count too, so that a short range of speech is not judged by one line.
        if is_telemetry([_read_cue(packet)[1] for packet in earlier[stream] + within[stream]]):
            has_private = True
            continue
        shown = _shown_at_zero(earlier[stream])
        for packet in shown:
            packet.duration = max((packet.pts or 0) + (packet.duration or 0), 0)
            packet.pts = packet.dts = 0
        packets = sorted(shown + within[stream], key=decode_time)
        for packet in packets:
            clip_end(packet, info.file_duration)
        selected[stream] = [
            cue for cue, words in map(_read_cue, packets) if not has_position(words)
        ]
        has_private |= len(selected[stream]) < len(packets)
    return selected, has_private


def _read_cue(packet: Packet) -> tuple[Cue, str]:
    """Returns the cue of a packet, without comments, and the cue's text without markup."""
    decoder = stream_of(packet).codec_context
    if not decoder.codec.text_sub:
        return Cue(packet, b""), ""
    packet = _strip_comments(packet)
    data = bytes(packet)
    if decoder.name in ("srt", "subrip"):
        data = _SUBRIP_BRACKET.sub(_BRACKET_STAND_IN, data)
    try:
        events = (event.ass.split(b",", 8)[-1] for event in decoder.decode(av.Packet(data)))
        texts = (text.replace(_BRACKET_STAND_IN, b"<") for text in events)
        texts = (_ASS_DRAWING.sub(rb"\1", text) for text in texts)
        text = rb"\N".join(text for text in texts if re.sub(_ASS_TAGS, b"", text))
    except av.FFmpegError:  # not UTF-8, or damaged; a copy may still be legible
        return Cue(packet, None), _strip_markup(bytes(packet))
    words = _strip_markup(bytes(packet))  # has the fields that are not shown, such as a speaker
    return Cue(packet, text), words if has_position(words) else _strip_markup(text)


def _strip_markup(text: bytes) -> str:
    """Decodes the text of a cue without its markup, which has coordinates of its own."""
    return re.sub(_ASS_TAGS + rb"|\\[Nnh]", b" ", text).decode(errors="replace")


def _strip_comments(packet: Packet) -> Packet:
    """Copies a packet without the `{comments}` of ASS and the identifiers and notes of WebVTT."""
    is_ass = stream_of(packet).codec_context.name in _ASS_DECODERS
    # A comment stands alone, or before tags.
    comments = rb"(?<!\\)\{[^\\{}]*\}|(?<=\{)(?<!\\\{)[^\\{}]+(?=\\[^{}]*\})"
    copy = av.Packet(re.sub(comments, b"", bytes(packet)) if is_ass else bytes(packet))
    for name in "stream", "time_base", "pts", "dts", "duration", "is_keyframe":
        setattr(copy, name, getattr(packet, name))
    if settings := packet.get_sidedata("webvtt_settings"):
        copy.set_sidedata(settings)
    return copy


def strip_header(codec: Any) -> None:
    """Removes comments from the header in the codec context of a copied subtitle stream."""
    if codec.name in _ASS_DECODERS:
        header = (codec.extradata or b"").removeprefix(BOM_UTF8)
        codec.extradata = b"".join(_ASS_RENDERING_LINES.findall(header))
    elif codec.name == "webvtt":
        codec.extradata = None


def _shown_at_zero(earlier: list[Packet]) -> list[Packet]:
    """Selects the earlier packets of a subtitle stream that are still on screen at time 0.

    The bitmap subtitles of discs and broadcasts often have no duration: a bitmap stays until the
    next bitmap, which may be empty. A bitmap can also span several packets.
    """
    timed, bitmap, incomplete = [], [], []
    for packet in earlier:
        if packet.duration or stream_of(packet).codec_context.codec.text_sub:
            if (packet.pts or 0) + (packet.duration or 0) > 0:
                timed.append(packet)
            continue
        incomplete.append(packet)
        with suppress(av.FFmpegError):  # a corrupt bitmap is not on screen
            if (subtitle := stream_of(packet).codec_context.decode2(packet)) is not None:
                timeout = subtitle.end_display_time / 1000 or math.inf
                is_shown = subtitle.rects and decode_time(packet) + timeout > 0
                bitmap, incomplete = incomplete if is_shown else [], []
    return timed + bitmap


def _replace_outside_tags(text: bytes, replacements: dict[bytes, bytes]) -> bytes:
    pattern = b"|".join([_ASS_TAGS, *map(re.escape, replacements)])
    return re.sub(pattern, lambda match: replacements.get(match[0], match[0]), text)


def add_text_track(output: OutputContainer) -> Any:
    """Adds and returns a stream that encodes text subtitles, in the codec of the container."""
    track: Any = output.add_stream(_TEXT_ENCODERS[output.format.name], time_base=_TICK_SECONDS)
    track.codec_context.subtitle_header = _PLAIN_HEADER
    return track


def convert_cues(cues: Iterable[Cue], track: Any) -> Iterator[Packet]:
    """Encodes text cues for a stream from `add_text_track`, and yields the packets in order.

    MP4 shows one cue at a time, so cues that overlap are joined for the time that they share.
    """
    starting, times = defaultdict(list), set()
    escapes = _WEBVTT_ESCAPES if track.codec_context.name == "webvtt" else {}
    for packet, text in cues:
        start = round(decode_time(packet) / _TICK_SECONDS)
        end = start + round((packet.duration or 0) * packet.time_base / _TICK_SECONDS)
        if text:
            is_escaped = stream_of(packet).codec_context.name in (*_ASS_DECODERS, "webvtt")
            replacements = escapes | (_ASS_ESCAPES if is_escaped else {})
            starting[start].append((end, _replace_outside_tags(text, replacements)))
            times |= {start, end}
    shown: list[tuple[int, bytes]] = []
    for start, stop in pairwise(sorted(times)):
        if shown := [(end, text) for end, text in shown + starting[start] if end > start]:
            event = _PLAIN_EVENT + rb"\N".join(text for _, text in shown)
            subtitle = SubtitleSet.create(event, 0, stop - start, start)
            packet = track.codec_context.encode_subtitle(subtitle)
            packet.stream, packet.time_base, packet.is_keyframe = track, _TICK_SECONDS, True
            yield packet
