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

import torch
from torch import Tensor

from vidstyle.concurrency import stop_if_abandoned
from vidstyle.ops.assignment import assign_patches
from vidstyle.ops.convert import move
from vidstyle.ops.dispatch import is_cheap_to_read
from vidstyle.ops.replay import cache_constant, replayable
from vidstyle.ops.resize import blur, size_of
from vidstyle.ops.sinkhorn import SinkhornTransport
from vidstyle.ops.texture import Texture
from vidstyle.synthesis.grid import (
    PatchGrid,
    Poses,
    draw_jitter,
    draw_uniform,
    find_principal_axes,
    pick_values,
    to_texture,
)
from vidstyle.synthesis.scaled_style import ScaledStyle
from vidstyle.types import Size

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


class _Shape(NamedTuple):
    """The size of the patches of one search."""

    side: int
    """Side of a patch, in pixels."""
    key_side: int
    """Samples along each side of the key by which a patch is matched, whatever its size."""

    @property
    def key_scale(self) -> float:
        """The factor by which an image is shrunk before keys are cut from it."""
        return min(self.key_side / self.side, 1)

    def cut_keys(self, poses: Poses, texture: Texture) -> Tensor:
        """Returns the key of each patch, (N, key_side² · 3)."""
        return poses.cut(texture, self.key_side, self.side / self.key_side)


@replayable
def match_patches(
    image: Tensor,
    angles: Tensor,
    mask: Tensor,
    bonus_damping: Tensor,
    style: ScaledStyle,
    style_weights: Tensor,
    patch_size: int,
    search: PatchSearch,
    seed: int = 0,
) -> Tensor:
    """Rebuilds an image from similar style patches, rotated along contours, without clamping.

    Args:
        image: the image to rebuild, (1, 3, H, W) in [0, 1].
        angles: the `contour_angles` that the strokes should follow, (1, 1, H, W) in radians.
        mask: sampling weights for the image's patch distribution, (1, 1, h, w) of any size. Where
            the mask is 0, patches are not replaced.
        bonus_damping: the fraction that is taken off the bonus for rare style patches, which have
            the most contrast, (1, 1, H, W) in [0, 1].
        style_weights: sampling weights for the style's patches, (1, 1, h, w) of any size.
        patch_size: the side of a patch at a style scale of 1, an even number of pixels.
    """
    shape = _Shape(max(2 * round(style.scale * patch_size / 2), _MIN_PATCH_PX), patch_size)
    sizes = size_of(style.image), size_of(image)
    uniform, passes = _draw_numbers(seed, search, shape.side, *sizes, image.device)
    sources, candidates = _draw_candidates(style, style_weights, uniform, shape)
    axes: Tensor | None
    if is_cheap_to_read(image):
        axes = find_principal_axes(candidates[:_SAMPLE_COUNT], _PCA_COMPONENTS)
    elif (axes := style.axes.get((shape, search))) is None:  # the whole style's axes
        _, keys = _draw_candidates(style, torch.ones_like(style_weights), uniform, shape)
        axes = style.axes[shape, search] = find_principal_axes(keys, _PCA_COMPONENTS)
    targets = candidates @ axes

    side, last_overlap = shape.side, search.overlaps[-1]
    sigma = _RELATIVE_SIGMA * (targets.var(dim=0).sum().sqrt() + _MIN_STD)
    steepness = 2 * max(side / shape.key_side, 1)  # wider seams would blur large patches
    ramp = torch.hann_window(side + 2, periodic=False, device=image.device)[1:-1] ** steepness
    matched = image
    for overlap, jitter, uniform in passes:
        stop_if_abandoned()
        grid = PatchGrid(angles, mask, math.ceil(side / overlap), jitter)
        coverage = grid.paste(image.new_ones(1, side**2).expand(len(grid.indices), -1), ramp)
        texture = to_texture(matched, shape.key_scale)
        samples = shape.cut_keys(Poses.draw(angles, mask, uniform), texture) @ axes
        potential = SinkhornTransport(samples, targets, sigma).potential
        queries = shape.cut_keys(grid.poses, texture) @ axes
        damping = pick_values(bonus_damping, grid.poses.centers)
        best = assign_patches(queries, targets, potential, damping)
        patches = sources.align(best, grid.poses).cut(style.get_texture(1), side)
        matched = torch.where(coverage > 0, grid.paste(patches, ramp) / coverage, image)
        if overlap < last_overlap:
            # Fewer patches average less, and the next pass would copy their excess of contrast.
            matched = image.lerp(matched, math.sqrt(overlap / last_overlap))
    return matched - _LOW_FREQUENCY_WEIGHT * blur(matched - image, _LOW_PASS_PX)


@cache_constant
def _draw_numbers(
    seed: int, search: PatchSearch, side: int, style_size: Size, size: Size, device: torch.device
) -> tuple[Tensor, list[tuple[int, Tensor, Tensor]]]:
    """Returns random numbers for the candidates, and each pass's overlap, jitter and samples."""
    generator = torch.Generator().manual_seed(seed)
    uniform = draw_uniform(search.candidates, style_size, generator)
    jitters = {
        overlap: draw_jitter(math.ceil(side / overlap), size, generator)
        for overlap in dict.fromkeys(search.overlaps)
    }
    passes = [
        (overlap, jitters[overlap], draw_uniform(_SAMPLE_COUNT, size, generator))
        for overlap in search.overlaps
    ]
    return move((uniform, passes), device)


def _draw_candidates(
    style: ScaledStyle, weights: Tensor, uniform: Tensor, shape: _Shape
) -> tuple[Poses, Tensor]:
    """Returns the poses and the keys of random patches of a style."""
    poses = Poses.draw(style.angles, weights, uniform)
    poses.angles[::2] += math.pi  # an orientation has no sign
    return poses, shape.cut_keys(poses, style.get_texture(shape.key_scale))
