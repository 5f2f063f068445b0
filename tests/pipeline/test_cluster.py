"""Tests of parallel stylization with Ray."""

from __future__ import annotations

import logging
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clips import read_frames
from tests.pipeline.helpers import (
    Recorder,
    fast_settings,
    make_style,
    make_take,
    make_video,
    read_files,
    write_png,
)
from tests.scenes import procedural_image
from vidstyle.errors import BatchError
from vidstyle.pipeline.batch import stylize_batch
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.run import stylize
from vidstyle.progress import Progress


class WorkerKiller(Progress):
    """Kills a worker after the first frame."""

    def __init__(self) -> None:
        self.has_killed = False

    def frame(self, index: int, file: Path) -> None:
        for worker in worker_pids()[: not self.has_killed]:
            os.kill(worker, signal.SIGKILL)
        self.has_killed = True


def worker_pids() -> list[int]:
    """Returns the process IDs of the busy workers started by this test. Linux only."""
    pids = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        name, _, rest = path.read_text().partition("(")[2].rpartition(")")
        if name.startswith("ray::_stylize") and _is_child_process(int(rest.split()[1])):
            pids.append(int(path.parent.name))
    return pids


def _is_child_process(pid: int) -> bool:
    status = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2]
    return int(status.split()[1]) == os.getpid()


@pytest.fixture(scope="module")
def cluster() -> Iterator[None]:
    ray = pytest.importorskip("ray")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RAY_worker_niceness", "0")  # niced workers starve on a busy machine
        with ray.init(
            num_cpus=2, include_dashboard=False, log_to_driver=False, logging_level=logging.ERROR
        ):
            yield


@pytest.mark.usefixtures("cluster")
def test_workers_share_one_long_take(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    take, style = make_take(tmp_path / "take.mkv", 48), make_style(tmp_path / "style.png")
    job = take, style, tmp_path / "out", fast_settings(temporal={"keyframe_interval": 8})
    progress = Recorder()
    stylize(*job, progress=progress, workers=2, keep_workspace=True)
    assert Job.create(*job).workspace().shot(0).load_split() == [24]
    assert sorted(progress.frames) == list(range(48))
    assert progress.steps == []  # nothing was left to this process
    assert "a worker failed" not in caplog.text


@pytest.mark.usefixtures("cluster")
def test_parallel_batch_survives_killed_worker_and_corrupt_input(tmp_path: Path) -> None:
    """The frames are identical to those of a sequential run, since no shot is split."""
    style = make_style(tmp_path / "style.png")
    inputs = tmp_path / "in"
    (inputs / "frames").mkdir(parents=True)
    for index, image in enumerate(read_frames(make_video(tmp_path / "video.mkv"))):
        write_png(inputs / "frames" / f"{index}.png", image)
    write_png(inputs / "photo.png", procedural_image(32, 48, seed=1))
    (inputs / "broken.mp4").write_bytes(b"not a video")

    with pytest.raises(BatchError, match="1 of 3 failed"):
        stylize_batch(
            inputs, style, tmp_path / "out", fast_settings(), progress=WorkerKiller(), workers=2
        )
    stylize(inputs / "frames", style, tmp_path / "sequential", fast_settings())
    assert sorted(path.name for path in (tmp_path / "out").iterdir()) == ["frames", "photo.png"]
    assert read_files(tmp_path / "out" / "frames") == read_files(tmp_path / "sequential")
