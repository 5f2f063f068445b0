"""Tests of the workspace, with synthetic frames."""

from __future__ import annotations

import shutil
from dataclasses import replace
from fractions import Fraction
from pathlib import Path

import numpy as np
import pytest

from vidstyle.config.settings import RunSettings
from vidstyle.errors import UsageError, WorkspaceError
from vidstyle.media.images import write_image
from vidstyle.media.source import open_source
from vidstyle.pipeline.workspace import Workspace, read_stylized_frame
from vidstyle.types import MediaInfo

FINGERPRINT = {"input": "a", "setting": "b"}


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return tmp_path / "out.mp4.vidstyle"


def random_image(index: int, dtype: type = np.uint8) -> np.ndarray:
    return np.random.default_rng(index).integers(0, np.iinfo(dtype).max, (6, 8, 3), dtype=dtype)


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
def test_frames_and_checkpoints_round_trip(dtype: type, directory: Path) -> None:
    with Workspace(directory, FINGERPRINT) as workspace:
        shot = workspace.shot(0)
        for index in range(3):
            checkpoint = {"stylized": np.full(3, index, np.float32)}
            shot.save_frame(index, random_image(index, dtype))
            shot.save_checkpoint(index, checkpoint)
    with Workspace(directory, FINGERPRINT) as workspace:
        last, loaded = workspace.shot(0).load_checkpoint()
        assert last == 2
        assert loaded is not None
        np.testing.assert_array_equal(loaded["stylized"], [2, 2, 2])
        assert set(workspace.files()) == {0, 1, 2}
        for index, file in workspace.files().items():
            saved = read_stylized_frame(file)
            assert saved.dtype == dtype
            np.testing.assert_array_equal(saved, random_image(index, dtype))


def test_frames_with_different_fingerprint_are_rejected_and_kept(directory: Path) -> None:
    with Workspace(directory, FINGERPRINT) as workspace:
        shot = workspace.shot(0)
        shot.save_frame(0, random_image(0))
    other = Workspace(directory, {**FINGERPRINT, "setting": "c"})
    with pytest.raises(UsageError, match="stylized with a different setting"), other:
        pass
    assert set(other.files()) == {0}


def test_earlier_end_reuses_frames_and_keeps_later_ones(directory: Path) -> None:
    with Workspace(directory, FINGERPRINT, frames=9) as workspace:
        shot = workspace.shot(0)
        for index in range(4):
            shot.save_frame(index, random_image(index))
    with Workspace(directory, FINGERPRINT, frames=3) as workspace:
        assert workspace.is_complete
        workspace.remove()
    with Workspace(directory, FINGERPRINT, frames=6) as workspace:
        assert not workspace.is_complete
        assert set(workspace.files()) == {0, 1, 2, 3}
    with (
        pytest.raises(UsageError, match=r"a different --end"),
        Workspace(directory, FINGERPRINT, frames=9),
    ):
        pass


def test_workspace_is_locked_while_in_use(directory: Path) -> None:
    with Workspace(directory, FINGERPRINT):
        other = Workspace(directory, FINGERPRINT)
        with pytest.raises(WorkspaceError, match="in use by another vidstyle"), other:
            pass


def test_failure_before_first_frame_removes_workspace(directory: Path) -> None:
    with pytest.raises(KeyError), Workspace(directory, FINGERPRINT):
        raise KeyError
    assert not directory.exists()


def test_frames_left_by_interrupted_deletion_are_discarded(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Workspace(directory, FINGERPRINT, frames=1) as workspace:
        shot = workspace.shot(0)
        shot.save_frame(0, random_image(0))
        shot.mark_complete()
        with monkeypatch.context() as patch:
            patch.setattr(shutil, "rmtree", lambda path, **_: None)
            workspace.remove()
    with Workspace(directory, FINGERPRINT, frames=1) as workspace:
        assert not workspace.files()
        assert not workspace.is_complete


@pytest.mark.parametrize("corrupt_data", [b"", b"\x89PNG nonsense"])
def test_corrupt_frame_deletes_only_its_shot(corrupt_data: bytes, directory: Path) -> None:
    with Workspace(directory, FINGERPRINT, frames=2) as workspace:
        for number in range(2):
            shot = workspace.shot(number)
            shot.save_frame(number, random_image(number))
            shot.mark_complete()
        file = workspace.files()[1]
        file.write_bytes(corrupt_data)
        with pytest.raises(
            WorkspaceError, match=r"0000001\.png: corrupt frame; run the same command again"
        ):
            read_stylized_frame(file)
        assert workspace.shot(0).is_complete
        assert not workspace.shot(1).is_complete
        assert not workspace.is_complete


def test_corrupt_checkpoint_restarts_shot(directory: Path) -> None:
    with Workspace(directory, FINGERPRINT) as workspace:
        shot = workspace.shot(0)
        shot.save_checkpoint(0, {"stylized": np.ones(1000)})
        path = shot.directory / "state-0.npz"
        path.write_bytes(path.read_bytes()[:500])
        assert shot.load_checkpoint() == (-1, None)


def test_full_disk_error_explains_how_to_resume(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write(path: Path, image: np.ndarray) -> None:
        raise OSError(28, "No space left on device")

    with Workspace(directory, FINGERPRINT) as workspace:
        shot = workspace.shot(0)
        monkeypatch.setattr("vidstyle.pipeline.workspace._write_png", write)
        with pytest.raises(WorkspaceError, match=r"No space left on device.* resume.*--workspace"):
            shot.save_frame(0, random_image(0))


def test_insufficient_disk_space_logs_warning(
    directory: Path, caplog: pytest.LogCaptureFixture
) -> None:
    info = MediaInfo(Path("in.mp4"), "video", 4000, 2000, Fraction(25), 10**6, Fraction(1))
    with Workspace(directory, FINGERPRINT) as workspace:
        workspace.check_disk_space(info)
    assert "needs about 24000.0 GB of temporary disk space" in caplog.text


def test_16_bit_frames_need_twice_the_disk_space(directory, tmp_path, caplog) -> None:
    write_image(tmp_path / "deep.png", np.full((20, 50, 3), 1000, np.uint16))
    info = open_source(tmp_path / "deep.png", RunSettings()).info
    with Workspace(directory, FINGERPRINT) as workspace:
        workspace.check_disk_space(replace(info, frames=10**10))
    assert "needs about 60000.0 GB" in caplog.text
