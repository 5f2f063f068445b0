"""Input past a limit is refused from its header, by a line with the number that the docs give."""

import re
import struct
import zlib
from pathlib import Path

import numpy as np
import OpenEXR
import pytest
from PIL import Image

import vidstyle
from tests.clips import make_clip
from vidstyle import cli
from vidstyle.media.images.files import read_image_size, read_style_size

TABLE = (Path(__file__).parents[2] / "docs" / "files.md").read_text("utf-8").replace(",", "")


def declare_png(name, width, height):
    """Writes a PNG whose header declares a size for which the file has no pixels."""
    data = bytearray(Path("a.png").read_bytes())
    struct.pack_into(">II", data, 16, width, height)
    struct.pack_into(">I", data, 29, zlib.crc32(data[12:29]))
    Path(name).write_bytes(data)


def declare_exr(name, window):
    OpenEXR.File({}, {"RGB": np.ones((1, 1, 3), np.float16)}).write(name)
    data = bytearray(Path(name).read_bytes())
    struct.pack_into("<4i", data, data.index(window) + len(window) + 11, 0, 0, 23999, 23999)
    Path(name).write_bytes(data + bytes(20_000))


def declare_video(name, side):
    data = bytearray(make_clip(Path(name), 1, codec="mjpeg", pix_fmt="yuvj420p").read_bytes())
    struct.pack_into(">HH", data, data.index(b"\xff\xc0\x00\x11") + 5, side, side)
    struct.pack_into(">HH", data, data.index(b"stsd") + 44, side, side)
    Path(name).write_bytes(data)


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("limits"))
        Image.new("RGB", (64, 16)).save("a.png")
        Path("frames").mkdir()
        Image.new("RGB", (64, 16)).save("frames/1.webp")
        make_clip(Path("a.mp4"), 1)
        declare_png("large.png", 20_000, 13_000)
        declare_png("giant.png", 60_000, 60_000)
        declare_png("long.png", 200_001, 2)
        declare_exr("display.exr", b"displayWindow")
        declare_exr("data.exr", b"dataWindow")
        declare_video("large.mov", 16_100)
        declare_video("giant.mov", 30_000)
        Path("deep", *"d" * 101).mkdir(parents=True)
        Path("lists.toml").write_text("cuts = " + "[" * 101 + "]" * 101)
        Path("keys.toml").write_text("a." * 100_000 + "a = 1")
        Path("large.toml").write_text("#" * 1_000_001)
        return Path.cwd()


@pytest.mark.parametrize(
    ("command", "cause", "limit"),
    [
        ("large.png a.png -o o.png --size 64", "large.png", "256 megapixels"),
        ("giant.png a.png -o o.png", "giant.png", "256 megapixels"),
        ("long.png a.png -o o.png", "long.png", "200000 pixels"),
        ("display.exr a.png -o o.png", "display.exr", "256 megapixels"),
        ("data.exr a.png -o o.png", "data.exr", "256 megapixels"),
        ("large.mov a.png -o o.mp4", "large.mov", "256 megapixels"),
        ("giant.mov a.png -o o.mp4", "giant.mov", "256 megapixels"),
        ("a.mp4 giant.png -o o.mp4", "giant.png", "1000 megapixels"),
        ("a.mp4 a.png -o o.mp4 --mask large.png", "large.png", "256 megapixels"),
        ("a.mp4 a.png -o o.mp4 --keyframes large.png", "large.png", "256 megapixels"),
        ("a.mp4 a.png -o o.mp4 --size 32768", "--size", "256 megapixels"),
        ("a.mp4 --export-keyframes k --size 32768", "--size", "256 megapixels"),
        ("a.png a.png -o o.png --size 32769", "--size", "32768"),
        ("a.png a.png -o o.mp4 --size 16385", "o.mp4", "16384 pixels"),
        ("a.png a.png -o o.webp --size 16384", "o.webp", "16383 pixels"),
        ("frames a.png -o o/ --size 16384", ".webp", "16383 pixels"),
        ("a.mp4" + " a.png" * 125 + " -o o.mp4", "styles", "124"),
        ("a.png a.png -o o.png --iterations 100001", "--iterations", "100000"),
        ("a.mp4 a.png -o o.mp4 --frame-iterations 100001", "--frame-iterations", "100000"),
        ("deep a.png -o o/ --batch", "deep", "100 levels"),
        ("a.png a.png -o o.png --config lists.toml", "lists.toml", "100 levels"),
        ("a.png a.png -o o.png --config keys.toml", "keys.toml", "100 levels"),
        ("a.png a.png -o o.png --config large.toml", "large.toml", "1 MB"),
    ],
    ids=lambda value: value[:40],
)
def test_excess_is_refused(command, cause, limit, directory, monkeypatch, capfd):
    monkeypatch.chdir(directory)
    before = {*Path().iterdir()}
    assert cli.main(command.split()) in (1, 2)
    (line,) = capfd.readouterr().err.splitlines()
    assert cause in line
    assert re.search(rf"\b{limit}\b", line)
    assert re.search(rf"\b{limit}\b", TABLE)
    assert {*Path().iterdir()} == before


def test_largest_photos_of_phones_and_scans_pass(directory, monkeypatch, caplog):
    monkeypatch.chdir(directory)
    declare_png("phone.png", 16_320, 12_240)
    assert read_image_size(Path("phone.png")) == (12_240, 16_320)
    assert read_style_size(Path("large.png")) == (13_000, 20_000)
    assert not caplog.messages


def test_stylizer_has_the_same_limits():
    stylizer = vidstyle.Stylizer([], style_weight=0, size=32768)
    with pytest.raises(vidstyle.UsageError, match=r"--size: .* 256 megapixels"):
        stylizer(np.zeros((32, 32, 3), np.uint8))
    with pytest.raises(vidstyle.UsageError, match="256 megapixels"):
        stylizer(np.broadcast_to(np.uint8(0), (20_000, 20_000, 3)))
