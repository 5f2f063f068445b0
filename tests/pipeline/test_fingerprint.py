"""Tests of what does and does not change a job's fingerprint."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

import vidstyle
from tests.pipeline.helpers import fast_settings, make_style
from vidstyle.pipeline import job


@pytest.fixture(autouse=True)
def style(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    make_style(Path("style.png"))


def fingerprint(**sections: dict[str, str]) -> dict[str, str]:
    return job.Job.create("style.png", "style.png", "a.png", fast_settings(**sections)).fingerprint


@pytest.mark.parametrize("name", ["content", "farneback"])
def test_directory_named_like_a_choice_is_ignored(name: str) -> None:
    before = fingerprint()
    Path(name).mkdir()
    make_style(Path(name, "photo.png"))
    Path(name, "backward_2_1.flo").write_bytes(b"flow")
    assert fingerprint() == before


def test_init_image_and_flow_files_are_hashed() -> None:
    Path("flow").mkdir()
    Path("flow/backward_2_1.flo").write_bytes(b"flow")
    make_style(Path("init.png"))
    sections = {"optimize": {"init": "init.png"}, "flow": {"estimator": "flow"}}
    before = fingerprint(**sections)
    Path("flow/backward_2_1.flo").write_bytes(b"other flow")
    make_style(Path("init.png"), seed=4)
    changed = {name for name, _ in fingerprint(**sections).items() - before.items()}
    assert changed == {"optimize.init", "flow.estimator"}


@pytest.mark.parametrize(
    ("file", "old", "new", "is_changed"),
    [
        ("nst/losses.py", b"import", b"import ", True),
        ("media/decode.py", b"import", b"import ", True),
        ("nst/face.jpg", b"\xff\xd9", b"", True),
        ("cli.py", b"import", b"import ", False),
        ("nst/losses.py", b"\n", b"\r\n", False),  # a checkout on Windows
    ],
)
def test_fingerprint_changes_with_the_algorithm(
    file: str, old: bytes, new: bytes, is_changed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = fingerprint()
    package = Path("copy").absolute()
    shutil.copytree(vidstyle.__path__[0], package, ignore=shutil.ignore_patterns("__pycache__"))
    data = (package / file).read_bytes()
    if file.endswith(".py"):
        data = data.replace(b"\r\n", b"\n")
    (package / file).write_bytes(data.replace(old, new))
    monkeypatch.setattr(job, "_PACKAGE_DIRECTORY", package)
    assert (fingerprint() != before) == is_changed
