"""Estimates a per-pixel content weight from deep VGG activations."""

from __future__ import annotations

from functools import cached_property
from typing import NamedTuple

import torch

from vidstyle.config.settings import Settings
from vidstyle.nst.faces import FACE_LAYER, detect_faces, normalize_exposure
from vidstyle.nst.skin import SkinDetector
from vidstyle.nst.vgg import VGG, Features
from vidstyle.ops.filters import dilate
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.tiling import crop, split_into_tiles

_MIN_SALIENCY = 0.2
_MAX_SALIENCY = 10.0
"""Also the saliency of faces."""
_MAX_OBJECT_SALIENCY = 3.0
"""With more, an object stays a photograph. Here it has half its protection from large strokes."""
_ENERGY_EXPONENT = 1.5
_DRAFT_SIDE_PX = 256
"""Saliency needs the full network, so a draft saves on size."""
_CONTEXT_PX = 24
"""Margin around the update mask that is analysed too, since cropped faces are not detected."""
_FACE_DILATION_PX = 8
_SKIN_DILATION_PX = 2
_SKIN_WEIGHT = 0.6
"""How much skin on an object counts as a face. The template misses small faces, and hands."""


class Saliency(NamedTuple):
    """Where the subjects of a frame are. All are (1, 1, h, w), and all but the first in [0, 1]."""

    content_weight: torch.Tensor
    """From 0.2 on a sky to 10 on a face, times `content.weight`."""
    foreground: torch.Tensor
    """Near 1 on faces, a quarter on salient objects, and 0 elsewhere."""
    faces: torch.Tensor
    people: torch.Tensor
    """Faces, and skin on salient objects."""
    skin: torch.Tensor
    """All pixels with the colour of skin; see `SkinDetector`."""


class SaliencyEstimator:
    """Finds faces and salient objects in the frames of a shot, before colour transfer.

    Args:
        reference_frame: (1, 3, h, w) at the working resolution. It fixes the exposure and the
            scale of the saliency for the shot.
    """

    def __init__(
        self,
        network: VGG,
        reference_frame: torch.Tensor,
        settings: Settings,
        skin: SkinDetector | None = None,
    ) -> None:
        self._network = network
        self._reference_frame = reference_frame
        self._settings = settings
        self._size = fit_size(size_of(reference_frame), settings.run.working_size)
        if settings.optimize.network_width == "pruned":
            self._size = fit_size(self._size, _DRAFT_SIDE_PX)
        self._skin = skin or SkinDetector(reference_frame)
        self._layers = FACE_LAYER, max(network.convolutions)

    def estimate(self, frame: torch.Tensor, mask: torch.Tensor) -> Saliency:
        """Analyses a frame, (1, 3, H, W), where a mask, (1, 1, h, w), is nonzero."""
        content = self._settings.content
        if not (self._settings.method.saliency and content.weight):
            zeros = torch.zeros_like(mask)
            return Saliency(zeros + content.weight, zeros, zeros, zeros, zeros)
        frame = resize(frame, self._size)
        objects, faces = self._detect(frame, resize(mask, self._size, "bilinear"))
        skin = self._skin(frame)
        salient_skin = dilate(skin, _SKIN_DILATION_PX) * objects.clamp(max=1)
        people = _MAX_SALIENCY * torch.maximum(faces, _SKIN_WEIGHT * salient_skin)
        weight = content.weight * torch.maximum(objects.clamp(max=_MAX_OBJECT_SALIENCY), people)
        faces = content.amount * faces
        protection = 1 - 1 / (1 + (weight / _MAX_OBJECT_SALIENCY) ** 2)
        people = (people / _MAX_OBJECT_SALIENCY - 1).clamp(0, 1)  # drops weak detections
        return Saliency(weight, protection * (1 + faces) / 2, faces, people, skin)

    def _detect(self, frame: torch.Tensor, mask: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """Returns the saliency of objects, and the mask of faces."""
        image = normalize_exposure(frame, self._reference_frame)
        objects = torch.zeros_like(mask)
        faces = torch.zeros_like(mask)
        for tile in split_into_tiles(dilate(mask, _CONTEXT_PX), is_rounded=True):
            tile_image = crop(image, tile)
            size = size_of(tile_image)
            features = self._network(tile_image.to(self._network.device), self._layers)
            maps = [saliency(features[name], self._energies[name]).cpu() for name in self._layers]
            crop(objects, tile).copy_(resize(torch.stack(maps).mean(dim=0), size, "bilinear"))
            tile_faces = detect_faces(features[FACE_LAYER], self._network).cpu()
            crop(faces, tile).copy_(resize(tile_faces, size, "bilinear"))
        return objects, dilate(faces, _FACE_DILATION_PX)

    @cached_property
    def _energies(self) -> Features:
        image = normalize_exposure(resize(self._reference_frame, self._size), self._reference_frame)
        return self._network.measure_energies(image, self._layers)


def saliency(activations: torch.Tensor, energy: torch.Tensor) -> torch.Tensor:
    """Returns the saliency of each position, (1, 1, H, W) in [0.2, 10].

    It grows with the mean square of a deep layer's `activations`, (1, C, H, W), relative to
    `energy`, their mean square over a whole image.
    """
    local_energy = activations.square().mean(dim=1, keepdim=True)
    ratio = local_energy / energy.clamp_min(1e-12)
    return (ratio**_ENERGY_EXPONENT).clamp(_MIN_SALIENCY, _MAX_SALIENCY)
