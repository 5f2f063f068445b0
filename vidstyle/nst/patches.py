"""Gives a painting the colours and the contrast of a style, patch by patch.

Losses are averages, so what they paint is paler than the style, and has colours between the
style's. Here, the small patches of a painting move until they are distributed like the style's.
This is sliced optimal transport (Pitié et al. 2005; Elnekave and Weiss 2022, arXiv 2203.11862): in
each round, patches are projected on some random directions, and histograms are matched along each.
"""

from __future__ import annotations

import numpy as np
import torch
from torch.nn import functional

from vidstyle.imaging import resize, resize_softly, size_of

_SIDE = 5
"""Side of a patch in pixels."""
_VALUES = 3 * _SIDE**2
"""Number of values in a patch."""
_ROUNDS = 8
_DIRECTIONS = 24
"""In each round."""
_SAMPLES = 4096
"""Number of patches that a histogram is made of."""
_QUANTILES = 64
"""Number of quantiles that describe it."""
_GRAIN = 0.02
"""Projections that differ by less move together, so that grain and noise are not amplified."""
_LARGE = 16
"""Size in pixels from which forms keep their colours, so that things stand out as before."""
_LEVELS = 512
_LARGEST = 2.0
"""Projections are rounded to `_LEVELS` values between minus this and this."""


def match_patches(
    painting: torch.Tensor, region: torch.Tensor, style: torch.Tensor, style_weights: torch.Tensor
) -> torch.Tensor:
    """Returns a painting whose patches are distributed like those of a style. Not clamped.

    Args:
        painting: (1, 3, H, W) in [0, 1].
        region: (1, 1, h, w) of any size: how much each place of the painting counts.
        style: (1, 3, H', W') in [0, 1], at the scale of the painting.
        style_weights: like `region`, for the style.
    """
    random = torch.Generator().manual_seed(0)
    wanted = _patches(style - 0.5, _sample(style_weights, size_of(style), random))
    positions = _sample(region, size_of(painting), random)
    image = painting - 0.5
    for _ in range(_ROUNDS):
        directions = torch.linalg.qr(torch.randn(_VALUES, _DIRECTIONS, generator=random)).Q.T
        found = _patches(image, positions)
        shifts = _shifts(_quantiles(directions @ found), _quantiles(directions @ wanted))
        image = image + _change(image, directions.to(image), shifts.to(image))
    matched = image + 0.5
    return matched - _large_forms(matched - painting)


def _large_forms(picture: torch.Tensor) -> torch.Tensor:
    """Returns a picture without anything that is smaller than `_LARGE`."""
    height, width = size_of(picture)
    small = resize_softly(picture, (height // _LARGE + 1, width // _LARGE + 1))
    return resize(small, (height, width))


def _sample(weights: torch.Tensor, size: tuple[int, int], random: torch.Generator) -> torch.Tensor:
    """Draws positions in a picture of `size` by their weights: (2, n), rows and columns."""
    chances = resize_softly(weights, size).flatten().cpu()
    drawn = torch.multinomial(chances, _SAMPLES, replacement=True, generator=random)
    return torch.stack([drawn // size[1], drawn % size[1]])


def _patches(picture: torch.Tensor, positions: torch.Tensor) -> torch.Tensor:
    """Returns the patches around some positions, (values, n), on the CPU."""
    padded = functional.pad(picture, (_SIDE // 2,) * 4, "replicate")[0].cpu()
    all_patches = padded.unfold(1, _SIDE, 1).unfold(2, _SIDE, 1).permute(1, 2, 0, 3, 4)
    rows, columns = positions
    return all_patches[rows, columns].flatten(1).T


def _quantiles(projections: torch.Tensor) -> torch.Tensor:
    """Returns the histogram along each direction, (directions, quantiles)."""
    ordered = torch.from_numpy(np.sort(projections.numpy()))  # ten times as fast as torch's
    return ordered.view(_DIRECTIONS, _QUANTILES, -1).mean(dim=2)


def _shifts(found: torch.Tensor, wanted: torch.Tensor) -> torch.Tensor:
    """Returns how far each level moves, (directions, levels): like the quantiles near it."""
    levels = torch.linspace(-_LARGEST, _LARGEST, _LEVELS)
    distances = (levels[:, None] - found[:, None]).abs()
    nearness = torch.softmax(-distances / _GRAIN, dim=2)
    return (nearness @ (wanted - found)[..., None])[..., 0]


def _change(image: torch.Tensor, directions: torch.Tensor, shifts: torch.Tensor) -> torch.Tensor:
    """Shifts all patches along the directions. A pixel gets the mean change of its patches."""
    filters = directions.reshape(_DIRECTIONS, 3, _SIDE, _SIDE)
    padded = functional.pad(image, (_SIDE - 1,) * 4, "replicate")
    projections = functional.conv2d(padded, filters)
    shares = (projections[0].flatten(1) + _LARGEST) / (2 * _LARGEST)
    levels = (shares * _LEVELS).long().clamp(0, _LEVELS - 1)
    moves = shifts.gather(1, levels).view_as(projections)
    total = functional.conv_transpose2d(moves, filters, padding=_SIDE - 1)
    missing = _VALUES / _DIRECTIONS  # the other directions would add as much
    return missing * total / _SIDE**2
