"""Tests that a job survives its surroundings: letter case, open files and lost terminals."""

import errno
import io
import os
import signal
import subprocess
import sys
from fnmatch import fnmatch
from pathlib import Path

import pytest
import torch

from tests.pipeline.helpers import (
    FAST_KEYWORDS,
    SKIPPED_STAGES,
    fast_flags,
    make_style,
    make_take,
    read_files,
    read_stack,
)
from vidstyle import ProgressBar, cli, stylize
from vidstyle.device import resolve_device, suggest_cpu
from vidstyle.errors import MediaError, UsageError

LEAN_KEYWORDS = FAST_KEYWORDS | SKIPPED_STAGES
needs_windows = pytest.mark.skipif(sys.platform != "win32", reason="needs Windows")


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_style(Path("style.png"))
    make_take(Path("clip.mkv"), 3)
    Path("shot").mkdir()
    for number in 1, 2:
        make_style(Path(f"shot/IMG_{number}.PNG"), number)


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("shot/IMG_%d.PNG style.png -o shot/IMG_%d.png", "is also an input"),
        ("shot/IMG_%d.PNG style.png -o SHOT/img_%d.png -y", "is also an input"),
        ("clip.mkv style.png -o shot/img_%d.png", "already contains files"),
        ("shot style.png --batch -o SHOT -y", "must be a separate directory"),
    ],
)
def test_file_system_decides_whether_two_spellings_are_one_file(command, message, capsys):
    is_one_file = Path("SHOT").exists()
    before = read_files(Path("shot"))
    assert cli.main([*command.split(), "--style-weight", "0"]) == (2 if is_one_file else 0)
    assert (message in capsys.readouterr().err) == is_one_file
    assert [Path(f"shot/IMG_{number}.PNG").read_bytes() for number in (1, 2)] == before


def hold_open(monkeypatch, pattern, refusals):
    """Refuses to replace or delete matching files, as Windows does while they are open.

    Returns an iterator over the refusals that are left.
    """
    left = iter(range(refusals))

    def guard(function):
        def call(*paths, **keywords):
            is_held = fnmatch(Path(paths[-1]).name, pattern)
            if is_held and next(left, None) is not None:
                raise PermissionError(errno.EACCES, "Access is denied")
            return function(*paths, **keywords)

        return call

    monkeypatch.setattr(Path, "replace", guard(Path.replace))
    monkeypatch.setattr(Path, "unlink", guard(Path.unlink))
    return left


@pytest.mark.parametrize("pattern", ["out.mp4", "0000000-*", "*-0000001.png", "job.json"])
def test_file_that_is_open_for_a_moment_does_not_stop_a_job(pattern, monkeypatch):
    refusals = hold_open(monkeypatch, pattern, refusals=2)
    assert len(read_stack(stylize("clip.mkv", "style.png", "out.mp4", style_weight=0))) == 3
    assert next(refusals, None) is None


def test_spent_frame_that_stays_open_does_not_stop_a_job(monkeypatch):
    unlink = Path.unlink

    def refuse_frames(path, **keywords):
        if path.parent.name in ("frames", "checkpoints"):
            raise PermissionError(errno.EACCES, "Sharing violation")
        unlink(path, **keywords)

    monkeypatch.setattr(Path, "unlink", refuse_frames)
    assert len(read_stack(stylize("clip.mkv", "style.png", "out.mp4", **LEAN_KEYWORDS))) == 3


@pytest.mark.slow
@pytest.mark.parametrize("output", ["out.mp4", "out.gif"])
def test_output_that_stays_open_is_named_and_the_job_resumes(output, monkeypatch):
    with monkeypatch.context() as patch:
        hold_open(patch, output, refusals=100)
        with pytest.raises(MediaError, match=f"{output} is open in another program.*are kept"):
            stylize("clip.mkv", "style.png", output, **LEAN_KEYWORDS)
    monkeypatch.delattr("vidstyle.engine.Engine.stylize_shot")
    assert len(read_stack(stylize("clip.mkv", "style.png", output, **LEAN_KEYWORDS))) == 3


@needs_windows
@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["-o", "Q:\\out.mp4"], "not a writable directory"),
        (["--preview", "-o", "Q:\\out.png"], "not a writable directory"),
        (["-o", "out.mp4", "--workspace", "Q:\\scratch"], "--workspace: cannot write"),
        (["-o", "what?.mp4"], "Windows allows none of"),
        (["-o", f"{'a' * 110}\\{'b' * 110}.mp4"], "too long for Windows"),
    ],
)
def test_impossible_path_is_refused_before_any_work(flags, message, capsys):
    assert cli.main(["clip.mkv", "style.png", *flags]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
@pytest.mark.parametrize("loss", ["terminal", "pipe", "streams"])
def test_command_outlives_its_output_streams(loss):
    reader, writer = os.openpty() if loss == "terminal" else os.pipe()
    command = [sys.executable, "-m", "vidstyle", "clip.mkv", "style.png", "-o", "out.mp4", "-v"]
    flags = ["--no-saliency", "--no-color-transfer", "--frame-iterations", "0"]
    if loss == "streams":
        command = ["sh", "-c", 'exec "$@" >&- 2>&-', "sh", *command]
    with subprocess.Popen(
        [*command, *fast_flags(), *flags], stdout=writer, stderr=writer
    ) as process:
        os.close(writer)
        os.read(reader, 1)
        os.close(reader)
        if loss == "terminal":
            process.send_signal(signal.SIGHUP)
    assert process.returncode == 0
    assert len(read_stack(Path("out.mp4"))) == 3


@pytest.mark.parametrize("is_missing", [True, False])
def test_progress_bar_needs_no_stderr(is_missing, monkeypatch):
    closed = io.StringIO()
    closed.close()
    monkeypatch.setattr(sys, "stderr", None if is_missing else closed)
    assert stylize("clip.mkv", "style.png", "out.mp4", progress=ProgressBar(), **LEAN_KEYWORDS)


@pytest.mark.skipif(torch.backends.cuda.is_built(), reason="needs a build without CUDA")
def test_build_without_cuda_is_named():
    with pytest.raises(UsageError, match="this build of torch has no CUDA"):
        resolve_device("cuda")


@pytest.mark.parametrize("device", ["cpu", "cuda", "mps"])
def test_failure_on_a_gpu_names_the_cpu(device):
    with pytest.raises(RuntimeError) as raised, suggest_cpu(torch.device(device)):
        raise RuntimeError("no kernel image is available")
    notes = getattr(raised.value, "__notes__", [""])
    assert ("--device cpu" in notes[0]) == (device != "cpu")
