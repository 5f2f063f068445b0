"""Tests that the sound, the colours and the timing of a master survive."""

import io
import re
import struct
from fractions import Fraction
from pathlib import Path
from unittest.mock import MagicMock

import av
import numpy as np
import pytest
from PIL import Image

from tests.clips import Colors, Extras, make_clip, read_packets
from tests.media.helpers import convert, mean_abs_error, read
from vidstyle.config.sections import EncodeSettings
from vidstyle.media.decoding.source import open_source
from vidstyle.media.encoding import video_encoder as video
from vidstyle.media.images.files import read_image
from vidstyle.types import to_uint8

GREYS = [np.full((48, 64, 3), 4 * number, np.uint8) for number in range(60)]


def identify(frames):
    """Returns the index in `GREYS` of each frame."""
    return [round(to_uint8(frame.image).mean() / 4) for frame in frames]


def make_noisy_clip(path, codec, layout, rate=48000):
    """Writes 0.4 s of video, with noise that uses every bit of an audio codec."""
    with av.open(path, "w") as file:
        frames = file.add_stream("mpeg2video", 25, width=64, height=48)
        audio = file.add_stream(codec, rate, layout=layout)
        if codec in ("pcm_dvd", "pcm_bluray"):
            audio.codec_context.format = "s32"
        shape = 1, rate // 25 * audio.codec_context.channels
        for number in range(10):
            noise = np.random.default_rng(number).uniform(-1, 1, shape)
            sound = av.AudioFrame.from_ndarray(noise, "dbl", layout)
            sound.sample_rate, sound.pts = rate, number * rate // 25
            file.mux(frames.encode(av.VideoFrame.from_ndarray(GREYS[number])))
            file.mux(audio.encode(sound))
        file.mux([*frames.encode(), *audio.encode()])
    return path


def read_samples(path):
    """Returns the audio of a packed sample format, (samples, channels)."""
    with av.open(path) as file:
        frames = file.decode(audio=0)
        return np.concatenate([frame.to_ndarray().reshape(frame.samples, -1) for frame in frames])


@pytest.mark.parametrize("suffix", [".mov", ".mkv"])
@pytest.mark.parametrize(
    ("name", "codec", "layout", "rate"),
    [
        ("in.mov", "pcm_s16be", "mono", 44100),
        ("in.mov", "pcm_s32le", "stereo", 96000),
        ("in.mov", "pcm_f32be", "quad", 48000),
        ("in.mkv", "pcm_f64le", "9 channels", 48000),
        ("in.m2ts", "pcm_bluray", "5.1(side)", 48000),
        ("in.vob", "pcm_dvd", "stereo", 96000),
    ],
)
def test_uncompressed_audio_keeps_every_sample(tmp_path, caplog, name, codec, layout, rate, suffix):
    original = make_noisy_clip(tmp_path / name, codec, layout, rate)
    samples = read_samples(original)
    assert np.array_equal(read_samples(convert(original, tmp_path / f"a{suffix}")), samples)
    part = read_samples(convert(original, tmp_path / f"b{suffix}", start="3f", end="7f"))
    assert np.array_equal(part, samples[3 * rate // 25 : 7 * rate // 25])
    assert not caplog.messages


def write_edits(path, edits):
    """Gives each track of a MOV these (first frame or None, frame count) edits, at 25 fps."""

    def rewrite(data, ticks=0):
        result = b""
        while data:
            size, kind = struct.unpack_from(">I4s", data)
            body, data = data[8:size], data[size:]
            if kind in (b"moov", b"edts"):
                body = rewrite(body, ticks)
            elif kind == b"trak":
                body = rewrite(body, struct.unpack_from(">I", body, body.index(b"mdhd") + 16)[0])
            elif kind == b"elst":
                (delay,) = struct.unpack_from(">i", body, 12)
                body = struct.pack(">II", 0, len(edits))
                for first, count in edits:
                    start = -1 if first is None else delay + first * ticks // 25
                    body += struct.pack(">IiI", 40 * count, start, 1 << 16)
            result += struct.pack(">I4s", len(body) + 8, kind) + body
        return result

    path.write_bytes(rewrite(path.read_bytes()))


@pytest.mark.parametrize(
    ("codec", "options"),
    [
        ("libx264", {"x264-params": "keyint=15:b-adapt=0:scenecut=0"}),
        ("libx265", {"x265-params": "keyint=15:crf=5:aq-mode=0:cutree=0:log-level=none"}),
    ],
)
@pytest.mark.parametrize(
    "edits", [[(33, 20), (6, 15), (6, 15), (25, 10)], [(0, 12), (None, 10), (40, 20)]], ids=str
)
def test_mov_with_several_edits_keeps_each_frame_at_its_time(
    tmp_path, caplog, codec, options, edits
):
    clock = Extras(container_options={"movie_timescale": "1000"})
    contents = {"codec": codec, "options": options, "audio": "pcm_s16le", "extras": clock}
    path = make_clip(tmp_path / "in.mov", GREYS, **contents)
    write_edits(path, edits)
    slots = [None if first is None else first + n for first, count in edits for n in range(count)]
    expected = [(Fraction(slot, 25), n) for slot, n in enumerate(slots) if n is not None]
    for first in 0, 30:
        frames = read(path, start=f"{first}f")
        times = [frame.time for frame in frames]
        assert [*zip(times, identify(frames), strict=True)] == expected[first:]
    seconds = len(read_samples(convert(path, tmp_path / "a.mov"))) / 48000
    assert seconds == pytest.approx(len(slots) / 25, abs=0.04)
    assert not caplog.messages


@pytest.mark.parametrize("b_frames", ["0", "2"])
@pytest.mark.parametrize(
    ("untimed", "pause"), [([7], 0), ([7], 30), ([7, 8, 21], 30), ([5, 39], 30)], ids=str
)
def test_frames_without_a_timestamp_do_not_move_the_others(tmp_path, b_frames, untimed, pause):
    ticks = [number + pause * (number >= 30) for number in range(40)]
    options = {"bf": b_frames, "b_strategy": "0"}
    path = make_clip(tmp_path / "in.ts", GREYS[:40], pts=ticks, options=options)
    data = bytearray(path.read_bytes())
    headers = [match.start() for match in re.finditer(b"\0\0\1\xe0", data)]
    for number in untimed:
        data[headers[number] + 7] = 0  # the flags that announce the timestamps
    path.write_bytes(data)
    assert open_source(path).input_times == [Fraction(n, 25) for n in (*ticks, ticks[-1] + 1)]
    assert identify(read(path)) == [*range(40)]


def split_avif(data):
    """Stores the picture of an AVIF in two extents, as a progressive file stores its layers."""
    data, start = bytearray(data), data.index(b"iloc") + 16
    count, offset, length = struct.unpack_from(">HII", data, start)
    assert count == 1
    data[start : start + 10] = struct.pack(">H4I", 2, offset + 8, 9, offset + 17, length - 9)
    for size in (data.index(name) - 4 for name in (b"meta", b"iloc")):
        struct.pack_into(">I", data, size, struct.unpack_from(">I", data, size)[0] + 8)
    return bytes(data)


@pytest.mark.parametrize("store", [bytes, split_avif])
@pytest.mark.parametrize(("primaries", "transfer"), [(9, 18), (9, 16), (12, 13)])
def test_avif_has_the_colours_of_a_video_with_its_tags(tmp_path, primaries, transfer, store):
    image = np.full((48, 64, 3), (64, 160, 96), np.uint8)
    options = {"quality": 100, "subsampling": "4:4:4"}
    Image.fromarray(image).save(tmp_path / "a.avif", **options)
    data = store((tmp_path / "a.avif").read_bytes())
    tags = b"nclx" + struct.pack(">HH", primaries, transfer)
    (tmp_path / "a.avif").write_bytes(data.replace(b"nclx\0\1\0\x0d", tags))
    colors = Colors(primaries=primaries, transfer=transfer)
    (frame,) = read(make_clip(tmp_path / "a.mkv", [image], colors=colors))
    assert mean_abs_error(read_image(tmp_path / "a.avif"), frame.image) < 3


@pytest.mark.parametrize("codec", ["prores_ks", "prores_aw"])
def test_prores_frame_headers_have_colour_tags(tmp_path, codec):
    output = convert(make_clip(tmp_path / "in.mp4", 2), tmp_path / "a.mov", {"codec": codec})
    assert {data[22:25] for _, data in read_packets(output, "video")} == {b"\1\1\1"}


@pytest.mark.parametrize("profile", [None, "main10", "hq", "4444"])
@pytest.mark.parametrize("codec", ["hevc_nvenc", "hevc_qsv", "hevc_amf", "libvpx-vp9", "mjpeg"])
def test_encoder_gets_a_pixel_format_that_it_lists(codec, profile):
    if codec not in av.codecs_available:
        pytest.skip(f"this FFmpeg lacks {codec}")
    settings = EncodeSettings(codec=codec, codec_profile=profile)
    *_, pix_fmt = video.choose_encoder(Path("a.mp4"), settings)
    assert pix_fmt in [listed.name for listed in av.Codec(codec, "w").video_formats]
    if codec.startswith("hevc") and profile == "main10":
        assert pix_fmt == "p010le"


def test_pixel_format_that_the_encoder_lacks_is_refused():
    with pytest.raises(ValueError, match="prores_ks does not take rgb24, only yuv422p10le"):
        video.choose_encoder(Path("a.mov"), EncodeSettings(pix_fmt="rgb24"))


def test_hevc_is_tagged_hvc1_with_any_encoder(monkeypatch):
    others = sorted({"hevc_nvenc", "hevc_videotoolbox"} & av.codecs_available)
    if not others:
        pytest.skip("this FFmpeg has no other HEVC encoder")
    monkeypatch.setattr(video, "ThreadPoolExecutor", MagicMock())  # opening needs the hardware
    with av.open(io.BytesIO(), "w", "mp4") as file:
        settings = EncodeSettings(codec=others[0])
        stream = video._add_encoder(file, Path("a.mp4"), settings, video._TRIAL_VIDEO)
        assert stream.codec_context.codec_tag == "hvc1"
