"""Tests of batch processing."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from PIL import Image

from tests.clips import make_clip
from tests.pipeline.helpers import (
    FAST_KEYWORDS,
    fast_keywords,
    make_style,
    write_png,
)
from tests.scenes import procedural_image
from vidstyle import stylize_batch
from vidstyle.errors import BatchError, UsageError


@pytest.mark.slow
def test_batch_stylizes_each_valid_input_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    style = make_style(tmp_path / "style.png")
    inputs = tmp_path / "in"
    (inputs / "frames").mkdir(parents=True)
    write_png(inputs / "frames" / "0001.png", procedural_image(32, 48))
    write_png(inputs / "photo.jp2", procedural_image(32, 48, seed=1))
    make_clip(inputs / "phone.MOV", 1)
    first = Image.fromarray(procedural_image(32, 48, seed=2))
    second = Image.fromarray(procedural_image(32, 48, seed=3))
    first.save(inputs / "sticker.png", save_all=True, append_images=[second])
    (inputs / "broken.mp4").write_bytes(b"not a video")
    (inputs / "notes.txt").write_text("not an input")
    (inputs / "earlier output").mkdir()
    first.save(inputs / "earlier output" / "sticker.png")
    first.save(inputs / "earlier output" / "photo.jp2.png")
    with pytest.raises(BatchError, match="1 of 5 failed"):
        stylize_batch(inputs, style, tmp_path / "out", **FAST_KEYWORDS)
    assert "broken.mp4" in caplog.text
    expected = ["frames", "phone.MOV.mp4", "photo.jp2.png", "sticker.apng"]
    assert sorted(path.name for path in (tmp_path / "out").iterdir()) == expected
    (inputs / "broken.mp4").unlink()
    assert stylize_batch(inputs, style, tmp_path / "out", **FAST_KEYWORDS) == []


def test_directory_without_inputs_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="contains no videos, images"):
        stylize_batch(tmp_path, "style.png", tmp_path / "out")


NO_STYLE = fast_keywords(style_weight=0)


@pytest.fixture
def inputs(tmp_path: Path) -> Path:
    """A batch with one directory of two frames."""
    (tmp_path / "in" / "shot_1").mkdir(parents=True)
    for index in range(2):
        write_png(tmp_path / "in" / "shot_1" / f"{index}.png", procedural_image(32, 48))
    return tmp_path / "in"


def test_unfinished_output_is_not_skipped(inputs: Path, tmp_path: Path) -> None:
    batch = inputs, [], tmp_path / "out"
    output = tmp_path / "out" / "shot_1"
    (output / ".vidstyle-killed").mkdir(parents=True)
    assert stylize_batch(*batch, **NO_STYLE) == [output]
    assert stylize_batch(*batch, **NO_STYLE) == []
    (output / "1.png").unlink()
    write_png(inputs / "photo.png", procedural_image(32, 48))
    (tmp_path / "out" / "photo.png").touch()
    with pytest.raises(BatchError, match="2 of 2 failed"):  # replacing files needs `overwrite`
        stylize_batch(*batch, **NO_STYLE)


def test_corrupt_image_does_not_stop_the_batch(inputs: Path, tmp_path: Path) -> None:
    (inputs / "broken.png").write_bytes(b"not an image")
    with pytest.raises(BatchError, match="1 of 2 failed"):
        stylize_batch(inputs, [], tmp_path / "out", **NO_STYLE)


def test_inputs_with_the_same_output_are_rejected(inputs: Path, tmp_path: Path) -> None:
    shutil.copytree(inputs / "shot_1", inputs / "shot.1")
    with pytest.raises(UsageError, match=r"shot\.1 and .*shot_1 would both be written to"):
        stylize_batch(inputs, [], tmp_path / "out", overwrite=True, **NO_STYLE)


def test_subdirectories_are_mirrored(inputs: Path) -> None:
    day = inputs / "trip" / "day.2"
    day.mkdir(parents=True)
    make_clip(day / "b.mp4", 1)
    write_png(day / "tall.png", procedural_image(48, 32))
    write_png(day / "wide.png", procedural_image(32, 48))
    batch = inputs, [], inputs / "out"
    names = ["shot_1", "trip/day.2/b.mp4", "trip/day.2/tall.png", "trip/day.2/wide.png"]
    assert stylize_batch(*batch, **NO_STYLE) == [inputs / "out" / name for name in names]
    assert stylize_batch(*batch, **NO_STYLE) == []


@pytest.mark.parametrize("changed", [None, "clip.mp4", "shot_1/1.png"])
def test_skipped_output_that_is_older_than_its_input_is_named(changed, inputs, tmp_path, caplog):
    make_clip(inputs / "clip.mp4", 1)
    clip, _ = stylize_batch(inputs, [], tmp_path / "out", style_weight=0)
    if changed:
        os.utime(inputs / changed, (clip.stat().st_mtime + 60,) * 2)
    assert stylize_batch(inputs, [], tmp_path / "out", style_weight=0) == []
    warnings = [message for message in caplog.messages if "is older than" in message]
    assert [Path(changed).parts[0] in warning for warning in warnings] == [True] * bool(changed)
