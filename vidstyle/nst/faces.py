"""Finds faces by one example: in a deep layer of the network, all faces look alike.

Faces of animals are found too, but less surely. The example, `face.jpg`, is a part of NASA's
portrait of Eileen Collins, which has no known copyright restrictions.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch.nn import functional

from vidstyle.imaging import resize, resize_softly, to_tensor
from vidstyle.nst.vgg import VGG19

FACE_LAYER = "relu5_2"
_SIZES = ((96, 192), (144, 288))
"""Heights and widths at which the example is shown, so that faces of many sizes are like it."""
_MAYBE = 0.15
"""Cosine similarity that houses and trees hardly reach."""
_SURELY = 0.3
"""Similarity from which a place counts fully as a face."""


def find_faces(activations: torch.Tensor, network: VGG19) -> torch.Tensor:
    """Returns where faces are, (1, 1, h, w) in [0, 1], by the `activations` of `FACE_LAYER`."""
    face, mean = _example(network)
    directions = functional.normalize(activations, dim=1)
    similarity = functional.cosine_similarity(directions - mean, face - mean)[None]
    return ((similarity - _MAYBE) / (_SURELY - _MAYBE)).clamp(0, 1)


@cache
def _example(network: VGG19) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns the mean direction of the activations on the example's face, and on all of it.

    Both are (1, C, 1, 1).
    """
    with Image.open(Path(__file__).with_name("face.jpg")) as file:
        picture = to_tensor(np.asarray(file.convert("RGB")), network.device)
    grids = []
    for size in _SIZES:
        activations = network(resize(picture, size), [FACE_LAYER])[FACE_LAYER]
        directions = functional.normalize(activations, dim=1)
        grids.append(resize_softly(directions, (3, 7)))  # the face fills the middle cell
    grid = torch.stack(grids).mean(dim=0)
    return grid[..., 1:2, 3:4], grid.mean(dim=(2, 3), keepdim=True)
