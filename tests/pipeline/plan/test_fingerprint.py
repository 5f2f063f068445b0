"""Tests of what does and does not change a shot's fingerprint."""

from pathlib import Path

import pytest
from PIL import Image, ImageOps

from tests.pipeline.helpers import (
    fast_settings,
    make_style,
    make_take,
    make_video,
    read_fingerprint,
    write_png,
)
from tests.scenes import procedural_image
from vidstyle.config.recorded import OMITTED_VALUES
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.config.settings import Settings
from vidstyle.pipeline.job.description import Job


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


def test_records_omit_a_fixed_value_of_every_setting() -> None:
    assert OMITTED_VALUES.keys() == FLAG_TABLE.keys()


def test_tuned_default_counts_like_a_value_of_the_user(monkeypatch: pytest.MonkeyPatch) -> None:
    usual = fingerprint()
    monkeypatch.setitem(FLAG_TABLE, "seed", FLAG_TABLE["seed"]._replace(default=1))
    assert fingerprint(seed=0) == usual != fingerprint(seed=1)


MASK, SCHEDULE = {"mask": ["style.png"]}, {"style_schedule": "0: style.png, 0.01: other.png"}
CHANGES = {
    "style_loss": "gram",
    "style_layers": ["relu1_1"],
    "content_layers": ["relu1_1"],
    "style_blend": [1, 2],
    "style_schedule": "0: style.png, 0.02: other.png",
    "keyframes": ["frame_000000.png"],
    "mask": ["other.png"],
    "select": ["3,3"],
    "long_term_frames": [2],
    "flow": "none",
    "optimizer": "adam",
    "render_size": 32,
    "network_width": "full",
    "init": "noise",
    "size": 32,
    "start": "1f",
    "end": "2f",
    "cuts": ["1f"],
    "fps": 5,
    "shots": [{"at": 0, "seed": 1}],
}
"""Keyword → another value, for the settings that are neither a switch nor a number."""


@pytest.mark.parametrize(
    "keyword", [key for key, info in FLAG_TABLE.items() if info.affects == "frames"]
)
def test_every_setting_that_affects_frames_changes_the_fingerprint(keyword, vgg19_file) -> None:
    make_take(Path("in.mkv"), 3)
    make_style(Path("other.png"), seed=4)
    write_png(Path("frame_000000.png"), procedural_image(32, 48))
    base = MASK if keyword.startswith("mask") else {}
    base = SCHEDULE if keyword in ("style_schedule", "style_fade") else base
    styles = [] if base is SCHEDULE else ["style.png", "other.png"]
    value = getattr(fast_settings(), keyword)
    if keyword in CHANGES or keyword == "model":
        value = CHANGES.get(keyword, vgg19_file)
    else:
        value = {bool: not value, int: value + 1, float: value / 2 or 1}[type(value)]
    before, after = (
        read_fingerprint(Job.create("in.mkv", styles, "a.mkv", fast_settings(**keywords)))
        for keywords in (base, base | {keyword: value})
    )
    assert before != after
