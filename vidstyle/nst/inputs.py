"""Per-frame inputs of the optimisation."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Generic, NamedTuple, TypeVar

import torch

from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.tiling import crop
from vidstyle.types import Region, Size

MIN_STYLE_COVERAGE = 1e-3
"""Fraction of a tile below which a style is skipped."""

MaskT = TypeVar("MaskT")


@dataclass(frozen=True, slots=True)
class StyleBlend:
    """The weight of each style, uniform or per pixel."""

    weights: tuple[float, ...]
    """One per style. They sum to 1."""
    masks: torch.Tensor | None = None
    """(styles, 1, H, W) in [0, 1]; overrides `weights`. Where they sum to less than 1, the content
    image shows through."""

    def weight_maps(self, image: torch.Tensor) -> torch.Tensor:
        """Returns the per-pixel weights at the size and on the device of an image."""
        if self.masks is not None:
            return resize(self.masks, size_of(image), "bilinear").to(image.device)
        weights = image.new_tensor(self.weights)
        return weights.view(-1, 1, 1, 1).expand(-1, 1, *size_of(image))

    def split(self, mask: torch.Tensor) -> list[tuple[Sequence[float], torch.Tensor]]:
        """Splits a mask, (1, 1, H, W), into (style weights, mask) pairs with uniform weights."""
        if self.masks is None:
            return [(self.weights, mask)]
        masks = self.weight_maps(mask) * mask
        one_hot = torch.eye(len(masks)).tolist()
        pairs = zip(one_hot, masks[:, None], strict=True)
        return [(weights, part) for weights, part in pairs if part.mean() > MIN_STYLE_COVERAGE]

    def transform(self, function: Callable[[torch.Tensor], torch.Tensor]) -> StyleBlend:
        """Applies a function, such as a resize or crop, to the masks."""
        if self.masks is None:
            return self
        return StyleBlend(self.weights, function(self.masks))


class UpdateMasks(NamedTuple, Generic[MaskT]):
    """The regions of a warm-started frame, in [0, 1]: arrays, (h, w), or tensors, (1, 1, h, w)."""

    update: MaskT
    """Pixels to optimise."""
    reinitialize: MaskT
    """Pixels that start from the content image instead of the warped previous frame."""
    temporal: MaskT
    """The occlusion mask that weights the temporal loss: 0 where the warp is not valid."""


class StylizationInputs(NamedTuple):
    """The images and masks that a level needs. Their sizes are equal after `resize`."""

    blend: StyleBlend
    content: torch.Tensor
    """(1, 3, H, W): the content image after colour transfer."""
    warped: torch.Tensor
    """(1, 3, H, W): the warped previous stylized frame."""
    # The fields of `UpdateMasks`:
    update_mask: torch.Tensor
    reinitialize_mask: torch.Tensor
    temporal_mask: torch.Tensor
    # The fields of `Saliency`:
    content_weight: torch.Tensor
    foreground: torch.Tensor
    faces: torch.Tensor
    people: torch.Tensor
    skin: torch.Tensor

    def resize(self, size: Size) -> StylizationInputs:
        """Resizes all images and masks."""
        return self.transform(
            lambda one: resize(one, size, "bilinear" if one.shape[1] == 1 else "bicubic")
        )

    def crop(self, tile: Region) -> StylizationInputs:
        """Crops all images and masks."""
        return self.transform(partial(crop, tile=tile))

    def transform(self, function: Callable[[torch.Tensor], torch.Tensor]) -> StylizationInputs:
        """Applies a function to all images and masks."""
        blend, *tensors = self
        return StylizationInputs(blend.transform(function), *map(function, tensors))
