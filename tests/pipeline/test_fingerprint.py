"""Tests of what does and does not change a job's fingerprint."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from PIL import Image, ImageOps

import vidstyle
from tests.pipeline.helpers import fast_settings, make_style, read_fingerprint
from vidstyle.pipeline.job import Job


@pytest.fixture(autouse=True)
def style(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    make_style(Path("style.png"))


def fingerprint(**keywords: object) -> dict[str, str]:
    return read_fingerprint(
        Job.create("style.png", "style.png", "a.png", fast_settings(**keywords))
    )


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
    keywords = {"init": "init.png", "flow": "flow"}
    before = fingerprint(**keywords)
    Path("flow/backward_2_1.flo").write_bytes(b"other flow")
    make_style(Path("init.png"), seed=4)
    changed = {name for name, _ in fingerprint(**keywords).items() - before.items()}
    assert changed == {"--init", "--flow"}


def test_only_the_version_identifies_the_code() -> None:
    assert fingerprint()["version of vidstyle"] == vidstyle.__version__


def test_renaming_every_input_keeps_the_fingerprint() -> None:
    def named(name: str, time: str = "1f") -> dict[str, str]:
        Path(name).mkdir()
        Path(name, "backward_2_1.flo").write_bytes(b"flow")
        image = shutil.copy("style.png", f"{name}/{name}.png")
        painting = f"{name}.png"  # a job refuses a painting that equals its frame
        ImageOps.invert(Image.open(image)).save(painting)
        settings = fast_settings(
            style_schedule=f"0s: {image}, {time}: {image}",
            keyframes=[painting],
            mask=[image],
            init=image,
            flow=name,
        )
        return read_fingerprint(Job.create(name, [], "a.png", settings))

    assert named("old") == named("new") != named("later", "2f")
