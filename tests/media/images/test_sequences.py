"""Tests of image directories and numbered sequences."""

from collections.abc import Iterator
from fractions import Fraction
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from tests.clips import make_clip, moving
from tests.media.helpers import convert, matches_frame, read, write_frames
from vidstyle.config.sections import EncodeSettings, SourceSettings
from vidstyle.errors import MediaError, UsageError
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import read_image, write_image
from vidstyle.types import Frame


def make_sequence(directory: Path, *file_names: str) -> Path:
    """Creates a directory with consecutive `moving` frames under these file names."""
    directory.mkdir()
    for index, name in enumerate(file_names):
        write_image(directory / name, moving(index))
    return directory


def list_names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir())


def test_directory_is_read_in_natural_order(tmp_path: Path) -> None:
    path = make_sequence(tmp_path / "in", "f1.png", "f2.png", "F9.PNG", "f10.png")
    (path / "notes.txt").write_text("not an image")
    decoded = read(path, fps=12.5)
    assert [frame.name for frame in decoded] == ["f1.png", "f2.png", "F9.PNG", "f10.png"]
    assert [frame.time for frame in decoded] == [Fraction(2 * number, 25) for number in range(4)]
    assert all(np.array_equal(frame.rgb, moving(frame.index)) for frame in decoded)
    trimmed = read(path, start="1f", end="0.09")  # at the default 24 fps
    assert [frame.name for frame in trimmed] == ["f2.png", "F9.PNG"]


def test_numbered_sequence_is_matched_by_pattern(tmp_path: Path) -> None:
    path = make_sequence(tmp_path / "in", "s.099.png", "s.100.png", "s.9.png", "other.png")
    decoded = read(path / "s.%03d.png")
    assert [frame.name for frame in decoded] == ["s.099.png", "s.100.png"]
    write_image(path / "s.103.png", moving(0))
    with pytest.raises(UsageError, match="frames are missing: 101, 102; "):
        read(path / "s.%03d.png")
    with pytest.raises(UsageError, match=r"no files named like s\.0001\.png"):
        read(path / "s.%04d.png")


def test_huge_gap_in_a_sequence_gets_a_short_error(tmp_path: Path) -> None:
    path = make_sequence(tmp_path / "in", "IMG_1.png", "IMG_240101.png")
    with pytest.raises(UsageError, match=r"missing: 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, …; "):
        read(path / "IMG_%d.png")


def test_mixed_sizes_or_no_images_raise_media_error(tmp_path: Path) -> None:
    path = make_sequence(tmp_path / "in", "a.png", "b.png")
    write_image(path / "c.png", moving(0, 48, 64))
    with pytest.raises(MediaError, match=r"b\.png and c\.png have different sizes"):
        open_source(path, SourceSettings())
    with pytest.raises(MediaError, match="contains no images; to stylize the videos in it"):
        open_source(tmp_path, SourceSettings())


def test_names_bit_depth_and_alpha_are_preserved(tmp_path: Path) -> None:
    path = make_sequence(tmp_path / "in", "a.png", "b.jpg")
    Image.fromarray(moving(2)).save(path / "b.ppm")
    write_image(path / "d.tif", moving(3).astype(np.uint16) * 257)
    rgba = Image.fromarray(moving(4))
    rgba.putalpha(90)
    rgba.save(path / "e.png")
    output = convert(path, tmp_path / "out")
    assert list_names(output) == ["a.png", "b.jpg", "b.png", "d.tif", "e.png"]
    assert read_image(output / "d.tif").dtype == np.uint16
    assert (read_image(output / "e.png")[..., 3] == 90).all()


def test_video_round_trip_through_image_sequence(tmp_path: Path) -> None:
    clip = make_clip(tmp_path / "a.mp4", 3)
    written = convert(clip, tmp_path / "out")
    assert list_names(written) == [f"frame_{number:06}.png" for number in range(3)]
    video = read(convert(written, tmp_path / "b.mp4", fps=10))
    assert [frame.time * 10 for frame in video] == [0, 1, 2]
    assert all(matches_frame(frame.rgb, frame.index) for frame in video)
    convert(clip, tmp_path / "u.%02d.png")
    assert {"u.00.png", "u.01.png", "u.02.png"} <= {*list_names(tmp_path)}


def test_only_frames_with_the_same_names_are_replaced(tmp_path: Path) -> None:
    source = make_sequence(tmp_path / "in", "s.0007.png", "s.0008.png")
    out = make_sequence(tmp_path / "out", "s.0008.png", "s.0009.png")
    (out / "unrelated.txt").write_text("must not be deleted")
    for target in (out, out / "s.%04d.png"):
        with pytest.raises(UsageError, match="--overwrite to replace frames with the same"):
            convert(source / "s.%04d.png", target)
        convert(source / "s.%04d.png", target, overwrite=True)
        assert list_names(out) == ["s.0007.png", "s.0008.png", "s.0009.png", "unrelated.txt"]
        assert np.array_equal(read_image(out / "s.0008.png"), moving(1))
        assert np.array_equal(read_image(out / "s.0009.png"), moving(1))
    assert list_names(tmp_path) == ["in", "out"]


@pytest.mark.parametrize("target", ["out", "out/s.%d.png"])
def test_interruption_keeps_the_existing_frames(tmp_path: Path, target: str) -> None:
    """Temporary files stay inside the output directory, which may be a separate file system."""
    out = make_sequence(tmp_path / "out", "s.1.png")
    source = open_source(
        make_sequence(tmp_path / "in", "s.1.png", "s.2.png") / "s.%d.png", SourceSettings()
    )

    def interrupt_after_frames() -> Iterator[Frame]:
        yield from source.frames()
        assert list_names(tmp_path) == ["in", "out"]
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        write_frames(tmp_path / target, interrupt_after_frames(), source.info, EncodeSettings())
    assert (list_names(out), list_names(tmp_path)) == (["s.1.png"], ["in", "out"])
    assert np.array_equal(read_image(out / "s.1.png"), moving(0))
