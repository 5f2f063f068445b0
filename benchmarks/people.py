"""Fits or scores the linear probe that finds faces and skin; see docs/people.md.

    python -m benchmarks.people fit PHOTOS ANIMALS      writes vidstyle/subjects/people.safetensors
    python -m benchmarks.people score PHOTOS ANIMALS    prints the accuracy, for other photos

PHOTOS is a directory of JPEG files. Each has a PNG file of the same name and size, with the labels
0 (other), 1 (skin), 2 (face) and 255 (an unknown part of a person). ANIMALS is such a directory
of animals without people.
"""

import argparse
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

import cv2
import numpy as np
import torch
from PIL import Image
from safetensors.torch import save_file
from torch import Tensor
from torch.nn import functional
from tqdm import tqdm

from vidstyle.networks.dinov2 import PATCH_PX
from vidstyle.ops.resize import resize, size_of
from vidstyle.subjects.people import (
    CELLS_PER_PATCH,
    PROBE_FILE,
    extract_features,
    find_people,
    prepare_image,
)
from vidstyle.types import to_float

OTHER, SKIN, FACE, UNKNOWN = 0, 1, 2, 255
"""The values of the labels."""
POSITIVE_WEIGHT = 2.5
"""Weight of a pixel within a large face or limb, relative to a pixel of the background."""
UNKNOWN_WEIGHT = 0.5
"""Weight with which an unknown pixel counts as background. Most such pixels show clothes."""
RIDGE = 1e-3
"""Weight of the probe's squared coefficients in the loss, for standardised features."""
MIN_PART_PIXELS = 80
"""Area, in pixels, above which a connected face or limb is scored."""
MAX_DARK_LIGHTNESS = 40
"""Median CIE L* below which a face or a limb is scored as dark, whether by tone or by shadow."""
MAX_ANIMAL_SKIN_FRACTION = 0.005
"""Fraction of a photo of an animal above which a mask of skin is scored as a mistake."""

Example = tuple[np.ndarray, np.ndarray]
"""A photo, (H, W, 3) in [0, 1], and the labels of the photo, (H, W)."""


def read_example(path: Path) -> Example:
    with Image.open(path) as photo, Image.open(path.with_suffix(".png")) as labels:
        return to_float(np.asarray(photo.convert("RGB"))), np.asarray(labels)


def sample_views(labels: np.ndarray, random: np.random.Generator) -> Iterator[tuple[tuple, float]]:
    """Yields regions of a photo, and each region's number of patches: the whole, then close-ups.

    Without close-ups of other things, any smooth surface would count as skin.
    """
    yield np.s_[:, :], random.uniform(120, 400)
    for label in OTHER, SKIN, FACE:
        points = np.argwhere(labels == label)
        if len(points) < 400 or (labels.any() and random.random() < 0.5):
            continue
        scale = random.uniform(0.25, 0.6) if label == OTHER else random.uniform(1, 4)
        side = int(np.clip(scale * math.sqrt(len(points)), 64, min(labels.shape)))
        top, left = np.clip(random.choice(points) - side // 2, 0, np.array(labels.shape) - side)
        yield np.s_[top : top + side, left : left + side], random.uniform(64, 256)


def degrade(photo: np.ndarray, random: np.random.Generator) -> np.ndarray:
    """Returns a photo that is at random tinted, darkened, grey or blurred, as footage can be."""
    if random.random() < 0.4:
        tinted = photo * random.uniform(0.6, 1.2, 3)
        photo = np.float32(tinted.clip(0, 1) ** random.uniform(0.8, 2.2))
    if random.random() < 0.15:
        photo = photo.mean(axis=2, keepdims=True).repeat(3, axis=2)
    if random.random() < 0.2:
        length_px = round(random.uniform(0.005, 0.025) * max(photo.shape)) | 1
        photo = cv2.blur(photo, random.permutation([length_px, 1]).tolist())
    return photo


def weight_parts(mask: np.ndarray) -> np.ndarray:
    """Weights the pixels of a boolean mask, (H, W), so that thin limbs and small faces count."""
    density = cv2.blur(np.float32(mask), (4 * PATCH_PX + 1,) * 2)
    return POSITIVE_WEIGHT * mask / np.sqrt(density.clip(0.05))


def pool_cells(*masks: np.ndarray) -> Tensor:
    """Returns the mean of each mask, (H, W), in each cell, as (patches, outputs)."""
    planes = torch.from_numpy(np.float32(masks))
    cells = functional.avg_pool2d(planes, PATCH_PX // CELLS_PER_PATCH)
    return functional.pixel_unshuffle(cells, CELLS_PER_PATCH).flatten(1).T


def sample_patches(examples: Iterable[Example]) -> Iterator[tuple[Tensor, Tensor, Tensor]]:
    """Yields the features, the positive and the negative weights of each view's patches."""
    random = np.random.default_rng(0)
    for photo, all_labels in examples:
        for region, patch_count in sample_views(all_labels, random):
            patch_px = math.sqrt(all_labels[region].size / patch_count)
            image = prepare_image(degrade(photo[region], random), patch_px)
            labels = resize(all_labels[region], size_of(image), "nearest")
            positive = pool_cells(
                *map(weight_parts, [labels == FACE, np.isin(labels, (SKIN, FACE))])
            )
            other = (labels == OTHER) + UNKNOWN_WEIGHT * (labels == UNKNOWN)
            negative = pool_cells(other + (labels == SKIN), other)
            yield extract_features(image)[0].flatten(1).T, positive, negative


def fit_probe(people: Iterable[Example], animals: Iterable[Example]) -> dict[str, Tensor]:
    """Returns the contents of `PROBE_FILE`, with outputs for faces, skin, and a person's presence.

    Only the last output learns from the animals. Masks that did so would have holes in close-ups.
    """
    patches = [*sample_patches(people)]
    masks = regress(patches)
    with_animals = regress([*patches, *sample_patches(animals)])
    skin_outputs = np.s_[CELLS_PER_PATCH**2 :]
    return {name: torch.cat([masks[name], with_animals[name][skin_outputs]]) for name in masks}


def regress(patches: list[tuple[Tensor, Tensor, Tensor]]) -> dict[str, Tensor]:
    """Fits a 1 × 1 convolution to the views of `sample_patches`, by logistic regression."""
    features, positive, negative = map(torch.cat, zip(*patches, strict=True))
    std, mean = torch.std_mean(features, dim=0)
    features.sub_(mean).div_(std)
    weight = torch.zeros(positive.shape[1], len(mean), requires_grad=True)
    bias = (positive.sum(dim=0) / negative.sum(dim=0)).log().requires_grad_()
    optimizer = torch.optim.LBFGS([weight, bias], max_iter=80, line_search_fn="strong_wolfe")

    def evaluate() -> Tensor:
        optimizer.zero_grad()
        logits = functional.linear(features, weight, bias)
        misses = positive * functional.softplus(-logits)
        false_alarms = negative * functional.softplus(logits)
        loss = (misses + false_alarms).mean() + RIDGE * weight.square().sum()
        loss.backward()
        return loss

    optimizer.step(evaluate)
    kernels = weight.detach() / std
    return {"weight": kernels[..., None, None], "bias": bias.detach() - kernels @ mean}


def score_probe(examples: Iterable[Example]) -> dict[str, np.ndarray]:
    """Returns the hits and the total of each figure. A part is found if half of it is covered."""
    counts = defaultdict(lambda: np.zeros(2, int))
    for photo, labels in examples:
        faces, skin = (mask > 0.5 for mask in find_people(photo))
        if not labels.any():
            counts["skin in photos without people"] += skin.sum(), skin.size
            continue
        is_skin = np.isin(labels, (SKIN, FACE))
        counts["precision of skin"] += skin[is_skin].sum(), skin[labels != UNKNOWN].sum()
        counts["recall of skin"] += skin[is_skin].sum(), is_skin.sum()
        lightness = cv2.cvtColor(photo, cv2.COLOR_RGB2Lab)[..., 0]
        for name, label, mask in ("faces", FACE, faces), ("limbs and necks", SKIN, skin):
            count, numbers = cv2.connectedComponents(np.uint8(labels == label))
            for part in (numbers == number for number in range(1, count)):
                if part.sum() > MIN_PART_PIXELS:
                    tone = "dark" if np.median(lightness[part]) < MAX_DARK_LIGHTNESS else "other"
                    counts[f"{name} found, {tone}"] += mask[part].mean() > 0.5, 1
    return counts


def count_mistaken_animals(animals: Iterable[Example]) -> np.ndarray:
    """Returns the number of photos of animals in which skin is found, and the number of photos."""
    fractions = np.array([(find_people(photo).skin > 0.5).mean() for photo, _ in animals])
    return np.array([(fractions > MAX_ANIMAL_SKIN_FRACTION).sum(), len(fractions)])


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("action", choices=["fit", "score"])
    parser.add_argument("photos", type=Path)
    parser.add_argument("animals", type=Path)
    arguments = parser.parse_args()

    def read_examples(directory: Path) -> Iterator[Example]:
        paths = sorted(directory.glob("*.jpg"))
        if not paths:
            parser.error(f"{directory}: contains no .jpg files")
        return map(read_example, tqdm(paths, disable=None))

    people, animals = read_examples(arguments.photos), read_examples(arguments.animals)
    if arguments.action == "fit":
        save_file(fit_probe(people, animals), PROBE_FILE)
        return
    scores = {**score_probe(people), "animals with skin": count_mistaken_animals(animals)}
    for name, (hits, total) in sorted(scores.items()):
        print(f"{name}: {hits} of {total}, {hits / max(total, 1):.1%}")


if __name__ == "__main__":
    main()
