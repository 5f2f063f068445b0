"""Tests that a NaN loss and running out of memory end in a one-line error at every entry point."""

import weakref

import cv2
import numpy as np
import pytest
import torch

import vidstyle
from tests.pipeline.helpers import (
    FAST_KEYWORDS,
    FRAMES,
    SKIPPED_STAGES,
    Recorder,
    fast_flags,
    make_style,
    make_video,
)
from tests.scenes import procedural_image
from vidstyle import Stylizer, stylize
from vidstyle.cli import main
from vidstyle.errors import OutOfMemoryError, VidstyleError, translate_memory_errors
from vidstyle.networks.vgg import VGG
from vidstyle.nst.objective import Objective

HUGE = 2**30


def fill_gpu(*args, **kwargs):
    raise torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 2.00 GiB.\nSee the docs.")


def fill_mps():
    raise RuntimeError("MPS backend out of memory (MPS allocated: 8.00 GB, max allowed: 9.07 GB)")


@pytest.mark.parametrize(
    ("allocate", "message"),
    [
        (fill_gpu, "out of GPU memory"),
        (fill_mps, "out of GPU memory"),
        (lambda: torch.empty(HUGE, HUGE), "out of memory"),
        (lambda: np.empty((HUGE, HUGE), np.uint8), "out of memory"),
        (lambda: cv2.resize(np.zeros((2, 2), np.uint8), (HUGE, HUGE)), "out of memory"),
    ],
    ids=["cuda", "mps", "cpu", "numpy", "opencv"],
)
def test_failed_allocation_is_translated(allocate, message):
    with pytest.raises(OutOfMemoryError, match=f"^{message}; .*$"), translate_memory_errors():
        allocate()


def test_other_errors_are_not_translated():
    with pytest.raises(RuntimeError, match="must match"), translate_memory_errors():
        torch.ones(2) + torch.ones(3)


def test_error_does_not_keep_tensors_alive():
    references = []

    def allocate():
        tensor = torch.ones(1)
        references.append(weakref.ref(tensor))
        fill_gpu()

    with pytest.raises(OutOfMemoryError) as caught, translate_memory_errors():
        allocate()
    assert caught.value.__cause__ is not None
    assert references[0]() is None


@pytest.mark.parametrize(
    "target", ["vidstyle.engine.load_vgg", "vidstyle.networks.vgg.VGG.__call__"]
)
def test_stylizer_reports_out_of_memory(monkeypatch, target):
    monkeypatch.setattr(target, fill_gpu)
    image = procedural_image(32, 32, seed=1)
    with pytest.raises(vidstyle.OutOfMemoryError):
        Stylizer(image, **FAST_KEYWORDS)(image)


@pytest.mark.slow
def test_command_and_batch_report_out_of_memory(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(Objective, "__call__", fill_gpu)
    (tmp_path / "in").mkdir()
    image = str(make_style(tmp_path / "in" / "image.png"))
    flags = ["-q", *fast_flags()]
    assert main([image, image, *flags, "-o", str(tmp_path / "out.png")]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert "out of GPU memory; set --device to cpu" in line
    assert main([str(tmp_path / "in"), image, "--batch", *flags, "-o", str(tmp_path / "out")]) == 1
    assert "image.png: out of GPU memory; set --device to cpu" in capsys.readouterr().err


def nan_features(self, image, layers, call=VGG.__call__):
    return {name: torch.nan * value for name, value in call(self, image, layers).items()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "message"), [(fill_gpu, "out of GPU memory"), (nan_features, "loss is not finite")]
)
def test_failed_job_keeps_completed_frames(tmp_path, monkeypatch, fault, message):
    class FailAfterFirstShot(Recorder):
        def frame(self, index, image):
            if index == FRAMES - 1:
                monkeypatch.setattr(VGG, "__call__", fault)

    output = tmp_path / "out.mp4"
    job = make_video(tmp_path / "in.mkv"), make_style(tmp_path / "style.png"), output
    with pytest.raises(VidstyleError, match=message):
        stylize(*job, progress=FailAfterFirstShot(), **FAST_KEYWORDS | SKIPPED_STAGES)
    assert not output.exists()
    monkeypatch.undo()
    progress = Recorder()
    stylize(*job, progress=progress, **FAST_KEYWORDS | SKIPPED_STAGES)
    assert progress.started == [(2 * FRAMES, FRAMES)]
