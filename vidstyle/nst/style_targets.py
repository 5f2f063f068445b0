"""Style images, their activations, and the losses and operations derived from them."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import NamedTuple

import torch

from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.nst.color_transfer import ColorTransfer
from vidstyle.nst.faces import read_template
from vidstyle.nst.inputs import StepBudget, StyleBlend, StylizationInputs
from vidstyle.nst.losses import STYLE_LOSSES, nearest_neighbors, relative_error, sum_losses
from vidstyle.nst.objective import Loss
from vidstyle.nst.patches import PatchSearch, match_patches
from vidstyle.nst.prune import prune
from vidstyle.nst.vgg import VGG, Features, block_of, layer_size
from vidstyle.ops.color import Gamut
from vidstyle.ops.filters import luminance_detail
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.tiling import crop, update_tiles
from vidstyle.types import Region, Size

_NEAREST_NEIGHBOR_BLOCKS = (3, 4)
_MAX_STYLE_PIXELS = 1 << 20
"""Bounds memory: the shallow layers need half a kilobyte per pixel."""
_SAMPLED_POSITIONS = 1 << 12
"""Approximate number of positions kept of each layer of a style; a quarter of it if pruned."""
_MAX_CACHED_SIZES = 12
"""More than the levels of one image, so that a video computes its style features once."""
_CALIBRATION_SIDE_PX = 192
"""Longer side of the images to which the network is pruned."""
_GUIDE_DETAIL_WEIGHT = 0.5
"""Weight of the content's detail in the patch search, so that patches follow its contours."""
_MIN_STYLE_COVERAGE = 1e-3
"""Fraction of a tile below which a style is skipped."""


class ScaledStyle(NamedTuple):
    """A style image at the scale of the image that is being optimised."""

    image: torch.Tensor
    gamut: Gamut


class StyleFeatures(NamedTuple):
    """The features of a scaled style, per layer."""

    samples: Features
    """Activations on a sparse grid."""
    statistics: Features
    """The style loss's statistic of all activations."""


class StyleBank:
    """Style images and their cached activations. It holds no per-shot state.

    Args:
        images: (1, 3, H, W) in [0, 1], of any sizes, on the CPU.

    Raises:
        UsageError: the network lacks a layer that the settings name.

    Attributes:
        layers: the style layers. Empty if the style loss is disabled.
        gamuts: the full colour range of each style.
    """

    def __init__(self, images: Sequence[torch.Tensor], settings: Settings, network: VGG) -> None:
        self.images = images
        self.network = network
        self.layers: tuple[str, ...] = ()
        if images and settings.style.weight:
            self.layers = settings.style.layers
        _check_layers(self.layers, network, "--style-layers")
        _check_layers(settings.content.layers, network, "--content-layers")
        self.gamuts = [Gamut(image, outlier_fraction=0.0) for image in self.images]
        self._last_layer = max(*self.layers, *settings.content.layers, "relu1_1")
        self._scale = settings.style.scale
        self._statistic = STYLE_LOSSES[settings.style.loss].statistic
        self._scaled: dict[Size, list[ScaledStyle]] = {}
        self._features: dict[object, list[StyleFeatures]] = {}

    @cached_property
    def pruned_network(self) -> VGG:
        """The network with the channels that matter for the styles, and for a photo."""
        images = [one.to(self.network.device) for one in (*self.images, read_template())]
        small = [resize(one, fit_size(size_of(one), _CALIBRATION_SIDE_PX, 32)) for one in images]
        return prune(self.network, small, self._last_layer)

    def scaled(self, size: Size) -> list[ScaledStyle]:
        """Returns each style, shrunk to the area of `size`, then scaled by `style.scale`."""
        styles = self._scaled.get(size)
        if styles is None:
            if len(self._scaled) >= _MAX_CACHED_SIZES:
                self._scaled.clear()
                self._features.clear()
            images = [self._scale_to(image, size) for image in self.images]
            styles = self._scaled[size] = [ScaledStyle(image, Gamut(image)) for image in images]
        return styles

    def features(self, network: VGG, size: Size, layers: tuple[str, ...]) -> list[StyleFeatures]:
        """Returns the features of each style, scaled for an image of `size`."""
        key = network, size, layers
        positions = _SAMPLED_POSITIONS // (1 if network is self.network else 4)
        features = self._features.get(key)
        if features is None:
            features = self._features[key] = [
                self._extract(network(style.image, layers), positions)
                for style in self.scaled(size)
            ]
        return features

    def _extract(self, features: Features, positions: int) -> StyleFeatures:
        statistics = {name: self._statistic(values, None) for name, values in features.items()}
        return StyleFeatures(_subsample(features, positions), statistics)

    def _scale_to(self, style: torch.Tensor, size: Size) -> torch.Tensor:
        height, width = size_of(style)
        equal_area_scale = (size[0] * size[1] / (height * width)) ** 0.5
        max_scale = (_MAX_STYLE_PIXELS / (height * width)) ** 0.5
        scale = min(min(equal_area_scale, 1.0) * self._scale, max_scale)
        scaled_size = max(16, round(height * scale)), max(16, round(width * scale))
        return resize(style, scaled_size).clamp(0, 1).to(self.network.device)


class StyleTargets:
    """The styles as fitted to one shot. Images are (1, 3, H, W) in [0, 1].

    Args:
        reference_frame: fixes the colour transfer; see `ColorTransfer`.
    """

    def __init__(self, bank: StyleBank, settings: Settings, reference_frame: torch.Tensor) -> None:
        self.layers = bank.layers
        self.bank = bank
        self._transfers = []
        if settings.method.color_transfer:
            self._transfers = [ColorTransfer(image, reference_frame) for image in bank.images]
        self._strength = min(settings.style.weight, 1.0)
        self._guide_detail = _GUIDE_DETAIL_WEIGHT * min(settings.content.weight, 1.0)
        self._loss = STYLE_LOSSES[settings.style.loss]

    @property
    def contrast_gain(self) -> float:
        """The highest `ColorTransfer.contrast_gain`, and at least 1."""
        return max([1.0, *(transfer.contrast_gain for transfer in self._transfers)])

    def select_network(self, budget: StepBudget, size: Size) -> VGG:
        """Returns the full or the pruned network for a level."""
        return self.bank.pruned_network if budget.is_pruned(size) else self.bank.network

    def transfer_colors(
        self, image: torch.Tensor, blend: StyleBlend, use_palette: bool = True
    ) -> torch.Tensor:
        """Applies `ColorTransfer.apply` of each style, and blends the results."""
        versions = [transfer.apply(image, use_palette) for transfer in self._transfers]
        return self._blend(image, versions, blend)

    def clamp_chroma(self, image: torch.Tensor, blend: StyleBlend) -> torch.Tensor:
        """Removes hues that the styles do not have. This is the last step of colour transfer."""
        if not self._transfers:
            return image
        clamped = [gamut.clamp(image, keep_main_axis=True) for gamut in self.bank.gamuts]
        return self._blend(image, clamped, blend)

    def replace_patches(
        self,
        image: torch.Tensor,
        inputs: StylizationInputs,
        amount: torch.Tensor,
        patch_size: int,
        search: PatchSearch,
    ) -> torch.Tensor:
        """Rebuilds the reinitialised region of an image from style patches; see `nst.patches`.

        Args:
            inputs: of the image's size.
            amount: (1, 1, H, W) in [0, 1]: how far each pixel moves towards its patches.
            patch_size: in pixels.
        """
        size = size_of(image)

        def replace(tile: Region, *_: object) -> torch.Tensor:
            tile_inputs = inputs.crop(tile)
            before = crop(image, tile)
            masks = tile_inputs.blend.weight_maps(before) * tile_inputs.reinitialize_mask
            guide = self._add_content_detail(before, tile_inputs)
            change = torch.zeros_like(before)
            for index, mask in enumerate(masks[:, None]):
                if mask.mean() > _MIN_STYLE_COVERAGE:
                    style = self.bank.scaled(size)[index]
                    weights = self._style_weights(index, tile_inputs.content, mask)
                    matched = match_patches(guide, mask, style.image, weights, patch_size, search)
                    after = torch.lerp(guide, matched, crop(amount, tile))
                    # Faces keep the rare colours that the colour transfer has left them.
                    after = torch.lerp(style.gamut.clamp(after), after, tile_inputs.face_mask)
                    change += self._strength * mask * (after - before)
            return before + change

        return update_tiles(image, inputs.reinitialize_mask, replace)

    def build_style_loss(
        self, styles: Sequence[StyleFeatures], inputs: StylizationInputs, mask: torch.Tensor
    ) -> Loss | None:
        """Returns the loss on the feature statistics of a tile, or None if no style applies.

        Args:
            styles: from `StyleBank.features`, for the size of the whole image.
            inputs: cropped to the tile.
            mask: (1, 1, h, w): the weight of each pixel in the statistics.
        """
        if not self.layers:
            return None
        regions = []
        for weights, region in inputs.blend.split(mask):
            area = float(region.mean())
            if area > _MIN_STYLE_COVERAGE:
                targets = self._target_statistics(styles, weights, inputs.content, region)
                masks = {
                    name: resize(region, layer_size(size_of(region), name), "bilinear")
                    for name in targets
                }
                regions.append((area, masks, targets))
        if not regions:
            return None
        total_area = sum(area for area, _, _ in regions)

        def loss(features: Features) -> torch.Tensor:
            return sum_losses(
                area / total_area * self._distance(features, masks, targets)
                for area, masks, targets in regions
            )

        return loss

    def build_nearest_neighbor_loss(
        self, styles: Sequence[StyleFeatures], layers: tuple[str, ...], blend: StyleBlend
    ) -> Loss | None:
        """Returns the nearest-neighbour loss, or None if the style loss does not include it.

        The neighbours are searched once, in the first evaluation.
        """
        matched_layers = [name for name in layers if block_of(name) in _NEAREST_NEIGHBOR_BLOCKS]
        matched_layers = matched_layers or sorted(layers)[-1:]
        if not (matched_layers and self._loss.matches_neighbors):
            return None
        targets: dict[str, tuple[torch.Tensor, torch.Tensor]] = {}

        def loss(features: Features) -> torch.Tensor:
            errors = []
            for name in matched_layers:
                activations = features[name]
                if name not in targets:
                    targets[name] = _blend_neighbors(activations.detach(), name, styles, blend)
                coverage, target = targets[name]
                errors.append(relative_error(coverage * activations, target))
            return sum_losses(errors)

        return loss

    def _blend(
        self, image: torch.Tensor, versions: Sequence[torch.Tensor], blend: StyleBlend
    ) -> torch.Tensor:
        """Blends an image with one version of it per style."""
        result = image
        for version, weight in zip(versions, blend.weight_maps(image), strict=False):
            result = result + self._strength * weight * (version - image)
        return result

    def _add_content_detail(self, image: torch.Tensor, inputs: StylizationInputs) -> torch.Tensor:
        """Adds the content's detail to the reinitialised region. Faces already retain it."""
        detail = luminance_detail(inputs.content, 9)
        weight = self._guide_detail * inputs.reinitialize_mask * (1 - inputs.face_mask)
        return (image + weight * detail).clamp(0, 1)

    def _target_statistics(
        self,
        styles: Sequence[StyleFeatures],
        weights: Sequence[float],
        content: torch.Tensor,
        mask: torch.Tensor,
    ) -> Features:
        """Returns the weighted mean of the styles' statistics, per layer."""
        mean: Features = {}
        for index, (style, weight) in enumerate(zip(styles, weights, strict=True)):
            if not weight:
                continue
            statistics = style.statistics
            if self._transfers:
                style_weights = self._style_weights(index, content, mask)
                statistics = {
                    name: self._loss.statistic(activations, style_weights)
                    for name, activations in style.samples.items()
                }
            for name, statistic in statistics.items():
                mean[name] = mean.get(name, 0) + weight * statistic
        return mean

    def _style_weights(self, index: int, content: torch.Tensor, mask: torch.Tensor) -> torch.Tensor:
        """Returns `ColorTransfer.style_weights` of one style; uniform without colour transfer."""
        if not self._transfers:
            return torch.ones_like(mask[..., :1, :1])
        return self._transfers[index].style_weights(content, mask)

    def _distance(self, features: Features, masks: Features, targets: Features) -> torch.Tensor:
        """Sums the distances between the statistics and their targets over the layers."""
        distances = []
        for name, target in targets.items():
            statistic = self._loss.statistic(features[name], masks[name])
            distances.append(self._loss.distance(statistic, target))
        errors = torch.stack(distances)
        if self._loss.weights_by_energy:
            energies = torch.stack([target.square().mean() for target in targets.values()])
            errors = errors * energies / energies.mean()
        return errors.sum()


def _check_layers(layers: Sequence[str], network: VGG, setting: str) -> None:
    for layer in layers:
        if layer not in network.convolutions:
            raise UsageError(f"{setting}: VGG-16 has no {layer}; use {layer[:-1]}3")


def _blend_neighbors(
    activations: torch.Tensor, layer: str, styles: Sequence[StyleFeatures], blend: StyleBlend
) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns each position's total style weight, and the blend of its nearest neighbours."""
    weights = blend.weight_maps(activations)
    neighbors = torch.cat(
        [nearest_neighbors(activations, style.samples[layer]) for style in styles]
    )
    return weights.sum(dim=0), (weights * neighbors).sum(dim=0, keepdim=True)


def _subsample(features: Features, positions: int) -> Features:
    """Keeps about this many positions per layer, which suffices for statistics."""
    subsampled = {}
    for name, activations in features.items():
        height, width = size_of(activations)
        stride = max(round((height * width / positions) ** 0.5), 1)
        subsampled[name] = activations[..., ::stride, ::stride].contiguous()
    return subsampled
