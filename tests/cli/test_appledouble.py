"""Tests with AppleDouble files: the `._NAME` that macOS adds beside a file on exFAT or a share."""

import os
import shutil
from pathlib import Path

import pytest

from tests.pipeline.helpers import make_style, make_take, read_stack
from vidstyle import stylize
from vidstyle.config import loading
from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import open_source
from vidstyle.pipeline.workspace.directory import Workspace


def sidecar_of(path):
    return Path(path).with_name(f"._{Path(path).name}")


def add_sidecar(path):
    sidecar_of(path).write_bytes(b"\x00\x05\x16\x07\xff")


@pytest.fixture
def exfat(monkeypatch):
    """Gives each renamed file a sidecar, which then moves and is deleted together with the file."""
    replace, unlink = os.replace, os.unlink

    def replace_both(source, target):
        replace(source, target)
        if not Path(target).name.startswith("._"):
            sidecar_of(source).unlink(missing_ok=True)
            add_sidecar(target)
            with sidecar_of(target).open("ab") as sidecar:  # the attributes can change at any time
                sidecar.write(os.fsencode(target))

    def unlink_both(path, *, dir_fd=None):
        unlink(path, dir_fd=dir_fd)
        if os.access(sidecar_of(path), os.F_OK, dir_fd=dir_fd):
            unlink(sidecar_of(path), dir_fd=dir_fd)

    monkeypatch.setattr(os, "replace", replace_both)
    monkeypatch.setattr(os, "unlink", unlink_both)


@pytest.mark.parametrize("name", ["out.mp4", "out.gif", "frames", ".hidden_%d.png"])
def test_job_finishes_on_exfat(name, exfat, tmp_path, caplog):
    output = stylize(make_take(tmp_path / "in.mkv", 3), [], tmp_path / name, style_weight=0)
    assert len(read_stack(output)) == 3
    assert "damaged" not in caplog.text
    assert not [*tmp_path.glob("*.vidstyle")]


def test_remains_of_a_workspace_are_deleted_on_exfat(exfat, tmp_path):
    frames = tmp_path / "out.vidstyle" / "frames"
    frames.mkdir(parents=True)
    frames.with_name("owner").write_text("12 on laptop")  # the last file that a deletion removes
    for index in range(20):  # some files are then listed before their sidecars
        (frames / f"{index:07}.png").touch()
        add_sidecar(frames / f"{index:07}.png")
    with Workspace(frames.parent):
        assert not frames.exists()


def test_sidecar_is_not_a_preset(tmp_path, monkeypatch):
    add_sidecar(shutil.copy(loading.preset_file("draft"), tmp_path))
    monkeypatch.setattr(loading, "_PRESET_DIRECTORY", tmp_path)
    assert [*loading.presets()] == ["draft"]


def test_sidecar_is_not_a_flow_file(tmp_path):
    files = [tmp_path / "backward_2_1.flo", tmp_path / "forward_1_2.flo"]
    for file in files:
        file.touch()
        add_sidecar(file)
    assert Settings.load(flow=str(tmp_path)).flow_files == files


def test_sidecar_is_neither_a_frame_nor_a_video(tmp_path, caplog):
    add_sidecar(make_style(tmp_path / "1.png"))
    add_sidecar(tmp_path / "moved.mp4")
    assert open_source(tmp_path).info.frames == open_source(tmp_path / "%d.png").info.frames == 1
    assert not caplog.messages
