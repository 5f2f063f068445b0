"""Tests of what does and does not change a shot's fingerprint."""

from pathlib import Path

import pytest
from PIL import Image, ImageOps

from tests.pipeline.helpers import fast_settings, make_style, make_video, read_fingerprint
from vidstyle.config.settings import Settings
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
    def describe() -> dict[str, str]:
        settings = fast_settings(init="init.png", flow="flow", cuts=["none"])
        return read_fingerprint(Job.create("in.mkv", "style.png", "a.mkv", settings))

    make_video(Path("in.mkv"))
    Path("flow").mkdir()
    Path("flow/backward_2_1.flo").write_bytes(b"flow")
    make_style(Path("init.png"))
    before = describe()
    Path("flow/backward_2_1.flo").write_bytes(b"other flow")
    make_style(Path("init.png"), seed=4)
    assert {name for name, _ in describe().items() - before.items()} == {"--init", "--flow"}


def test_fingerprint_has_no_version_and_no_default() -> None:
    job = Job.create("style.png", "style.png", "a.png", Settings())
    names = {"frames", "style", "render size", "bit depth", "--model", "detector of people"}
    assert read_fingerprint(job).keys() == names


def test_renaming_every_input_keeps_the_fingerprint() -> None:
    def named(name: str, seed: int = 3) -> dict[str, str]:
        Path(name).mkdir()
        Path(name, "backward_2_1.flo").write_bytes(b"flow")
        image = str(make_style(Path(name, f"{name}.png"), seed))
        painting = f"{name}.png"  # a job refuses a painting that equals its frame
        ImageOps.invert(Image.open(image)).save(painting)
        settings = fast_settings(
            style_schedule=f"0s: {image}, 1f: {image}",
            keyframes=[painting],
            mask=[image],
            init=image,
            flow=name,
        )
        return read_fingerprint(Job.create(name, [], "a.png", settings))

    assert named("old") == named("new") != named("other", 4)
