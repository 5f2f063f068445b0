"""Tests of the command on servers and in containers."""

import os
import signal
import subprocess
import sys
import tomllib
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from PIL import Image

from tests.clips import make_clip, moving, read_frames
from vidstyle import cli
from vidstyle.cli.signals import interrupt_on_signals
from vidstyle.media.images.files import write_image
from vidstyle.pipeline.workspace.frame_store import FrameStore

COMMAND = ["clip.mp4", "style.png", "--style-weight", "0", "--quiet"]


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_clip(Path("clip.mp4"), 3)
    Image.fromarray(moving(0)).save("style.png")


def test_opencv_needs_no_display_libraries():
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text("utf-8"))
    (opencv,) = (name for name in project["project"]["dependencies"] if "opencv" in name)
    assert opencv.startswith("opencv-python-headless")


def test_sigterm_stops_a_job_that_then_resumes(monkeypatch, capsys):
    signals = iter([signal.SIGTERM])

    def terminate(self, index, read_frame=FrameStore.read_frame):
        for number in signals:  # only once, since a second signal would end this process
            signal.raise_signal(number)
        return read_frame(self, index)  # another thread may finish before the signal arrives

    previous = signal.signal(signal.SIGTERM, signal.SIG_IGN)  # as for process 1
    try:
        with monkeypatch.context() as patch:
            patch.setattr(FrameStore, "read_frame", terminate)
            assert cli.main([*COMMAND, "-o", "a.mp4"]) == 143
        assert signal.getsignal(signal.SIGTERM) == signal.SIG_IGN
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert "To resume, run the same command" in capsys.readouterr().err
    assert sorted(os.listdir()) == ["a.mp4.vidstyle", "clip.mp4", "style.png"]
    monkeypatch.delattr(FrameStore, "save_frame")
    assert cli.main([*COMMAND, "-o", "a.mp4"]) == 0


def test_damaged_workspace_is_named_and_kept(capsys):
    assert cli.main([*COMMAND, "-o", "a.mp4", "--keep-workspace"]) == 0
    Path("a.mp4.vidstyle/job.json").write_text("")
    assert cli.main([*COMMAND, "-o", "a.mp4", "-y"]) != 0
    assert "job.json is damaged" in capsys.readouterr().err
    assert any(Path("a.mp4.vidstyle").glob("*/*.png"))
    assert cli.main([*COMMAND, "-o", "b.mp4"]) == 0


def test_16_bit_alpha_counts_as_a_mask():
    mask = np.zeros((*moving(0).shape[:2], 4), np.uint16)
    mask[..., 3] = 30000
    write_image(Path("mask.png"), mask)
    assert cli.main([*COMMAND, "-o", "a.mp4", "--mask", "mask.png"]) == 0


def test_sigterm_handler_survives_the_start_of_ray(monkeypatch):
    from vidstyle.pipeline.workers.cluster import connect_ray

    def init(**_):
        signal.signal(signal.SIGTERM, lambda *_: None)
        return nullcontext()

    monkeypatch.setitem(sys.modules, "ray", SimpleNamespace(is_initialized=bool, init=init))
    with interrupt_on_signals(""), connect_ray(), pytest.raises(KeyboardInterrupt):
        signal.raise_signal(signal.SIGTERM)


def test_sigterm_keeps_its_exit_code_if_ray_replaces_the_exception(monkeypatch):
    def wait_like_ray(*_, **__):
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(signal.SIGTERM)
        raise KeyboardInterrupt

    monkeypatch.setattr("vidstyle.pipeline.run.stylize", wait_like_ray)
    assert cli.main([*COMMAND, "-o", "a.mp4"]) == 143


def test_workspace_flag_moves_frames_and_masks_and_cleans_up(monkeypatch, sam):
    mask = Image.new("L", (64, 48))
    mask.paste(255, (16, 12, 48, 36))
    mask.save("mask.png")
    Path("disk").mkdir()
    Path("disk/other.txt").touch()
    command = [*COMMAND, "--workspace", "disk", "--mask", "mask.png", "--mask-track"]
    outputs = {"a/out.mp4": "1", "b/out.mp4": "2"}
    for output, seed in outputs.items():
        assert cli.main([*command, "-o", output, "--seed", seed, "--keep-workspace"]) == 0
    assert os.listdir("a") == ["out.mp4"]
    assert len([*Path("disk").glob("*out.mp4.vidstyle/frames/*.png")]) == 6
    assert len([*Path("disk").glob("*out.mp4.vidstyle/masks")]) == 2
    with monkeypatch.context() as patch:
        patch.delattr(FrameStore, "save_frame")  # the frames must be reused
        for output, seed in outputs.items():
            assert cli.main([*command, "-o", output, "--seed", seed, "-y"]) == 0
            assert len(read_frames(Path(output))) == 3
    for output in outputs:
        assert cli.main([*command, "-o", output, "--style-weight", "0", "--fresh", "-y"]) == 0
    assert os.listdir("disk") == ["other.txt"]


@pytest.mark.skipif(sys.platform != "linux", reason="other systems restrict file names")
@pytest.mark.parametrize(
    "stem",
    ["caf\udce9", "映" * 83, "a\nb", "100%s {0} [a]: 'b'", "a%d"],
    ids=["latin-1", "long", "line break", "format", "pattern"],
)
def test_any_file_name_can_be_read_and_written(stem, capsys):
    from vidstyle.media.images.files import write_image

    Path("out").mkdir()
    make_clip(Path("a.mp4"), 1)
    for suffix in (".png", ".exr"):
        write_image(Path(f"a{suffix}"), moving(0).astype("uint16") * 257)
    for suffix in (".mp4", ".png", ".exr"):
        name = Path(f"a{suffix}").rename(stem + suffix).name
        Path("out", name).touch()  # otherwise, %d would select a sequence
        command = [name, "--style-weight", "0", "-o", f"out/{name}"]
        assert cli.main(command) == 2
        assert capsys.readouterr().err.count("\n") == 1
        assert cli.main([*command, "-y"]) == 0
        assert Path("out", name).stat().st_size
        capsys.readouterr()
    assert len(os.listdir("out")) == 3


@pytest.mark.slow
def test_help_and_summary_in_an_ascii_locale():
    program = (
        "from vidstyle.cli import main\n"
        "main(['--help-all'])\n"
        "raise SystemExit(main(['clip.mp4', '--export-keyframes', 'caf\\xe9']))"
    )
    environment = {**os.environ, "PYTHONIOENCODING": "ascii"}
    output = subprocess.check_output([sys.executable, "-c", program], env=environment)
    assert rb"--keyframes 'caf\xe9'" in output


@pytest.mark.parametrize("has_signal", [True, False])
def test_interrupt_that_breaks_a_lock_of_python_is_still_an_interrupt(has_signal, monkeypatch):
    def wait_for_thread(*_):
        try:
            if has_signal:
                signal.raise_signal(signal.SIGTERM)
        finally:
            raise RuntimeError("release unlocked lock")

    monkeypatch.setattr(cli.command, "dispatch", wait_for_thread)
    with nullcontext() if has_signal else pytest.raises(RuntimeError):
        assert cli.main([*COMMAND, "-o", "a.mp4"]) == 143
