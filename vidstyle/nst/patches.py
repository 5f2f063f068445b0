"""Patch replacement: rebuilds an image from small patches of a style.

Losses on averaged statistics give less contrast than the style has. Here each patch is replaced by
a similar style patch, and overlapping patches are blended (Kwatra et al. 2005, "Texture
Optimization for Example-based Synthesis"). Optimal transport preserves the style's patch
distribution (Galerne et al. 2018, "A Texture Synthesis Model Based on Semi-Discrete Optimal
Transport in Patch Space").
"""

from __future__ import annotations

import math

import torch
from torch.nn import functional

from vidstyle.nst.schedule import PatchSearch
from vidstyle.ops.filters import dilate
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.sinkhorn import SinkhornTransport
from vidstyle.types import Size

_SAMPLE_COUNT = 512
"""Patches used to estimate a distribution."""
_PCA_COMPONENTS = 32
_RELATIVE_SIGMA = 0.2
"""Width of the transport kernel, relative to the standard deviation of the style's patches."""
_LOW_PASS_PX = 16
_LOW_FREQUENCY_WEIGHT = 0.8
"""Fraction of the input's low frequencies that is restored, so that objects keep their colour."""


def match_patches(
    image: torch.Tensor,
    mask: torch.Tensor,
    style: torch.Tensor,
    style_weights: torch.Tensor,
    patch_size: int,
    search: PatchSearch,
) -> torch.Tensor:
    """Rebuilds an image from style patches. The result is not clamped.

    Args:
        image: (1, 3, H, W) in [0, 1].
        mask: (1, 1, h, w) of any size: sampling weights for the image's patch distribution. Where
            it is 0, patches are not replaced.
        style: (1, 3, H', W') in [0, 1], at the scale of the image.
        style_weights: like `mask`, for the style.
        patch_size: even, in pixels.
    """
    generator = torch.Generator().manual_seed(0)
    style_patches = extract_patches(style, patch_size)
    candidates = _sample_patches(style_patches, style_weights, search.candidates, generator)
    axes = principal_axes(candidates[:_SAMPLE_COUNT])
    targets = candidates @ axes
    std = float(targets.var(dim=0).sum().sqrt()) + 0.01  # the style may be a flat colour
    stride = math.ceil(patch_size / search.overlap)
    height, width = size_of(image)
    grid_mask = resize(mask, (height // stride + 1, width // stride + 1), "bilinear")
    searched = dilate(grid_mask, 2).flatten().nonzero()[:, 0]
    matched = image
    for _ in range(search.iterations):
        patches = extract_patches(matched, patch_size)
        samples = _sample_patches(patches, mask, _SAMPLE_COUNT, generator)
        transport = SinkhornTransport(samples @ axes, targets, _RELATIVE_SIGMA * std)
        matches = patches[::stride, ::stride].flatten(2).flatten(0, 1).clone()
        matches[searched] = candidates[transport.hard_assignment(matches[searched] @ axes)]
        matched = _blend_patches(matches, size_of(image), patch_size, stride)
    return matched - _LOW_FREQUENCY_WEIGHT * _low_pass(matched - image)


def extract_patches(image: torch.Tensor, patch_size: int) -> torch.Tensor:
    """Returns a view of the patch around each pixel corner, (H + 1, W + 1, C, size, size)."""
    padded = functional.pad(image, (patch_size // 2,) * 4, "replicate")[0]
    return padded.unfold(1, patch_size, 1).unfold(2, patch_size, 1).permute(1, 2, 0, 3, 4)


def _sample_patches(
    patches: torch.Tensor, weights: torch.Tensor, count: int, generator: torch.Generator
) -> torch.Tensor:
    """Draws up to `count` flattened patches with probabilities proportional to `weights`."""
    height, width = patches.shape[:2]
    probabilities = resize(weights, (height, width), "bilinear").flatten().cpu()
    count = min(count, height * width // 4)  # adjacent patches are nearly equal
    indices = torch.multinomial(probabilities, count, replacement=True, generator=generator)
    indices = indices.to(patches.device)
    return patches[indices // width, indices % width].flatten(1)


def principal_axes(patches: torch.Tensor) -> torch.Tensor:
    """Returns the leading principal axes, (D, components), of patches, (N, D)."""
    covariance = torch.cov(patches.T).cpu().double()  # MPS has no `eigh`
    _, axes = torch.linalg.eigh(covariance)
    return axes[:, -_PCA_COMPONENTS:].to(patches)


def _blend_patches(patches: torch.Tensor, size: Size, patch_size: int, stride: int) -> torch.Tensor:
    """Overlap-adds patches, (N, D), with a squared Hann window."""
    ramp = torch.hann_window(patch_size + 2, periodic=False)[1:-1].square()
    window = torch.outer(ramp, ramp).flatten().to(patches)

    def fold(values: torch.Tensor) -> torch.Tensor:
        padding = patch_size // 2
        values = values if values.is_cuda else values.cpu()  # older versions of MPS have no `fold`
        return functional.fold(values.T[None], size, patch_size, padding=padding, stride=stride)

    total = fold(window.repeat(3) * patches)
    return (total / fold(window.expand(len(patches), -1))).to(patches.device)


def _low_pass(image: torch.Tensor) -> torch.Tensor:
    height, width = size_of(image)
    small = resize(image, (height // _LOW_PASS_PX + 1, width // _LOW_PASS_PX + 1), "bilinear")
    return resize(small, (height, width))
