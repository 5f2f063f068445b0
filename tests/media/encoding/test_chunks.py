"""Tests of encoding a video in chunks and joining them."""

import shutil
import subprocess
from fractions import Fraction
from functools import partial
from itertools import accumulate, count, islice
from pathlib import Path
from typing import Any

import av
import numpy as np
import pytest

from tests.clips import make_clip, moving, read_frames, read_packets, read_times
from tests.media.helpers import convert, matches_frame, mean_abs_error, read
from vidstyle.config.sections import EncodeSettings
from vidstyle.errors import MediaError
from vidstyle.media.decoding.source import open_source
from vidstyle.media.encoding import video_encoder as video_module
from vidstyle.media.encoding.output import join_chunks, write_chunk
from vidstyle.media.images.files import write_image
from vidstyle.types import to_uint8

LENGTHS = 5, 4, 3
FRAMES = sum(LENGTHS)
FORMATS = [
    ("a.mp4", {}),
    ("a.mkv", {}),
    ("a.webm", {}),
    ("a.mov", {}),
    ("a.mov", {"codec_profile": "4444"}),
    ("a.mkv", {"codec": "ffv1"}),
    ("a.mp4", {"codec": "libx265", "codec_profile": "main10"}),
    ("a.mkv", {"codec": "libx265"}),
    ("a.mp4", {"codec": "libsvtav1"}),
    ("a.mkv", {"codec": "libx264rgb"}),
    ("a.mov", {"codec": "qtrle"}),
    ("a.mkv", {"codec": "rawvideo"}),
]
DURATIONS = {
    "constant": [10] * FRAMES,
    "variable": [10, 20, 10, 300, 10, 10, 10, 40, 90, 10, 10, 10],
    # The mean rate is nominal, so B-frames are used. The second chunk starts with long frames.
    "uneven": [10, 10, 4, 4, 4, 19, 19, 10, 10, 10, 10, 10],
}
"""Frame durations in units of 1/250 s."""


def convert_in_chunks(source: Path, output: Path, *settings: dict[str, Any]) -> Path:
    """Transcodes in chunks of `LENGTHS` frames. There may be one setting, or one per chunk."""
    opened = open_source(source)
    frames = opened.frames()
    files = []
    for number, length in enumerate(LENGTHS):
        directory = output.with_name(f"chunk{number}")
        directory.mkdir()
        encode = EncodeSettings(**settings[number % len(settings)])
        files.append(directory / f"a{output.suffix}")
        write_chunk(
            files[-1:], output, partial(islice, frames, length), opened.times, opened.info, encode
        )
    join_chunks(output, files, opened.times, opened.info)
    return output


def describe(path: Path) -> tuple[Any, ...]:
    with av.open(str(path)) as container:
        video = container.streams.video[0]
        codec = video.codec_context
        colors = codec.colorspace, codec.color_range, codec.color_primaries, codec.color_trc
        return codec.name, codec.codec_tag, codec.profile, codec.pix_fmt, colors, container.duration


@pytest.mark.slow
@pytest.mark.parametrize("timing", DURATIONS)
@pytest.mark.parametrize(("name", "encode"), FORMATS, ids=str)
def test_joined_chunks_have_the_frames_times_and_audio_of_a_single_chunk(
    name: str, encode: dict[str, Any], timing: str, tmp_path: Path
) -> None:
    pts = [0, *accumulate(DURATIONS[timing][:-1])]
    timeline = {"pts": pts, "time_base": Fraction(1, 250), "options": {"bf": "0"}}
    source = make_clip(tmp_path / "in.mp4", FRAMES, audio="aac", **timeline)
    whole = convert(source, tmp_path / f"whole{Path(name).suffix}", encode)
    joined = convert_in_chunks(source, tmp_path / name, encode)
    assert read_times(joined) == read_times(whole)
    first = read_times(joined)[0]  # Matroska shifts everything by the priming of the audio
    errors = np.subtract(read_times(joined), read_times(source)) - first
    assert np.abs(errors).max() < Fraction(1, 90_000)  # the resolution of the output's clock
    assert all(matches_frame(frame.rgb, frame.index) for frame in read(joined))
    assert read_packets(joined, "audio") == read_packets(whole, "audio")
    assert describe(joined) == describe(whole)


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("ffmpeg"), reason="needs the ffmpeg command")
@pytest.mark.parametrize(("name", "encode"), FORMATS, ids=str)
def test_ffmpeg_decodes_joined_chunks(name: str, encode: dict[str, Any], tmp_path: Path) -> None:
    joined = convert_in_chunks(make_clip(tmp_path / "in.mp4", FRAMES), tmp_path / name, encode)
    command = ["ffmpeg", "-v", "error", "-i", str(joined), "-f", "framecrc", "-"]
    result = subprocess.run(command, capture_output=True, text=True, check=True)
    assert result.stderr == ""
    assert sum(line.startswith("0,") for line in result.stdout.splitlines()) == FRAMES


@pytest.mark.parametrize(
    ("name", "encode"), [("a.webm", {}), ("a.mov", {}), ("a.mkv", {"codec": "ffv1"})], ids=str
)
def test_alpha_survives_joining(name: str, encode: dict[str, Any], tmp_path: Path) -> None:
    alphas = [moving(index)[..., 0] // 200 * 255 for index in range(FRAMES)]
    for index, alpha in enumerate(alphas):
        write_image(tmp_path / "in" / f"{index}.png", np.dstack([moving(0), alpha]))
    joined = convert_in_chunks(tmp_path / "in", tmp_path / name, encode)
    for frame, alpha in zip(read(joined), alphas, strict=True):
        assert frame.alpha is not None
        assert mean_abs_error(to_uint8(frame.alpha), alpha) < 3


_OPTIONS_OF_1_7: dict[str, dict[str, str]] = {
    "libx264": {"crf": "23", "preset": "medium", "mbtree": "0", "x264-params": "stitchable=1"},
    "libvpx-vp9": {"crf": "38", "b": "0", "deadline": "good", "cpu-used": "2", "row-mt": "1"},
}
"""The encoder options of version 1.7, whose chunks users have in their workspaces."""


@pytest.mark.parametrize("timing", ["constant", "variable"])
@pytest.mark.parametrize(
    ("name", "encode"),
    [
        ("a.mp4", {}),
        ("a.mp4", {"crf": 0}),
        ("a.mp4", {"codec_profile": "baseline"}),
        ("a.mkv", {"pix_fmt": "yuv444p10le", "crf": 12}),
        ("a.webm", {}),
        ("a.mov", {}),
    ],
    ids=str,
)
def test_chunk_of_version_1_7_is_joined_unchanged_with_new_chunks(
    name: str, encode: dict[str, Any], timing: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pts = [0, *accumulate(DURATIONS[timing][:-1])]
    timeline = {"pts": pts, "time_base": Fraction(1, 250), "options": {"bf": "0"}}
    source = make_clip(tmp_path / "in.mp4", FRAMES, **timeline)
    choose, numbers = video_module.choose_encoder, count()

    def choose_old_options_once(*arguments: Any) -> tuple[str, dict[str, str], str]:
        codec, options, pix_fmt = choose(*arguments)
        if next(numbers) == 1:
            profile = {key: value for key, value in options.items() if key == "profile"}
            options = _OPTIONS_OF_1_7.get(codec, {}) | profile
        return codec, options, pix_fmt

    monkeypatch.setattr(video_module, "choose_encoder", choose_old_options_once)
    joined = convert_in_chunks(source, tmp_path / name, encode)
    assert next(numbers) == len(LENGTHS)
    chunks = sorted(tmp_path.glob("chunk?/*"))
    np.testing.assert_array_equal(read_frames(joined), np.concatenate([*map(read_frames, chunks)]))


def test_chunks_with_different_headers_are_not_joined(tmp_path: Path) -> None:
    source = make_clip(tmp_path / "in.mp4", FRAMES)
    with pytest.raises(MediaError, match=r"chunk1.a\.mp4 has other codec headers"):
        convert_in_chunks(source, tmp_path / "a.mp4", {}, {"pix_fmt": "yuv444p"})
    assert not (tmp_path / "a.mp4").exists()


@pytest.mark.parametrize("suffix", [".mp4", ".mkv", ".webm", ".mov"])
def test_encoding_is_reproducible(suffix: str, tmp_path: Path) -> None:
    source = make_clip(tmp_path / "in.mp4", 4, audio="aac")
    first, second = (convert(source, tmp_path / f"{stem}{suffix}") for stem in "ab")
    assert first.read_bytes() == second.read_bytes()
