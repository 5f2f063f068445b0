"""Detects faces by matching deep VGG activations against one template.

The template, `face.jpg`, is a crop of NASA's portrait of Eileen Collins, which has no known
copyright restrictions. Animal faces are detected with lower confidence, or not at all.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch import Tensor
from torch.nn import functional

from vidstyle.nst.vgg import VGG
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur
from vidstyle.ops.resize import blur, fit_size, resize, shrink, size_of
from vidstyle.types import Size

FACE_LAYER = "relu5_2"
"""The VGG layer whose activations are compared with the face template."""
_TEMPLATE_SIZES = ((96, 192), (144, 288))
"""Sizes, (height, width) in pixels, over which the template's activations are averaged."""
_MIN_SIMILARITY = 0.15
"""Cosine similarity with the template up to which the face confidence is 0. Buildings and trees
rarely reach this similarity."""
_FULL_SIMILARITY = 0.3
"""Cosine similarity with the template from which the face confidence is 1."""
_CELL_PX = 16
"""Side, in pixels, of the square that one position of `FACE_LAYER` stands for."""
_COLOR_BINS = 22
"""Number of bins per RGB channel in the histograms of `segment_faces`."""
_FACE_COLOR_FRACTIONS = 0.25, 0.5
"""Two fractions of a colour's pixels that lie on faces, at which `segment_faces` gives 0 and 1."""
_SEGMENT_SIGMA_PX = 1.5
"""Sigma, in pixels, of the blur that removes specks from the mask of `segment_faces`."""
_SEARCH_SIDES_PX = 224, 96
"""Longer sides, in pixels, at which `locate_faces` looks for faces, in this order."""
_BRIGHTNESS_CELL_FRACTION = 1 / 14
"""Size of the areas whose brightness `locate_faces` equalises, relative to the longer side."""
_BRIGHTNESS_OFFSET = 0.1
"""Added to the local brightness, in RGB units, so that the noise of shadows is not amplified."""
_PHOTO_MEAN = 0.45
"""Mean of the pixels of a typical photo, in [0, 1]."""
_PHOTO_STD = 0.25
"""Standard deviation of the pixels of a typical photo, for pixels in [0, 1]."""
_MIN_STD = 0.04
"""Lower bound on a frame's standard deviation in `normalize_exposure`, for pixels in [0, 1]. The
bound limits the gain on a frame of one flat colour."""


def detect_faces(activations: Tensor, network: VGG) -> Tensor:
    """Returns the confidence that each position shows a face, (1, 1, h, w) in [0, 1].

    Args:
        activations: the image's activations in `FACE_LAYER`, (1, C, h, w).
        network: the network that computed the activations.
    """
    face, mean, face_norm = _template(network)
    directions = functional.normalize(activations, dim=1)
    similarity = functional.cosine_similarity(directions - mean, face - mean)[None]
    # In flat regions the activations are weak, and their direction is arbitrary.
    similarity = similarity * (activations.norm(dim=1) / face_norm).clamp(max=1)
    return ((similarity - _MIN_SIMILARITY) / (_FULL_SIMILARITY - _MIN_SIMILARITY)).clamp(0, 1)


def detect_faces_multiscale(
    image: Tensor, network: VGG, close_up_side_px: int, activations: Tensor | None = None
) -> Iterator[Tensor]:
    """Lazily yields two maps of `detect_faces`: at the image's size, and then for close-ups.

    At the image's size, the template matches only the eyes, nose and mouth of a close-up. The
    second map covers the whole face, but is coarse. Both maps are on the CPU.

    Args:
        image: the result of `normalize_exposure`, (1, 3, H, W) in [0, 1].
        close_up_side_px: the longer side to which the image is shrunk for the second map.
        activations: the image's activations in `FACE_LAYER`, if the caller has them already.
    """

    def extract(pixels: Tensor) -> Tensor:
        return network(pixels.to(network.device), [FACE_LAYER])[FACE_LAYER]

    yield detect_faces(extract(image) if activations is None else activations, network).cpu()
    small = fit_size(size_of(image), close_up_side_px)
    # Pooling drops an incomplete cell, which would shift so coarse a map off the face.
    height, width = (_CELL_PX * round(side / _CELL_PX) for side in small)
    yield detect_faces(extract(resize(image, (height, width))), network).cpu()


def enlarge_detections(confidence: Tensor, size: Size) -> Tensor:
    """Enlarges a map of `detect_faces` to the `size` of the image in which the faces were detected.

    Pooling drops the incomplete cells at the right and the bottom, so a plain resize would shift
    the map by up to a cell.
    """
    height, width = (_CELL_PX * cells for cells in size_of(confidence))
    covered = resize(confidence, (height, width), "bilinear")
    return functional.pad(covered, (0, size[1] - width, 0, size[0] - height), "replicate")


def segment_faces(image: Tensor, detected: Tensor, background: Tensor) -> Tensor:
    """Returns a mask of the pixels whose colour occurs on faces rather than in the background.

    A detection spills over the outline of a face, and a wall can have the hue of skin. Histogram
    back-projection tells the two apart (Swain & Ballard 1991, "Color Indexing"). All masks are
    (1, 1, H, W) in [0, 1].

    Args:
        image: the result of `normalize_exposure`, (1, 3, H, W) in [0, 1].
        detected: a rough mask of the faces.
        background: a mask of the pixels that show no person.
    """
    levels = to_array(image).astype(np.intp) * _COLOR_BINS // 256
    bins = levels @ _COLOR_BINS ** np.arange(3)
    inside, outside = (
        np.bincount(bins.ravel(), mask.numpy().ravel()) for mask in (detected, background)
    )
    fractions = gaussian_blur((inside / (inside + outside + 1))[bins], _SEGMENT_SIGMA_PX)
    return to_tensor(np.interp(fractions, _FACE_COLOR_FRACTIONS, (0, 1)).astype(np.float32))


def locate_faces(frame: Tensor, network: VGG) -> Tensor:
    """Returns the confidence that each position of a frame shows a face, (1, 1, h, w) in [0, 1].

    The frame, (1, 3, H, W) in [0, 1], is searched at a reduced size. If no face is certain there, a
    still smaller size is searched for a close-up, and the map with the higher peak is returned.
    """
    # Without dividing by the local brightness, dark faces before a light background are missed.
    brightness = blur(
        frame.mean(dim=1, keepdim=True), _BRIGHTNESS_CELL_FRACTION * max(size_of(frame))
    )
    relative = frame / (brightness.clamp_min(0) + _BRIGHTNESS_OFFSET)
    image = normalize_exposure(relative, relative)
    side, close_up_side = _SEARCH_SIDES_PX
    confidences = []
    for confidence in detect_faces_multiscale(shrink(image, side), network, close_up_side):
        confidences.append(confidence)
        if confidence.max() == 1:
            break
    return max(confidences, key=lambda confidence: float(confidence.max()))


def normalize_exposure(frame: Tensor, reference_frame: Tensor) -> Tensor:
    """Maps a frame so that `reference_frame` would get the mean and contrast of a typical photo."""
    standardized = (frame - reference_frame.mean()) / reference_frame.std().clamp_min(_MIN_STD)
    return (_PHOTO_MEAN + _PHOTO_STD * standardized).clamp(0, 1)


def read_template() -> Tensor:
    """Reads the face template, a photo that comes with the package, as (1, 3, H, W) in [0, 1]."""
    with Image.open(Path(__file__).with_name("face.jpg"), formats=["JPEG"]) as file:
        return to_tensor(np.asarray(file.convert("RGB")))


@cache
def _template(network: VGG) -> tuple[Tensor, Tensor, Tensor]:
    """Returns the statistics of the face template in `FACE_LAYER`.

    Returns:
        The mean unit-length activation of the face, (1, C, 1, 1), the mean unit-length activation
        of the whole template, (1, C, 1, 1), and the median norm of the template's activations.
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
