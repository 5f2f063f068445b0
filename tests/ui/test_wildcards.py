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


def run_in_shell(command):
    """Runs a command after expanding its wildcards, and returns the exit code."""
    words = [str(path) for word in command.split() for path in sorted(Path().glob(word)) or [word]]
    return cli.main([*words, "--style-weight", "0", "--quiet"])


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
