"""Tests on a real GPU. All other tests run on the CPU."""

import pytest
import torch

from benchmarks import report
from tests.scenes import procedural_image
from vidstyle import Stylizer
from vidstyle.device import available_devices
from vidstyle.ops.convert import to_tensor

DEVICE = available_devices()[0]
pytestmark = [pytest.mark.gpu, pytest.mark.skipif(DEVICE == "cpu", reason="needs CUDA or MPS")]


@pytest.mark.parametrize("name", report.GOLDEN_CASES)
def test_result_is_close_to_golden_file(name):
    result = report.stylize_golden_case(name, DEVICE)
    assert report.golden_difference(name, result) < report.MAX_GPU_DIFFERENCE


def test_half_tensor_is_stylized_under_autocast():
    stylizer = Stylizer(procedural_image(40, 40, seed=3), preset="draft", device=DEVICE)
    image = to_tensor(procedural_image(32, 48, seed=2), DEVICE).half()
    with torch.inference_mode(), torch.autocast(DEVICE), torch.device(DEVICE):
        result = stylizer(image)
    assert (result.device, result.dtype) == (image.device, image.dtype)
    assert (result - stylizer(image)).abs().mean() < 0.05
