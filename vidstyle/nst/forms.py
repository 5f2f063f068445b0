"""Paints the forms of a picture: its large strokes, with the whole network at a small size."""

from __future__ import annotations

from functools import partial

import torch

from vidstyle.imaging import resize, resize_softly, size_of
from vidstyle.nst.losses import relative_error, temporal_error
from vidstyle.nst.objective import Loss
from vidstyle.nst.optimizers import Minimizer
from vidstyle.nst.patches import patch_side
from vidstyle.nst.progress import Tell, by_pixels, part_of
from vidstyle.nst.styles import Styles, total
from vidstyle.nst.target import Blend, Effort, Target
from vidstyle.nst.tiles import boxes, cut, soft_edge
from vidstyle.nst.vgg import VGG19, Features
from vidstyle.settings import Settings

_BLUR = 3.0
"""Standard deviation in pixels of the blur on steps."""
_PATCHES = 0.7
"""Share of the forms that the style's patches replace. With more, arms and masts melt away."""
_COARSEST = 80
"""Smallest longest side in pixels at which a picture is painted."""

Size = tuple[int, int]
"""Height and width."""


class Forms:
    """Paints the forms of the pictures of a shot.

    Args:
        network: compares pictures.
        styles: the style pictures.
        settings: all that users can set.
        minimize: optimises pictures.
        tone_frame: (1, 3, h, w): the frame that gives the shot its colours.
    """

    def __init__(
        self,
        network: VGG19,
        styles: Styles,
        settings: Settings,
        minimize: Minimizer,
        tone_frame: torch.Tensor,
    ) -> None:
        self._network = network
        self._styles = styles
        self._minimize = minimize
        self._tone_frame = tone_frame
        self._energies_of_shot: dict[object, Features] = {}
        self._content_layers: tuple[str, ...] = ()
        if settings.content.weight:
            self._content_layers = settings.content.layers
        self._weights = {
            "content": 3.5,  # times the saliency, which has the content's weight in it
            "style": 3.0 * settings.style.weight,
            "nearest": 10.0 * settings.style.weight,
            "temporal": 1000.0 * settings.temporal.weight,
        }

    def paint(
        self, start: torch.Tensor, target: Target, effort: Effort, tell: Tell
    ) -> torch.Tensor:
        """Paints what is new, coarse to fine. The result has the size of `start`."""
        image = start
        largest = size_of(image)
        sizes = coarse_to_fine(largest)
        side = patch_side(largest)  # at smaller sizes too, where it gives longer strokes
        for size, tell_part in zip(sizes, by_pixels(tell, sizes), strict=True):
            is_first = size == sizes[0]
            is_last = size == largest
            steps = effort.form_steps
            if is_last and not is_first:  # it costs most, and the forms are there
                steps = max(steps // 3, 1)
            before = resize(image, size)
            target_here = target.resized(size)
            after = self._paint_new_parts(before, target_here, steps, tell_part)
            if effort.is_bold and not is_first:  # the largest forms stay those of the frame
                amount = _PATCHES * target_here.freedom * target_here.dropped
                after = self._styles.with_patches(after, target_here, amount, side)
            image = image + resize(after - before, largest)  # keeps finer detail
        return image.clamp(0, 1)

    def _paint_new_parts(
        self, image: torch.Tensor, target: Target, steps: int, tell: Tell
    ) -> torch.Tensor:
        """Paints what is new, at one size."""
        whole = size_of(image)
        layers = (*self._styles.layers, *self._content_layers)
        energies = self._energies(whole, target.blend)
        places = boxes(target.new)
        painting = image.clone()
        for number, place in enumerate(places):
            part = target.mapped(partial(cut, place=place))
            before = cut(painting, place)
            losses = self._losses(part, whole, energies)
            tell_part = part_of(tell, number / len(places), 1 / len(places))
            after = self._minimize(losses, self._weights, layers, before, steps, _BLUR, tell_part)
            share = part.new * soft_edge(place, whole).to(after)
            painting[(..., *place)] = torch.lerp(before, after, share)
        return painting

    def _losses(self, part: Target, whole: Size, energies: Features) -> dict[str, Loss | None]:
        """Returns the losses for painting a part of a target.

        The size of the `whole` target determines the size of strokes. For `energies`, see
        `_energies`.
        """
        layers = self._styles.layers
        everywhere = torch.ones_like(part.new)

        def temporal(found: Features) -> torch.Tensor:
            return temporal_error(found["input"], part.old, 1 - part.new)

        return {
            "nearest": self._styles.nearest_loss(whole, layers, part.blend),
            "style": self._styles.statistics_loss(whole, layers, part, everywhere),
            "content": self._content_loss(part, energies),
            "temporal": temporal,
        }

    def _content_loss(self, part: Target, energies: Features) -> Loss | None:
        """Returns the content loss, weighted by saliency, or None if the content is free."""
        layers = self._content_layers
        if not layers:
            return None
        wanted = self._network(part.source, layers)
        weights = {name: resize_softly(part.saliency, size_of(wanted[name])) for name in layers}

        def loss(found: Features) -> torch.Tensor:
            return total(
                relative_error(found[name], wanted[name], weights[name], energies[name])
                for name in layers
            )

        return loss

    def _energies(self, size: Size, blend: Blend) -> Features:
        """Returns what errors at a size are divided by: a scalar for each content layer. Cached.

        They are those of the frame that gives the shot its colours. With its own energies, a flat
        part of a frame would get no strokes.
        """
        layers = self._content_layers
        key = size, blend.weights
        if key not in self._energies_of_shot:
            tone_frame = self._styles.toned(resize(self._tone_frame, size), Blend(blend.weights))
            found = self._network(tone_frame, layers)
            self._energies_of_shot[key] = {name: found[name].square().mean() for name in layers}
        return self._energies_of_shot[key]


def coarse_to_fine(size: Size) -> list[Size]:
    """Returns the sizes, (height, width), for painting a picture. Each is half the next one."""
    sizes = [size]
    while max(sizes[0]) >= 2 * _COARSEST and min(sizes[0]) >= 32:  # the network needs 16
        sizes.insert(0, (round(sizes[0][0] / 2), round(sizes[0][1] / 2)))
    return sizes


def without_detail(picture: torch.Tensor) -> torch.Tensor:
    """Returns what is left of a picture, (1, 3, H, W), at the coarsest size."""
    size = size_of(picture)
    return resize(resize(picture, coarse_to_fine(size)[0]), size)
