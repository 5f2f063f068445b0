"""The coarse stage: coarse-to-fine optimisation with all layers, up to the working resolution."""

from __future__ import annotations

import math

import torch

from vidstyle.config.settings import Settings
from vidstyle.nst.inputs import StepBudget, StyleBlend, StylizationInputs
from vidstyle.nst.losses import (
    TEMPORAL_LOSS_SCALE,
    TV_LOSS_SCALE,
    content_loss,
    sum_losses,
    temporal_loss,
    total_variation,
)
from vidstyle.nst.objective import Loss
from vidstyle.nst.optimizers import Minimizer
from vidstyle.nst.patches import choose_patch_size
from vidstyle.nst.style_targets import StyleTargets
from vidstyle.nst.vgg import VGG, Features
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.tiling import crop, update_tiles
from vidstyle.progress import ProgressCallback, split_progress
from vidstyle.types import Region, Size

_STEP_BLUR_SIGMA_PX = 3.0
_PATCH_AMOUNT = 0.7
"""Blend weight of patch replacement. A higher one dissolves thin structures."""
_MIN_PYRAMID_SIDE_PX = 80
"""Lower limit for the longer side of the coarsest level."""


class CoarseStage:
    """Creates the large strokes, with content, style and temporal losses.

    Args:
        reference_frame: (1, 3, h, w). Its activations normalise the content loss of the shot.
    """

    def __init__(
        self,
        styles: StyleTargets,
        settings: Settings,
        minimize: Minimizer,
        reference_frame: torch.Tensor,
    ) -> None:
        self._styles = styles
        self._minimize = minimize
        self._reference_frame = reference_frame
        self._energies: dict[object, Features] = {}
        self._content_layers: tuple[str, ...] = ()
        if settings.content.weight:
            self._content_layers = settings.content.layers
        self._method = settings.method
        self._content_weight = settings.content.weight
        self._weights = {
            "content": 3.5,  # `content.weight` is part of the per-pixel weight
            "style": 3.0 * settings.style.weight,
            "nearest": 10.0 * settings.style.weight,
            "temporal": TEMPORAL_LOSS_SCALE * settings.temporal.weight,
            "total_variation": 0.0,
        }
        if not settings.method.refine:  # this stage is the last
            self._weights["total_variation"] = TV_LOSS_SCALE * settings.optimize.tv_weight

    def level_sizes(self, size: Size) -> list[Size]:
        """Returns the sizes at which an image of `size` is optimised, in order."""
        return pyramid_sizes(size) if self._method.coarse_to_fine else [size]

    def run(
        self,
        initial: torch.Tensor,
        inputs: StylizationInputs,
        budget: StepBudget,
        progress: ProgressCallback,
    ) -> torch.Tensor:
        """Optimises the update region of `initial`, (1, 3, h, w), on each pyramid level."""
        image = initial
        working_size = size_of(image)
        sizes = self.level_sizes(working_size)
        patch_size = choose_patch_size(working_size)  # on coarser levels it gives longer strokes
        for size, level_progress in zip(sizes, split_progress(progress, sizes), strict=True):
            before = resize(image, size)
            level = inputs.resize(size)
            steps = budget.final_steps
            if size != working_size:  # warm-started pixels have their large strokes already
                level = level._replace(update_mask=level.reinitialize_mask)
                steps = budget.pyramid_steps
            after = before
            if steps > 1 or size == sizes[0]:  # a single step is not checked, and leaves specks
                network = self._styles.select_network(budget, size)
                after = self._optimize_level(network, before, level, steps, level_progress)
            is_coarsest = size == pyramid_sizes(size)[0]  # keeps the layout of the content
            if self._method.patches and not is_coarsest:
                amount = _PATCH_AMOUNT * level.background * level.reinitialize_mask
                after = self._styles.replace_patches(
                    after, level, amount, patch_size, budget.patch_search
                )
            image = image + resize(after - before, working_size)  # preserves finer detail
        return image.clamp(0, 1)

    def _optimize_level(
        self,
        network: VGG,
        image: torch.Tensor,
        inputs: StylizationInputs,
        steps: int,
        progress: ProgressCallback,
    ) -> torch.Tensor:
        size = size_of(image)
        layers = (*self._styles.layers, *self._content_layers)

        def optimize(tile: Region, before: torch.Tensor, report: ProgressCallback) -> torch.Tensor:
            losses = self._build_losses(network, inputs.crop(tile), size)
            after = self._minimize(
                network, losses, self._weights, layers, before, steps, _STEP_BLUR_SIGMA_PX, report
            )
            return torch.lerp(before, after, crop(inputs.update_mask, tile))

        return update_tiles(image, inputs.update_mask, optimize, progress, math.inf)

    def _build_losses(
        self, network: VGG, inputs: StylizationInputs, size: Size
    ) -> dict[str, Loss | None]:
        """Returns the losses for one tile of an image of `size`."""
        layers = self._styles.layers
        styles = self._styles.bank.features(network, size, layers)
        ones = torch.ones_like(inputs.update_mask)

        def temporal(features: Features) -> torch.Tensor:
            return temporal_loss(features["input"], inputs.warped, inputs.temporal_mask)

        return {
            "nearest": self._styles.build_nearest_neighbor_loss(styles, layers, inputs.blend),
            "style": self._styles.build_style_loss(styles, inputs, ones),
            "content": self._build_content_loss(network, inputs, size),
            "temporal": temporal if inputs.temporal_mask.any() else None,
            "total_variation": lambda features: total_variation(features["input"]),
        }

    def _build_content_loss(
        self, network: VGG, inputs: StylizationInputs, size: Size
    ) -> Loss | None:
        layers = self._content_layers
        if not layers:
            return None
        targets = network(inputs.content, layers)
        energies = self._reference_energies(network, size, inputs.blend)
        weight = inputs.saliency
        if not self._method.saliency:
            weight = torch.full_like(weight, self._content_weight)
        weights = {name: resize(weight, size_of(targets[name]), "bilinear") for name in layers}

        def loss(features: Features) -> torch.Tensor:
            return sum_losses(
                content_loss(features[name], targets[name], weights[name], energies[name])
                for name in layers
            )

        return loss

    def _reference_energies(self, network: VGG, size: Size, blend: StyleBlend) -> Features:
        """Returns the reference frame's mean squared activation per content layer.

        Normalising by a tile's own energy would suppress all strokes in a flat tile.
        """
        layers = self._content_layers
        key = network, size, blend.weights
        if key not in self._energies:
            reference = resize(self._reference_frame, size)
            reference = self._styles.transfer_colors(reference, StyleBlend(blend.weights))
            features = network(reference.to(network.device), layers)
            self._energies[key] = {name: features[name].square().mean() for name in layers}
        return self._energies[key]


def pyramid_sizes(size: Size) -> list[Size]:
    """Returns the sizes of the pyramid levels, each twice the one before, ending with `size`."""
    sizes = [size]
    while max(sizes[0]) >= 2 * _MIN_PYRAMID_SIDE_PX and min(sizes[0]) >= 32:  # VGG needs 16
        sizes.insert(0, (round(sizes[0][0] / 2), round(sizes[0][1] / 2)))
    return sizes


def remove_detail(image: torch.Tensor) -> torch.Tensor:
    """Low-pass filters (1, 3, H, W) to the resolution of its coarsest pyramid level."""
    size = size_of(image)
    return resize(resize(image, pyramid_sizes(size)[0]), size)
