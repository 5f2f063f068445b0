"""Tests of videos whose clock is irregular, or does not start at 0."""

from fractions import Fraction

import av
import numpy as np
import pytest

from tests.clips import make_clip, moving
from vidstyle import stylize
from vidstyle.media.decoding.source import open_source
from vidstyle.media.decoding.timeline import has_variable_rate


@pytest.mark.parametrize(
    ("rate", "offset_ms", "expected"),
    [
        (60, 16, False),
        (60, 17, True),
        (30, 33, False),
        (30, 34, True),
        (2, 50, False),
        (2, 51, True),
    ],
)
def test_rate_is_variable_if_a_frame_is_off_by_more_than_jitter(rate, offset_ms, expected):
    offsets = [Fraction(offset_ms * (10 - abs(number - 10)), 10_000) for number in range(21)]
    times = [7 + Fraction(number, rate) + offset for number, offset in enumerate(offsets)]
    assert has_variable_rate(times, Fraction(rate)) == expected


@pytest.mark.slow
def test_recording_that_states_its_mean_rate_keeps_its_duration(tmp_path, caplog):
    ticks = [*np.random.default_rng(1).integers(1000, 7000, 40).tolist(), 80_001, 95_003, 70_007]
    clock, path = Fraction(1, 90_000), tmp_path / "screen.mp4"
    with av.open(path, "w") as file:
        options = {"bf": "0"}
        stream = file.add_stream("libx264", options=options, width=64, height=48, time_base=clock)
        packets = []
        for index in range(len(ticks)):
            frame = av.VideoFrame.from_ndarray(moving(index))
            frame.pts, frame.time_base = sum(ticks[:index]), clock
            packets += stream.encode(frame)
        for packet, duration in zip([*packets, *stream.encode()], ticks, strict=True):
            packet.duration = duration
            file.mux(packet)
    info = open_source(path).info
    assert abs(info.duration * info.rate - len(ticks)) < 1, "the file must state its mean rate"
    with av.open(stylize(path, [], tmp_path / "out.mp4", style_weight=0)) as file:
        (video,) = file.streams
        assert abs(video.duration * video.time_base - sum(ticks) * clock) < 0.002
    stylize(path, [], tmp_path / "frames", style_weight=0)
    assert "variable frame rate" in caplog.text


@pytest.mark.parametrize("rate", [1, 25])
def test_range_inside_frames_of_a_constant_rate_gets_no_warning(rate, tmp_path, caplog):
    clip = make_clip(tmp_path / "in.mp4", 3 * rate, rate=rate)
    stylize(clip, [], tmp_path / "frames", style_weight=0, start=0.7, end=2.3)
    assert not caplog.messages


@pytest.mark.parametrize("rate", [1, 2, 25])
@pytest.mark.parametrize("is_damaged", [False, True])
def test_losslessly_trimmed_file_is_truncated_only_if_damaged(rate, is_damaged, tmp_path, caplog):
    whole = make_clip(tmp_path / "whole.mp4", 8 * rate, rate=rate, options={"g": "1"})
    path = tmp_path / "trimmed.mp4"
    options = {"movflags": "faststart"}
    with av.open(whole) as source, av.open(path, "w", container_options=options) as trimmed:
        stream = trimmed.add_stream_from_template(source.streams[0])
        for packet in source.demux():
            if packet.size:
                packet.pts = packet.dts = packet.pts - round(1.1 / packet.time_base)
                packet.stream = stream
                trimmed.mux(packet)
    if is_damaged:
        path.write_bytes(path.read_bytes()[: path.stat().st_size * 2 // 3])
    open_source(path)
    assert ("is truncated" in caplog.text) == is_damaged
