"""Findings of `benchmarks/fuzz.py`, and their relatives. Each gives a result or one line."""

import os
import struct
import sys
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from tests.clips import moving
from tests.pipeline.helpers import make_symlink
from vidstyle import cli
from vidstyle.cli.arguments import parse
from vidstyle.config.sections import SourceSettings
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import write_image


@pytest.fixture(autouse=True)
def photo(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_image(Path("photo.png"), moving(0))


def run(source, *flags):
    return cli.main([source, "--style-weight", "0", "-o", "out.mp4", "--quiet", *flags])


def assert_error(capfd, expected, *arguments):
    """Also checks that no library has printed anything, and that no file is left behind."""
    before = sorted(os.listdir())
    assert run(*arguments) in (1, 2)
    printed = capfd.readouterr()
    assert not printed.out
    (line,) = printed.err.splitlines()
    assert line.startswith("error: ")
    assert expected in line
    assert sorted(os.listdir()) == before


def overwrite(name, offset, data):
    with open(name, "r+b") as file:
        file.seek(offset)
        file.write(data)


@pytest.mark.parametrize("name", ["a.png", "a.exr"])
def test_corrupt_16_bit_pixels(name, capfd):
    write_image(Path(name), moving(0).astype(np.uint16) * 257)
    overwrite(name, os.path.getsize(name) - 100, bytes(50 * [255]))
    assert_error(capfd, f"cannot read {name} as an", name)


def test_corrupt_compressed_tiff(capfd):
    Image.fromarray(moving(0)).save("a.tif", compression="tiff_lzw")
    overwrite("a.tif", 20, bytes(50 * [255]))
    assert_error(capfd, "cannot read a.tif as an image", "a.tif")


def test_truncated_tiff_header(capfd):
    Image.fromarray(moving(0)).save("a.tif")
    os.truncate("a.tif", 30)
    assert_error(capfd, "cannot identify image file", "a.tif")


def test_avif_without_an_image(capfd):
    Image.fromarray(moving(0)).save("a.avif")
    overwrite("a.avif", Path("a.avif").read_bytes().index(b"pitm") + 8, b"\x00\x09")
    assert_error(capfd, "cannot read a.avif as an image", "a.avif")


def test_gif_that_ends_inside_a_frame_header(capfd):
    first, *others = (Image.fromarray(moving(index)) for index in range(3))
    first.save("a.gif", save_all=True, append_images=others, duration=40)
    os.truncate("a.gif", Path("a.gif").read_bytes().rindex(b"\x21\xf9\x04") + 1)
    assert_error(capfd, "cannot read a.gif as an image", "a.gif")


def test_damaged_tag_gives_one_warning_that_names_the_file(capfd):
    Image.fromarray(moving(0)).save("a.tif", dpi=(72, 72))
    entry = struct.pack("<HHI", 296, 3, 1)  # the resolution unit: one short
    overwrite("a.tif", Path("a.tif").read_bytes().index(entry) + 4, b"\x02")
    assert cli.main(["a.tif", "--style-weight", "0", "-o", "out.png"]) == 0
    (line,) = (line for line in capfd.readouterr().err.splitlines() if "tag 296" in line)
    assert "warning: a.tif: " in line


def test_orientation_tag_of_the_wrong_type():
    exif = Image.Exif()
    exif[274] = 6
    data = exif.tobytes().replace(b"\x01\x12\x00\x03", b"\x01\x12\x00\x02")  # short → text
    Image.fromarray(moving(0)).save("a.jpg", exif=data)
    assert run("a.jpg") == 0


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a = " + "[" * 5000, "a.toml: has over 100 levels"),
        ("size = 0x" + "f" * 5000, "a.toml: invalid TOML"),
        ("size = 99999999999", "size: must be at most 32768"),
        ('workspace = "a\\u0000"', "a.toml: workspace: "),
        ('device = "hpu"', "--device: hpu is not available"),
        ('codec = "aac"', "aac is not a video codec"),
        ('"a\\nb" = 1', "unknown setting a\\nb"),
        ("crf = true", "a.toml: crf: takes a value, not true or false"),
        ("style_blend = [1, false]", "style_blend: takes a value"),
        (r'mask = "C:\Users\me\a.png"', "put a Windows path in single quotes"),
        (r'mask = ["D:\new\table.png"]', "mask: has a control character; put a Windows path in"),
    ],
    ids=lambda value: value[:16],
)
def test_settings_file(text, expected, capfd):
    Path("a.toml").write_text(text)
    assert_error(capfd, expected, "photo.png", "--config", "a.toml")


def test_name_that_is_too_long(capfd):
    assert_error(capfd, "x" * 300, "x" * 300 + ".mp4")


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_unreadable_settings_file(capfd):
    assert_error(capfd, "cannot read /proc/self/mem", "photo.png", "--config", "/proc/self/mem")


@pytest.mark.skipif(sys.platform == "win32", reason="needs symbolic links")
def test_output_that_links_to_itself():
    make_symlink(Path("out.mp4"), "out.mp4")
    assert run("photo.png") == 2
    assert run("photo.png", "-y") == 0


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--mask mask.png photo.png photo.png", "--mask took photo.png"),
        ("photo.png --mask mask.png photo.png", "--mask took photo.png"),
        ("--cuts 2f photo.png photo.png", "--cuts took photo.png"),
        ("photo.png photo.png --style-blend 1 2 photo.png", "--style-blend took photo.png"),
        ("-i photo.png photo.png", "need no flag"),
        ("--loop", "no input given"),
    ],
)
def test_misplaced_files(words, expected, capfd):
    assert cli.main([*words.split(), "-o", "out.png"]) == 2
    assert expected in capfd.readouterr().err


def test_repeated_flag_takes_no_file():
    Path("person").touch()
    words = "photo.png photo.png -o out.png --select dog --select person"
    assert parse(words.split()).select == ["dog", "person"]


def test_mask_without_white(capfd):
    write_image(Path("mask.png"), moving(0) // 3)
    cli.main(["photo.png", "photo.png", "--style-weight", "0", "--mask", "mask.png", "-o", "a.png"])
    assert capfd.readouterr().err.count("mask.png has no white") == 1


@pytest.mark.parametrize(("grey_level", "warnings"), [(0, 0), (128, 1)])
def test_inverted_mask_needs_black_instead_of_white(grey_level, warnings, capfd):
    write_image(Path("mask.png"), 0 * moving(0) + grey_level)
    flags = ["--style-weight", "0", "--mask", "mask.png", "--mask-invert"]
    assert cli.main(["photo.png", "photo.png", *flags, "-o", "a.png"]) == 0
    log = capfd.readouterr().err
    assert log.count("warning") == log.count("mask.png has no black") == warnings


@pytest.mark.parametrize("name", ["a.mov", "a.webm", "a.apng", "a.webp", "a.gif"])
def test_transparency_after_an_opaque_frame(name):
    image = np.dstack([moving(0), np.full_like(moving(0)[..., 0], 255)])
    write_image(Path("wipe/0.png"), image)
    image[:, :20, 3] = 0
    write_image(Path("wipe/1.png"), image)
    assert run("wipe", "-o", name) == 0
    first, last = open_source(Path(name), SourceSettings()).frames()
    assert first.alpha is None or first.alpha.min() > 250
    assert last.alpha[:, :16].max() < 5


def test_loss_of_transparency_after_an_opaque_frame_is_named(capfd):
    write_image(Path("wipe/0.png"), moving(0))
    write_image(Path("wipe/1.png"), np.dstack([moving(0), moving(0)[..., 0]]))
    assert cli.main(["wipe", "--style-weight", "0", "-o", "a.mp4"]) == 0
    assert capfd.readouterr().err.count("has no alpha channel") == 1
