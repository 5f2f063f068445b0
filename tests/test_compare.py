"""Tests of `benchmarks.compare`."""

import shutil

import pytest

from benchmarks import compare
from tests.clips import make_clip


@pytest.mark.slow
@pytest.mark.parametrize("is_changed", [False, True])
def test_changed_result_is_listed_and_shown(is_changed, tmp_path, monkeypatch, capsys):
    """The old revision is a copy of the working tree, which may invert its frames."""

    def copy_package(_, directory):
        for name in "vidstyle", "configs":
            shutil.copytree(compare.ROOT / name, directory / name)
        if is_changed:
            engine = directory / "vidstyle" / "engine.py"
            text = engine.read_text("utf-8").replace(
                "(frame, frame.image)", "(frame, ~frame.image)"
            )
            engine.write_text(text, "utf-8")

    monkeypatch.setattr(compare, "extract_revision", copy_package)
    make_clip(tmp_path / "clip.mp4", 3)
    compare.main(["old", str(tmp_path), "-o", str(tmp_path / "page.html"), "--style-weight", "0"])
    summary = "clip.mp4: differs by" if is_changed else "clip.mp4: identical"
    assert capsys.readouterr().out.startswith(summary)
    assert (tmp_path / "page.html").read_text("utf-8").count("<img") == 3 * is_changed


@pytest.mark.slow
def test_clip_that_only_the_revision_fails_on_does_not_end_the_comparison(
    tmp_path, monkeypatch, capsys
):
    def write_broken_package(_, directory):
        (directory / "vidstyle.py").write_text("raise SystemExit(1)", "utf-8")

    monkeypatch.setattr(compare, "extract_revision", write_broken_package)
    for name in "ab":
        make_clip(tmp_path / f"{name}.mp4", 3)
    compare.main(["old", str(tmp_path), "-o", str(tmp_path / "page.html"), "--style-weight", "0"])
    for text in capsys.readouterr().out, (tmp_path / "page.html").read_text("utf-8"):
        assert text.count("FAILED with the revision") == 2
        assert "working tree" not in text
