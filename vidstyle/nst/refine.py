"""The refinement stage: upsampling, patch replacement and optimisation with shallow layers."""

from __future__ import annotations

import torch
from torch.nn import functional

from vidstyle.config.settings import Settings
from vidstyle.nst.inputs import StepBudget, StylizationInputs
from vidstyle.nst.losses import (
    TEMPORAL_LOSS_SCALE,
    TV_LOSS_SCALE,
    content_loss,
    edge_loss,
    temporal_loss,
    total_variation,
)
from vidstyle.nst.objective import Loss
from vidstyle.nst.optimizers import Minimizer
from vidstyle.nst.patches import choose_patch_size
from vidstyle.nst.style_targets import StyleFeatures, StyleTargets
from vidstyle.nst.vgg import VGG, Features, block_of
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.tiling import crop, feather_weights, update_tiles
from vidstyle.progress import ProgressCallback, split_progress
from vidstyle.types import Region, Size

_MAX_BLOCK = 3
"""The deepest VGG block that is cheap enough to evaluate at the output size."""
_STRUCTURE_POOL_PX = 4
"""Size of the average pooling through which the result is tied to the coarse stage."""
_STEP_BLUR_SIGMA_PX = 0.65
"""With less, the network's pooling leaves a grid pattern."""
_MAX_UPSAMPLING_FACTOR = 2.5
_CONTEXT_WEIGHT = 0.3
"""Weight of pixels outside the update mask in a tile's statistics. Without them, a small region
would have to reproduce the contrast of the whole style."""
_FOREGROUND_PATCH_DAMPING = 0.45
"""Reduction of patch replacement on salient objects. It applies twice on faces."""
_RENEWAL_PATCH_AMOUNT = 0.7
"""Blend weight of the patches in `renew`. With more, a fast subject flickers and dissolves."""
_SKIN_PATCH_DAMPING = 0.6
_CONTENT_DETAIL_WEIGHT = 0.5
"""Weight of the content's high frequencies in an upsampled image."""


class RefinementStage:
    """Adds fine strokes at the output size."""

    def __init__(self, styles: StyleTargets, settings: Settings, minimize: Minimizer) -> None:
        self._styles = styles
        self._minimize = minimize
        shallow = [name for name in styles.layers if block_of(name) <= _MAX_BLOCK]
        self._layers = tuple(shallow or sorted(styles.layers)[:1])
        self._has_patches = settings.method.patches
        self._working_size = settings.run.working_size
        self._detail_weight = _CONTENT_DETAIL_WEIGHT * min(settings.content.weight, 1.0)
        self._weights = {
            "style": 5.0 * settings.style.weight,
            "nearest": 2.0 * settings.style.weight,
            "content": settings.content.weight,
            "structure": 400.0,
            "edge": 10000.0 * settings.content.weight,
            "total_variation": TV_LOSS_SCALE * settings.optimize.tv_weight,
            "temporal": TEMPORAL_LOSS_SCALE * settings.temporal.weight,
        }

    def run(
        self,
        coarse: torch.Tensor,
        inputs: StylizationInputs,
        budget: StepBudget,
        progress: ProgressCallback,
    ) -> torch.Tensor:
        """Upsamples `coarse`, (1, 3, h, w), to the content's size, refining it at each size."""
        small = inputs.resize(size_of(coarse))
        undistorted = torch.lerp(small.warped, small.content, small.reinitialize_mask)
        image = torch.lerp(undistorted, coarse, small.background)  # large strokes distort faces
        sizes = _upsampling_sizes(size_of(coarse), size_of(inputs.content))
        for size, level_progress in zip(sizes, split_progress(progress, sizes), strict=True):
            level = inputs.resize(size)
            upsampled = self._upsample(image, level)
            image = torch.lerp(level.warped, upsampled, level.update_mask)
            if self._has_patches:
                image = self._replace_patches(image, level, budget)
            is_large = max(size) > budget.max_refine_scale * self._working_size
            if not (is_large and self._has_patches):
                image = self._optimize_level(image, level, budget, level_progress)
            else:
                level_progress(1, None)
        return image

    def renew(
        self, inputs: StylizationInputs, budget: StepBudget, progress: ProgressCallback
    ) -> torch.Tensor:
        """Restarts the reinitialised region from the content image, and refines it at its size."""
        image = torch.lerp(inputs.warped, inputs.content, inputs.reinitialize_mask)
        if self._has_patches:
            amount = _RENEWAL_PATCH_AMOUNT * (1 - _SKIN_PATCH_DAMPING * inputs.face_mask)
            patch_size = choose_patch_size(size_of(image))
            image = self._styles.replace_patches(
                image, inputs, amount, patch_size, budget.patch_search
            )
        if budget.refine_steps:
            image = self._optimize_level(image, inputs, budget, progress)
        return image

    def _upsample(self, image: torch.Tensor, inputs: StylizationInputs) -> torch.Tensor:
        """Resizes `image` to the size of the inputs, and adds the high frequencies that it lacks.

        They come from the warped frame, or from the content's luminance where it is reinitialised.
        """
        size = size_of(inputs.content)

        def high_frequencies(large: torch.Tensor) -> torch.Tensor:
            return large - resize(resize(large, size_of(image)), size)

        new = self._detail_weight * high_frequencies(inputs.content).mean(dim=1, keepdim=True)
        detail = torch.lerp(high_frequencies(inputs.warped), new, inputs.reinitialize_mask)
        return (resize(image, size) + detail).clamp(0, 1)

    def _replace_patches(
        self, image: torch.Tensor, inputs: StylizationInputs, budget: StepBudget
    ) -> torch.Tensor:
        foreground = 1 - inputs.background
        amount = 1 - _FOREGROUND_PATCH_DAMPING * (foreground + inputs.face_mask)
        size = size_of(image)
        patch_size = choose_patch_size(size)
        return self._styles.replace_patches(image, inputs, amount, patch_size, budget.patch_search)

    def _optimize_level(
        self,
        image: torch.Tensor,
        inputs: StylizationInputs,
        budget: StepBudget,
        progress: ProgressCallback,
    ) -> torch.Tensor:
        size = size_of(image)
        network = self._styles.select_network(budget, size)
        is_renewal = not budget.final_steps
        layers = tuple(sorted(self._layers)[:2]) if is_renewal else self._layers
        styles = self._styles.bank.features(network, size, layers)

        def optimize(tile: Region, before: torch.Tensor, report: ProgressCallback) -> torch.Tensor:
            tile_inputs = inputs.crop(tile)
            feather = feather_weights(tile, size).to(image.device)
            mask = feather * (_CONTEXT_WEIGHT + (1 - _CONTEXT_WEIGHT) * tile_inputs.update_mask)
            losses = self._build_losses(crop(image, tile), tile_inputs, mask, styles)
            if not losses:
                return before
            if is_renewal:  # otherwise the coarse stage has applied the content loss
                losses["content"] = self._build_content_loss(network, tile_inputs, layers[-1])
                losses["nearest"] = losses["structure"] = losses["edge"] = None
            after = self._minimize(
                network,
                losses,
                self._weights,
                layers,
                before,
                budget.refine_steps,
                _STEP_BLUR_SIGMA_PX,
                report,
            )
            return torch.lerp(before, after, tile_inputs.update_mask)

        return update_tiles(image, inputs.update_mask, optimize, progress)

    def _build_content_loss(self, network: VGG, inputs: StylizationInputs, layer: str) -> Loss:
        target = network(inputs.content, [layer])[layer]
        weight = resize(inputs.reinitialize_mask, size_of(target), "bilinear")
        return lambda features: content_loss(features[layer], target, weight)

    def _build_losses(
        self,
        initial: torch.Tensor,
        inputs: StylizationInputs,
        mask: torch.Tensor,
        styles: list[StyleFeatures],
    ) -> dict[str, Loss | None]:
        """Returns the losses for one tile; none if no style applies."""
        style = self._styles.build_style_loss(styles, inputs, mask)
        if style is None:
            return {}
        target = _pool(initial)

        def structure(features: Features) -> torch.Tensor:
            return (_pool(features["input"]) - target).square().mean()

        def temporal(features: Features) -> torch.Tensor:
            return temporal_loss(features["input"], inputs.warped, inputs.temporal_mask)

        return {
            "temporal": temporal if inputs.temporal_mask.any() else None,
            "style": style,
            "nearest": self._styles.build_nearest_neighbor_loss(styles, self._layers, inputs.blend),
            "structure": structure,
            "edge": lambda features: edge_loss(features["input"], inputs.content),
            "total_variation": lambda features: total_variation(features["input"]),
        }


def _upsampling_sizes(size: Size, final: Size) -> list[Size]:
    """Returns the intermediate sizes above `size`, ending with `final`."""
    sizes = [final]
    while max(sizes[0][0] / size[0], sizes[0][1] / size[1]) > _MAX_UPSAMPLING_FACTOR:
        sizes.insert(0, (max(4, round(sizes[0][0] / 2)), max(4, round(sizes[0][1] / 2))))
    return sizes


def _pool(image: torch.Tensor) -> torch.Tensor:
    return functional.avg_pool2d(image, _STRUCTURE_POOL_PX, ceil_mode=True)
