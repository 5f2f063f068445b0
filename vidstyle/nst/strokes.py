"""Enlarges a picture, and adds fine strokes: patches of the style, then the shallow layers."""

from __future__ import annotations

from functools import partial

import torch
from torch.nn import functional

from vidstyle.imaging import resize, size_of
from vidstyle.nst.losses import edge_error, total_variation
from vidstyle.nst.objective import Loss
from vidstyle.nst.optimizers import Minimizer
from vidstyle.nst.patches import patch_side
from vidstyle.nst.progress import Tell, by_pixels, part_of
from vidstyle.nst.styles import Styles
from vidstyle.nst.target import Effort, Target
from vidstyle.nst.tiles import TILE, boxes, cut, soft_edge
from vidstyle.settings import Settings

_LAYERS = ("relu1_1", "relu2_1", "relu3_1")
"""The shallow layers, which are cheap enough for full size."""
_FORMS_SCALE = 4
"""Factor by which a picture is shrunk to compare only its forms."""
_BLUR = 0.65
"""Standard deviation in pixels of the blur on steps. With less, pooling leaves a fine mesh."""
_LARGEST_STEP = 2.5
"""Largest factor by which a painting is enlarged at once."""
_SETTLED = 0.3
"""Weight of the unchanged surroundings in a tile's statistics. Without them a small region would
get all the style's contrast."""
_KEPT = 0.45
"""Share of a thing that patches do not replace. A face is a thing, and keeps as much again."""
_DETAIL = 0.5
"""Share of the source's fine detail that is added to an enlarged painting."""


class Strokes:
    """Enlarges paintings, and adds strokes.

    Args:
        styles: the style pictures.
        settings: all that users can set.
        minimize: optimises pictures.
    """

    def __init__(self, styles: Styles, settings: Settings, minimize: Minimizer) -> None:
        self._styles = styles
        self._minimize = minimize
        self._layers = tuple(name for name in _LAYERS if name in styles.layers)
        self._detail = _DETAIL * min(settings.content.weight, 1.0)
        self._weights = {
            "style": 5.0 * settings.style.weight,
            "nearest": 2.0 * settings.style.weight,
            "keep_forms": 400.0,
            "keep_edges": 10000.0 * settings.content.weight,
            "smoothness": 2.5 * settings.optimize.tv_weight,
        }

    def add(self, forms: torch.Tensor, target: Target, effort: Effort, tell: Tell) -> torch.Tensor:
        """Enlarges `forms` to the size of the frame by and by, and adds strokes at each size."""
        painting = forms
        sizes = _steps_up(size_of(forms), size_of(target.source))
        for size, tell_part in zip(sizes, by_pixels(tell, sizes), strict=True):
            target_here = target.resized(size)
            enlarged = self._enlarged(painting, target_here.source)
            painting = torch.lerp(target_here.old, enlarged, target_here.new)
            if effort.is_bold:
                painting = self._with_patches(painting, target_here)
            painting = self._add_to(painting, target_here, effort.stroke_steps, tell_part)
        return painting

    def _enlarged(self, painting: torch.Tensor, source: torch.Tensor) -> torch.Tensor:
        """Enlarges `painting` to the size of `source`, and adds some of its fine detail."""
        size = size_of(source)
        lost = source - resize(resize(source, size_of(painting)), size)
        return (resize(painting, size) + self._detail * lost.mean(dim=1, keepdim=True)).clamp(0, 1)

    def _with_patches(self, painting: torch.Tensor, target: Target) -> torch.Tensor:
        """Rebuilds a painting from the styles' patches, so that it starts with their strokes."""
        things = 1 - target.freedom
        amount = 1 - _KEPT * (things + target.faces)
        return self._styles.with_patches(painting, target, amount, patch_side(size_of(painting)))

    def _add_to(self, forms: torch.Tensor, target: Target, steps: int, tell: Tell) -> torch.Tensor:
        """Adds strokes to the new parts of some forms, (1, 3, H, W), tile by tile."""
        size = size_of(forms)
        places = boxes(target.new, TILE)
        painting = forms.clone()
        for number, place in enumerate(places):
            part = target.mapped(partial(cut, place=place))
            edge = soft_edge(place, size).to(forms.device)
            mask = edge * (_SETTLED + (1 - _SETTLED) * part.new)
            tile = cut(painting, place)  # includes finished strokes where tiles overlap
            tell_part = part_of(tell, number / len(places), 1 / len(places), shows=len(places) == 1)
            losses = self._losses(cut(forms, place), part, mask, size)
            if losses:
                finished = self._minimize(
                    losses, self._weights, self._layers, tile, steps, _BLUR, tell_part
                )
                painting[(..., *place)] = torch.lerp(tile, finished, edge * part.new)
        return painting

    def _losses(
        self, forms: torch.Tensor, part: Target, mask: torch.Tensor, whole: tuple[int, int]
    ) -> dict[str, Loss | None]:
        """Returns the losses for adding strokes to `forms`, a tile of a picture of size `whole`.

        There are none if no style is wanted in the `mask`.
        """
        layers = self._layers
        style = self._styles.statistics_loss(whole, layers, part, mask)
        if style is None:
            return {}
        wanted = _forms_of(forms)
        return {
            "style": style,
            "nearest": self._styles.nearest_loss(whole, layers, part.blend),
            "keep_forms": lambda found: (_forms_of(found["input"]) - wanted).square().mean(),
            "keep_edges": lambda found: edge_error(found["input"], part.source),
            "smoothness": lambda found: total_variation(found["input"]),
        }


def _steps_up(size: tuple[int, int], final: tuple[int, int]) -> list[tuple[int, int]]:
    """Returns the sizes at which a picture gets strokes while it grows to its `final` size."""
    sizes = [final]
    while max(sizes[0][0] / size[0], sizes[0][1] / size[1]) > _LARGEST_STEP:
        sizes.insert(0, (max(4, round(sizes[0][0] / 2)), max(4, round(sizes[0][1] / 2))))
    return sizes


def _forms_of(picture: torch.Tensor) -> torch.Tensor:
    """Shrinks a picture until only its forms are left."""
    return functional.avg_pool2d(picture, _FORMS_SCALE, ceil_mode=True)
