"""Tests on a real GPU. All other tests run on the CPU."""

import numpy as np
import pytest
import torch

from benchmarks import report
from tests.helpers import set_flag
from tests.scenes import Scene, procedural_image
from vidstyle import Stylizer
from vidstyle.device import available_devices
from vidstyle.nst.losses import STYLE_LOSSES, gram
from vidstyle.ops import replay
from vidstyle.ops.convert import to_tensor

DEVICE = available_devices()[0]
pytestmark = [pytest.mark.gpu, pytest.mark.skipif(DEVICE == "cpu", reason="needs CUDA or MPS")]


@pytest.mark.parametrize("name", report.GOLDEN_CASES)
def test_result_is_close_to_golden_file(name):
    result = report.stylize_golden_case(name, DEVICE)
    assert report.golden_difference(name, result) < report.choose_tolerance(name, DEVICE)
    assert report.detail_change(name, result) < report.MAX_DETAIL_CHANGE


@pytest.mark.parametrize("statistic", [gram, STYLE_LOSSES["gram"].statistic])
def test_large_gram_matrix_matches_cpu_result(statistic):
    """From 32,767 positions on, M1 and M2 can read beyond the factors (pytorch/pytorch#177116)."""
    activations = torch.rand(1, 64, 217, 385, generator=torch.Generator().manual_seed(0))
    torch.full((2**25,), 1000.0, device=DEVICE)  # zeros in the free memory would hide the fault
    result = statistic(activations.to(DEVICE), None)
    torch.testing.assert_close(result.cpu(), statistic(activations, None), rtol=0.01, atol=0)


@pytest.mark.slow
@report.disable_tf32()
def test_photo_at_the_working_size_is_close_to_cpu_result():
    photo, style = report.SAMPLES / "photo.jpg", report.SAMPLES / "style.jpg"
    keywords = {"size": 384, "style_loss": "gram", "iterations": 6, "bfloat16": False}
    keywords["patches"] = False  # they differ between devices nearly as much as between seeds
    result, expected = (
        np.asarray(Stylizer(style, device=device, **keywords)(photo), float)
        for device in (DEVICE, "cpu")
    )
    assert np.abs(result - expected).mean() < 6  # a GPU's kernels on a CPU give 4.5


def test_half_tensor_is_stylized_under_autocast():
    stylizer = Stylizer(procedural_image(40, 40, seed=3), preset="draft", device=DEVICE)
    image = to_tensor(procedural_image(32, 48, seed=2), DEVICE).half()
    with torch.inference_mode(), torch.autocast(DEVICE), torch.device(DEVICE):
        result = stylizer(image)
    assert (result.device, result.dtype) == (image.device, image.dtype)
    assert (result - stylizer(image)).abs().mean() < 0.05


needs_cuda = pytest.mark.skipif(DEVICE != "cuda", reason="needs CUDA")


def stylize_tensors():
    scene = Scene(size=(128, 192))
    stylizer = Stylizer(
        procedural_image(64, 64), device=DEVICE, working_size=64, keyframe_interval=3
    )
    return torch.cat([*stylizer.video(to_tensor(scene.frame(t), DEVICE) for t in range(10))])


@needs_cuda
def test_video_depends_neither_on_replays_nor_on_the_callers_flags_and_stream(
    request, monkeypatch, caplog
):
    caplog.set_level("INFO", replay.__name__)
    expected = stylize_tensors()
    assert expected.is_cuda
    assert not caplog.messages  # all graphs could be recorded
    monkeypatch.setattr(replay, "_CALLS_BEFORE_REPLAY", -1)
    set_flag(request, torch.backends.cudnn, "benchmark", True)
    set_flag(request, torch.backends.cuda.matmul, "allow_tf32", True)
    with torch.inference_mode(), torch.cuda.stream(torch.cuda.Stream()):
        assert torch.equal(stylize_tensors(), expected)
    assert torch.backends.cuda.matmul.allow_tf32


@needs_cuda
def test_function_that_cannot_be_recorded_still_works():
    function, double = map(replay.replayable, (lambda x: x * x.sum().item(), lambda x: 2 * x))
    with replay.GraphCache(torch.empty(0, device=DEVICE).device).activate():
        for value in range(5):
            values = torch.full((1, 2), float(value), device=DEVICE)
            assert function(values).tolist() == [2 * [2 * value**2]]
            assert double(values).tolist() == [2 * [2 * value]]
    assert torch.rand(1, device=DEVICE) < 1  # a recording blocks the generator until it ends
