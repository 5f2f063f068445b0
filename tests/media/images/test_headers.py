"""What a header says is applied or named in a warning, and encoders work or are refused."""

import io
import struct
import sys
from fractions import Fraction
from pathlib import Path

import av
import numpy as np
import OpenEXR
import pytest
from PIL import Image, ImageCms, PngImagePlugin

from tests.clips import Colors, Display, make_clip, moving, read_frames, read_times
from tests.media.helpers import convert, write_frames
from vidstyle.config.sections import EncodeSettings, SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import open_source
from vidstyle.media.encoding.output import check_output
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.validation import check_inputs


def check(path, **run):
    info = open_source(path, SourceSettings(**run)).info
    check_output(path.with_name("out.mkv"), EncodeSettings(), False, info)


@pytest.mark.parametrize("codec", ["mpeg4", "libx264"])
def test_dropped_frames_of_an_avi_hold_the_one_before(tmp_path, codec):
    pts = [0, 1, 2, 13, 14, 15]
    path = make_clip(tmp_path / "a.avi", 6, pts=pts, codec=codec, options={"bf": "0"})
    assert [time * 25 for time in read_times(convert(path, tmp_path / "a.mp4"))] == pts
    held, following, *_ = open_source(path, SourceSettings(start="0.2")).frames()
    everything = list(open_source(path, SourceSettings()).frames())
    assert np.array_equal(held.image, everything[2].image)
    assert np.array_equal(following.image, everything[3].image)


@pytest.mark.parametrize("start", [None, "2f"])
def test_crop_of_the_container_is_applied(tmp_path, start):
    path = make_clip(tmp_path / "a.mov", 4, display=Display(aspect=Fraction(1)))
    whole = next(open_source(path, SourceSettings(start=start)).frames()).image
    data = bytearray(path.read_bytes())
    clap = struct.pack(">I4s8i", 40, b"clap", 56, 1, 32, 1, 2, 1, -4, 1)
    position = data.rindex(b"pasp") - 4
    for name in (b"moov", b"trak", b"mdia", b"minf", b"stbl", b"stsd", b"avc1"):
        box = data.rindex(name, 0, position) - 4
        struct.pack_into(">I", data, box, struct.unpack_from(">I", data, box)[0] + len(clap))
    path.write_bytes(data[:position] + clap + data[position:])
    cropped = next(open_source(path, SourceSettings(start=start)).frames()).image
    assert np.array_equal(cropped, whole[4:36, 6:62])


@pytest.mark.parametrize(
    ("contents", "lost"),
    [
        ({"display": Display(rotation=30)}, "the oblique rotation"),
        ({"colors": Colors(transfer=9)}, "the colour space"),
    ],
)
def test_what_is_not_applied_is_named(tmp_path, caplog, contents, lost):
    check(make_clip(tmp_path / "a.mp4", 4, **contents))
    assert lost in caplog.text


def test_audio_outside_the_selected_range_is_no_loss(tmp_path, caplog):
    check(make_clip(tmp_path / "a.mp4", 50, audio="aac"), start="0.9", end="1.1")
    assert not caplog.text


def test_icc_profile_of_a_video_is_named(tmp_path, caplog):
    png = io.BytesIO()
    profile = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
    Image.fromarray(moving(0)).save(png, "PNG", icc_profile=profile)
    with av.open(str(tmp_path / "a.mov"), "w") as container:
        stream = container.add_stream("png", 25, width=64, height=48, pix_fmt="rgb24")
        packet = av.Packet(png.getvalue())
        packet.stream, packet.pts, packet.time_base = stream, 0, Fraction(1, 25)
        packet.duration = 1
        container.mux(packet)
    check(tmp_path / "a.mov")
    assert "the ICC profile" in caplog.text


def test_stream_that_begins_mid_file_is_named(tmp_path, caplog):
    first = make_clip(tmp_path / "1.ts", 250, size=(16, 16))
    second = make_clip(tmp_path / "2.ts", 25, size=(16, 16), audio="aac")
    padding = b"\x47\x1f\xff\x10".ljust(188) * 2000  # FFmpeg also probes the end of a file
    parts = first.read_bytes(), second.read_bytes(), padding, first.read_bytes()
    (tmp_path / "a.ts").write_bytes(b"".join(parts))
    check(tmp_path / "a.ts")
    assert "tracks that begin mid-file" in caplog.text


def test_gaps_of_a_directory_are_named(tmp_path, caplog):
    for number in (1, 2, 5):
        Image.fromarray(moving(0)).save(tmp_path / f"v2_{number}.png")
    check_inputs(Job(tmp_path, (), tmp_path / "out.mp4", Settings()))
    assert f"missing after {tmp_path / 'v2_2.png'}" in caplog.text


def test_ordinary_headers_cause_no_warning(tmp_path, caplog):
    image, exif, chunks = Image.fromarray(moving(0)), Image.Exif(), PngImagePlugin.PngInfo()
    exif.update({0x011A: 72.0, 0x011B: 72.0, 0x0128: 2})  # a camera's resolution
    image.save(tmp_path / "camera.jpg", exif=exif)
    image.save(tmp_path / "scan.tif", dpi=(300, 300))
    chunks.add(b"gAMA", struct.pack(">I", 50994))  # as FFmpeg writes for BT.709
    image.save(tmp_path / "frame.png", pnginfo=chunks)
    for path in tmp_path.iterdir():
        open_source(path, SourceSettings())
    assert not caplog.text


@pytest.mark.parametrize("fps", [None, 25])
def test_variable_rate_is_named_for_image_files(tmp_path, caplog, fps):
    path = make_clip(tmp_path / "a.mkv", 6, pts=[0, 1, 2, 13, 14, 15])
    info = open_source(path, SourceSettings(fps=fps)).info
    check_output(tmp_path / "frames", EncodeSettings(), False, info)
    assert ("variable frame rate" in caplog.text) == (fps is None)


def test_primaries_of_an_exr_are_converted(tmp_path, caplog):
    """The pixels are white, and a red of (0.5, 0.1, 0.1) in linear sRGB, both in ACEScg."""
    header = {"chromaticities": (0.713, 0.293, 0.165, 0.83, 0.128, 0.044, 0.32168, 0.33767)}
    pixels = np.float16([[[1, 1, 1], [0.3452, 0.1281, 0.1082]]])
    OpenEXR.File(header, {"RGB": pixels}).write(str(tmp_path / "a.exr"))
    (frame,) = open_source(tmp_path / "a.exr", SourceSettings()).frames()
    np.testing.assert_allclose(frame.rgb[0], [[255, 255, 255], [188, 89, 89]], atol=1)
    assert not caplog.messages


@pytest.fixture
def source(tmp_path):
    Image.fromarray(moving(0, 256, 128)).save(tmp_path / "a.png")
    return open_source(tmp_path / "a.png", SourceSettings())


@pytest.mark.parametrize(
    ("codec", "profile", "expected"),
    [
        (None, "lt", "LT"),
        (None, "4444xq", "XQ"),
        ("dnxhd", None, "DNXHR HQ"),
        ("dnxhd", "dnxhr_hqx", "DNXHR HQX"),
        ("dnxhd", "dnxhr_444", "DNXHR 444"),
        ("libx265", "main10", "Main 10"),
        ("cfhd", None, None),
        ("qtrle", None, None),
    ],
)
def test_codecs_of_editors(tmp_path, source, codec, profile, expected):
    path, encode = tmp_path / "a.mov", EncodeSettings(codec=codec, codec_profile=profile)
    check_output(path, encode, False, source.info)
    write_frames(path, source.frames(), source.info, encode)
    assert np.abs(read_frames(path)[0].astype(int) - moving(0, 256, 128)).mean() < 3
    with av.open(str(path)) as container:
        assert container.streams.video[0].profile == expected


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"codec": "nothing"}, "no encoder named nothing"),
        ({"codec": "dnxhd", "pix_fmt": "yuv422p10le"}, "incompatible with DNxHR"),
        ({"codec": "libvpx-vp9"}, "only supported in MP4"),  # the muxer's refusal
    ],
)
def test_refusal_gives_the_reason(tmp_path, source, settings, reason):
    for _ in range(2):  # PyAV would omit a repeated message
        with pytest.raises(UsageError, match=reason):
            check_output(tmp_path / "a.mov", EncodeSettings(**settings), False, source.info)


def test_exr_without_openexr_is_refused_before_the_work(tmp_path, source, monkeypatch):
    monkeypatch.setitem(sys.modules, "OpenEXR", None)
    with pytest.raises(UsageError, match="pip install openexr"):
        check_output(tmp_path / "%04d.exr", EncodeSettings(), False, source.info)
    (tmp_path / "a.exr").touch()
    with pytest.raises(UsageError, match="pip install openexr"):
        open_source(tmp_path / "a.exr", SourceSettings())


def test_ignored_crf_is_named(tmp_path, source, caplog):
    check_output(tmp_path / "a.mov", EncodeSettings(crf=12), False, source.info)
    assert "prores_ks ignores" in caplog.text


@pytest.mark.parametrize(("width", "matrix"), [(1280, 1), (1264, 6)])
def test_untagged_video_is_bt709_from_a_width_of_1280(tmp_path, width, matrix):
    red = np.full((32, width, 3), (200, 40, 40), np.uint8)
    path = make_clip(tmp_path / "a.mp4", [red], colors=Colors(matrix, tagged=False))
    np.testing.assert_allclose(next(open_source(path).frames()).image, red, atol=3)


@pytest.mark.parametrize("suffix", [".mp4", ".mkv", ".webm"])
def test_recording_that_ends_at_rest_keeps_its_length(tmp_path, suffix):
    """The file has 5 frames that change, and 6 that Theora repeats by empty packets."""
    output = convert(Path(__file__).with_name("ends_at_rest.ogv"), tmp_path / f"a{suffix}")
    with av.open(str(output)) as container:
        assert container.duration / av.time_base == pytest.approx(1.1, abs=0.01)
