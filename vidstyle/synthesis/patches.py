"""Patch replacement: rebuilds an image from small patches of a style.

Losses on averaged statistics give less contrast than the style has. Here each patch is replaced by
a similar style patch, and overlapping patches are blended (Kwatra et al. 2005, "Texture
Optimization for Example-based Synthesis"). Optimal transport preserves the style's patch
distribution (Galerne et al. 2018, "A Texture Synthesis Model Based on Semi-Discrete Optimal
Transport in Patch Space"). Patches are compared and pasted in the direction of their contours, so
that strokes follow the forms of the content.
"""

import math
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from vidstyle.concurrency import stop_if_abandoned
from vidstyle.ops.resize import blur, size_of
from vidstyle.ops.sinkhorn import SinkhornTransport
from vidstyle.synthesis.assignment import assign_patches
from vidstyle.synthesis.grid import PatchGrid, Poses, Texture, find_principal_axes, pick_values
from vidstyle.synthesis.scaled_style import ScaledStyle
from vidstyle.types import FloatArray

_MIN_PATCH_PX = 4
"""Smallest side of a patch, in pixels, whatever the style scale."""
_SAMPLE_COUNT = 512
"""Number of patches from which the image's patch distribution and the PCA basis are estimated."""
_PCA_COMPONENTS = 32
"""Number of principal components in which patches are compared."""
_RELATIVE_SIGMA = 0.2
"""Width of the optimal transport kernel, relative to the standard deviation of style patches."""
_MIN_STD = 0.01
"""Offset on the standard deviation of the style's patches, which is 0 for a flat colour."""
_LOW_PASS_PX = 16
"""Cell size, in pixels, of the blur that defines low frequencies for `_LOW_FREQUENCY_WEIGHT`."""
_LOW_FREQUENCY_WEIGHT = 0.8
"""Fraction of the input's low frequencies that is restored, so that objects keep their colour."""


class PatchSearch(NamedTuple):
    """The extent of a patch search. The cost grows with `candidates · overlap²`."""

    candidates: int = 4096
    """Number of style patches to choose from."""
    overlaps: tuple[int, ...] = 2, 3
    """Number of patches that cover a pixel along each axis, in each pass. A second pass makes
    neighbouring patches coherent."""


def match_patches(
    image: Tensor,
    angles: FloatArray | None,
    mask: Tensor,
    bonus_damping: Tensor,
    style: ScaledStyle,
    style_weights: Tensor,
    patch_size: int,
    search: PatchSearch,
    seed: int = 0,
    device: torch.device | str = "cpu",
) -> Tensor:
    """Rebuilds an image from similar style patches, rotated along the given contours.

    Args:
        image: the image to rebuild, (1, 3, H, W) in [0, 1], on the CPU.
        angles: the `contour_angles` that the strokes should follow, (H, W) in radians. With None,
            the patches stay upright.
        mask: sampling weights for the image's patch distribution, (1, 1, h, w) of any size. Where
            the mask is 0, patches are not replaced.
        bonus_damping: the fraction that is taken off the bonus for rare style patches, which have
            the most contrast, (1, 1, H, W) in [0, 1].
        style: the style from which patches are cut.
        style_weights: sampling weights for the style's patches, (1, 1, h, w) of any size.
        patch_size: the side of a patch at a style scale of 1, an even number of pixels.
        search: the number of candidate patches, and their overlap in each pass.
        seed: the seed of the random candidates and positions.
        device: the device that runs the search.

    Returns:
        The rebuilt image, (1, 3, H, W), not clamped.
    """
    generator = torch.Generator().manual_seed(seed)
    sources = Poses.draw(style.angles, style_weights, search.candidates, generator)
    if angles is None:
        angles = np.zeros(size_of(image), np.float32)
        sources.angles.zero_()
    else:
        sources.angles[::2] += math.pi  # an orientation has no sign
    side = max(2 * round(style.scale * patch_size / 2), _MIN_PATCH_PX)

    key_scale = min(patch_size / side, 1)

    def cut_keys(poses: Poses, texture: Texture) -> Tensor:
        """Cuts patches at `patch_size` samples a side, so that large patches cost no more."""
        return poses.cut(texture, patch_size, side / patch_size)

    candidates = cut_keys(sources, style.get_texture(key_scale))
    axes = find_principal_axes(candidates[:_SAMPLE_COUNT], _PCA_COMPONENTS)
    targets = (candidates @ axes).to(device)
    std = float(targets.var(dim=0).sum().sqrt()) + _MIN_STD

    steepness = 2 * max(side / patch_size, 1)  # wider seams would blur large patches
    ramp = torch.hann_window(side + 2, periodic=False)[1:-1] ** steepness
    grids = {
        overlap: PatchGrid(angles, mask, math.ceil(side / overlap), generator)
        for overlap in dict.fromkeys(search.overlaps)
    }
    matched = image
    for overlap in search.overlaps:
        stop_if_abandoned()
        grid = grids[overlap]
        coverage = grid.paste(image.new_ones(1, side**2).expand(len(grid.indices), -1), ramp)
        damping = pick_values(bonus_damping[0, 0], grid.poses.centers).to(device)
        texture = Texture.quantize(matched, key_scale)
        samples = cut_keys(Poses.draw(angles, mask, _SAMPLE_COUNT, generator), texture)
        transport = SinkhornTransport((samples @ axes).to(device), targets, _RELATIVE_SIGMA * std)
        queries = cut_keys(grid.poses, texture) @ axes
        best = assign_patches(queries.to(device), targets, transport.potential, damping).cpu()
        patches = sources.align(best, grid.poses).cut(style.get_texture(1), side)
        matched = torch.where(coverage > 0, grid.paste(patches, ramp) / coverage, image)
        if overlap < search.overlaps[-1]:
            # Fewer patches average less, and the next pass would copy their excess of contrast.
            matched = image.lerp(matched, math.sqrt(overlap / search.overlaps[-1]))
    return matched - _LOW_FREQUENCY_WEIGHT * blur(matched - image, _LOW_PASS_PX)
