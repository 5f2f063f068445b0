"""Compares losses and statistics with NumPy, and checks their properties."""

import numpy as np
import pytest
import torch

from vidstyle.nst.losses import (
    STYLE_LOSSES,
    gram,
    moments,
    nearest,
    relative_error,
    wasserstein,
)


def activations(channels=6, height=9, width=11, seed=0):
    generator = torch.Generator().manual_seed(seed)
    return torch.rand((1, channels, height, width), generator=generator, dtype=torch.float64)


def test_statistics_are_those_of_numpy():
    found = activations()
    flat = found[0].flatten(1).numpy()
    np.testing.assert_allclose(gram(found), flat @ flat.T / flat.shape[1], rtol=1e-12)
    covariance, mean = moments(found).split([6, 1], dim=1)
    np.testing.assert_allclose(covariance, np.cov(flat, bias=True), atol=1e-12)
    np.testing.assert_allclose(mean[:, 0], flat.mean(axis=1))


@pytest.mark.parametrize("name", STYLE_LOSSES)
def test_every_style_loss_finds_the_way_to_the_style(name):
    """It ignores what is outside the mask, is 0 for the style itself, and falls on the way."""
    loss = STYLE_LOSSES[name]
    found = activations()
    mask = torch.zeros(1, 1, 9, 11, dtype=torch.float64)
    mask[..., :5] = 1
    masked = loss.statistic(found, mask)
    np.testing.assert_allclose(masked, loss.statistic(found[..., :5], None), rtol=1e-6)

    target = loss.statistic(activations(seed=1).float(), None)
    assert float(loss.distance(target, target)) == pytest.approx(0, abs=1e-4)
    image = activations(seed=2).float().requires_grad_()
    before = loss.distance(loss.statistic(image, None), target)
    (gradient,) = torch.autograd.grad(before, image)
    nearer = image - 1e-2 * gradient / gradient.norm()
    after = loss.distance(loss.statistic(nearer, None), target)
    assert float(after.detach()) < float(before.detach())


def test_wasserstein_distance_of_normal_distributions_that_differ_in_mean_and_scale():
    """Both covariances are diagonal: the distance is |Δμ|² + |Δσ|²."""
    deviations, means = torch.tensor([1.0, 2.0, 3.0]), torch.tensor([0.0, 1.0, 2.0])
    ours = torch.cat([torch.diag(deviations**2), means[:, None]], dim=1)
    theirs = torch.cat([torch.diag((2 * deviations) ** 2), means[:, None] + 1], dim=1)
    energy = (means + 1).square().sum() + (2 * deviations).square().sum()
    expected = (3 + deviations.square().sum()) / energy
    assert float(wasserstein(ours, theirs)) == pytest.approx(float(expected), rel=1e-3)


def test_neighbours_and_errors_do_not_depend_on_the_scale():
    style, other = activations(), activations(seed=1)
    order = torch.randperm(99, generator=torch.Generator().manual_seed(0))
    shuffled = style.flatten(2)[:, :, order].view_as(style)
    np.testing.assert_array_equal(nearest(3 * shuffled, style), shuffled)
    error = relative_error(style, other)
    assert float(relative_error(1000 * style, 1000 * other)) == pytest.approx(float(error))
