"""The weights with which several styles are blended in a frame."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import torch
from torch import Tensor

from vidstyle.ops.filters import is_blank
from vidstyle.ops.replay import channel_values
from vidstyle.ops.resize import resize, size_of

MIN_STYLE_COVERAGE = 1e-3
"""Mean weight of a style over a tile, in [0, 1], up to which the style is skipped in that tile."""


class StyleBlend(NamedTuple):
    """The weight of each style in a frame, either uniform or per pixel."""

    weights: tuple[float, ...]
    """The uniform weight of each style. The weights sum to 1."""
    masks: Tensor | None = None
    """Per-pixel weight of each style, (styles, 1, H, W) in [0, 1], which overrides `weights`. Where
    the masks sum to less than 1, the content image shows through."""

    def weight_maps(self, image: Tensor) -> Tensor:
        """Returns the style weights, (styles, 1, H, W), with the size of `image`."""
        if self.masks is not None:
            return resize(self.masks, size_of(image), "bilinear")
        weights = channel_values(self.weights, image.device)
        return weights.view(-1, 1, 1, 1).expand(-1, 1, *size_of(image))

    def split(self, mask: Tensor) -> list[tuple[Sequence[float], Tensor]]:
        """Splits a mask, (1, 1, H, W), into pairs of uniform style weights and their region's mask.

        A per-pixel blend gives a pair for each style, except on a CPU for those that cover no
        more than `MIN_STYLE_COVERAGE`.
        """
        if self.masks is None:
            return [(self.weights, mask)]
        masks = self.weight_maps(mask) * mask
        one_hot = torch.eye(len(masks)).tolist()
        pairs = zip(one_hot, masks[:, None], strict=True)
        return [pair for pair in pairs if not is_blank(pair[1].mean() > MIN_STYLE_COVERAGE)]

    def transform(self, function: Callable[[Tensor], Tensor]) -> StyleBlend:
        """Returns the blend with a function, such as a resize or crop, applied to its masks."""
        if self.masks is None:
            return self
        return StyleBlend(self.weights, function(self.masks))
