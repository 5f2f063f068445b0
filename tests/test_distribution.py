"""Tests the source distribution, from which a package index builds the wheel."""

import re
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
FREE_IMAGES = {"face.jpg", "linocut.jpg", "pencil.jpg", "stained-glass.jpg", "starry-night.jpg"}
"""The media that sample_media/CREDITS.md lists as CC0 or in the public domain."""


@pytest.mark.slow
def test_source_distribution_builds_the_wheel_and_has_only_free_media(tmp_path):
    pytest.importorskip("hatchling")

    def build(target, directory):
        command = [
            sys.executable,
            "-m",
            "hatchling",
            "build",
            "-t",
            target,
            "-d",
            tmp_path / target,
        ]
        subprocess.run(command, cwd=directory, check=True)
        return next((tmp_path / target).iterdir())

    with tarfile.open(build("sdist", ROOT)) as archive:
        archive.extractall(tmp_path, filter="data")
    (source,) = tmp_path.glob("vidstyle-*")
    media = {path.name for path in source.rglob("*") if path.suffix in (".jpg", ".png", ".mp4")}
    assert media == FREE_IMAGES
    assert not re.search(r"\]\((?!https://)", (source / "PKG-INFO").read_text("utf-8"))
    with zipfile.ZipFile(build("wheel", source)) as wheel:
        assert {"vidstyle/configs/draft.toml", "vidstyle/styles/linocut.jpg"} < {*wheel.namelist()}
        assert "vidstyle/subjects/people.safetensors" in wheel.namelist()
