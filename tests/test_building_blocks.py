"""Tests for the exported building blocks, their examples and their documentation page."""

import doctest
import re
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

import vidstyle
from tests.scenes import procedural_image
from vidstyle import blocks

LOSSES = {
    "content_loss": [(4, 5, 6), (4, 5, 6), (1, 5, 6)],
    "gram_loss": [(4, 4), (4, 4)],
    "temporal_loss": [(3, 5, 6), (3, 5, 6), (1, 5, 6)],
    "total_variation": [(3, 5, 6)],
}
"""Name → shapes of its arguments, without the batch axis."""
FUNCTIONS = {
    **LOSSES,
    "gram": [(4, 5, 6), (1, 3, 3)],
    "warp": [(3, 5, 6), (2, 5, 6)],
    "non_occlusion_mask": [(2, 5, 6), (2, 5, 6)],
}


def random_batches(shapes):
    """Returns a batch per shape. Its two samples differ in scale."""
    generator = torch.Generator().manual_seed(0)
    batches = [torch.rand(2, *shape, generator=generator, dtype=torch.float64) for shape in shapes]
    return [torch.cat([0.05 * batch[:1], batch[1:]]) for batch in batches]


@pytest.mark.parametrize("name", blocks.__all__)
def test_docstring_example(name):
    names = {"torch": torch, "blocks": blocks}
    test = doctest.DocTestParser().get_doctest(getattr(blocks, name).__doc__, names, name, "", 0)
    results = doctest.DocTestRunner(verbose=False).run(test)
    assert results.attempted
    assert not results.failed


@pytest.mark.parametrize("name", FUNCTIONS)
def test_samples_of_a_batch_are_independent(name):
    function, batches = getattr(blocks, name), random_batches(FUNCTIONS[name])
    singles = [function(*(batch[i : i + 1] for batch in batches)) for i in range(2)]
    expected = torch.stack(singles).mean() if name in LOSSES else torch.cat(singles)
    torch.testing.assert_close(function(*batches), expected)


@pytest.mark.parametrize("name", [*LOSSES, "gram", "warp"])
def test_gradient_matches_finite_differences(name):
    batches = [batch.requires_grad_() for batch in random_batches(FUNCTIONS[name])]
    assert torch.autograd.gradcheck(getattr(blocks, name), batches, fast_mode=True)


def test_network_takes_batches_and_converts_without_changing_the_cached_one(network):
    (images,) = random_batches([(3, 32, 32)])

    def run(model, batch):
        features = model(batch.requires_grad_(), ["relu1_2"])["relu1_2"]
        return features, *torch.autograd.grad(features.square().sum(), batch)

    converted = blocks.pretrained_vgg().to(torch.float64)
    singles = zip(*(run(converted, image) for image in images.split(1)), strict=True)
    for value, parts in zip(run(network, images.float()), singles, strict=True):
        expected = torch.cat(parts)
        assert (value - expected).abs().max() < 1e-3 * expected.abs().max()
    assert converted.to("meta").device.type == "meta"
    assert network.device.type == "cpu"


def test_network_refuses_an_8_bit_image(network):
    with pytest.raises(RuntimeError):
        network(torch.zeros(1, 3, 16, 16, dtype=torch.uint8), ["relu1_1"])


def test_unknown_model_and_layer_are_rejected(network):
    with pytest.raises(vidstyle.WeightsError, match="vgg11: no such file; use vgg16"):
        blocks.pretrained_vgg("vgg11")
    with pytest.raises(vidstyle.UsageError, match="conv1_1"):
        network(torch.zeros(1, 3, 16, 16), ["conv1_1"])


@pytest.mark.slow
def test_documented_loop_moves_the_strokes_with_the_scene(tmp_path, monkeypatch):
    page = Path(__file__).parent.parent / "docs" / "api.md"
    section = page.read_text(encoding="utf-8").partition("## Building blocks")[2]
    (code,) = re.findall(r"```python\n(.*?)```", section, re.DOTALL)
    monkeypatch.chdir(tmp_path)
    Path("frames").mkdir()
    scene = procedural_image(32, 34)
    cv2.imwrite("frames/0.png", scene[:, :-2])
    cv2.imwrite("frames/1.png", scene[:, 2:])
    cv2.imwrite("style.jpg", procedural_image(32, 32, seed=3))
    exec(code, {"range": lambda steps: range(steps // 40)})
    first, second = (cv2.imread(f"stylized-{index}.png").astype(int) for index in range(2))
    stylization = np.abs(first - scene[:, :-2]).mean()
    assert stylization > 8
    assert np.abs(second[:, :-2] - first[:, 2:]).mean() < 0.7 * stylization


@pytest.mark.parametrize("dtype", [torch.float16, torch.bfloat16])
def test_half_precision_keeps_positions_and_their_count(dtype):
    stripes = (torch.arange(3000) % 2).to(dtype).view(1, 1, 1, -1)
    warped = blocks.warp(stripes, stripes.new_zeros(1, 2, 1, 3000))
    torch.testing.assert_close(warped, stripes, atol=0.01, rtol=0)
    assert blocks.gram(stripes.new_ones(1, 1, 256, 256)).item() == pytest.approx(1)
    assert blocks.total_variation(stripes.new_ones(1, 3, 4, 4)).dtype == torch.float32


def test_warp_refuses_the_layout_of_grid_sample():
    with pytest.raises(vidstyle.UsageError, match=r"flow \(N, 2, h, w\)"):
        blocks.warp(torch.zeros(1, 3, 4, 4), torch.zeros(1, 4, 4, 2))
