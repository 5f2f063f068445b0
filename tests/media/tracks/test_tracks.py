"""Tests of audio, subtitle and metadata copying."""

import re
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
import pytest

from tests.clips import Colors, Extras, make_clip, moving, read_packets, read_times
from tests.media.helpers import convert
from vidstyle.config.sections import EncodeSettings, SourceSettings
from vidstyle.media.decoding.source import open_source
from vidstyle.media.encoding.output import check_output

SUBTITLES = [(0.1, 0.35, "first <i>words</i>"), (0.5, 0.9, "zweite Wörter")]


def make_tagged_clip(
    path: Path,
    audio: str | list[str] = "aac",
    subtitles: list[tuple[float, float, str]] = SUBTITLES,
) -> Path:
    """Writes 30 frames (1.2 s) with audio, subtitles and metadata."""
    tags = {"title": "The title", "artist": "Nobody", "location": "+52.5200+013.4050/"}
    return make_clip(path, 30, audio=audio, extras=Extras(subtitles=subtitles, metadata=tags))


def read_subtitles(path: Path) -> list[tuple[Fraction, bytes]]:
    with av.open(str(path)) as container:
        has_length_prefix = container.streams.subtitles[0].codec_context.name == "mov_text"
    packets = [
        (time, data[2:] if has_length_prefix else data)
        for time, data in read_packets(path, "subtitle")
    ]
    return [(time, data) for time, data in packets if data]


def audio_summary(path: Path) -> tuple[str, float, float, float]:
    """Returns the codec, start, end, and standard deviation of the samples after 0.1 s."""
    with av.open(str(path)) as container:
        frames = list(container.decode(audio=0))
        codec = container.streams.audio[0].codec_context.name.removeprefix("lib")
    samples = np.concatenate([frame.to_ndarray().reshape(-1) for frame in frames])
    full_scale = 32768 if samples.dtype == np.int16 else 1
    last = frames[-1]
    end = last.time + last.samples / last.sample_rate
    return codec, frames[0].time, end, float((samples[4800:] / full_scale).std())


@pytest.mark.parametrize(
    ("source", "target"), [("in.mp4", "a.mp4"), ("in.mkv", "a.mkv"), ("in.mp4", "a.mov")]
)
def test_audio_subtitles_and_metadata_are_copied(tmp_path: Path, source: str, target: str) -> None:
    """The audio is not re-encoded and stays in sync. The GPS location is removed."""
    original = make_tagged_clip(tmp_path / source)
    output = convert(original, tmp_path / target)
    old, new = read_packets(original, "audio"), read_packets(output, "audio")
    assert [data for _, data in new] == [data for _, data in old]
    # Matroska has no negative timestamps, so it shifts all streams equally.
    shift = read_times(output)[0] - read_times(original)[0]
    assert target.endswith("mkv") or shift == 0
    for (time, _), (new_time, _) in zip(old, new, strict=True):
        assert abs(new_time - time - shift) <= Fraction(1, 500)

    plain = [(time, re.sub(b"<.*?>", b"", text)) for time, text in read_subtitles(output)]
    assert [text for _, text in plain] == [b"first words", "zweite Wörter".encode()]
    assert [float(time - shift) for time, _ in plain] == pytest.approx([0.1, 0.5], abs=0.002)
    with av.open(str(output)) as container:
        assert target.endswith("mov") or container.streams.subtitles[0].language == "deu"
        tags = {key.lower(): value for key, value in container.metadata.items()}
    assert (tags["title"], tags["artist"]) == ("The title", "Nobody")
    assert "location" not in tags


def test_all_audio_tracks_are_copied(tmp_path: Path) -> None:
    original = make_tagged_clip(tmp_path / "in.mkv", audio=["aac", "ac3"])
    with av.open(str(convert(original, tmp_path / "a.mkv"))) as container:
        tracks = [(stream.language, stream.metadata["title"]) for stream in container.streams.audio]
    assert tracks == [("fra", "La voix")] * 2


@pytest.mark.parametrize(
    ("source", "codec", "target", "expected_codec"),
    [
        ("in.mov", "pcm_s16le", "a.mp4", "aac"),
        ("in.mp4", "aac", "a.webm", "opus"),
        ("in.mkv", "flac", "a.mov", "pcm_s16le"),
        ("in.mkv", "mp2", "a.mov", "aac"),
    ],
)
def test_unsupported_audio_is_transcoded(
    tmp_path: Path, source: str, codec: str, target: str, expected_codec: str
) -> None:
    original = make_tagged_clip(tmp_path / source, audio=codec)
    output = convert(original, tmp_path / target)
    _, start, end, loudness = audio_summary(original)
    assert audio_summary(output) == (
        expected_codec,
        pytest.approx(start, abs=0.03),
        pytest.approx(end, abs=0.06),
        pytest.approx(loudness, rel=0.05),
    )


FONT = b"glyphs" * 20
CHAPTERS = [(0.0, 0.2, "One"), (0.2, 0.6, "Two"), (0.6, 1.2, "Three")]
TIMECODE = {"timecode": "01:02:03:04"}


@pytest.mark.parametrize(
    ("source", "contents", "target", "start", "lost"),
    [
        (
            "in.mkv",
            {"extras": Extras(subtitles=SUBTITLES, font=FONT, chapters=CHAPTERS)},
            "a.mkv",
            None,
            "",
        ),
        ("in.mov", {"extras": Extras(metadata=TIMECODE, chapters=CHAPTERS)}, "a.mp4", None, ""),
        (
            "in.mkv",
            {"extras": Extras(subtitles=SUBTITLES, font=FONT)},
            "a.mp4",
            None,
            "attachment tracks",
        ),
        (
            "in.mp4",
            {"audio": ["aac", "aac"], "extras": Extras(chapters=CHAPTERS)},
            "a.gif",
            None,
            "audio tracks, chapters",
        ),
        ("in.mov", {"extras": Extras(metadata=TIMECODE)}, "a.mov", "1f", ""),
        ("in.mov", {"extras": Extras(metadata=TIMECODE)}, "a.gif", None, "the timecode"),
        (
            "in.mkv",
            {"extras": Extras(metadata={"location": "+52+013/"})},
            "a.mp4",
            None,
            "the location (for privacy)",
        ),
        (
            "in.mp4",
            {"colors": Colors(transfer=18, matrix=9)},
            "frames",
            None,
            "HDR (tone-mapped to SDR)",
        ),
        ("in.mp4", {"options": {"x264-params": "frame-packing=3"}}, "a.mp4", None, "the 3D layout"),
    ],
)
def test_one_warning_names_what_is_lost_before_the_work(
    tmp_path: Path,
    source: str,
    contents: dict[str, Any],
    target: str,
    start: str | None,
    lost: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    info = open_source(
        make_clip(tmp_path / source, 30, **contents), SourceSettings(start=start)
    ).info
    check_output(tmp_path / target, EncodeSettings(), False, info)
    expected = f"{tmp_path / target} will lack these parts of {tmp_path / source}: {lost}"
    assert caplog.messages == ([expected] if lost else [])


@pytest.mark.parametrize("suffix", [".mp4", ".mov", ".mkv", ".webm"])
def test_chapters_are_trimmed_with_the_video(tmp_path: Path, suffix: str) -> None:
    original = make_clip(tmp_path / "in.mkv", 30, extras=Extras(chapters=CHAPTERS))
    with av.open(str(convert(original, tmp_path / f"a{suffix}", start="0.4", end="1"))) as output:
        chapters = [
            (
                c["start"] * c["time_base"] * 10,
                c["end"] * c["time_base"] * 10,
                c["metadata"]["title"],
            )
            for c in output.chapters()
        ]
    assert chapters == [(0, 2, "Two"), (2, 6, "Three")]


def test_attached_fonts_are_copied(tmp_path: Path) -> None:
    original = make_clip(tmp_path / "in.mkv", extras=Extras(font=FONT))
    with av.open(str(convert(original, tmp_path / "a.mkv"))) as output:
        (font,) = output.streams.attachments
        assert (font.name, font.mimetype, font.data) == ("sign.ttf", "font/ttf", FONT)


def test_camera_tags_and_timecode_are_copied(tmp_path: Path) -> None:
    tags = {"com.apple.quicktime.model": "Phone", **TIMECODE}
    options = {"movflags": "use_metadata_tags"}
    original = make_clip(
        tmp_path / "in.mov", extras=Extras(metadata=tags, container_options=options)
    )
    for start, timecode in ((None, "01:02:03:04"), ("2f", "01:02:03:06")):
        with av.open(str(convert(original, tmp_path / f"{start}.mp4", start=start))) as output:
            assert output.metadata["com.apple.quicktime.model"] == "Phone"
            assert output.streams.video[0].metadata.get("timecode") == timecode


@pytest.mark.parametrize("suffix", [".mkv", ".mp4"])
def test_subtitle_on_screen_at_the_start_is_kept(tmp_path: Path, suffix: str) -> None:
    subtitles = [(0.0, 0.1, "over"), (0.1, 0.6, "on screen"), (0.8, 1.2, "later")]
    original = make_clip(tmp_path / f"in{suffix}", 30, extras=Extras(subtitles=subtitles))
    with av.open(str(convert(original, tmp_path / f"a{suffix}", start="0.4", end="1"))) as output:
        shown = [
            (p.pts * p.time_base * 10, p.duration * p.time_base * 10, bytes(p)[-5:])
            for p in output.demux(subtitles=0)
            if p.size > 2
        ]
    assert shown == [(0, 2, b"creen"), (4, 2, b"later")]


def blu_ray_subtitle(is_visible: bool) -> bytes:
    """Returns a PGS display set that shows one pixel, or clears the screen."""
    header = "0040 0030 10 0000 80 00 00"
    segments = [(0x16, f"{header} 00")]
    if is_visible:
        segments = [
            (0x16, f"{header} 01 0000 00 00 0000 0000"),
            (0x14, "00 00 01 eb 80 80 ff"),
            (0x15, "0000 00 c0 000007 0001 0001 01 0000"),
        ]
    payloads = [(kind, bytes.fromhex(text)) for kind, text in [*segments, (0x80, "")]]
    return b"".join(bytes([kind, 0, len(data)]) + data for kind, data in payloads)


def test_bitmap_subtitle_on_screen_at_the_start_is_kept(tmp_path: Path) -> None:
    """It has no duration, and stays until it is cleared."""
    show, clear = blu_ray_subtitle(True), blu_ray_subtitle(False)
    original = tmp_path / "in.mkv"
    with (
        av.open(str(make_clip(tmp_path / "v.mkv", 30))) as video,
        av.open(str(original), "w") as mkv,
    ):
        stream = mkv.add_stream_from_template(video.streams.video[0])
        subtitles = mkv.add_mux_stream("hdmv_pgs_subtitle")
        for tenths, data in ((2, show), (6, clear)):
            packet = av.Packet(data)
            packet.stream, packet.time_base = subtitles, Fraction(1, 10)
            packet.pts = packet.dts = tenths
            mkv.mux(packet)
        for packet in video.demux():
            if packet.size:
                packet.stream = stream
                mkv.mux(packet)
    during = convert(original, tmp_path / "a.mkv", start="0.4")
    assert read_packets(during, "subtitle") == [(0, show), (Fraction(1, 5), clear)]
    assert not read_packets(convert(original, tmp_path / "b.mkv", start="0.8"), "subtitle")


def make_audio_clip(path: Path, layout: str, codec: str = "ac3", rate: int = 48000) -> Path:
    """Writes 25 frames with a second of a tone at 1000 Hz."""
    with av.open(str(path), "w") as container:
        video = container.add_stream("libx264", rate=25, width=64, height=48, options={"bf": "0"})
        audio = container.add_stream(codec, rate=rate, layout=layout)
        tone = 0.2 * np.sin(2000 * np.pi * np.arange(rate, dtype=np.float32) / rate)
        sound = av.AudioFrame.from_ndarray(
            np.tile(tone, (audio.codec_context.channels, 1)), "fltp", layout
        )
        sound.sample_rate, sound.pts = rate, 0
        for number in range(25):
            container.mux(video.encode(av.VideoFrame.from_ndarray(moving(number))))
        container.mux([*video.encode(None), *audio.encode(sound), *audio.encode(None)])
    return path


@pytest.mark.slow
@pytest.mark.parametrize(
    ("codec", "layout", "rate", "suffix", "run"),
    [
        ("aac", "5.1", 48000, ".mp4", {}),
        ("aac", "5.1", 48000, ".mp4", {"start": "1.2", "end": "1.9"}),
        ("aac", "stereo", 32000, ".mkv", {"start": "0.5"}),
        ("ac3", "5.1", 44100, ".mp4", {"start": "1.2", "end": "1.9"}),
        ("mp2", "mono", 32000, ".mkv", {}),
    ],
    ids=str,
)
def test_audio_that_changes_midway_keeps_its_length_and_pitch(
    tmp_path: Path, codec: str, layout: str, rate: int, suffix: str, run: dict[str, str]
) -> None:
    first = make_audio_clip(tmp_path / "first.ts", "stereo", codec)
    second = make_audio_clip(tmp_path / "second.ts", layout, codec, rate)
    (tmp_path / "in.ts").write_bytes(b"".join(part.read_bytes() for part in (first, second, first)))
    output = convert(tmp_path / "in.ts", tmp_path / f"a{suffix}", **run)
    with av.open(str(output)) as container:
        frames = [*container.decode(audio=0)]
    ((channels, rate),) = {(frame.layout.nb_channels, frame.sample_rate) for frame in frames}
    assert channels >= (6 if layout == "5.1" else 1)
    sound = np.concatenate([frame.to_ndarray()[0] for frame in frames])
    seconds = float(run.get("end", 3)) - float(run.get("start", 0))
    assert len(sound) / rate == pytest.approx(seconds, abs=0.15)
    for part in np.array_split(sound, 4):
        pitch = np.abs(np.fft.rfft(part)).argmax() * rate / len(part)
        assert pitch == pytest.approx(1000, abs=10)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "run", "is_transcoded"),
    [
        ("nothing", {}, False),
        ("profile", {}, True),
        ("rate", {"start": "1.2"}, True),
        ("rate", {"end": "0.8"}, False),
    ],
    ids=str,
)
def test_audio_that_changes_is_transcoded_with_a_warning(
    tmp_path: Path, change: str, run: Any, is_transcoded: bool, caplog: pytest.LogCaptureFixture
) -> None:
    first = make_audio_clip(tmp_path / "first.ts", "stereo", "aac").read_bytes()
    rate = 32000 if change == "rate" else 48000
    later = make_audio_clip(tmp_path / "second.ts", "stereo", "aac", rate).read_bytes()
    if change == "profile":  # FFmpeg encodes only AAC-LC, so the ADTS headers are made to say Main
        later = later.replace(b"\xff\xf1\x4c\x80", b"\xff\xf1\x0c\x80")
    (tmp_path / "in.ts").write_bytes(first + later)
    output = convert(tmp_path / "in.ts", tmp_path / "a.mp4", **run)
    _, last_packet = read_packets(output, "audio")[-2]
    original = b"".join(data for _, data in read_packets(tmp_path / "in.ts", "audio"))
    assert (last_packet not in original) == is_transcoded
    assert ("the audio will be encoded again" in caplog.text) == is_transcoded


@pytest.mark.parametrize(
    ("target", "warns"), [("a.mp4", True), ("a.mkv", False), ("a.webm", False)]
)
def test_audio_that_players_lack_is_transcoded_with_a_warning(
    tmp_path: Path, target: str, warns: bool, caplog: pytest.LogCaptureFixture
) -> None:
    convert(make_clip(tmp_path / "in.mkv", audio="flac"), tmp_path / target)
    assert ("players lack flac" in caplog.text) == warns


def test_audio_that_changes_only_after_the_range_is_copied(tmp_path: Path) -> None:
    parts = [make_audio_clip(tmp_path / f"{layout}.ts", layout) for layout in ("stereo", "5.1")]
    (tmp_path / "in.ts").write_bytes(b"".join(part.read_bytes() for part in parts))
    assert audio_summary(convert(tmp_path / "in.ts", tmp_path / "a.mp4", end="0.8"))[0] == "ac3"


@pytest.mark.slow
def test_transcoded_audio_keeps_its_channels_when_a_broadcast_switches(tmp_path: Path) -> None:
    parts = [make_audio_clip(tmp_path / f"{layout}.ts", layout) for layout in ("5.1", "stereo")]
    with av.open(str(convert(parts[0], tmp_path / "a.webm"))) as output:
        assert output.streams.audio[0].codec_context.channels == 6
    (tmp_path / "in.ts").write_bytes(b"".join(part.read_bytes() for part in parts))
    assert audio_summary(convert(tmp_path / "in.ts", tmp_path / "b.webm"))[2] > 1.9


def test_concatenated_recordings_play_one_after_the_other(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    part = make_clip(tmp_path / "part.ts", 20, audio="aac")
    (tmp_path / "in.ts").write_bytes(2 * part.read_bytes())
    output = convert(tmp_path / "in.ts", tmp_path / "a.mp4")
    assert len(read_times(output)) == 40
    assert audio_summary(output)[2] == pytest.approx(1.6, abs=0.1)
    assert not caplog.messages


def test_damaged_audio_logs_a_warning_before_the_work(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    original = make_clip(tmp_path / "in.mp4", audio="aac")
    _, packet = read_packets(original, "audio")[5]
    original.write_bytes(original.read_bytes().replace(packet, b"\x5a" * len(packet)))
    info = open_source(original, SourceSettings()).info
    check_output(tmp_path / "a.webm", EncodeSettings(), False, info)
    assert "in.mp4: skipping 1 audio packets that are damaged or out of order" in caplog.text


@pytest.mark.parametrize("audio", ["aac", "pcm_s16le"])
def test_audio_and_subtitles_are_trimmed_with_the_video(tmp_path: Path, audio: str) -> None:
    """For MP4, AAC is copied and PCM is transcoded."""
    original = make_tagged_clip(
        tmp_path / "in.mov", audio=audio, subtitles=[(0.3, 1.1, "long words")]
    )
    output = convert(original, tmp_path / "a.mp4", start="0.2", end="0.8")
    assert read_times(output) == [Fraction(number, 25) for number in range(15)]
    _, start, end, _ = audio_summary(output)
    assert 0 <= start < 0.03
    assert end == pytest.approx(0.6, abs=0.04)
    assert read_subtitles(output) == [(Fraction(1, 10), b"long words")]
    with av.open(str(output)) as container:
        assert container.duration / av.time_base == pytest.approx(0.6, abs=0.04)


@pytest.fixture(scope="module")
def long_audio(tmp_path_factory):
    """A clip whose audio starts two seconds before its video, and ends two seconds after."""
    path, extras = tmp_path_factory.mktemp("audio") / "in.mov", Extras(audio_seconds=6)
    return make_clip(path, 20, rate=10, pts=[*range(20, 40)], audio="aac", extras=extras)


@pytest.mark.parametrize("suffix", [".mov", ".mkv"])
@pytest.mark.parametrize(
    ("trim", "frames", "seconds"),
    [
        ({}, range(20, 40), 6),
        ({"start": "2.5", "end": "3"}, range(5), 0.5),
        ({"start": "1", "end": "5"}, range(10, 30), 4),
        ({"start": "3"}, range(10), 3),
        ({"start": "0f", "end": "20f"}, range(20), 2),
    ],
)
def test_audio_around_the_frames_stays_unless_trimmed(
    long_audio, tmp_path, suffix, trim, frames, seconds
):
    output = convert(long_audio, tmp_path / f"a{suffix}", **trim)
    _, start, end, _ = audio_summary(output)
    expected = [number / 10 for number in frames]
    assert [*map(float, read_times(output))] == pytest.approx(expected, abs=0.05)
    assert (start, end) == pytest.approx((0, seconds), abs=0.07)


@pytest.mark.parametrize(
    ("source", "target"), [("mkv", "mp4"), ("mkv", "mov"), ("mkv", "webm"), ("mp4", "mkv")]
)
def test_text_subtitles_are_converted(tmp_path, source, target, caplog):
    cues = [(0.1, 0.35, "one, two"), (0.5, 0.9, "zweite Wörter")]
    original = make_clip(tmp_path / f"in.{source}", 30, extras=Extras(subtitles=cues))
    output = convert(original, tmp_path / f"a.{target}", start="0.2")
    assert read_subtitles(output) == [(0, b"one, two"), (Fraction(3, 10), cues[1][2].encode())]
    with av.open(str(output)) as container:
        assert container.streams.subtitles[0].language == "deu" or target == "mov"  # it has "ger"
    assert not caplog.messages


def test_subtitle_that_cannot_be_converted_is_named(tmp_path, caplog):
    original = make_clip(tmp_path / "in.mkv", extras=Extras(subtitles=[(0, 0.2, "wXrld")]))
    original.write_bytes(original.read_bytes().replace(b"wXrld", "wörld".encode("latin-1")))
    convert(original, tmp_path / "a.mp4")
    assert "skipping 1 subtitles that are not valid UTF-8" in caplog.text


def test_overlapping_subtitles_are_joined_in_mp4(tmp_path):
    cues = [(0, 0.4, "a"), (0, 0.2, "b"), (0.3, 0.6, "c")]
    original = make_clip(tmp_path / "in.mkv", 30, extras=Extras(subtitles=cues))
    texts = [text for _, text in read_subtitles(convert(original, tmp_path / "a.mp4"))]
    assert texts == [b"a\nb", b"a", b"a\nc", b"c"]


def test_transport_stream_offset_is_removed_in_sync(tmp_path: Path) -> None:
    options = {"output_ts_offset": "100"}
    original = make_clip(
        tmp_path / "in.ts", 20, audio="aac", extras=Extras(container_options=options)
    )
    output = convert(original, tmp_path / "a.mp4")
    video_starts = [read_times(path)[0] for path in (original, output)]
    audio_starts = [read_packets(path, "audio")[0][0] for path in (original, output)]
    assert 0 <= video_starts[1] < 0.1
    assert abs((video_starts[1] - audio_starts[1]) - (video_starts[0] - audio_starts[0])) < 0.001


def test_late_chapter_and_marker_keep_their_start_in_mp4(tmp_path: Path) -> None:
    chapters = [(0.4, 0.7, "Late"), (0.7, 0.7, "Marker")]
    original = make_clip(tmp_path / "in.mkv", 30, extras=Extras(chapters=chapters))
    with av.open(str(convert(original, tmp_path / "a.mp4"))) as output:
        assert [c["start"] * c["time_base"] * 10 for c in output.chapters()] == [0, 4, 7]


def test_copyright_does_not_displace_the_standard_mp4_tags(tmp_path: Path) -> None:
    original = make_clip(
        tmp_path / "in.mp4", extras=Extras(metadata={"title": "T", "copyright": "C"})
    )
    assert b"\xa9nam" in convert(original, tmp_path / "a.mp4").read_bytes()


def test_program_stream_with_untimed_frames_keeps_them_all(tmp_path: Path) -> None:
    """Small H.264 frames share a packet, which has only one timestamp."""
    with av.open(str(tmp_path / "in.mpg"), "w", format="vob") as container:
        stream = container.add_stream("libx264", 25, width=64, height=48, pix_fmt="yuv420p")
        for grey_level in range(50):
            image = np.full((48, 64, 3), 5 * grey_level, np.uint8)
            container.mux(stream.encode(av.VideoFrame.from_ndarray(image, "rgb24")))
        container.mux(stream.encode())
    with av.open(str(convert(tmp_path / "in.mpg", tmp_path / "a.mp4"))) as output:
        grey_levels = [frame.to_ndarray(format="rgb24").mean() for frame in output.decode(video=0)]
    assert grey_levels == pytest.approx(range(0, 250, 5), abs=4)


@pytest.mark.parametrize("output", ["a.mp4", "a.mkv", "a.webm"])
def test_tags_that_are_not_utf_8_are_harmless(tmp_path: Path, output: str) -> None:
    tags = {"title": "cafX au lait", "camera": "cafX"}
    clip = make_clip(
        tmp_path / "in.mkv", 5, extras=Extras(metadata=tags, chapters=[(0, 0.2, "cafX")])
    )
    clip.write_bytes(clip.read_bytes().replace(b"cafX", "café".encode("latin-1")))
    with av.open(str(convert(clip, tmp_path / output))) as result:
        assert result.metadata["title"].endswith(" au lait")
        assert len(result.chapters()) == 1
        assert len([*result.decode(video=0)]) == 5
