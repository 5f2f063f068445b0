"""Rebuilds a painting from small patches of a style.

Losses are averages, so what they paint is paler than the style, and only resembles its strokes.
Here, each patch of a painting is replaced by a similar one of the style, and overlapping patches
are blended (Kwatra et al. 2005, "Texture Optimization"). Optimal transport chooses them, so that
bold patches are as frequent as in the style (Galerne et al. 2018, "A Texture Synthesis Model Based
on Semi-Discrete Optimal Transport in Patch Space").
"""

from __future__ import annotations

import math

import torch
from torch.nn import functional

from vidstyle.imaging import resize, resize_softly, size_of
from vidstyle.nst.transport import Transport

_ROUNDS = 2
"""In the second round, neighbouring patches come to agree."""
_CANDIDATES = 8192
"""Number of the style's patches to choose from."""
_SAMPLES = 512
"""Number of patches that stand for all others when a distribution is estimated."""
_AXES = 32
"""Number of principal components by which patches are compared."""
_SIMILAR = 0.2
"""Distance within which patches are similar, over the spread of the style's; see `Transport`."""
_LARGE = 16
"""Size in pixels from which a form is large."""
_KEPT_COLORS = 0.8
"""Share of their colours that large forms keep, so that things still stand out."""


def patch_side(size: tuple[int, int]) -> int:
    """Returns the side in pixels of the patches for a picture of `size`: 4, 6 or 8.

    Large patches give long strokes, but would hide what a small picture shows.
    """
    if max(size) < 384:
        return 4
    return 6 if max(size) < 640 else 8


def match_patches(
    painting: torch.Tensor,
    region: torch.Tensor,
    style: torch.Tensor,
    style_weights: torch.Tensor,
    side: int,
) -> torch.Tensor:
    """Returns a painting that is made of a style's patches. Not clamped.

    Args:
        painting: (1, 3, H, W) in [0, 1].
        region: (1, 1, h, w) of any size: how much each place of the painting counts.
        style: (1, 3, H', W') in [0, 1], at the scale of the painting.
        style_weights: like `region`, for the style.
        side: of a patch; see `patch_side`.
    """
    random = torch.Generator().manual_seed(0)
    candidates = _sample(_patches(style, side), style_weights, _CANDIDATES, random)
    axes = _principal_axes(candidates[:_SAMPLES])
    wanted = candidates @ axes
    spread = float(wanted.var(dim=0).sum().sqrt()) + 0.01  # a style may be of one colour
    stride = math.ceil(side / 3)
    matched = painting
    for _ in range(_ROUNDS):
        patches = _patches(matched, side)
        samples = _sample(patches, region, _SAMPLES, random)
        transport = Transport(samples @ axes, wanted, _SIMILAR * spread)
        replaced = patches[::stride, ::stride].reshape(-1, 3 * side**2)
        chosen = candidates[transport.best(replaced @ axes)]
        matched = _blended(chosen, size_of(painting), side, stride)
    return matched - _KEPT_COLORS * _large_forms(matched - painting)


def _patches(picture: torch.Tensor, side: int) -> torch.Tensor:
    """Returns the patch around each corner of a pixel, (H + 1, W + 1, 3, side, side)."""
    padded = functional.pad(picture, (side // 2,) * 4, "replicate")[0]
    return padded.unfold(1, side, 1).unfold(2, side, 1).permute(1, 2, 0, 3, 4)


def _sample(
    patches: torch.Tensor, weights: torch.Tensor, count: int, random: torch.Generator
) -> torch.Tensor:
    """Draws up to `count` of a picture's `_patches` by the weights of their places: (n, values)."""
    height, width = patches.shape[:2]
    chances = resize_softly(weights, (height, width)).flatten().cpu()
    number = min(count, height * width // 4)  # neighbours are nearly the same
    drawn = torch.multinomial(chances, number, replacement=True, generator=random)
    drawn = drawn.to(patches.device)
    return patches[drawn // width, drawn % width].flatten(1)


def _principal_axes(patches: torch.Tensor) -> torch.Tensor:
    """Returns the directions in which patches differ most, (values, axes)."""
    covariance = torch.cov(patches.T).cpu().double()  # MPS cannot find eigenvalues
    _, axes = torch.linalg.eigh(covariance)
    return axes[:, -_AXES:].to(patches)


def _blended(patches: torch.Tensor, size: tuple[int, int], side: int, stride: int) -> torch.Tensor:
    """Puts patches, (n, values), together to a picture. Their middles count most."""
    ramp = torch.hann_window(side + 2, periodic=False)[1:-1].square()
    window = torch.outer(ramp, ramp).flatten().repeat(3).to(patches)

    def added_up(values: torch.Tensor) -> torch.Tensor:
        return functional.fold(values.T[None], size, side, padding=side // 2, stride=stride)

    return added_up(window * patches) / added_up(window.expand_as(patches))


def _large_forms(picture: torch.Tensor) -> torch.Tensor:
    """Returns a picture without anything that is smaller than `_LARGE`."""
    height, width = size_of(picture)
    small = resize_softly(picture, (height // _LARGE + 1, width // _LARGE + 1))
    return resize(small, (height, width))
