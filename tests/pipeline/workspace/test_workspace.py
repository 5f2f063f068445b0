"""Tests of the workspace, with synthetic frames."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pytest

from tests.pipeline.helpers import make_store
from vidstyle.errors import MediaError, UsageError, WorkspaceError
from vidstyle.pipeline.chunks.records import CHUNK_FRAMES
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.frame_store import FrameStore


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return tmp_path / "out.mp4.vidstyle"


@contextmanager
def open_store(directory: Path) -> Iterator[FrameStore]:
    store = make_store(directory)
    with store.workspace:
        yield store


def random_image(index: int, dtype: type = np.uint8) -> np.ndarray:
    return np.random.default_rng(index).integers(0, np.iinfo(dtype).max, (6, 8, 3), dtype=dtype)


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
def test_frames_and_checkpoints_round_trip(dtype: type, directory: Path) -> None:
    with open_store(directory) as store:
        for index in range(3):
            store.save_frame(index, random_image(index, dtype))
            store.save_checkpoint(index, {"stylized": np.full(3, index, np.float32)}, range(999))
    with open_store(directory) as store:
        next_index, loaded = store.load_checkpoint(range(9))
        assert next_index == 3
        np.testing.assert_array_equal(loaded["stylized"], [2, 2, 2])
        assert store.finished_frames() == {0, 1, 2}
        for index in range(3):
            saved = store.read_frame(index)
            assert saved.dtype == dtype
            np.testing.assert_array_equal(saved, random_image(index, dtype))


def test_each_segment_keeps_its_last_checkpoint_of_each_chunk(directory: Path) -> None:
    with open_store(directory) as store:
        for index, segment_start in (0, 0), (9, 0), (10, 10), (20, 10), (CHUNK_FRAMES, 10):
            store.save_checkpoint(index, {}, range(segment_start, 999))
        assert store.find_checkpoints(range(999)) == [9, 20, CHUNK_FRAMES]


def test_later_format_is_refused_and_kept(directory: Path) -> None:
    with open_store(directory) as store:
        store.save_frame(0, random_image(0))
    (directory / "job.json").write_text('{"format": 4, "version of vidstyle": "9.0"}')
    with pytest.raises(UsageError, match=r"format of vidstyle 9\.0; upgrade"), Workspace(directory):
        pass
    assert store.finished_frames() == {0}


def test_workspace_is_locked_while_in_use(directory: Path) -> None:
    with Workspace(directory):
        other = Workspace(directory)
        with (
            pytest.raises(WorkspaceError, match=f"in use by another vidstyle .*{os.getpid()} on"),
            other,
        ):
            pass


def test_failure_before_first_frame_removes_workspace(directory: Path) -> None:
    with pytest.raises(KeyError), Workspace(directory):
        raise KeyError
    assert not directory.exists()


def test_frames_left_by_interrupted_deletion_are_discarded(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with open_store(directory) as store:
        store.save_frame(0, random_image(0))
        with monkeypatch.context() as patch:
            patch.setattr(f"{Workspace.__module__}.delete_unretained", lambda *_: None)
            store.workspace.remove()
    with open_store(directory) as store:
        assert not store.finished_frames()


@pytest.mark.parametrize("damage", ["empty", "nonsense", "flipped bit"])
def test_damaged_frame_cannot_be_read(damage: str, directory: Path) -> None:
    with open_store(directory) as store:
        store.save_frame(0, np.zeros((300, 300, 3), np.uint8))
        data = bytearray(store.frame_file(0).read_bytes())
        data[1000] ^= 1
        versions = {"empty": b"", "nonsense": b"\x89PNG nonsense", "flipped bit": data}
        store.frame_file(0).write_bytes(versions[damage])
        with pytest.raises(MediaError, match=r"0000000\.png"):
            store.read_frame(0)


def test_damaged_checkpoint_is_named_and_an_earlier_one_is_used(
    directory: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with open_store(directory) as store:
        for index in (5, CHUNK_FRAMES):
            store.save_checkpoint(index, {"stylized": np.ones(1000)}, range(999))
        for index, next_index in (CHUNK_FRAMES, 6), (5, 0):
            path = store.checkpoint_file(index)
            path.write_bytes(path.read_bytes()[:500])
            assert store.load_checkpoint(range(999))[0] == next_index
            assert f"{path} is damaged" in caplog.text


def test_full_disk_error_explains_how_to_resume(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write(path: Path, image: np.ndarray) -> None:
        raise OSError(28, "No space left on device")

    with open_store(directory) as store:
        monkeypatch.setattr("vidstyle.pipeline.workspace.frame_store._write_png", write)
        with pytest.raises(WorkspaceError, match=r"No space left on device.* resume.*--workspace"):
            store.save_frame(0, random_image(0))
