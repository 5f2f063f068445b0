"""Estimates a per-pixel content weight from deep VGG activations.

Faces and salient objects get a high content weight, so that they keep their shape while the
background is stylized more freely. Saliency is a factor on the weight of the content loss.
"""

from __future__ import annotations

from functools import cached_property
from typing import NamedTuple

import cv2
import numpy as np
import torch
from torch import Tensor

from vidstyle.config.settings import Settings
from vidstyle.nst.faces import (
    FACE_LAYER,
    detect_faces_multiscale,
    enlarge_detections,
    normalize_exposure,
    segment_faces,
)
from vidstyle.nst.skin import SkinDetector
from vidstyle.nst.vgg import VGG, Features
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import dilate, erode
from vidstyle.ops.resize import fit_size, resize, size_of

_MIN_SALIENCY = 0.2
"""Lowest saliency, which featureless regions such as a sky get."""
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
_FACE_DILATION_PX = 8
"""Radius by which the face mask is dilated, in pixels at the resolution of the saliency."""
_MIN_CLOSE_UP_FRACTION = 0.04
"""Fraction of a frame that faces must cover for the frame to be searched for a close-up too."""
_CLOSE_UP_SIDE_PX = 160
"""Longer side of a frame, in pixels, at which the face of a close-up fits the template."""
_CLOSE_UP_ERROR_FRACTION = 1 / 24
"""Distance by which the detection of a close-up can miss the face's outline on either side,
relative to the frame's longer side."""
_MIN_SKIN_FRACTION = 0.1
"""Fraction of the faces that must have the colour of skin, or else count as grey."""
_SURROUND_PX = 48
"""Width of the ring around a face in which the background's colours are counted, in pixels at the
resolution of the saliency. The whole frame would outweigh a small face."""
_SKIN_DILATION_PX = 2
"""Radius by which the skin mask is dilated, in pixels at the resolution of the saliency."""
_SKIN_WEIGHT = 0.6
"""Saliency of skin on a salient object, as a fraction of a face's saliency. Skin counts because the
face template misses small faces, and hands."""


class Saliency(NamedTuple):
    """Maps of the subjects of a frame: faces, people and salient objects.

    All maps are (1, 1, h, w), and all but `content_weight` are in [0, 1].
    """

    content_weight: Tensor
    """Weight of the content loss: from 0.2 on a sky to 10 on a face, times `content_weight`."""
    protection: Tensor
    """Protection from large strokes and patches. With the default content weight, the protection is
    near 1 on faces, up to a quarter on salient objects, and near 0 elsewhere."""
    faces: Tensor
    """Confidence that a pixel belongs to a face, lowered if `content_weight` is below 1."""
    possible_people: Tensor
    """Mask of faces, and of salient objects in the colour of skin, which can be wood or fur."""
    skin_colored: Tensor
    """Mask of all pixels that have the colour of skin, from `SkinDetector`."""
    confirmed_people: Tensor
    """Mask of the connected regions of `possible_people` that include a face."""
    face_segments: Tensor
    """Mask of the faces themselves, without the margin of background that `faces` includes."""


class _Detections(NamedTuple):
    """The maps that the network gives for a frame, each (1, 1, n, m) at its own resolution."""

    objects: Tensor
    """The saliency of objects, in [0.2, 10]."""
    faces: Tensor
    """Confidence that a position belongs to a face, in [0, 1]."""
    close_ups: Tensor
    """Coarse confidence that a position belongs to a large face, in [0, 1]."""


class SaliencyEstimator:
    """Finds faces and salient objects in the frames of a shot, before colour transfer.

    Args:
        network: the full network, not a pruned version.
        reference_frame: the unstylized frame that fixes the exposure and the scale of the saliency
            for the shot, (1, 3, h, w) in [0, 1] at the working resolution.
    """

    def __init__(self, network: VGG, reference_frame: Tensor, settings: Settings) -> None:
        self._network = network
        self._reference_frame = reference_frame
        self._settings = settings
        self._size = fit_size(size_of(reference_frame), settings.working_size)
        if settings.network_width == "pruned":
            self._size = fit_size(self._size, _DRAFT_SIDE_PX)
        self._layers = FACE_LAYER, max(network.convolutions)
        self._latest: tuple[Tensor, _Detections] | None = None

    def estimate(
        self, frame: Tensor, detect_skin: SkinDetector, tracked_faces: Tensor | None = None
    ) -> Saliency:
        """Returns the content weight map and the subject masks of a frame.

        If saliency is disabled or the content weight is 0, the weight map is uniform and the
        subject masks are 0. A repeated call for the same frame does not run the network again.

        Args:
            frame: the frame before colour transfer, (1, 3, H, W) in [0, 1].
            tracked_faces: an earlier frame's `face_segments`, warped to the frame, (1, 1, h, w).
                These pixels need no new detection.
        """
        content_weight = self._settings.content_weight
        # A first frame is usually the reference frame, whose activations are needed anyway.
        reference = self._reference_frame
        shrunk = to_tensor(resize(to_array(frame), size_of(reference)))
        frame = resize(reference if torch.equal(shrunk, reference) else frame, self._size)
        if not (self._settings.saliency and content_weight):
            zeros = torch.zeros_like(frame[:, :1])
            return Saliency(zeros + content_weight, zeros, zeros, zeros, zeros, zeros, zeros)
        latest = self._latest  # read once, since another thread may replace the attribute
        if latest is None or not torch.equal(latest[0], frame):
            latest = self._latest = frame, self._detect(frame)
        detections = latest[1]
        objects = resize(detections.objects, self._size, "bilinear")
        skin = detect_skin(frame)
        salient_skin = dilate(skin, _SKIN_DILATION_PX) * objects.clamp(max=1)
        tracked = torch.zeros_like(skin) if tracked_faces is None else tracked_faces
        tracked = resize(tracked, self._size, "bilinear")
        segments = self._segment_faces(frame, detections, skin, salient_skin, tracked)
        # Only on a plain surface, which may be a wall, must a tracked face prove its colours again.
        segments = segments.maximum(tracked * (objects >= 1))
        # The margin around a detection covers the shift that `enlarge_detections` avoids.
        detected = resize(detections.faces, self._size, "bilinear")
        faces = dilate(detected, _FACE_DILATION_PX).maximum(segments)
        people_weight = _MAX_SALIENCY * torch.maximum(faces, _SKIN_WEIGHT * salient_skin)
        # A style weight above 1 outweighs objects and skin, but not faces.
        abstraction = self._settings.balance.abstraction
        subjects = (
            torch.maximum(objects.clamp(max=_MAX_OBJECT_SALIENCY), people_weight) / abstraction
        )
        weight = content_weight * torch.maximum(subjects, _MAX_SALIENCY * faces)
        protection = 1 - 1 / (1 + (weight / _MAX_OBJECT_SALIENCY) ** 2)
        # Weak detections are dropped.
        possible_people = (people_weight / _MAX_OBJECT_SALIENCY - 1).clamp(0, 1)
        confirmed_people = _select_regions(possible_people, seeds=faces)
        faces = self._settings.balance.faces * faces
        protection = protection * (1 + faces) / 2
        return Saliency(
            abstraction * weight,
            protection,
            faces,
            possible_people,
            skin,
            confirmed_people,
            segments,
        )

    def _segment_faces(
        self,
        frame: Tensor,
        detections: _Detections,
        skin: Tensor,
        salient_skin: Tensor,
        tracked: Tensor,
    ) -> Tensor:
        """Returns `Saliency.face_segments`: detected and tracked faces, cut to their outline."""
        detected = enlarge_detections(detections.faces, self._size)
        error_px = round(_CLOSE_UP_ERROR_FRACTION * max(self._size))
        close_ups = resize(detections.close_ups, self._size, "bilinear")

        # A detection is certain only in its core.
        cores = erode(detected, _FACE_DILATION_PX).maximum(erode(close_ups, error_px))
        cores = cores.maximum(tracked)
        rough = cores.maximum(detected)
        if rough.max() <= 0.5:
            return torch.zeros_like(rough)

        # Along the uncertain outline of a detection, only skin counts, unless the face is grey.
        outline = dilate(detected, _FACE_DILATION_PX).maximum(close_ups)
        if (skin * rough).sum() >= _MIN_SKIN_FRACTION * rough.sum():
            outline = outline.maximum(dilate(close_ups, error_px))
            outline = skin * (2 * outline).clamp(max=1)  # a forehead is detected only weakly

        # Keep what has the colours of the faces rather than of the ring around the faces.
        ring = (dilate(rough, _SURROUND_PX) - rough) * (1 - salient_skin)
        image = normalize_exposure(frame, self._reference_frame)
        segments = cores.maximum(outline) * segment_faces(image, rough, ring)

        # Eyes and lips can have the colours of the background, and leave holes.
        closed = erode(dilate(segments, _FACE_DILATION_PX), _FACE_DILATION_PX)
        return segments.maximum(cores * closed)

    def _detect(self, frame: Tensor) -> _Detections:
        reference = self._reference_features
        is_reference = torch.equal(frame, resize(self._reference_frame, self._size))
        features = reference if is_reference else self._extract(frame)
        maps = [
            saliency(features[name], reference[name].square().mean()).cpu() for name in self._layers
        ]
        objects = torch.stack(maps).mean(dim=0)
        image = normalize_exposure(frame, self._reference_frame)
        scales = detect_faces_multiscale(
            image, self._network, _CLOSE_UP_SIDE_PX, features[FACE_LAYER]
        )
        faces = next(scales)
        is_close_up = (faces > 0.5).float().mean() > _MIN_CLOSE_UP_FRACTION
        close_ups = next(scales) if is_close_up else torch.zeros_like(faces)
        return _Detections(objects, faces, close_ups)

    @cached_property
    def _reference_features(self) -> Features:
        """The reference frame's activations, whose mean square normalises the saliency."""
        return self._extract(resize(self._reference_frame, self._size))

    def _extract(self, frame: Tensor) -> Features:
        image = normalize_exposure(frame, self._reference_frame)
        return self._network(image.to(self._network.device), self._layers)


def _select_regions(mask: Tensor, seeds: Tensor) -> Tensor:
    """Returns 1 in the connected regions of a mask that include a seed, and 0 elsewhere.

    Both arguments are (1, 1, h, w) in [0, 1], and are thresholded at one half.
    """
    _, labels = cv2.connectedComponents((mask[0, 0] > 0.5).byte().numpy())
    seeded = labels[seeds[0, 0].numpy() > 0.5]
    return to_tensor(np.isin(labels, seeded[seeded > 0]).astype(np.float32))


def saliency(activations: Tensor, energy: Tensor) -> Tensor:
    """Returns the saliency of each position, (1, 1, H, W) in [0.2, 10].

    Saliency grows with the mean square of the activations at a position, relative to `energy`.

    Args:
        activations: the activations of a deep layer, (1, C, H, W).
        energy: the layer's mean squared activation over a whole image, a scalar.
    """
    local_energy = activations.square().mean(dim=1, keepdim=True)
    ratio = local_energy / energy.clamp_min(1e-12)
    return (ratio**_ENERGY_EXPONENT).clamp(_MIN_SALIENCY, _MAX_SALIENCY)
