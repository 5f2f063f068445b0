"""Estimates a per-pixel content weight from deep VGG activations and the masks of people.

People and salient objects get a high content weight, so that they keep their shape while the
background is stylized more freely. Saliency is a factor on the weight of the content loss.
"""

import math
from collections.abc import Callable
from functools import cached_property
from typing import NamedTuple

import cv2
import numpy as np
import torch
from torch import Tensor

from vidstyle.config.settings import Settings
from vidstyle.networks.vgg import VGG
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.filters import grow_mask
from vidstyle.ops.pixels import to_pixels, to_unit_range
from vidstyle.ops.resize import blur, fit_size, resample, resize, size_of
from vidstyle.types import People

_MIN_SALIENCY = 0.5
"""Lowest saliency, which featureless regions such as a sky get. With less, they get smudges."""
_MAX_SALIENCY = 10.0
"""Highest saliency of any position, and the saliency of faces."""
_MAX_OBJECT_SALIENCY = 3.0
"""Highest saliency of objects other than people. With more, an object stays a photograph. At this
content weight, the protection from large strokes reaches half of its maximum."""
_ENERGY_EXPONENT = 1.5
"""Exponent that turns a position's relative mean squared activation into saliency. A higher
exponent separates objects more sharply from the background."""
_DRAFT_SIDE_PX = 256
"""Largest longer side, in pixels, at which saliency is estimated with `--network-width pruned`.
Saliency needs the full network, so a draft saves time on the image size instead."""
PEOPLE_MARGIN_PX = 2
"""Radius by which faces and skin are dilated to protect their outline, in pixels at the resolution
of the saliency."""
_HEAD_FRACTION = 1 / 8
"""Distance from a face within which skin is stylized like the face, relative to the longer side."""
_FACE_RADII_PX = 20, 50
"""Two half widths of a face, in pixels at the resolution of the saliency, at which the face counts
as small and as large. Patches would destroy the eyes and the mouth of a small face."""
_LARGE_FACE_PAINT = 0.6
"""Fraction by which a large face is spared less than a small face; see `Saliency.spared`."""
_SPARED_HAIR_FRACTION = 0.25
"""`Saliency.spared` of hair. With less, hair glitters in a draft and with a high style weight."""
_PAINTED_FACE_WEIGHT = 0.2
"""Saliency of faces and skin with a `preserve_faces` of 0, relative to their usual saliency."""
_SKIN_WEIGHT = 0.6
"""Saliency of skin, as a fraction of a face's saliency."""


class Saliency(NamedTuple):
    """Maps of the subjects of a frame: people and salient objects.

    All maps are (1, 1, h, w), and all but `content_weight` are in [0, 1].
    """

    content_weight: Tensor
    """Weight of the content loss: from 0.5 on a sky to 10 on a face, times `content_weight`."""
    protection: Tensor
    """Protection from large strokes and patches. With the default content weight, the protection is
    near 1 on faces, up to a quarter on salient objects, and near 0 elsewhere."""
    spared: Tensor
    """Mask of the pixels that keep the content's features instead of getting the style's fine
    patches. The mask is 1 on a small face and its neck, and lower on a large face and on hair. A
    `content_weight` below 1 lowers the mask, and so does `preserve_faces` except on hair."""
    people: People[Tensor]

    def transform(self, function: Callable[[Tensor], Tensor]) -> Saliency:
        """Returns the maps after a function, such as a crop, has been applied to each map."""
        weight, protection, spared = map(function, self[:3])
        return Saliency(weight, protection, spared, self.people.transform(function))


class SaliencyEstimator:
    """Weights the people and the salient objects in the frames of a shot.

    Args:
        network: the full network, not a pruned version.
        reference_frame: the unstylized frame that fixes the scale of the saliency for the shot,
            (1, 3, h, w) in [0, 1] at the working resolution.
    """

    def __init__(self, network: VGG, reference_frame: Tensor, settings: Settings) -> None:
        self._network = network
        self._reference_frame = reference_frame
        self._settings = settings
        self._size = fit_size(size_of(reference_frame), settings.working_size)
        if settings.network_width == "pruned":
            self._size = fit_size(self._size, _DRAFT_SIDE_PX)

    def estimate(self, frame: Tensor, people: People[Tensor]) -> Saliency:
        """Returns the maps of a frame before colour transfer, (1, 3, H, W) in [0, 1].

        If saliency is disabled or the content weight is 0, the weight map is uniform and the
        subject masks are 0.
        """
        content_weight = self._settings.content_weight
        if not self._settings.keeps_subjects:
            zeros = frame.new_zeros(1, 1, *self._size)
            return Saliency(zeros + content_weight, zeros, zeros, People(zeros, zeros, zeros))
        objects = resize(self._find_objects(frame), self._size, "bilinear")
        people = people.transform(lambda mask: resize(mask, self._size, "bilinear"))
        faces, skin = people.faces, people.skin
        # The flow mixes a face with the neck, or with a passing hand, so their strokes must match.
        head_px = math.ceil(_HEAD_FRACTION * max(self._size))
        reach = blur(grow_mask(faces, head_px), head_px / 2)
        faces = torch.maximum(grow_mask(faces, PEOPLE_MARGIN_PX), skin * reach.clamp(0, 1))
        preserved = self._settings.preserve_faces
        face_weight = _MAX_SALIENCY * _PAINTED_FACE_WEIGHT ** (1 - preserved)
        skin_weight = face_weight * _SKIN_WEIGHT * grow_mask(skin, PEOPLE_MARGIN_PX)
        # A style weight above 1 outweighs objects and skin, but not faces and hair.
        abstraction = self._settings.balance.abstraction
        subjects = torch.maximum(objects.clamp(max=_MAX_OBJECT_SALIENCY), skin_weight) / abstraction
        heads = torch.maximum(face_weight * faces, _MAX_OBJECT_SALIENCY * people.hair)
        weight = content_weight * torch.maximum(subjects, heads)
        protection = 1 - 1 / (1 + (weight / _MAX_OBJECT_SALIENCY) ** 2)
        painted = _LARGE_FACE_PAINT * _find_large_faces(people.faces)
        spared = preserved * faces * (1 - painted)
        spared = torch.maximum(spared, _SPARED_HAIR_FRACTION * people.hair)
        spared = self._settings.balance.faces * spared
        protection = protection * (1 + spared) / 2
        return Saliency(abstraction * weight, protection, spared, people)

    def _find_objects(self, frame: Tensor) -> Tensor:
        """Returns the saliency of objects, (1, 1, n, m) in [0.5, 10], from VGG's last layer."""
        reference = self._reference_activations
        # A first frame is usually the reference frame, whose activations are needed anyway.
        shrunk = resample(to_pixels(frame, torch.uint8), size_of(self._reference_frame))
        is_reference = torch.equal(to_unit_range(shrunk), self._reference_frame)
        activations = reference if is_reference else self._extract(frame)
        return saliency(activations, reference.square().mean())

    @cached_property
    def _reference_activations(self) -> Tensor:
        """The reference frame's activations, whose mean square normalises the saliency."""
        return self._extract(self._reference_frame)

    def _extract(self, frame: Tensor) -> Tensor:
        """Returns a frame's activations in the network's last layer."""
        layer = max(self._network.convolutions)
        image = resize(frame, self._size).clamp(0, 1)
        return self._network(image, [layer])[layer]


def _find_large_faces(faces: Tensor) -> Tensor:
    """Returns 1 on and around large faces, and 0 around small faces, for a mask, (1, 1, h, w)."""
    is_face = (faces[0, 0] > 0.5).byte().cpu().numpy()
    depth_px = cv2.distanceTransform(is_face, cv2.DIST_L2, cv2.DIST_MASK_3)
    count, components = cv2.connectedComponents(is_face)
    labels = np.asarray(components, np.intp)
    radii_px = np.zeros(count, np.float32)
    np.maximum.at(radii_px, labels.ravel(), depth_px.ravel())
    ratings = np.interp(radii_px, _FACE_RADII_PX, (0, 1)).astype(np.float32)
    is_large = to_tensor(ratings[labels], faces.device)
    # A neck takes the value of the nearest face.
    coverage = blur(faces, _FACE_RADII_PX[0]).clamp_min(0.01)
    return (blur(is_large * faces, _FACE_RADII_PX[0]) / coverage).clamp(0, 1)


def saliency(activations: Tensor, energy: Tensor) -> Tensor:
    """Returns the saliency of each position, (1, 1, H, W) in [0.5, 10].

    Saliency grows with the mean square of a deep layer's activations, (1, C, H, W), at a position,
    relative to `energy`: that mean over a whole image.
    """
    local_energy = activations.square().mean(dim=1, keepdim=True)
    ratio = local_energy / energy.clamp_min(1e-12)
    return (ratio**_ENERGY_EXPONENT).clamp(_MIN_SALIENCY, _MAX_SALIENCY)
