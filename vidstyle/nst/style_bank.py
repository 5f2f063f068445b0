"""The style images, and their activations at each size."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np
import torch

from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.nst.faces import read_template
from vidstyle.nst.losses import STYLE_LOSSES
from vidstyle.nst.prune import prune
from vidstyle.nst.strokes import StrokeSampler
from vidstyle.nst.vgg import VGG, Features
from vidstyle.ops.color import Gamut
from vidstyle.ops.contours import contour_angles
from vidstyle.ops.convert import to_array
from vidstyle.ops.patches import enlarge
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.types import FloatArray, Size

_MAX_STYLE_PIXELS = 1 << 20
"""Bounds memory: the shallow layers need half a kilobyte per pixel."""
_SAMPLED_POSITIONS = 1 << 12
"""Approximate number of positions kept of each layer of a style; a quarter of it if pruned."""
_MAX_CACHED_SIZES = 12
"""More than the levels of one image, so that a video computes its style features once."""
_CALIBRATION_SIDE_PX = 192
"""Longer side of the images to which the network is pruned."""


class ScaledStyle:
    """A style image, (1, 3, H, W), at the scale of an image of `size`."""

    def __init__(self, image: torch.Tensor, size: Size) -> None:
        self._size = size
        self.image = image
        self.gamut = Gamut(image)

    @cached_property
    def angles(self) -> FloatArray:
        """The `contour_angles` of its strokes."""
        return contour_angles(to_array(self.image, np.float32))

    @cached_property
    def enlarged(self) -> torch.Tensor:
        """The image at twice its size, from which rotated patches are cut with little blur."""
        return enlarge(self.image)

    @cached_property
    def strokes(self) -> StrokeSampler:
        """Its large patches."""
        return StrokeSampler(self.image, self._size)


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
    """

    def __init__(self, images: Sequence[torch.Tensor], settings: Settings, network: VGG) -> None:
        self.images = images
        self.network = network
        layers = {
            "--style-layers": settings.style.layers,
            "--content-layers": settings.content.layers,
        }
        for flag, names in layers.items():
            for name in sorted(names - network.convolutions.keys()):
                raise UsageError(f"{flag}: VGG-16 has no {name}; use {name[:-1]}3")
        self._last_layer = max(settings.style.layers + settings.content.layers)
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
            styles = self._scaled[size] = [ScaledStyle(image, size) for image in images]
        return styles

    def features(self, network: VGG, size: Size, layers: tuple[str, ...]) -> list[StyleFeatures]:
        """Returns the features of each style, scaled for an image of `size`."""
        key = network, size, layers
        positions = _SAMPLED_POSITIONS // (1 if network is self.network else 4)
        features = self._features.get(key)
        if features is None:
            features = self._features[key] = [
                self._extract(network(style.image.to(network.device), layers), positions)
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
        return resize(style, scaled_size).clamp(0, 1)


def _subsample(features: Features, positions: int) -> Features:
    """Keeps about this many positions per layer, which suffices for statistics."""
    subsampled = {}
    for name, activations in features.items():
        height, width = size_of(activations)
        stride = max(round((height * width / positions) ** 0.5), 1)
        subsampled[name] = activations[..., ::stride, ::stride].contiguous()
    return subsampled
