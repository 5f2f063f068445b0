"""The style pictures, and all that makes a painting like them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial

import torch

from vidstyle.imaging import clamp_colors, fine_details, resize, resize_softly, size_of
from vidstyle.nst.losses import STYLE_LOSSES, nearest, relative_error
from vidstyle.nst.objective import Loss
from vidstyle.nst.patches import match_patches
from vidstyle.nst.planes import as_planes, plane_count
from vidstyle.nst.target import Blend, Target
from vidstyle.nst.tiles import TILE, boxes, cut, soft_edge
from vidstyle.nst.tone import Tone
from vidstyle.nst.vgg import VGG19, Features
from vidstyle.settings import Settings

_NEAREST_LAYERS = ("relu3_1", "relu4_1")
"""Layers for the nearest-neighbour loss."""
_LARGEST = 1 << 20
"""Largest size in pixels at which a style is shown, since the shallow layers need half a kilobyte
for each."""
_POSITIONS = 1 << 12
"""Approximate number of positions that are sampled from a style's activations."""
_OUTLINES = 0.5
"""Share of the frame's details that is added before patches are chosen, so that they follow its
outlines."""
_NOWHERE = 1e-3
"""Share of a box below which a style is left out."""


class Styles:
    """The style pictures, (1, 3, H, W), on the network's device. Call `start_shot` first.

    Attributes:
        layers: those that are compared with the styles; none if no style is wanted.
        has_planes: whether frames are cut into planes for any of them.
    """

    def __init__(
        self, pictures: Sequence[torch.Tensor], settings: Settings, network: VGG19
    ) -> None:
        self.pictures = pictures
        self.layers: tuple[str, ...] = ()
        if pictures and settings.style.weight:
            self.layers = settings.style.layers
        self._strength = min(settings.style.weight, 1.0)
        self._outlines = _OUTLINES * min(settings.content.weight, 1.0)
        if settings.style.planes is None:
            self._plane_counts = [plane_count(picture) for picture in pictures]
        else:
            self._plane_counts = [settings.style.planes] * len(pictures)
        self.has_planes = any(self._plane_counts)
        self._scale = settings.style.scale
        self._loss = STYLE_LOSSES[settings.style.loss]
        self._network = network
        self._activations: dict[object, list[Features]] = {}

    def start_shot(self, tone_frame: torch.Tensor) -> None:
        """Sets the frame, (1, 3, h, w), that gives a shot its colours; see `Tone`."""
        self._tones = [Tone(picture, tone_frame) for picture in self.pictures]

    def for_comparing(self, image: torch.Tensor, blend: Blend) -> torch.Tensor:
        """Gives a frame, (1, 3, H, W), the colours of the styles; see `Tone.for_comparing`."""
        return self._mixed(image, [tone.for_comparing(image) for tone in self._tones], blend)

    def toned(self, image: torch.Tensor, blend: Blend) -> torch.Tensor:
        """Also gives it their contrast and palette; see `Tone.toned`."""
        return self._mixed(image, [tone.toned(image) for tone in self._tones], blend)

    def clamped(self, image: torch.Tensor, blend: Blend) -> torch.Tensor:
        """Limits a picture to the colours that the styles have; see `clamp_colors`."""
        return self._mixed(image, [clamp_colors(image, style) for style in self.pictures], blend)

    def in_planes(self, target: Target) -> torch.Tensor:
        """Returns the source, cut into planes where its style has them; see `nst.planes`.

        Sure faces stay whole. Old paint gets no new planes, since their lines would pile up.
        """
        source = target.source
        amount = resize_softly(target.dropped * (1 - target.faces.square()), size_of(source))
        versions = []
        for count in self._plane_counts:
            planes = as_planes(source, count) if count else source
            versions.append(torch.lerp(source, planes, amount))
        return self._mixed(source, versions, target.blend)

    def _mixed(
        self, image: torch.Tensor, versions: Sequence[torch.Tensor], blend: Blend
    ) -> torch.Tensor:
        """Mixes a frame with its version for each style, by the share of that style."""
        mixed = image
        for version, share in zip(versions, blend.shares(image), strict=False):
            mixed = mixed + self._strength * share * (version - image)
        return mixed

    def with_patches(
        self, painting: torch.Tensor, target: Target, amount: torch.Tensor, side: int
    ) -> torch.Tensor:
        """Rebuilds the new parts of a painting from patches of the styles; see `nst.patches`.

        `amount`, (1, 1, H, W) in [0, 1], is how far each place changes. It has the painting's
        size, as has `target`. For `side`, see `patch_side`.
        """
        if not self.layers:
            return painting
        size = size_of(painting)
        result = painting.clone()
        for place in boxes(target.new, TILE):
            part = target.mapped(partial(cut, place=place))
            before = cut(painting, place)
            regions = part.blend.shares(before) * part.new
            guide = self._with_outlines(before, part)
            change = torch.zeros_like(before)
            for number, region in enumerate(regions[:, None]):
                if region.mean() > _NOWHERE:
                    style = self._scaled(self.pictures[number], size)
                    weights = self._tones[number].style_weights(part.source, region)
                    matched = match_patches(guide, region, style, weights, side)
                    after = clamp_colors(torch.lerp(guide, matched, cut(amount, place)), style)
                    change += self._strength * region * (after - before)
            cut(result, place).lerp_(before + change, soft_edge(place, size).to(before))
        return result

    def _with_outlines(self, painting: torch.Tensor, target: Target) -> torch.Tensor:
        """Adds the frame's details to the new parts of a painting. Faces have them already."""
        details = fine_details(target.source, 9)
        share = self._outlines * target.new * (1 - target.faces)
        return (painting + share * details).clamp(0, 1)

    def _at(self, size: tuple[int, int], layers: tuple[str, ...]) -> list[Features]:
        """Returns some activations of every style, for a picture of this `size`. Cached."""
        key = size, layers
        if key not in self._activations:
            found = [
                self._network(self._scaled(picture, size), layers) for picture in self.pictures
            ]
            self._activations[key] = [_thinned(activations) for activations in found]
        return self._activations[key]

    def _scaled(self, picture: torch.Tensor, size: tuple[int, int]) -> torch.Tensor:
        """Returns a style at the scale for a picture of `size` (height, width)."""
        height, width = size_of(picture)
        same_area = (size[0] * size[1] / (height * width)) ** 0.5
        largest = (_LARGEST / (height * width)) ** 0.5
        scale = min(min(same_area, 1.0) * self._scale, largest)
        new_size = max(16, round(height * scale)), max(16, round(width * scale))
        return resize(picture, new_size).clamp(0, 1)

    def statistics_loss(
        self, size: tuple[int, int], layers: tuple[str, ...], part: Target, region: torch.Tensor
    ) -> Loss | None:
        """Returns the loss on the statistics of the layers, or None if no style is wanted.

        Args:
            size: (height, width) of the whole picture.
            layers: of the network.
            part: the box of it that is painted.
            region: (1, 1, h, w): weights of the positions that are compared.
        """
        if not layers:
            return None
        styles = self._at(size, layers)
        parts = []
        for weights, mask in part.blend.parts(region):
            area = float(mask.mean())
            if area > _NOWHERE:
                target = self._statistics(styles, weights, part.source, mask)
                parts.append((area, mask, target))
        if not parts:
            return None
        whole = sum(area for area, _, _ in parts)

        def loss(found: Features) -> torch.Tensor:
            return total(
                area / whole * self._distance(found, mask, target) for area, mask, target in parts
            )

        return loss

    def _statistics(
        self,
        styles: Sequence[Features],
        weights: Sequence[float],
        source: torch.Tensor,
        mask: torch.Tensor,
    ) -> Features:
        """Returns the statistic that each layer of a painting should have: the styles' mean."""
        mean: Features = {}
        for style, tone, weight in zip(styles, self._tones, weights, strict=True):
            if not weight:
                continue
            style_weights = tone.style_weights(source, mask)
            for name, activations in style.items():
                statistic = self._loss.statistic(activations, style_weights)
                mean[name] = mean.get(name, 0) + weight * statistic
        return mean

    def _distance(self, found: Features, mask: torch.Tensor, target: Features) -> torch.Tensor:
        """Sums the distances of the statistics from their `target` over all layers."""
        distances = []
        for name, wanted in target.items():
            statistic = self._loss.statistic(found[name], mask)
            distances.append(self._loss.distance(statistic, wanted))
        errors = torch.stack(distances)
        if self._loss.is_absolute:
            energies = torch.stack([wanted.square().mean() for wanted in target.values()])
            errors = errors * energies / energies.mean()
        return errors.sum()

    def nearest_loss(
        self, size: tuple[int, int], layers: tuple[str, ...], blend: Blend
    ) -> Loss | None:
        """Returns the nearest-neighbour loss, or None if the style loss has none.

        The neighbours are searched once, in the first step.
        """
        compared = [name for name in _NEAREST_LAYERS if name in layers]
        if not (compared and self._loss.is_local):
            return None
        styles = self._at(size, layers)
        targets: dict[str, tuple[torch.Tensor, torch.Tensor]] = {}

        def loss(found: Features) -> torch.Tensor:
            errors = []
            for name in compared:
                activations = found[name]
                if name not in targets:
                    targets[name] = _neighbours(activations.detach(), name, styles, blend)
                painted, target = targets[name]
                errors.append(relative_error(painted * activations, target))
            return total(errors)

        return loss


def total(values: Iterable[torch.Tensor]) -> torch.Tensor:
    """Sums tensors of one shape."""
    return torch.stack([*values]).sum(dim=0)


def _neighbours(
    activations: torch.Tensor, name: str, styles: Sequence[Features], blend: Blend
) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns the painted share of each position, and the neighbours of all styles, mixed."""
    shares = blend.shares(activations)
    found = torch.cat([nearest(activations, style[name]) for style in styles])
    return shares.sum(dim=0), (shares * found).sum(dim=0, keepdim=True)


def _thinned(features: Features) -> Features:
    """Samples about `_POSITIONS` positions of each layer, which is enough for statistics."""
    thinned = {}
    for name, activations in features.items():
        height, width = size_of(activations)
        step = max(round((height * width / _POSITIONS) ** 0.5), 1)
        thinned[name] = activations[..., ::step, ::step].contiguous()
    return thinned
