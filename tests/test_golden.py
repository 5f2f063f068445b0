"""Compares the results of the default method, with few steps, to the images in `golden/`.

To regenerate them after an intended change: `UPDATE_GOLDEN=1 python -m pytest tests/test_golden.py`
"""

import os
import re
import sys

import numpy as np
import pytest
import torch
from PIL import Image

from benchmarks import report
from vidstyle.config.settings import Settings
from vidstyle.device import default_torch_state, has_native_bfloat16
from vidstyle.nst.levels import LevelRunner


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[pytest.mark.slow] if settings is report.LARGE else [])
        for name, (*_, settings) in report.GOLDEN_CASES.items()
    ],
)
def test_result_matches_golden_file(name):
    result = report.stylize_golden_case(name, "cpu")
    if os.environ.get("UPDATE_GOLDEN"):
        Image.fromarray(result).save(report.GOLDEN_DIRECTORY / f"{name}.png")
    assert report.golden_difference(name, result) < report.MAX_DIFFERENCE
    assert report.detail_change(name, result) < report.MAX_DETAIL_CHANGE


@pytest.mark.slow
def test_golden_video_needs_the_steps_after_its_first_frame(monkeypatch):
    """The first frame has one coarse and one fine pyramid level."""
    keeps_steps = iter([True, True])

    def optimize(self, tile, on_step, minimize=LevelRunner._minimize):
        return minimize(self, tile, on_step) if next(keeps_steps, False) else tile.initial

    monkeypatch.setattr(LevelRunner, "_minimize", optimize)
    name = "video_starry-night"
    result = report.stylize_golden_case(name, "cpu")
    first = report.read_image(report.GOLDEN_DIRECTORY / f"{name}.png")[:64]
    assert abs(result[:64] - first.astype(int)).mean() < report.MAX_DIFFERENCE
    assert report.golden_difference(name, result) > 2 * report.MAX_DIFFERENCE


@pytest.mark.slow
def test_large_golden_video_needs_the_half_network_and_reaches_the_quarter(monkeypatch):
    widths = set()

    def skip_half(self, tile, on_step, minimize=LevelRunner._minimize):
        widths.add(tile.network.width)
        return tile.initial if tile.network.width == "half" else minimize(self, tile, on_step)

    monkeypatch.setattr(LevelRunner, "_minimize", skip_half)
    name = "large-video_linocut"
    result = report.stylize_golden_case(name, "cpu")
    assert widths == {"full", "half", "quarter"}
    assert report.golden_difference(name, result) > 2 * report.MAX_DIFFERENCE


@pytest.mark.slow
def test_gpu_check_fails_without_the_optimizer(monkeypatch):
    monkeypatch.setattr(LevelRunner, "_minimize", lambda self, tile, on_step: tile.initial)
    name = "large-video_linocut"
    result = report.stylize_golden_case(name, "cpu")
    assert report.golden_difference(name, result) > 2 * report.choose_tolerance(name, "cuda")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["face_linocut", "video_starry-night", "video_linocut"])
def test_gpu_check_fails_without_the_patches(name, monkeypatch):
    monkeypatch.setitem(report.SMALL, "patches", False)
    result = report.stylize_golden_case(name, "cpu")
    assert report.detail_change(name, result) > report.MAX_DETAIL_CHANGE


@default_torch_state()
def find_tf32_uses():
    """Returns whether the convolutions and the matrix products of a job would now use TF32."""
    backends = torch.backends.cudnn.conv, torch.backends.cuda.matmul
    return [backend.fp32_precision == "tf32" for backend in backends]


def test_gpu_check_compares_without_tf32(monkeypatch):
    """TF32 keeps 10 bits of a factor's mantissa, which could move the strokes on a healthy card."""
    seen = []

    def record(*_):
        seen.extend(find_tf32_uses())
        yield np.zeros((1, 1, 3))

    before = find_tf32_uses()
    monkeypatch.setattr("vidstyle.Stylizer.video", record)
    report.stylize_golden_case("photo_starry-night", "cpu")
    assert seen == [False, False]
    assert find_tf32_uses() == before == [True, False]


@pytest.mark.parametrize(
    ("float32_error", "tf32_error", "passes"), [(10, 12, True), (1, 14, False), (14, 1, False)]
)
def test_gpu_check_also_compares_with_tf32(float32_error, tf32_error, passes, monkeypatch, capsys):
    golden = report.read_image(report.GOLDEN_DIRECTORY / "photo_starry-night.png").astype(int)

    def add_error(*_):
        yield golden + (tf32_error if find_tf32_uses()[0] else float32_error)

    monkeypatch.setattr("vidstyle.engine.resolve_device", lambda _: torch.device("cpu"))
    monkeypatch.setattr("vidstyle.Stylizer.video", add_error)
    assert report.check_golden_case("photo_starry-night", "cuda", Settings.load()) == passes
    figures = re.findall(r"by (\S+) of", capsys.readouterr().out)
    assert figures == [f"{float32_error}.0", f"{tf32_error}.0"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", report.GOLDEN_CASES if has_native_bfloat16(torch.device("cpu")) else ["face_linocut"]
)
def test_healthy_cpu_passes_the_check_with_the_precision_of_a_real_job(name):
    """Without bfloat16, the check only repeats `test_result_matches_golden_file` twice."""
    assert report.check_golden_case(name, "cpu", Settings.load())


@pytest.mark.slow
def test_report_prints_its_table_and_fails_on_a_wrong_result(monkeypatch, capsys):
    def invert(name, *_, **__):
        return 255 - report.read_image(report.GOLDEN_DIRECTORY / f"{name}.png")

    monkeypatch.setattr(report, "stylize_golden_case", invert)
    flags = "--presets draft --size 32 --end 2f --iterations 1"
    monkeypatch.setattr(sys, "argv", ["report", *flags.split()])
    assert report.main() == 1
    output = capsys.readouterr().out
    assert output.count("FAILED") == len(report.GOLDEN_CASES)
    assert "2 frames of 32×18" in output
    for row in ("start-up and first frame", "optimisation"):
        assert float(re.search(rf"\| {row} \(s\) \| (\S+) \|", output)[1]) > 0
