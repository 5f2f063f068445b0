"""The search on shortlists finds nearly the patches that an exhaustive search finds."""

import pytest
import torch
from torch.nn import functional

from benchmarks.styles import SAMPLES
from vidstyle.media.images.files import read_style
from vidstyle.ops import assignment
from vidstyle.ops.assignment import assign_patches
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.sinkhorn import SinkhornTransport
from vidstyle.synthesis.grid import find_principal_axes


def draw_patches(name, count):
    patches = functional.unfold(to_tensor(read_style(SAMPLES / name)), 6, stride=2)[0].T
    generator = torch.Generator().manual_seed(0)
    return patches[torch.randperm(len(patches), generator=generator)[:count]]


def test_shortlists_keep_the_matches_and_their_contrast(monkeypatch):
    style, image = draw_patches("style.jpg", 4096), draw_patches("photo.jpg", 8000)
    image = (image - image.mean(0)) * style.std() / image.std() + style.mean(0)
    axes = find_principal_axes(style, 32)
    points, targets = image @ axes, style @ axes
    sigma = 0.2 * float(targets.var(dim=0).sum().sqrt())
    potential = SinkhornTransport(points[:512], targets, sigma).potential
    arguments = points, targets, potential, torch.zeros(len(points))
    approximate = assign_patches(*arguments)
    monkeypatch.setattr(assignment, "_MAX_EXHAUSTIVE_SCORES", float("inf"))
    exact = assign_patches(*arguments)
    assert 0.88 < (approximate == exact).float().mean() < 1
    energies = targets[:, :16].square().sum(dim=1)  # the weakest axes hold the finest detail
    assert energies[approximate].mean() > 0.98 * energies[exact].mean()


@pytest.mark.parametrize("distinct", [1, 3])
def test_shortlists_work_on_a_flat_image_and_a_flat_style(distinct):
    targets = torch.eye(8)[torch.arange(4096) % distinct]
    points = targets[torch.arange(6000) % distinct]
    best = assign_patches(points, targets, torch.zeros(4096), torch.zeros(6000))
    assert torch.equal(targets[best], points)
