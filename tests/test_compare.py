"""Tests of `benchmarks.compare`."""

import shutil
from pathlib import Path

import pytest

from benchmarks import compare
from tests.clips import make_clip
from tests.media.helpers import convert


def run_comparison(directory):
    """Compares the clips in a directory, and returns the page."""
    page = directory / "page.html"
    compare.main(["old", str(directory), "-o", str(page), "--style-weight", "0"])
    return page.read_text("utf-8")


def copy_clip(_, argv, output):
    """Stands in for a process of vidstyle that has a style weight of 0."""
    return convert(Path(argv[0]), output, {"codec": "ffv1"}, overwrite=True).exists()


@pytest.mark.slow
def test_changed_result_is_listed_and_shown(tmp_path, monkeypatch, capsys):
    """The old revision is a copy of the working tree that inverts its frames."""

    def copy_package(_, directory):
        for name in "vidstyle", "configs":
            shutil.copytree(compare.ROOT / name, directory / name)
        engine = directory / "vidstyle" / "engine.py"
        text = engine.read_text("utf-8").replace("(frame, frame.image)", "(frame, ~frame.image)")
        engine.write_text(text, "utf-8")

    monkeypatch.setattr(compare, "extract_revision", copy_package)
    make_clip(tmp_path / "clip.mp4", 3)
    assert run_comparison(tmp_path).count("<img") == 3
    assert capsys.readouterr().out.startswith("clip.mp4: differs by")


def test_identical_result_is_listed_and_not_shown(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(compare, "extract_revision", lambda *_: None)
    monkeypatch.setattr(compare, "stylize", copy_clip)
    make_clip(tmp_path / "clip.mp4", 3)
    assert "<img" not in run_comparison(tmp_path)
    assert capsys.readouterr().out.startswith("clip.mp4: identical")


def test_clip_that_only_the_revision_fails_on_does_not_end_the_comparison(
    tmp_path, monkeypatch, capsys
):
    def write_broken_package(_, directory):
        (directory / "vidstyle.py").write_text("raise SystemExit(1)", "utf-8")

    def stylize(checkout, *arguments, run=compare.stylize):
        return (copy_clip if checkout == compare.ROOT else run)(checkout, *arguments)

    monkeypatch.setattr(compare, "stylize", stylize)
    monkeypatch.setattr(compare, "extract_revision", write_broken_package)
    for name in "ab":
        make_clip(tmp_path / f"{name}.mp4", 3)
    for text in run_comparison(tmp_path), capsys.readouterr().out:
        assert text.count("FAILED with the revision") == 2
        assert "working tree" not in text
