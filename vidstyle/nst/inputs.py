"""Per-frame inputs of the optimisation."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

import torch

from vidstyle.nst.patches import PatchSearch
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.tiling import crop
from vidstyle.types import Region, Size

MAX_REFINE_SCALE = 3
_FOREGROUND_SALIENCY = 3.0
"""Saliency at which an object has half of its protection from large strokes."""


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
            return resize(self.masks.to(image.device), size_of(image), "bilinear")
        weights = image.new_tensor(self.weights)
        return weights.view(-1, 1, 1, 1).expand(-1, 1, *size_of(image))

    def split(self, mask: torch.Tensor) -> list[tuple[Sequence[float], torch.Tensor]]:
        """Splits a mask, (1, 1, H, W), into (style weights, mask) pairs with uniform weights."""
        if self.masks is None:
            return [(self.weights, mask)]
        masks = self.weight_maps(mask) * mask
        one_hot = torch.eye(len(masks)).tolist()
        return [*zip(one_hot, masks[:, None], strict=True)]

    def transform(self, function: Callable[[torch.Tensor], torch.Tensor]) -> StyleBlend:
        """Applies a function, such as a resize or crop, to the masks."""
        if self.masks is None:
            return self
        return StyleBlend(self.weights, function(self.masks))


class StepBudget(NamedTuple):
    """The number of optimiser steps in each stage."""

    pyramid_steps: int
    """Per pyramid level below the working resolution."""
    final_steps: int
    """On the last level of the coarse stage."""
    refine_steps: int
    """Per size of the refinement stage."""
    max_refine_scale: float = MAX_REFINE_SCALE
    """Multiple of the working size above which patches alone add the detail. There, optimiser
    steps would take most of the time and hardly show."""
    max_full_width_px: float = math.inf
    """Longer side above which a level gets the pruned network."""
    patch_search: PatchSearch = PatchSearch()

    @property
    def is_draft(self) -> bool:
        """Whether every level is pruned. Saliency is then coarser too."""
        return not self.max_full_width_px

    def is_pruned(self, size: Size) -> bool:
        """Returns whether a level of this size gets the pruned network."""
        return max(size) > self.max_full_width_px


class UpdateMasks(NamedTuple):
    """The regions of a warm-started frame to optimise. All are (1, 1, h, w) in [0, 1]."""

    update: torch.Tensor
    """Pixels to optimise."""
    reinitialize: torch.Tensor
    """Pixels that start from the content image instead of the warped previous frame."""
    temporal: torch.Tensor
    """The occlusion mask that weights the temporal loss: 0 where the warp is not valid."""


class StylizationInputs(NamedTuple):
    """The images and masks that the losses need. Their sizes are equal after `resize`."""

    content: torch.Tensor
    """(1, 3, H, W): the content image after colour transfer."""
    warped: torch.Tensor
    """(1, 3, H, W): the warped previous stylized frame."""
    update_mask: torch.Tensor
    """(1, 1, H, W); see `UpdateMasks`."""
    reinitialize_mask: torch.Tensor
    """(1, 1, H, W); see `UpdateMasks`."""
    temporal_mask: torch.Tensor
    """(1, 1, H, W); see `UpdateMasks`."""
    saliency: torch.Tensor
    """(1, 1, H, W): from 0.2 on a sky to 10 on a face, times `content.weight`. 0 if disabled."""
    face_mask: torch.Tensor
    """(1, 1, H, W) in [0, 1]."""
    blend: StyleBlend

    @property
    def background(self) -> torch.Tensor:
        """(1, 1, H, W) in [0, 1]: near 0 on faces, 0.5 on salient objects, 1 elsewhere."""
        salient = 1 - 1 / (1 + (self.saliency / _FOREGROUND_SALIENCY) ** 2)
        return 1 - salient * (1 + self.face_mask) / 2

    def resize(self, size: Size) -> StylizationInputs:
        """Resizes all images and masks."""
        return self._transform(
            lambda image: resize(image, size), lambda mask: resize(mask, size, "bilinear")
        )

    def crop(self, tile: Region) -> StylizationInputs:
        """Crops all images and masks."""
        return self._transform(partial(crop, tile=tile), partial(crop, tile=tile))

    def _transform(
        self,
        transform_image: Callable[[torch.Tensor], torch.Tensor],
        transform_mask: Callable[[torch.Tensor], torch.Tensor],
    ) -> StylizationInputs:
        return StylizationInputs(
            transform_image(self.content),
            transform_image(self.warped),
            transform_mask(self.update_mask),
            transform_mask(self.reinitialize_mask),
            transform_mask(self.temporal_mask),
            transform_mask(self.saliency),
            transform_mask(self.face_mask),
            self.blend.transform(transform_mask),
        )
