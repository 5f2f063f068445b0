"""Subtitles keep all their words in every format, and tracks keep their languages."""

import av
import pytest

from tests.clips import Extras, make_clip, read_packets
from tests.media.helpers import convert

SCRIPT = """[Script Info]
ScriptType: v4.00+

[Events]
Format: Layer, Start, End, Style, Name, MarginL, MarginR, MarginV, Effect, Text
Dialogue: 0,0:00:00.00,0:00:00.10,Default,,0,0,0,,%s
"""


def join_tracks(target, *files, language="und"):
    with av.open(str(target), "w") as output:
        sources = [av.open(str(file)) for file in files]
        tracks = {
            stream: output.add_stream_from_template(stream, opaque=True)
            for source in sources
            for stream in source.streams
        }
        for track in tracks.values():
            track.metadata["language"] = language
        for source in sources:
            with source:
                for packet in source.demux():
                    if packet.size:
                        packet.stream = tracks[packet.stream]
                        output.mux(packet)
    return target


@pytest.mark.parametrize(
    ("text", "target", "expected"),
    [
        (r"the set \{a, b\}{note}", "a.mkv", r"the set \{a, b\}"),
        (r"the set \{a, b}", "a.mkv", r"the set \{a, b}"),
        (r"the set \{a,\hb\}", "a.mp4", "the set {a,\N{NBSP}b}"),
        (r"Go {\p1}m 0 0 l 9 0{\c&HFF&}9 9{\p0}left{\p2}m 1 1", "a.mp4", "Go left"),
        (r"{\c&HFF&\i1}1 < 2 & 3 --> 4", "a.webm", "<i>1 &lt; 2 &amp; 3 --&gt; 4</i>"),
    ],
)
def test_words_of_a_subtitle_stay(tmp_path, text, target, expected):
    (tmp_path / "text.ass").write_text(SCRIPT % text)
    source = join_tracks(tmp_path / "in.mkv", make_clip(tmp_path / "v.mkv"), tmp_path / "text.ass")
    (_, data), *_ = read_packets(convert(source, tmp_path / target), "subtitle")
    if target == "a.mp4":  # the text follows its length
        data = data[2 : 2 + int.from_bytes(data[:2])]
    assert data.decode().removeprefix("0,0,Default,,0,0,0,,") == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("<Ann> <i>a < b & c > d</i>", "&lt;Ann&gt; <i>a &lt; b &amp; c &gt; d</i>"),
        (r"C:\home &amp; away", r"C:\home &amp; away"),
    ],
)
def test_words_of_subrip_stay(tmp_path, text, expected):
    source = make_clip(tmp_path / "in.mkv", extras=Extras(subtitles=[(0, 0.1, text)]))
    ((_, data),) = read_packets(convert(source, tmp_path / "a.webm"), "subtitle")
    assert data.decode() == expected


@pytest.mark.parametrize("language", ["deu", "fre", "swe", "fil", "eng"])
def test_mov_keeps_the_language_of_audio_and_subtitles(tmp_path, language):
    (tmp_path / "text.ass").write_text(SCRIPT % "Hello")
    files = make_clip(tmp_path / "v.mkv", audio="aac"), tmp_path / "text.ass"
    source = join_tracks(tmp_path / "in.mkv", *files, language=language)
    with av.open(str(convert(source, tmp_path / "a.mov"))) as container:
        tracks = *container.streams.audio, *container.streams.subtitles
        assert [track.language for track in tracks] == [language, language]
