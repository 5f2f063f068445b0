"""Tests that the files of a wildcard are not taken for styles, and that styles still blend."""

from pathlib import Path

import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import make_style
from vidstyle import cli


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for directory in "frames", "photos", "clips":
        Path(directory).mkdir()
    frames = [f"frames/{number}.png" for number in range(8)]
    photos = ["photos/ann.jpg", "photos/bob.jpg"]
    for name in *frames, *photos, "a.jpg", "b.jpg", "style.jpg", "f1.png", "f2.png", "style.png":
        make_style(Path(name))
    for name in "clips/1.mp4", "clips/2.mp4", "frames/clip.mp4":
        make_clip(Path(name), 1)


def run_in_shell(command, flags=("--quiet",)):
    """Runs a command after expanding its wildcards, and returns the exit code."""
    words = [str(path) for word in command.split() for path in sorted(Path().glob(word)) or [word]]
    return cli.main([*words, "--style-weight", "0", *flags])


@pytest.mark.parametrize(
    "command",
    [
        "frames/*.png style.jpg -o out.mp4",
        "frames/[0-2].png style.jpg -o out.mp4",
        "[ab].jpg style.jpg -o out/",
        "frames/[0-5].png style.jpg -o out.png",
        "photos/*.jpg style.jpg -o out/",
        "photos/*.jpg a.jpg b.jpg -o out.gif",
        "*.jpg style.jpg -o out/",
        "f*.png style.png -o out.mp4",
        "clips/*.mp4 style.jpg -o out/",
        "photos/*.tif style.jpg -o out/",
    ],
)
def test_wildcard_is_refused_with_advice(command, capsys):
    assert run_in_shell(command) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "directory" in line
    assert "--batch" in line
    assert not [*Path().glob("out*")]


@pytest.mark.parametrize(
    "command",
    [
        "a.jpg b.jpg style.jpg -o out.png",
        "a.jpg b.jpg style.jpg -o out.webp",
        "photos/ann.jpg a.jpg b.jpg -o out/",
        "photos/ann.jpg photos/bob.jpg style.jpg -o out.png",
        "photos/ann.jpg photos/bob.jpg style.jpg -o out/ --style-blend 1 1",
        "frames/[0-4].png style.jpg -o out.png",
        "a.jpg frames/*.png -o out/",
        "frames/clip.mp4 frames/*.png -o out.mp4",
    ],
)
def test_styles_are_still_blended(command):
    assert run_in_shell(command) == 0


@pytest.mark.parametrize(
    ("command", "named_input"),
    [
        ("*/[0a]*.*g style.jpg -o out/", "frames/0.png"),
        ("photos/*.jpg style.jpg --preview", "photos/ann.jpg"),
        ("clips/1.mp4 a.jpg b.jpg -o out.mp4", "clips/1.mp4"),
        ("photos a.jpg b.jpg -o out/ --batch", "photos"),
        ("a.jpg b.jpg style.jpg -o out.png --style-blend 1 1", None),
        ("a.jpg b.jpg style.jpg -o out.png --mask f1.png", None),
        ("a.jpg photos --preview", None),
    ],
)
def test_blend_without_weights_names_the_input_once(command, named_input, caplog):
    assert run_in_shell(command, flags=()) == 0
    lines = [message.partition(",")[0] for message in caplog.messages if "blended" in message]
    assert lines == ([f"the input is {Path(named_input)}"] if named_input else [])


@pytest.mark.parametrize("styles", ["style.jpg", "a.jpg b.jpg"])
def test_swapped_arguments_get_no_advice_about_a_batch(styles, capsys):
    assert run_in_shell(f"{styles} clips/1.mp4 -o out.mp4", flags=()) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert line.endswith("pass the input first, then the styles")
