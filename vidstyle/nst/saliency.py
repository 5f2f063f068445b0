"""Finds what a frame is about: faces and things, which keep their form.

The network knows them best in their own colours, so it sees the frame before it is toned.
"""

from __future__ import annotations

from functools import cached_property

import torch
from torch.nn import functional

from vidstyle.imaging import resize, resize_softly, size_of
from vidstyle.nst.faces import FACE_LAYER, find_faces
from vidstyle.nst.tiles import boxes, cut
from vidstyle.nst.vgg import VGG19, Features

_LAYERS = (FACE_LAYER, "relu5_4")
"""Layers that show where faces and things are."""
_MOST = 10.0
"""Upper limit of `saliency`. Faces get it."""
_CONTEXT = 24
"""Pixels around what is new that are searched too: a mouth alone is not seen as a face."""
_CHEEKS = 8
"""Pixels by which a face reaches beyond where it is found."""
_PHOTO_MEAN = 0.45
_PHOTO_DEVIATION = 0.25
"""Of an ordinary photo. A pale or dark film gets both first."""


class Finder:
    """Finds faces and things in the frames of a shot.

    Args:
        network: sees them.
        tone_frame: (1, 3, h, w): the frame that sets the exposure and the scale of the saliency.
            It has the size at which forms are painted.
        weight: `content.weight`.
    """

    def __init__(self, network: VGG19, tone_frame: torch.Tensor, weight: float) -> None:
        self._network = network
        self._tone_frame = tone_frame
        self._weight = weight

    def find(self, frame: torch.Tensor, new: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """Returns `saliency` and `faces` of the `new` places, at their size; see `Target`."""
        if not self._weight:
            return torch.zeros_like(new), torch.zeros_like(new)
        image = self._exposed(resize(frame, size_of(new)))
        things = torch.zeros_like(new)
        faces = torch.zeros_like(new)
        for place in boxes(_widened(new, _CONTEXT)):
            part = cut(image, place)
            activations = self._network(part, _LAYERS)
            layers = [saliency(activations[name], self._energies[name]) for name in _LAYERS]
            mean = torch.stack(layers).mean(dim=0)
            cut(things, place).copy_(resize_softly(mean, size_of(part)))
            found = find_faces(activations[FACE_LAYER], self._network)
            cut(faces, place).copy_(resize_softly(found, size_of(part)))
        faces = _widened(faces, _CHEEKS)
        both = torch.maximum(things, _MOST * faces)
        return self._weight * both, min(self._weight, 1.0) * faces

    def _exposed(self, frame: torch.Tensor) -> torch.Tensor:
        """Gives a frame the brightness and contrast of an ordinary photo."""
        deviation = self._tone_frame.std().clamp_min(0.04)  # a frame may be of one colour
        standardized = (frame - self._tone_frame.mean()) / deviation
        return (_PHOTO_MEAN + _PHOTO_DEVIATION * standardized).clamp(0, 1)

    @cached_property
    def _energies(self) -> Features:
        """The mean square of each layer for the tone frame."""
        found = self._network(self._exposed(self._tone_frame), _LAYERS)
        return {name: found[name].square().mean() for name in _LAYERS}


def saliency(activations: torch.Tensor, energy: torch.Tensor) -> torch.Tensor:
    """Estimates how important each position is for the content, (1, 1, H, W), from 0.2 to 10.

    It grows with the squared norm of a deep layer's `activations`, which is high on faces and
    things, and low on background, over the mean square of the whole picture, its `energy`.
    """
    strength = activations.square().mean(dim=1, keepdim=True)
    return ((strength / energy.clamp_min(1e-12)) ** 1.5).clamp(0.2, _MOST)


def _widened(mask: torch.Tensor, pixels: int) -> torch.Tensor:
    """Dilates (1, 1, H, W)."""
    side = 2 * pixels + 1
    wide = functional.max_pool2d(mask, (1, side), stride=1, padding=(0, pixels))
    return functional.max_pool2d(wide, (side, 1), stride=1, padding=(pixels, 0))
