"""Tests of audio, subtitle and metadata copying."""

from __future__ import annotations

import re
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
import pytest

from tests.clips import make_clip, read_packets, read_times
from tests.media.helpers import convert

SUBTITLES = [(0.1, 0.35, "first <i>words</i>"), (0.5, 0.9, "zweite Wörter")]


def make_tagged_clip(path: Path, **overrides: Any) -> Path:
    """Writes 30 frames (1.2 s) with audio, subtitles and metadata."""
    tags = {"title": "The title", "artist": "Nobody", "location": "+52.5200+013.4050/"}
    defaults = {"audio": "aac", "subtitles": SUBTITLES, "metadata": tags}
    return make_clip(path, 30, **(defaults | overrides))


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
    ("source", "target"),
    [("in.mp4", "a.mp4"), ("in.mkv", "a.mkv"), ("in.mp4", "a.mov")],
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
        ("in.mkv", "flac", "a.mov", "aac"),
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


def test_dropped_subtitles_log_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    convert(make_tagged_clip(tmp_path / "in.mkv"), tmp_path / "a.mp4")
    expected = "a.mp4: this format does not support the subtitles of in.mkv; use .mkv to keep them"
    assert expected in caplog.text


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


def test_output_starts_at_the_first_video_frame(tmp_path: Path) -> None:
    """The source's audio starts two seconds before its video."""
    late_pts = list(range(20, 40))
    original = make_clip(tmp_path / "in.mov", 20, rate=10, pts=late_pts, audio="aac", seconds=4)
    for run, duration in (({}, 2), ({"start": "2.5", "end": "3"}, 0.5)):
        output = convert(original, tmp_path / "a.mov", overwrite=True, **run)
        assert read_times(output) == [Fraction(number, 10) for number in range(int(10 * duration))]
        assert audio_summary(output)[1:3] == pytest.approx((0, duration), abs=0.03)


def test_transport_stream_offset_is_removed_in_sync(tmp_path: Path) -> None:
    options = {"output_ts_offset": "100"}
    original = make_clip(tmp_path / "in.ts", 20, audio="aac", container_options=options)
    output = convert(original, tmp_path / "a.mp4")
    video_starts = [read_times(path)[0] for path in (original, output)]
    audio_starts = [read_packets(path, "audio")[0][0] for path in (original, output)]
    assert 0 <= video_starts[1] < 0.1
    assert abs((video_starts[1] - audio_starts[1]) - (video_starts[0] - audio_starts[0])) < 0.001
