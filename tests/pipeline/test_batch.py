"""Tests of batch processing."""

from __future__ import annotations

from pathlib import Path

import pytest
from PIL import Image

from tests.clips import make_clip
from tests.pipeline.helpers import fast_settings, make_style, write_png
from tests.scenes import procedural_image
from vidstyle.errors import BatchError, UsageError
from vidstyle.pipeline.batch import stylize_batch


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
        stylize_batch(inputs, style, tmp_path / "out", fast_settings())
    assert "broken.mp4" in caplog.text
    expected = ["frames", "phone.MOV.mp4", "photo.jp2.png", "sticker.apng"]
    assert sorted(path.name for path in (tmp_path / "out").iterdir()) == expected
    (inputs / "broken.mp4").unlink()
    assert stylize_batch(inputs, style, tmp_path / "out", fast_settings()) == []


def test_directory_without_inputs_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="contains no videos, images"):
        stylize_batch(tmp_path, "style.png", tmp_path / "out")
