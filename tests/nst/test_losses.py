"""Tests for the losses and feature statistics."""

import numpy as np
import pytest
import torch

from vidstyle.nst.losses import STYLE_LOSSES, gram, nearest_neighbors, relative_error


def random_activations(channels=6, height=9, width=11, seed=0):
    generator = torch.Generator().manual_seed(seed)
    return torch.rand((1, channels, height, width), generator=generator, dtype=torch.float64)


def test_gram_matches_numpy():
    features = random_activations()
    flat = features[0].flatten(1).numpy()
    np.testing.assert_allclose(gram(features)[0], flat @ flat.T / flat.shape[1], rtol=1e-12)


@pytest.mark.parametrize("layout", [torch.contiguous_format, torch.channels_last])
def test_gram_of_the_optimiser_has_the_value_and_gradient_of_gram_in_the_same_layout(layout):
    """In another layout, the gradient would slow down the backward pass of the network."""
    features = random_activations().float().contiguous(memory_format=layout).requires_grad_()
    mask = random_activations(channels=1, seed=1).float()
    upstream = random_activations(1, 6, 6, seed=2)[0].float()  # not symmetric
    exact, fast = gram(features, mask), STYLE_LOSSES["gram"].statistic(features, mask)
    torch.testing.assert_close(fast, exact)
    (gradient,) = torch.autograd.grad(fast, features, upstream)
    torch.testing.assert_close(gradient, torch.autograd.grad(exact, features, upstream)[0])
    assert gradient.is_contiguous(memory_format=layout)


@pytest.mark.parametrize("name", STYLE_LOSSES)
def test_style_loss_respects_mask_and_decreases_along_gradient(name):
    loss = STYLE_LOSSES[name]
    features = random_activations()
    mask = torch.zeros(1, 1, 9, 11, dtype=torch.float64)
    mask[..., :5] = 1
    masked = loss.statistic(features, mask)
    np.testing.assert_allclose(masked, loss.statistic(features[..., :5], None), rtol=1e-6)

    target = loss.statistic(random_activations(seed=1).float(), None)
    assert float(loss.distance(target, target)) == pytest.approx(0, abs=1e-4)
    image = random_activations(seed=2).float().requires_grad_()
    before = loss.distance(loss.statistic(image, None), target)
    (gradient,) = torch.autograd.grad(before, image)
    updated = image - 1e-2 * gradient / gradient.norm()
    after = loss.distance(loss.statistic(updated, None), target)
    assert float(after.detach()) < float(before.detach())


def test_nearest_neighbors_and_relative_error_are_scale_invariant():
    style, other = random_activations(), random_activations(seed=1)
    order = torch.randperm(99, generator=torch.Generator().manual_seed(0))
    shuffled = style.flatten(2)[:, :, order].view_as(style)
    np.testing.assert_array_equal(nearest_neighbors(3 * shuffled, style), shuffled)
    error = relative_error(style, other)
    assert float(relative_error(1000 * style, 1000 * other)) == pytest.approx(float(error))
