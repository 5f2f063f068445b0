"""Tests the warning about flags and keywords that cannot act."""

import re
from pathlib import Path

import numpy as np
import pytest

from tests.clips import make_clip, moving
from tests.pipeline.helpers import FAST_KEYWORDS, SKIPPED_STAGES, read_stack, write_png
from vidstyle import Stylizer, cli, stylize

VIDEO_FLAGS = (
    "--start 0 --end 1 --fps 12 --loop --crf 0 --codec libx264 --pix-fmt yuv444p --flow none "
    "--temporal-weight 0 --keyframe-interval 24"
)
MASK_FLAGS = "--mask-invert --mask-feather 2"


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for directory in map(Path, [".", "photos", "mixed"]):
        directory.mkdir(exist_ok=True)
        for name in "a.png", "b.png":
            write_png(directory / name, moving(0))
    make_clip(Path("mixed/clip.mp4"), 2)
    Path("a.toml").write_text("loop = true\nmask_invert = true")


def find_flags(text):
    return sorted(re.findall("--[a-z-]+", text))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "ignored"),
    [
        (f"a.png -o out.png {VIDEO_FLAGS} {MASK_FLAGS}", f"{VIDEO_FLAGS} {MASK_FLAGS}"),
        ("a.png -o out.png --motifs --preset gatys", "--motifs"),
        ("a.png -o out.png --motifs --preset draft", ""),
        ("a.png -o out.png --preset gatys --preset motifs", "--motifs"),
        ("a.png -o out.png --cuts 5f", "--cuts"),
        ("a.png -o out.png --preserve-skin 0 --no-color-transfer", "--preserve-skin"),
        ("a.png -o out.png --preset film --no-color-transfer", ""),
        ("photos -o out.mp4 --preserve-skin 0 --style-fade 2", "--style-fade"),
        ("photos -o out.mp4 --style-schedule 0s:a.png --style-fade 2", ""),
        ("a.png -o out.mp4 --fps 1 --crf 20 --loop", "--loop"),
        ("a.png -o out.png --preset draft --config a.toml", ""),
        ("a.png --preview --start 1 --mask-invert", "--start --mask-invert"),
        (f"a.png b.png -o out.png --mask b.png {MASK_FLAGS}", ""),
        ("a.png b.png a.png -o out.png --mask b.png --mask-blend poisson", "--mask-blend"),
        ("a.png b.png a.png -o out.png --mask b.png --mask-blend alpha", ""),
        ("a.png b.png -o out.png --mask b.png --mask-blend poisson", ""),
        (f"mixed/clip.mp4 -o out.mp4 {VIDEO_FLAGS} {MASK_FLAGS}", MASK_FLAGS),
        (f"photos -o out.gif {VIDEO_FLAGS}", "--crf --codec --pix-fmt"),
        (f"photos --batch -o out {VIDEO_FLAGS}", VIDEO_FLAGS),
        (f"mixed --batch -o out {VIDEO_FLAGS}", ""),
    ],
)
def test_one_warning_names_all_ignored_flags(command, ignored, caplog):
    assert cli.main([*command.split(), "--style-weight", "0"]) == 0
    without_advice = [re.sub(": [^;]+", "", message) for message in caplog.messages]
    warnings = [find_flags(message) for message in without_advice if "ignoring" in message]
    assert warnings == [find_flags(ignored)] * bool(ignored)


@pytest.mark.parametrize(
    ("flags", "advice"),
    [
        ("--long-term-frames 2", "use --preset ruder"),
        ("--long-term-frames 2 --preset ruder --temporal-weight 0", "use --temporal-weight 1"),
        ("--long-term-frames 2 --temporal-weight 0", "use --preset ruder and --temporal-weight 1"),
        ("--motifs --no-coarse-to-fine", "use --coarse-to-fine"),
        ("--preserve-skin 0 --no-color-transfer", "use --color-transfer"),
    ],
)
def test_following_the_advice_ends_the_warning(flags, advice, caplog):
    command = f"photos -o out.mp4 -y --style-weight 0 {flags}".split()
    assert cli.main(command) == 0
    assert f"ignoring {flags.split()[0]}: remove it, or {advice}" in caplog.messages
    caplog.clear()
    assert cli.main([*command, *re.findall(r"--\S+|\d|ruder", advice)]) == 0
    assert "ignoring" not in caplog.text


def test_stylizer_warns_that_poisson_cannot_blend_two_styles(caplog):
    stylizer = Stylizer([moving(0), moving(1)], mask_blend="poisson", **FAST_KEYWORDS)
    stylizer(moving(2), mask=moving(0)[..., 0] > 128)
    assert "ignoring --mask-blend: remove it, or use one mask per style" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(("painted", "masked", "warns"), [(2, 1, 0), (2, 2, 0), (3, 2, 1)])
def test_both_interfaces_warn_alike_about_poisson_with_paintings(painted, masked, warns, caplog):
    Path("paintings").mkdir()
    frames = [moving(t) for t in range(3)]
    paintings = {t: 255 - frames[t] for t in range(painted)}
    for t, image in paintings.items():
        write_png(Path(f"paintings/frame_{t:06}.png"), image)
    mask = write_png(Path("mask.png"), 255 * np.uint8(frames[0][..., 0] > 128))
    keywords = FAST_KEYWORDS | SKIPPED_STAGES | {"mask": [mask] * masked, "mask_blend": "poisson"}
    stylize(make_clip(Path("in.mp4"), frames), [], "out.mp4", keyframes="paintings", **keywords)
    on_files = caplog.messages
    caplog.clear()
    list(Stylizer([], **keywords).video(frames, keyframes=paintings))
    assert on_files == caplog.messages
    assert ["--mask-blend" in message for message in on_files] == [True] * warns


def test_flags_with_the_same_advice_share_a_sentence(caplog):
    stylize("a.png", [], "out.png", style_weight=0, start=1, end=2)
    assert caplog.messages == ["ignoring --start, --end: remove them, or use a video as the input"]


def test_keywords_that_ask_for_nothing_get_no_warning(caplog):
    stylize("a.png", [], "out.png", style_weight=0, end=None, loop=False, mask_feather=0)
    assert not caplog.messages


def test_stylizer_warns_once(caplog):
    keywords = {"style_weight": 0, "flow": "none", "mask_invert": True}
    list(Stylizer("b.png", **keywords).video([moving(0)], mask=np.ones((48, 64))))
    assert not caplog.messages
    stylizer = Stylizer("b.png", **keywords)
    stylizer("a.png")
    stylizer("a.png")
    assert caplog.messages == [
        "ignoring --mask-invert: remove it, or use --mask or --select; "
        "ignoring --flow: remove it, or use a video as the input"
    ]


@pytest.mark.slow
def test_flow_files_do_not_make_a_photo_lose_its_letterbox():
    write_png(Path("bars.png"), np.pad(moving(0), ((8, 8), (0, 0), (0, 0))))
    Path("photos/backward_2_1.flo").touch()
    (result,) = read_stack(stylize("bars.png", "a.png", "out.png", flow="photos", **FAST_KEYWORDS))
    assert not result[:8].any()
