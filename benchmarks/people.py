"""Fits or scores the linear probe that finds faces, skin and hair; see docs/people.md.

    python -m benchmarks.people fit PHOTOS ANIMALS      writes vidstyle/subjects/people.safetensors
    python -m benchmarks.people score PHOTOS ANIMALS    prints the accuracy, for other photos

PHOTOS is a directory of JPEG files. Each has a PNG file of the same name and size, with the labels
0 (other), 1 (skin), 2 (face), 3 (hair) and 255 (an unknown part of a person, which may be hair).
ANIMALS is such a directory of animals without people.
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
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.resize import resize, size_of
from vidstyle.subjects.people import (
    CELLS_PER_PATCH,
    PROBE_FILE,
    extract_features,
    find_people,
    prepare_image,
)
from vidstyle.types import People, to_float

OTHER, SKIN, FACE, HAIR, UNKNOWN = 0, 1, 2, 3, 255
"""The values of the labels."""
POSITIVE_WEIGHT = 2.2
"""Weight of a pixel within a large face or limb, relative to a pixel of the background."""
UNKNOWN_WEIGHT = 0.5
"""Weight with which an unknown pixel counts as background. Most such pixels show clothes."""
HAIR_WEIGHT = 4.5
"""Weight of a pixel of hair, relative to a pixel of the background."""
HAIR_CLOSE_UPS = 3
"""Number of close-ups of the hair in a photo. With fewer, a large head gets a hole in its hair."""
NOBODY_WEIGHTS = 0.7, 10.0
"""Weights of the background and of an animal's photo, for the output that tells whether a person is
near. A higher first weight loses dark limbs, and a lower second one gives a cat patches of skin."""
RIDGE = 8e-3
"""Weight of an output's squared coefficients in its loss, for standardised features."""
MIN_PART_PIXELS = 80
"""Area, in pixels, above which a connected face or limb is scored."""
MAX_DARK_LIGHTNESS = 40
"""Median CIE L* below which a face, a limb or hair is scored as dark, by tone or by shadow."""
MAX_ANIMAL_MASK_FRACTION = 0.005
"""Fraction of a photo of an animal above which skin and hair are scored as a mistake."""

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
    close_ups = [(OTHER, (0.25, 0.6)), (SKIN, (1, 4)), (FACE, (1, 4))]
    for label, scales in close_ups + HAIR_CLOSE_UPS * [(HAIR, (1, 2.5))]:
        points = np.argwhere(labels == label)
        is_skipped = label != HAIR and labels.any() and random.random() < 0.5
        if len(points) < 400 or is_skipped:
            continue
        side = random.uniform(*scales) * math.sqrt(len(points))
        side = int(np.clip(side, 48, min(labels.shape)))
        top, left = np.clip(random.choice(points) - side // 2, 0, np.array(labels.shape) - side)
        yield np.s_[top : top + side, left : left + side], random.uniform(64, 320)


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


def weight_outputs(labels: np.ndarray, shows_animals: bool) -> list[tuple[np.ndarray, np.ndarray]]:
    """Returns each pixel's weight as a positive and as a negative example, for each output.

    The outputs are those of `PROBE_FILE`: faces, skin, hair, and skin on a person.
    """
    is_face, is_hair, is_unknown = labels == FACE, labels == HAIR, labels == UNKNOWN
    is_skin = is_face | (labels == SKIN)
    background = (labels == OTHER) + UNKNOWN_WEIGHT * is_unknown
    # Masks of faces and skin that learnt from the animals would have holes in close-ups.
    not_skin = (background + is_hair) * (not shows_animals)
    # In a photo with unknown parts, the labels of skin and faces are rough, and include hair.
    not_hair = ~is_hair * (not is_unknown.any())
    # An output that had to tell hair from fur too would be unsure of dark limbs.
    not_human = background * NOBODY_WEIGHTS[shows_animals]
    return [
        (weight_parts(is_face), not_skin + (labels == SKIN)),
        (weight_parts(is_skin), not_skin),
        (HAIR_WEIGHT * is_hair, not_hair),
        (weight_parts(is_skin), not_human),
    ]


def sample_patches(
    examples: Iterable[Example], shows_animals: bool
) -> Iterator[tuple[Tensor, Tensor, Tensor]]:
    """Yields the features, the positive and the negative weights of each view's patches."""
    random = np.random.default_rng(0)
    for photo, all_labels in examples:
        for region, patch_count in sample_views(all_labels, random):
            patch_px = math.sqrt(all_labels[region].size / patch_count)
            image = prepare_image(to_tensor(degrade(photo[region], random)), patch_px)
            labels = resize(all_labels[region], size_of(image), "nearest")
            positive, negative = zip(*weight_outputs(labels, shows_animals), strict=True)
            features = extract_features(image)[0].flatten(1).T
            yield features, pool_cells(*positive), pool_cells(*negative)


def fit_probe(people: Iterable[Example], animals: Iterable[Example]) -> dict[str, Tensor]:
    """Returns the contents of `PROBE_FILE`: a 1 × 1 convolution, fitted by logistic regression."""
    patches = [*sample_patches(people, False), *sample_patches(animals, True)]
    features, positive, negative = map(torch.cat, zip(*patches, strict=True))
    std, mean = torch.std_mean(features, dim=0)
    features.sub_(mean).div_(std)
    weight = torch.zeros(positive.shape[1], len(mean), requires_grad=True)
    odds = (positive.sum(dim=0) + 1) / (negative.sum(dim=0) + 1)  # a label may not occur
    bias = odds.log().requires_grad_()
    optimizer = torch.optim.LBFGS([weight, bias], max_iter=80, line_search_fn="strong_wolfe")

    def evaluate() -> Tensor:
        optimizer.zero_grad()
        logits = functional.linear(features, weight, bias)
        misses = positive * functional.softplus(-logits)
        false_alarms = negative * functional.softplus(logits)
        loss = (misses + false_alarms).mean() + RIDGE * weight.square().sum(dim=1).mean()
        loss.backward()
        return loss

    optimizer.step(evaluate)
    kernels = weight.detach() / std
    return {"weight": kernels[..., None, None], "bias": bias.detach() - kernels @ mean}


def find_masks(photo: np.ndarray) -> People[np.ndarray]:
    """Returns the masks, each (H, W), of the people in a photo."""
    return find_people(to_tensor(photo)).transform(view_array)


def score_probe(examples: Iterable[Example]) -> dict[str, np.ndarray]:
    """Returns the hits and the total of each figure. A part is found if half of it is covered."""
    counts = defaultdict(lambda: np.zeros(2, int))
    for photo, labels in examples:
        faces, skin, hair = (mask > 0.5 for mask in find_masks(photo))
        if not labels.any():
            counts["skin or hair in photos without people"] += (skin | hair).sum(), skin.size
            continue
        is_skin = np.isin(labels, (SKIN, FACE))
        counts["precision of skin"] += skin[is_skin].sum(), skin[labels != UNKNOWN].sum()
        counts["recall of skin"] += skin[is_skin].sum(), is_skin.sum()
        lightness = cv2.cvtColor(photo, cv2.COLOR_RGB2Lab)[..., 0]
        is_hair = labels == HAIR
        counts["precision of hair"] += hair[is_hair].sum(), hair[labels != UNKNOWN].sum()
        is_dark = lightness < MAX_DARK_LIGHTNESS
        for tone, truth in ("dark", is_hair & is_dark), ("light", is_hair & ~is_dark):
            counts[f"{tone} hair found as hair"] += hair[truth].sum(), truth.sum()
            counts[f"{tone} hair found as hair or skin"] += (hair | skin)[truth].sum(), truth.sum()
        for name, label, mask in ("faces", FACE, faces), ("limbs and necks", SKIN, skin):
            count, numbers = cv2.connectedComponents(np.uint8(labels == label))
            for part in (numbers == number for number in range(1, count)):
                if part.sum() > MIN_PART_PIXELS:
                    tone = "dark" if np.median(lightness[part]) < MAX_DARK_LIGHTNESS else "other"
                    counts[f"{name} found, {tone}"] += mask[part].mean() > 0.5, 1
    return counts


def count_mistaken_animals(animals: Iterable[Example]) -> np.ndarray:
    """Returns the number of photos of animals with skin or hair, and the number of photos."""
    masks = (find_masks(photo).skin_and_hair > 0.5 for photo, _ in animals)
    fractions = np.array([mask.mean() for mask in masks])
    return np.array([(fractions > MAX_ANIMAL_MASK_FRACTION).sum(), len(fractions)])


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
    scores = {**score_probe(people), "animals with skin or hair": count_mistaken_animals(animals)}
    for name, (hits, total) in sorted(scores.items()):
        print(f"{name}: {hits} of {total}, {hits / max(total, 1):.1%}")


if __name__ == "__main__":
    main()
