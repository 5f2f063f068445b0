"""Detects faces by matching deep VGG activations against one template.

The template, `face.jpg`, is a crop of NASA's portrait of Eileen Collins, which has no known
copyright restrictions. Animal faces are detected with lower confidence, or not at all.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch.nn import functional

from vidstyle.nst.vgg import VGG
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import blur, fit_size, resize, size_of

FACE_LAYER = "relu5_2"
_TEMPLATE_SIZES = ((96, 192), (144, 288))
_MIN_SIMILARITY = 0.15
"""Cosine similarity that buildings and trees rarely reach."""
_FULL_SIMILARITY = 0.3
"""Cosine similarity at which the confidence is 1."""
_SEARCH_SIDES_PX = 224, 96
"""Longer sides at which `locate_faces` looks for faces, in this order."""
_BRIGHTNESS_CELL_FRACTION = 1 / 14
"""Size of the areas whose brightness `locate_faces` equalises, relative to the longer side."""
_BRIGHTNESS_OFFSET = 0.1
"""Added to the local brightness, in RGB units, so that the noise of shadows is not amplified."""
_PHOTO_MEAN = 0.45
"""Mean of the pixels of a typical photo, in [0, 1]."""
_PHOTO_STD = 0.25
"""Standard deviation of the pixels of a typical photo."""
_MIN_STD = 0.04
"""Lowest standard deviation that is assumed of a frame, which may be a flat colour."""


def detect_faces(activations: torch.Tensor, network: VGG) -> torch.Tensor:
    """Returns the face confidence, (1, 1, h, w) in [0, 1], from `FACE_LAYER`'s activations."""
    face, mean, face_norm = _template(network)
    directions = functional.normalize(activations, dim=1)
    similarity = functional.cosine_similarity(directions - mean, face - mean)[None]
    # In flat regions the activations are weak, and their direction is arbitrary.
    similarity = similarity * (activations.norm(dim=1) / face_norm).clamp(max=1)
    return ((similarity - _MIN_SIMILARITY) / (_FULL_SIMILARITY - _MIN_SIMILARITY)).clamp(0, 1)


def locate_faces(frame: torch.Tensor, network: VGG) -> torch.Tensor:
    """Returns the face confidence, (1, 1, h, w) in [0, 1], of a frame, (1, 3, H, W) in [0, 1].

    If no face is certain at the first scale, a smaller scale is searched for a close-up.
    """
    # Without dividing by the local brightness, dark faces before a light background are missed.
    brightness = blur(
        frame.mean(dim=1, keepdim=True), _BRIGHTNESS_CELL_FRACTION * max(size_of(frame))
    )
    relative = frame / (brightness.clamp_min(0) + _BRIGHTNESS_OFFSET)
    image = normalize_exposure(relative, relative)
    confidences = []
    for side in _SEARCH_SIDES_PX:
        scaled = resize(image, fit_size(size_of(frame), side))
        confidences.append(detect_faces(network(scaled, [FACE_LAYER])[FACE_LAYER], network))
        if confidences[-1].max() == 1:
            break
    return max(confidences, key=lambda confidence: float(confidence.max()))


def normalize_exposure(frame: torch.Tensor, reference_frame: torch.Tensor) -> torch.Tensor:
    """Maps a frame so that `reference_frame` would get the mean and contrast of a typical photo."""
    standardized = (frame - reference_frame.mean()) / reference_frame.std().clamp_min(_MIN_STD)
    return (_PHOTO_MEAN + _PHOTO_STD * standardized).clamp(0, 1)


def read_template() -> torch.Tensor:
    """Returns the photo of a face, (1, 3, H, W) in [0, 1]."""
    with Image.open(Path(__file__).with_name("face.jpg"), formats=["JPEG"]) as file:
        return to_tensor(np.asarray(file.convert("RGB")))


@cache
def _template(network: VGG) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
    """Returns the mean unit activation, (1, C, 1, 1), of the face and of the whole template.

    Also returns the median norm of the template's activations.
    """
    image = read_template().to(network.device)
    grids = []
    norms = []
    for size in _TEMPLATE_SIZES:
        activations = network(resize(image, size), [FACE_LAYER])[FACE_LAYER]
        norms.append(activations.norm(dim=1).median())
        directions = functional.normalize(activations, dim=1)
        grids.append(resize(directions, (3, 7), "bilinear"))  # the face fills the centre cell
    grid = torch.stack(grids).mean(dim=0)
    return grid[..., 1:2, 3:4], grid.mean(dim=(2, 3), keepdim=True), torch.stack(norms).mean()
