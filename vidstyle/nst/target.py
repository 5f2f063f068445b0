"""What to paint: a frame, its old paint, what is new in it, and which style goes where."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Generic, NamedTuple, TypeVar

import torch

from vidstyle.imaging import resize, resize_softly, size_of

_SALIENT = 3.0
"""Saliency at which a place is half free."""

Change = Callable[[torch.Tensor], torch.Tensor]
"""Resizes or cuts (N, C, H, W)."""
Mask = TypeVar("Mask")
"""An array, (h, w), or a tensor, (1, 1, h, w)."""


@dataclass(frozen=True, slots=True)
class Blend:
    """Which style goes where."""

    weights: tuple[float, ...]
    """One per style, with a sum of 1."""
    masks: torch.Tensor | None = None
    """(styles, 1, H, W) in [0, 1], used instead of the weights. Where their sum is below 1, the
    source shows."""

    def shares(self, picture: torch.Tensor) -> torch.Tensor:
        """Returns the share of each style at each place of a picture, (styles, 1, H, W)."""
        if self.masks is not None:
            return resize_softly(self.masks.to(picture.device), size_of(picture))
        weights = torch.tensor(self.weights, device=picture.device)
        return weights.view(-1, 1, 1, 1).expand(-1, 1, *size_of(picture))

    def parts(self, region: torch.Tensor) -> list[tuple[Sequence[float], torch.Tensor]]:
        """Splits a region, (1, 1, H, W), into parts with the same weights of the styles."""
        if self.masks is None:
            return [(self.weights, region)]
        masks = self.shares(region) * region
        alone = torch.eye(len(masks)).tolist()
        return [*zip(alone, masks[:, None], strict=True)]

    def mapped(self, change: Change) -> Blend:
        """Returns a blend with changed masks, such as resized ones."""
        if self.masks is None:
            return self
        return Blend(self.weights, change(self.masks))


class Effort(NamedTuple):
    """How much work a painting gets."""

    form_steps: int
    """Steps of the optimiser at each size but the last. With 0, the frame itself gets strokes."""
    stroke_steps: int
    is_bold: bool
    """Whether new paint starts without the frame's detail, and gets patches and planes. That
    would flicker on what is painted again in every frame."""


class Parts(NamedTuple, Generic[Mask]):
    """The parts of a frame that are painted again. All are masks in [0, 1]."""

    new: Mask
    """Where to paint."""
    dropped: Mask
    """Where to start from the frame, instead of the old paint."""
    moving: Mask
    """Where something moves by itself. It keeps its forms, so that it is not lost among strokes."""


class Target(NamedTuple):
    """What the painter aims at. Its parts have the same size once it is `resized`."""

    source: torch.Tensor
    """(1, 3, H, W): the toned frame."""
    old: torch.Tensor
    """(1, 3, H, W): paint of other frames, warped to this one."""
    new: torch.Tensor
    """(1, 1, H, W) in [0, 1]: where to paint. The rest keeps the old paint."""
    dropped: torch.Tensor
    """(1, 1, H, W) in [0, 1]: where even the forms of the old paint are given up."""
    saliency: torch.Tensor
    """(1, 1, H, W): how closely each place keeps the frame. A face has 10 and a sky 0.2, times
    `content.weight`."""
    faces: torch.Tensor
    """(1, 1, H, W) in [0, 1]: where faces are, which must stay soft."""
    blend: Blend

    @property
    def freedom(self) -> torch.Tensor:
        """(1, 1, H, W) in [0, 1]: near 0 on faces and things, near 1 on the background."""
        return 1 / (1 + (self.saliency / _SALIENT) ** 2)

    def resized(self, size: tuple[int, int]) -> Target:
        """Returns the target at a `size` (height, width)."""
        masks = partial(resize_softly, size=size)
        return Target(
            resize(self.source, size),
            resize(self.old, size),
            masks(self.new),
            masks(self.dropped),
            masks(self.saliency),
            masks(self.faces),
            self.blend.mapped(masks),
        )

    def mapped(self, change: Change) -> Target:
        """Returns a target whose parts are all cut in the same way."""
        return Target(
            change(self.source),
            change(self.old),
            change(self.new),
            change(self.dropped),
            change(self.saliency),
            change(self.faces),
            self.blend.mapped(change),
        )
