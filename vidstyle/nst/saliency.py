"""Estimates a per-pixel content weight from deep VGG activations."""

from __future__ import annotations

import torch

from vidstyle.nst.faces import FACE_LAYER, detect_faces
from vidstyle.nst.skin import SkinDetector
from vidstyle.nst.vgg import VGG, Features
from vidstyle.ops.filters import dilate
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.tiling import crop, split_into_tiles
from vidstyle.types import Size

_MAX_SALIENCY = 10.0
"""Also the saliency of faces."""
_MAX_OBJECT_SALIENCY = 3.0
"""With more, an object stays a photograph."""
_CONTEXT_PX = 24
"""Margin around the update mask that is analysed too, since cropped faces are not detected."""
_FACE_DILATION_PX = 8
_SKIN_WEIGHT = 0.6
"""How much skin on an object counts as a face. The template misses small faces, and hands."""
_PHOTO_MEAN = 0.45
_PHOTO_STD = 0.25
"""Pixel statistics of a typical photo, to which frames are normalised."""


class SaliencyEstimator:
    """Finds faces and salient objects in the frames of a shot, before colour transfer.

    Args:
        reference_frame: (1, 3, h, w) at the working resolution. It fixes the exposure and the
            scale of the saliency for the shot.
        weight: the `content.weight` setting.
    """

    def __init__(self, network: VGG, reference_frame: torch.Tensor, weight: float) -> None:
        self._network = network
        self._reference_frame = reference_frame
        self._weight = weight
        self._energies: dict[Size, Features] = {}
        self._skin = SkinDetector(reference_frame)
        self._layers = FACE_LAYER, max(network.convolutions)

    def estimate(
        self, frame: torch.Tensor, mask: torch.Tensor
    ) -> tuple[torch.Tensor, torch.Tensor]:
        """Returns the content weight map and the face mask of a frame, (1, 3, H, W).

        Both have the shape of `mask`, (1, 1, h, w), and are valid where it is nonzero.
        """
        if not self._weight:
            return torch.zeros_like(mask), torch.zeros_like(mask)
        image = self._normalize_exposure(resize(frame, size_of(mask)))
        energies = self._reference_energies(size_of(mask))
        objects = torch.zeros_like(mask)
        faces = torch.zeros_like(mask)
        for tile in split_into_tiles(dilate(mask, _CONTEXT_PX)):
            tile_image = crop(image, tile)
            size = size_of(tile_image)
            features = self._network(tile_image, self._layers)
            maps = [saliency(features[name], energies[name]) for name in self._layers]
            crop(objects, tile).copy_(resize(torch.stack(maps).mean(dim=0), size, "bilinear"))
            tile_faces = detect_faces(features[FACE_LAYER], self._network)
            crop(faces, tile).copy_(resize(tile_faces, size, "bilinear"))
        faces = dilate(faces, _FACE_DILATION_PX)
        skin = dilate(self._skin(resize(frame, size_of(mask))), 2)
        people = torch.maximum(faces, _SKIN_WEIGHT * skin * objects.clamp(max=1))
        combined = torch.maximum(objects.clamp(max=_MAX_OBJECT_SALIENCY), _MAX_SALIENCY * people)
        return self._weight * combined, min(self._weight, 1.0) * faces

    def select_people(self, weights: torch.Tensor) -> torch.Tensor:
        """Returns the mask of faces and skin in a content weight map. They exceed any object."""
        return (weights / (_MAX_OBJECT_SALIENCY * self._weight + 1e-6) - 1).clamp(0, 1)

    def _normalize_exposure(self, frame: torch.Tensor) -> torch.Tensor:
        std = self._reference_frame.std().clamp_min(0.04)  # the frame may be a flat colour
        standardized = (frame - self._reference_frame.mean()) / std
        return (_PHOTO_MEAN + _PHOTO_STD * standardized).clamp(0, 1)

    def _reference_energies(self, size: Size) -> Features:
        """Returns the reference frame's mean squared activation per layer."""
        if size not in self._energies:
            image = self._normalize_exposure(resize(self._reference_frame, size))
            features = self._network(image.to(self._network.device), self._layers)
            self._energies[size] = {name: one.square().mean() for name, one in features.items()}
        return self._energies[size]


def saliency(activations: torch.Tensor, energy: torch.Tensor) -> torch.Tensor:
    """Returns the saliency of each position, (1, 1, H, W) in [0.2, 10].

    It grows with the mean square of a deep layer's `activations`, (1, C, H, W), relative to
    `energy`, their mean square over a whole image.
    """
    local_energy = activations.square().mean(dim=1, keepdim=True)
    return ((local_energy / energy.clamp_min(1e-12)) ** 1.5).clamp(0.2, _MAX_SALIENCY)
