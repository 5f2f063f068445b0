"""Tests of workers that are processes of this machine."""

import os
import signal
import subprocess
import sys
import time
from contextlib import closing

import psutil
import pytest
import torch

from tests.pipeline.helpers import (
    Interrupted,
    Recorder,
    cheap_keywords,
    fast_flags,
    make_style,
    make_take,
)
from tests.pipeline.workers.worker_cases import *  # noqa: F403
from vidstyle import runtime, stylize
from vidstyle.pipeline import scheduler
from vidstyle.pipeline.workers import local as local_workers
from vidstyle.pipeline.workers.local import LocalWorkers
from vidstyle.pipeline.workspace.frame_store import FrameStore


@pytest.fixture(autouse=True)
def large_machine(monkeypatch):
    monkeypatch.setattr(local_workers, "count_machine_cores", lambda: 4)
    monkeypatch.setattr(local_workers, "measure_free_memory", lambda: 9e9)


@pytest.fixture
def kill_worker():
    return lambda: [process.kill() for process in psutil.Process().children()]


@pytest.mark.parametrize(
    ("wanted", "worker_bytes", "count", "reason"),
    [
        (4, 2e9, 4, None),
        (64, 1e9, 4, "using 4 instead of 64, since this machine offers 4 cores"),
        (4, 4e9, 2, "using 2 instead of 4, since each needs about 4.0 GB, and 9.0 GB are free"),
        (2, 20e9, 1, "using 1 instead of 2"),
    ],
)
def test_workers_are_lowered_with_one_line(wanted, worker_bytes, count, reason, caplog):
    with closing(LocalWorkers(wanted, "cpu", worker_bytes)) as workers:
        assert workers.count == count
    assert [reason in message for message in caplog.messages] == [True] * bool(reason)


@pytest.mark.parametrize(
    ("device", "free", "count", "reason"),
    [
        ("auto", [9e9], 4, None),
        ("auto", [5e9], 2, "since each needs about 2.0 GB on its GPU, and 5.0 GB are free"),
        ("auto", [9e9, 3e9], 3, "using 3 instead of 4"),
        ("cuda:0", [3e9, 9e9], 1, "using 1 instead of 4"),
        ("auto", [None], 1, "0.0 GB are free"),
    ],
)
def test_workers_fit_into_the_gpus(device, free, count, reason, monkeypatch, caplog):
    def measure(index):
        if free[index] is None:
            raise RuntimeError("CUDA error: out of memory")
        return free[index], 24e9

    monkeypatch.setattr(local_workers, "resolve_device", lambda _: torch.device("cuda:0"))
    monkeypatch.setattr("torch.cuda.device_count", lambda: len(free))
    monkeypatch.setattr("torch.cuda.mem_get_info", measure)
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    with closing(LocalWorkers(4, device, 2e9)) as workers:
        assert workers.count == count
    assert [reason in message for message in caplog.messages] == [True] * bool(reason)


@pytest.mark.slow
def test_revision_splits_its_shot_among_all_workers_but_resuming_does_not(tmp_path, monkeypatch):
    job = (
        make_take(tmp_path / "take.mkv", 144),
        make_style(tmp_path / "style.png"),
        tmp_path / "out",
    )
    options = cheap_keywords(keyframe_interval=4, cuts=["none", "96f"], workers=2, overwrite=True)

    def run(**keywords):
        """Runs a job whose workers do nothing, and returns the first frames of their segments."""
        tasks = []
        monkeypatch.setattr(scheduler._Submission, "_submit", lambda _, work: tasks.append(work))
        with pytest.raises(Interrupted):
            stylize(*job, **options | keywords, progress=Recorder(1), keep_workspace=True)
        return sorted(task.frames.start for task in tasks if not isinstance(task, range))

    assert run() == [0, 96]
    store = FrameStore(tmp_path / "out.vidstyle")
    for index in range(96):
        store.save_frame(index, store.read_frame(0))
    assert run() == [96]
    assert run(shots=[{"at": "99f", "seed": 1}]) == [96, 120]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("device", "message"),
    [("cuda:7", "a worker uses the CPU, since it lacks cuda:7"), ("auto", "using the CPU, since")],
)
def test_fallback_of_workers_to_the_cpu_is_reported_once(
    device, message, tmp_path, monkeypatch, caplog
):
    """Only the workers' processes see the failing card."""
    (tmp_path / "sitecustomize.py").write_text(
        "import os, vidstyle.device\n"
        "del os.environ['VIDSTYLE_DEVICE']\n"
        f"vidstyle.device.available_devices = lambda: ['{'cuda:7' if device == 'auto' else 'cpu'}']"
    )
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(local_workers, "resolve_device", lambda _: torch.device("cpu"))
    job = make_take(tmp_path / "take.mkv", 3), make_style(tmp_path / "style.png"), tmp_path / "out"
    stylize(*job, **cheap_keywords(cuts=["1f", "2f"], device=device), workers=2)
    assert [message in text for text in caplog.messages] == [True]


def test_limits_of_a_container_count(tmp_path, monkeypatch):
    monkeypatch.setattr(runtime, "_CGROUP_DIRECTORY", tmp_path)
    (tmp_path / "cpu.max").write_text("50000 100000\n")
    (tmp_path / "memory.max").write_text("1000\n")
    assert runtime.count_machine_cores() == 1
    assert runtime.measure_free_memory() < 1000
    (tmp_path / "memory.max").write_text("max\n")
    assert runtime.measure_free_memory() > 1000


def test_task_is_repeated_after_the_death_of_its_worker(tmp_path):
    script = f"import os; os.path.exists({str(tmp_path / 'x')!r}) or "
    script += f"(os.mkdir({str(tmp_path / 'x')!r}), os._exit(1))"
    with closing(LocalWorkers(1, "cpu", 1)) as workers:
        assert workers.submit(exec, script).result() is None
        with pytest.raises(RuntimeError, match="killed 4 times"):
            workers.submit(os._exit, 1).result()
        with pytest.raises(RuntimeError, match="division by zero"):
            workers.submit(eval, "print('noise') or 1 / 0").result()
    assert (tmp_path / "x").exists()


def test_stopping_a_task_spares_the_others():
    earlier = set(psutil.Process().children())
    with closing(LocalWorkers(2, "cpu", 1)) as workers:
        endless = [workers.submit(time.sleep, 600) for _ in range(3)]
        other = workers.submit(abs, -1)
        workers.stop(endless)
        assert all(task.done() for task in endless)
        assert other.result() == 1
    assert set(psutil.Process().children()) <= earlier


def test_each_worker_gets_another_gpu(monkeypatch):
    monkeypatch.setattr(local_workers, "resolve_device", lambda _: torch.device("cuda:0"))
    monkeypatch.setattr("torch.cuda.mem_get_info", lambda _: (9e9, 24e9))
    monkeypatch.setattr("torch.cuda.device_count", lambda: 2)
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "3,5")
    read = "__import__('time').sleep(0.3) or __import__('os').getenv('CUDA_VISIBLE_DEVICES')"
    for device, expected in ("auto", {"3", "5"}), ("cuda:0", {"3,5"}):
        with closing(LocalWorkers(2, device, 1)) as workers:
            tasks = [workers.submit(eval, read) for _ in range(2)]
            assert {task.result() for task in tasks} == expected


def test_worker_imports_nothing_from_the_working_directory(tmp_path, monkeypatch):
    (tmp_path / "pickle.py").write_text("raise SystemExit")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*filter(None, sys.path)])
    with closing(LocalWorkers(1, "cpu", 1)) as workers:
        assert workers.submit(abs, -1).result() == 1


@pytest.mark.slow
def test_script_needs_neither_ray_nor_a_main_guard(tmp_path):
    make_style(tmp_path / "style.png")
    (tmp_path / "ray.py").write_text("raise ImportError")
    (tmp_path / "script.py").write_text(
        "import vidstyle\n"
        "print('once')\n"
        "vidstyle.stylize('style.png', 'style.png', 'out.png', workers=1, preset='draft')\n"
    )
    result = subprocess.run([sys.executable, "script.py"], cwd=tmp_path, capture_output=True)
    assert (result.stdout.split(), result.stderr) == ([b"once"], b"")
    assert (tmp_path / "out.png").exists()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="needs process groups")
@pytest.mark.parametrize("ending", ["Ctrl-C", "kill"])
def test_job_opens_no_port_and_leaves_no_process(ending, tmp_path):
    take, style = make_take(tmp_path / "take.mkv", 200), make_style(tmp_path / "style.png")
    command = [sys.executable, "-m", "vidstyle", take, style, "-o", tmp_path / "out.mp4", "-q"]
    job = psutil.Popen(
        [*command, "--workers", "2", *fast_flags()], stderr=subprocess.PIPE, process_group=0
    )
    while job.poll() is None and not any(tmp_path.glob("*.vidstyle/frames/*.png")):
        time.sleep(0.05)
    workers = job.children(recursive=True)
    assert workers
    assert not any(process.net_connections("all") for process in [job, *workers])
    if ending == "Ctrl-C":
        os.killpg(job.pid, signal.SIGINT)
    else:
        job.kill()
    _, errors = job.communicate(timeout=20)  # returns once no process holds the pipe
    assert len(errors.splitlines()) == (ending == "Ctrl-C")
    _, alive = psutil.wait_procs(workers, timeout=2)
    assert all(process.status() == psutil.STATUS_ZOMBIE for process in alive)
