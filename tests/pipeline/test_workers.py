"""Tests of workers that are processes of this machine."""

import os
import signal
import subprocess
import sys
import time
from contextlib import closing

import psutil
import pytest

from tests.pipeline.helpers import fast_flags, make_style, make_take
from tests.pipeline.worker_cases import *  # noqa: F403
from vidstyle import runtime
from vidstyle.pipeline import local_workers
from vidstyle.pipeline.local_workers import LocalWorkers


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
    monkeypatch.setattr(local_workers, "resolve_device", lambda _: "cuda:0")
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
