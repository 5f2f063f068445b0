"""The loss terms. Each prepares its targets for one tile, and returns a function of activations.

The formulas are in `nst.losses`, and the weights in `nst.schedule`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NamedTuple

import torch
from torch.nn import functional

from vidstyle.nst.color_transfer import ShotColors
from vidstyle.nst.inputs import StylizationInputs
from vidstyle.nst.losses import (
    StyleLoss,
    content_loss,
    edge_loss,
    nearest_neighbors,
    relative_error,
    sum_losses,
    temporal_loss,
    total_variation,
)
from vidstyle.nst.objective import Loss
from vidstyle.nst.schedule import Level
from vidstyle.nst.style_bank import StyleFeatures
from vidstyle.nst.vgg import VGG, Features, block_of, layer_size
from vidstyle.ops.resize import resize, size_of

_NEAREST_NEIGHBOR_BLOCKS = (3, 4)
_STRUCTURE_POOL_PX = 4


class Tile(NamedTuple):
    """What the terms know about the part of a level that is being optimised.

    Images and masks are on the CPU, and activations on the device of the network.
    """

    level: Level
    network: VGG
    inputs: StylizationInputs
    initial: torch.Tensor
    """(1, 3, h, w): the image before the first step."""
    style_mask: torch.Tensor
    """(1, 1, h, w): the weight of each pixel in the style's statistics."""
    styles: Sequence[StyleFeatures]
    style_loss: StyleLoss
    colors: ShotColors
    content_energies: Features
    """The reference frame's mean squared activation per content layer. Normalising by a tile's own
    would suppress all strokes in a flat tile."""

    def upload(self, tensor: torch.Tensor) -> torch.Tensor:
        """Copies a tensor to the device of the network. Call it once, not in every step."""
        return tensor.to(self.network.device)

    def upload_mask(self, mask: torch.Tensor, layers: Iterable[str]) -> Features:
        """Uploads a mask, (1, 1, h, w), at the size of each layer."""
        sizes = {name: layer_size(size_of(mask), name) for name in layers}
        return {name: self.upload(resize(mask, size, "bilinear")) for name, size in sizes.items()}


def build_content_term(tile: Tile) -> Loss | None:
    """Compares the activations with those of the content image."""
    targets = tile.network(tile.upload(tile.inputs.content), tile.level.content_layers)
    weights = tile.upload_mask(tile.inputs.content_weight, targets)

    def loss(features: Features) -> torch.Tensor:
        return sum_losses(
            content_loss(features[name], target, weights[name], tile.content_energies[name])
            for name, target in targets.items()
        )

    return loss if targets else None


def build_style_term(tile: Tile) -> Loss | None:
    """Compares the statistics of each style's region with those of the style."""
    regions = []
    for weights, mask in tile.inputs.blend.split(tile.style_mask):
        targets = _blend_statistics(tile, weights, mask)
        regions.append((float(mask.mean()), tile.upload_mask(mask, targets), targets))
    total_area = sum(area for area, _, _ in regions)

    def loss(features: Features) -> torch.Tensor:
        return sum_losses(
            area / total_area * tile.style_loss.compare(features, masks, targets)
            for area, masks, targets in regions
        )

    return loss if regions else None


def build_nearest_term(tile: Tile) -> Loss | None:
    """Compares each position with its nearest neighbour in the styles, which is searched once."""
    layers = tile.level.style_layers
    matched_layers = [name for name in layers if block_of(name) in _NEAREST_NEIGHBOR_BLOCKS]
    targets: dict[str, tuple[torch.Tensor, torch.Tensor]] = {}

    def loss(features: Features) -> torch.Tensor:
        errors = []
        for name in matched_layers or [max(layers)]:
            if name not in targets:
                targets[name] = _blend_neighbors(tile, name, features[name].detach())
            coverage, target = targets[name]
            errors.append(relative_error(coverage * features[name], target))
        return sum_losses(errors)

    return loss if tile.style_loss.matches_neighbors else None


def build_temporal_term(tile: Tile) -> Loss | None:
    """Compares the pixels with the warm start, where that is valid."""
    mask = tile.inputs.temporal_mask
    if not mask.any():
        return None
    warped, mask = tile.upload(tile.inputs.warped), tile.upload(mask)
    return lambda features: temporal_loss(features["input"], warped, mask)


def build_total_variation_term(tile: Tile) -> Loss:
    """Smooths flat regions."""
    return lambda features: total_variation(features["input"])


def build_structure_term(tile: Tile) -> Loss:
    """Ties the low frequencies to the result of the coarse levels."""
    pool = partial(functional.avg_pool2d, kernel_size=_STRUCTURE_POOL_PX, ceil_mode=True)
    target = pool(tile.upload(tile.initial))  # a device may pool the border unlike the CPU
    return lambda features: (pool(features["input"]) - target).square().mean()


def build_edge_term(tile: Tile) -> Loss:
    """Keeps the strongest edges of the content image."""
    content = tile.upload(tile.inputs.content)
    return lambda features: edge_loss(features["input"], content)


TERMS: dict[str, Callable[[Tile], Loss | None]] = {
    "content": build_content_term,
    "style": build_style_term,
    "nearest": build_nearest_term,
    "temporal": build_temporal_term,
    "total_variation": build_total_variation_term,
    "structure": build_structure_term,
    "edge": build_edge_term,
}
"""Field of `LossWeights` → its builder, which returns None if the term does not apply."""


def _blend_statistics(tile: Tile, weights: Sequence[float], mask: torch.Tensor) -> Features:
    """Returns the weighted mean of the styles' statistics for a region, per layer."""
    mean: Features = {}
    for index, (style, weight) in enumerate(zip(tile.styles, weights, strict=True)):
        if not weight:
            continue
        parts = tile.colors.style_weights(index, tile.inputs.content, mask)
        for name, statistic in style.statistics.items():
            if tile.colors.transfers:
                statistic = tile.style_loss.statistic(style.samples[name], parts)
            mean[name] = mean.get(name, 0) + weight * statistic
    return mean


def _blend_neighbors(
    tile: Tile, layer: str, activations: torch.Tensor
) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns each position's total style weight, and the blend of its nearest neighbours."""
    weights = tile.inputs.blend.weight_maps(activations)
    neighbors = [nearest_neighbors(activations, style.samples[layer]) for style in tile.styles]
    return weights.sum(dim=0), (weights * torch.cat(neighbors)).sum(dim=0, keepdim=True)
