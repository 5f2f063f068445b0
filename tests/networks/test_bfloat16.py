"""Tests VGG in bfloat16. The test process has no AVX-512, so torch emulates bfloat16."""

from pathlib import Path

import numpy as np
import pytest
import torch

from benchmarks import report
from tests.nst.helpers import CONTENT, SINGLE_STYLE, STYLE, make_stylizer, smooth_noise
from tests.pipeline.helpers import (
    Interrupted,
    Recorder,
    fast_keywords,
    fast_settings,
    make_style,
    make_take,
    read_stack,
)
from vidstyle import stylize
from vidstyle.config.loading import presets
from vidstyle.config.settings import Settings
from vidstyle.device import has_native_bfloat16
from vidstyle.networks.vgg import copy_to_bfloat16
from vidstyle.nst.losses import STYLE_LOSSES
from vidstyle.nst.style_bank import StyleBank


def pretend_cpu(monkeypatch, has_bfloat16):
    monkeypatch.setattr("vidstyle.nst.style_bank.has_native_bfloat16", lambda _: has_bfloat16)


def step_dtypes(bank):
    """Returns the dtypes in which the full and the pruned network compute an optimiser step."""
    image = CONTENT.clone().requires_grad_()
    networks = bank.network, bank.get_network("half"), bank.get_network("quarter")
    return {network(image, ["relu1_1"])["relu1_1"].dtype for network in networks}


@pytest.mark.parametrize(
    ("device", "capability", "has_instructions", "expected"),
    [
        ("cpu", "AVX512", True, True),
        ("cpu", "AVX512", False, False),
        ("cpu", "AVX2", True, False),
        ("cuda", "AVX512", True, False),
        ("mps", "AVX512", True, False),
    ],
)
def test_only_a_cpu_with_the_instructions_has_native_bfloat16(
    device, capability, has_instructions, expected, monkeypatch
):
    monkeypatch.setattr(torch.backends.cpu, "get_cpu_capability", lambda: capability)
    monkeypatch.setattr(torch.cpu, "get_capabilities", lambda: {"avx512_bf16": has_instructions})
    assert has_native_bfloat16(torch.device(device)) == expected


@pytest.mark.slow
@pytest.mark.parametrize("is_native", [True, False])
@pytest.mark.parametrize("is_allowed", [True, False])
def test_bfloat16_needs_both_the_cpu_and_the_setting(is_native, is_allowed, network, monkeypatch):
    pretend_cpu(monkeypatch, is_native)
    bank = StyleBank([STYLE], fast_settings(bfloat16=is_allowed), network)
    assert step_dtypes(bank) == {torch.bfloat16 if is_native and is_allowed else torch.float32}
    assert bank.network(CONTENT, ["relu1_1"])["relu1_1"].dtype == torch.float32
    assert {buffer.dtype for buffer in network.buffers()} == {torch.float32}


def test_jobs_share_the_bfloat16_network(network, monkeypatch):
    pretend_cpu(monkeypatch, True)
    settings = fast_settings(bfloat16=True)
    first, second = (StyleBank([STYLE], settings, network) for _ in range(2))
    assert first.network is second.network


@pytest.mark.parametrize("preset", presets())
def test_every_preset_allows_bfloat16(preset):
    assert Settings.load(preset).bfloat16


@pytest.mark.slow
@pytest.mark.parametrize("name", ["gram", "histogram"])
@pytest.mark.parametrize(("content", "pool_px"), [(STYLE, 1), (CONTENT, 4)], ids=["busy", "smooth"])
def test_gradient_is_nearly_the_one_of_float32(name, content, pool_px, network):
    """Rounding gives a smooth image a grain, which changes the finest part of the gradient."""
    loss, layers = STYLE_LOSSES[name], ["relu1_1", "relu2_1", "relu3_1"]

    def compute_gradient(model):
        image = content.clone().requires_grad_()
        style = model(smooth_noise(5, cell_size=2), layers)
        targets = {key: loss.statistic(value, None) for key, value in style.items()}
        value = loss.compare(model(image, layers), dict.fromkeys(layers), targets)
        (gradient,) = torch.autograd.grad(value, image)
        return torch.nn.functional.avg_pool2d(gradient, pool_px).flatten()

    exact, rounded = compute_gradient(network), compute_gradient(copy_to_bfloat16(network))
    assert 0.98 < torch.cosine_similarity(exact, rounded, dim=0) < 1
    assert float(rounded.norm() / exact.norm()) == pytest.approx(1, abs=0.03)


@pytest.mark.slow
def test_image_is_nearly_the_one_of_float32(monkeypatch):
    exact = make_stylizer(STYLE).stylize(CONTENT, SINGLE_STYLE)
    pretend_cpu(monkeypatch, True)
    rounded = make_stylizer(STYLE, bfloat16=True).stylize(CONTENT, SINGLE_STYLE)
    assert rounded.dtype == torch.float32
    assert 0 < (rounded - exact).abs().mean() < 0.25 * (exact - CONTENT).abs().mean()


@pytest.mark.slow
def test_result_matches_golden_file(monkeypatch):
    """The golden file is float32. Rounding moves strokes by 3.2 grey levels, lost steps by 6."""
    pretend_cpu(monkeypatch, True)
    name = "photo_starry-night"
    result = report.stylize_golden_case(name, "cpu", bfloat16=True)
    assert 0.5 < report.golden_difference(name, result) < 4.5


@pytest.mark.slow
@pytest.mark.parametrize("starts_in_bfloat16", [True, False])
def test_job_resumes_on_another_kind_of_cpu(starts_in_bfloat16, tmp_path: Path, monkeypatch):
    take, style = make_take(tmp_path / "take.mkv", 5), make_style(tmp_path / "style.png")
    settings = fast_keywords(keyframe_interval=2, bfloat16=True, saliency=False, preserve_skin=0)
    pretend_cpu(monkeypatch, starts_in_bfloat16)
    whole = read_stack(stylize(take, style, tmp_path / "whole", **settings))
    with pytest.raises(Interrupted):
        stylize(take, style, tmp_path / "out", progress=Recorder(stop_after=3), **settings)

    pretend_cpu(monkeypatch, not starts_in_bfloat16)
    recorder = Recorder()
    resumed = read_stack(stylize(take, style, tmp_path / "out", progress=recorder, **settings))
    assert 0 not in recorder.frames + recorder.steps
    np.testing.assert_array_equal(resumed[:3], whole[:3])
    assert np.abs(resumed - whole).mean() < 3
