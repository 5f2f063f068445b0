"""Tests of the timecode and the reel's name of an output."""

from fractions import Fraction
from itertools import product
from pathlib import Path

import av
import pytest

from tests.clips import Extras, make_clip
from tests.media.helpers import convert
from vidstyle.media.tracks.timecode import shift_timecode

NTSC = Fraction(30000, 1001)


@pytest.mark.parametrize(
    ("timecode", "rate", "frames", "expected"),
    [
        ("01:00:00:22", 24, 5, "01:00:01:03"),
        ("01:00:00:00", Fraction(24000, 1001), 86400, "02:00:00:00"),
        ("00:00:59:29", NTSC, 1, "00:01:00:00"),
        ("00:00:59;29", NTSC, 1, "00:01:00;02"),
        ("00;09;59;29", NTSC, 1, "00:10:00;00"),
        ("00:00:00.00", NTSC, 107892, "01:00:00;00"),
        ("00:00:59;59", 2 * NTSC, 1, "00:01:00;04"),
        ("00:00:00:049", 120, 70, "00:00:00:119"),
        ("23:59:59:24", 25, 2, "00:00:00:01"),
        ("23:59:59;29", NTSC, 1, "00:00:00;00"),
    ],
)
def test_shift(timecode, rate, frames, expected):
    assert shift_timecode(timecode, frames / Fraction(rate), Fraction(rate)) == expected


@pytest.mark.parametrize("fps", [30, 60])
def test_drop_frame_timecode_skips_only_the_first_labels_of_nine_minutes_in_ten(fps):
    rate = NTSC * fps / 30
    labels = [
        f"00:{minute:02}:{second:02};{frame:02}"
        for minute, second, frame in product(range(12), range(60), range(fps))
        if second or frame >= fps // 15 or not minute % 10
    ]
    for number, label in enumerate(labels):
        if label[6:8] in ("59", "00"):
            assert shift_timecode(labels[0], number / rate, rate) == label
            assert shift_timecode(label, Fraction(0), rate) == label


@pytest.mark.parametrize(
    ("timecode", "rate"),
    [
        *product(["noon", "01:00:00", "24:00:00:00", "00:60:00:00", "00:00:60:00"], [25]),
        ("00:00:00:25", 25),
        ("00:00:00;05", 25),
        ("00:01:00;01", NTSC),
        ("00:00:00:00", Fraction(1, 5)),
    ],
)
def test_invalid_timecode_is_not_shifted(timecode, rate):
    assert shift_timecode(timecode, Fraction(0), Fraction(rate)) is None


def read_tag(path: Path, name: str) -> set[str]:
    """Returns the values of a tag in the container and in all streams."""
    with av.open(str(path)) as container:
        tags = [part.metadata for part in (container, *container.streams)]
    return {value for part in tags for key, value in part.items() if key.lower() == name}


def make_camera_clip(directory: Path, reel: str = "A001") -> Path:
    """Returns a MOV that has its timecode and its reel's name in a timecode track."""
    path = directory / "camera.mov"
    with av.open(str(path), "w") as container:
        stream = container.add_stream("libx264", rate=NTSC, width=64, height=48)
        stream.metadata.update(timecode="01:00:59;28", reel_name=reel)
        for _ in range(6):
            container.mux(stream.encode(av.VideoFrame(64, 48, "yuv420p")))
        container.mux(stream.encode(None))
    return path


@pytest.fixture(scope="module")
def camera_clip(tmp_path_factory):
    return make_camera_clip(tmp_path_factory.mktemp("camera"))


@pytest.mark.parametrize("suffix", [".mov", ".mp4", ".mkv", ".webm"])
@pytest.mark.parametrize(
    ("settings", "timecodes"),
    [
        ({"end": "2f"}, {"01:00:59;28"}),
        ({"start": "3f"}, {"01:01:00;03"}),
        ({"start": "0.05", "fps": 29.97}, {"01:01:00;02"}),
        ({"start": "3f", "fps": 15}, set()),
    ],
)
def test_output_conforms_to_the_camera_clip(
    camera_clip, suffix, settings, timecodes, tmp_path, caplog
):
    output = convert(camera_clip, tmp_path / f"a{suffix}", **settings)
    assert read_tag(output, "timecode") == timecodes
    assert read_tag(output, "reel_name") == {"A001"}
    assert ("the timecode" in caplog.text) == (not timecodes)


def test_tags_of_a_container_reach_the_timecode_track(tmp_path):
    extras = Extras(metadata={"timecode": "10:00:00:24", "reel_name": "B002"})
    clip = make_clip(tmp_path / "in.mkv", 3, extras=extras)
    with av.open(str(convert(clip, tmp_path / "a.mov", start="1f"))) as output:
        tags = output.streams.data[0].metadata
    assert (tags["timecode"], tags["reel_name"]) == ("10:00:01:00", "B002")


@pytest.mark.parametrize(
    ("timecode", "rate", "name"), [("at home", 25, "a.mkv"), ("01:00:00:00", 300, "a.mov")]
)
def test_unusable_timecode_is_lost_with_a_warning(timecode, rate, name, tmp_path, caplog):
    extras = Extras(metadata={"timecode": timecode})
    clip = make_clip(tmp_path / "in.mkv", 30, rate=rate, extras=extras)
    assert not read_tag(convert(clip, tmp_path / name), "timecode")
    assert caplog.messages[0].endswith("the timecode")


def test_reel_name_with_a_position_stays_behind(tmp_path):
    clip = make_camera_clip(tmp_path, "54.321,1.234")
    assert not read_tag(convert(clip, tmp_path / "a.mov"), "reel_name")
