"""Finds the faces, the skin and the hair in a frame, with a linear probe on DINOv2.

The probe is a logistic regression on frozen features, as in section 7.4 of Oquab et al. 2023.
`benchmarks/people.py` fits the probe, and `docs/people.md` gives the data and the accuracy.
"""

import logging
import math
from functools import cache
from pathlib import Path

import torch
from safetensors.torch import load_file
from torch import Tensor
from torch.nn import functional

from vidstyle.config.settings import Settings
from vidstyle.device import has_native_bfloat16
from vidstyle.errors import WeightsError
from vidstyle.networks.dinov2 import CHANNELS, PATCH_PX, DINOv2
from vidstyle.networks.weights import (
    download_dinov2,
    is_offline,
    load_dinov2,
    normalize_imagenet,
    weights_file,
)
from vidstyle.ops.convert import move
from vidstyle.ops.filters import grow_mask, mean_channel, ramp
from vidstyle.ops.guided import guided_filter, joint_bilateral_filter
from vidstyle.ops.replay import replayable
from vidstyle.ops.resize import divide_size, fit_size, resample, size_of
from vidstyle.progress import PEOPLE_LOGGER
from vidstyle.subjects.skin_hue import match_skin_hue
from vidstyle.types import People, PeopleDetector, Size

logger = logging.getLogger(PEOPLE_LOGGER)

WITHOUT_DINOV2 = (
    "people are found by the hue of skin alone, so faces are smeared, "
    "and wood and sand take less of the style"
)
"""The consequence of a missing DINOv2, as the end of a warning."""
PROBE_FILE = Path(__file__).with_name("people.safetensors")
"""The probe's `weight` and `bias`, as a 1 × 1 convolution from features to the logits of cells.
Each cell has four logits: a face, skin, hair, and the skin of a person, not an animal."""
PROBE_BLOCKS = 3, 6, 9
"""The blocks of DINOv2, counted from 1, that the probe reads. Early blocks locate thin limbs, and
later blocks tell skin from wood. The blocks after the ninth would add more time than accuracy."""
CELLS_PER_PATCH = 2
"""Number of cells along each side of a patch. The probe classifies each cell."""
_MAX_PATCHES = 512
"""Approximate number of patches into which a large frame is divided. The time is proportional."""
_MIN_PATCH_PX = 9
"""Smallest side of a patch, in pixels of the frame. Enlarging a frame further reveals nothing."""
_COARSE_SCALE = 0.6
"""Resolution of a coarse search for people, relative to a full search."""
_MIN_VALUE_RANGE = 0.1
"""Smallest range of a frame's values, in RGB units, that is stretched to full contrast."""
_EDGE_CELL_PX = 2
"""Side, in pixels of DINOv2's input, of the cells on which masks are aligned with edges."""
_EDGE_OFFSETS_CELLS = range(-4, 5, 2)
"""Offsets of the neighbours with which a cell's probabilities are averaged, along each axis."""
_EDGE_COLOR_SIGMA = 0.025
"""Difference of two colours, in square roots of RGB units, at which an edge separates them."""
_EDGE_BRIGHTNESS_WEIGHT = 1 / 3
"""Weight of brightness against chroma in an edge. Low, since shading is not the outline of skin."""
_HUE_ODDS = 2.0
"""Factor on the odds of skin where a pixel has the hue of skin. A thin arm fills little of a cell,
and would be no likelier than the wall beside a body."""
_MASK_PROBABILITIES = 0.25, 0.45
"""Two probabilities of a pixel, at which a mask is 0 and 1."""
_HAIRLINE_MARGINS = -0.1, 0.1
"""Two amounts by which hair is likelier than skin, at which a pixel is all skin and all hair."""
_HAIR_RADIUS_FRACTION = 1 / 10
"""Distance over which hair spreads to pixels of the same colour, relative to the longer side."""
_MAX_FILLED_LEVEL = 0.25
"""Value of a pixel's strongest channel, in RGB units, below which hair spreads to the pixel. The
probe leaves holes in dark, curly hair. Lighter hair would spread to a wall of the same colour."""
_HAIR_SIDE_CELLS = 80
"""Number of cells along the longer side, on which the colours of hair are compared."""
_PERSON_PROBABILITIES = 0.5, 0.7
"""Two values of the highest probability near a pixel, at which a person is absent and present. This
hysteresis keeps a faint arm, and drops the equally faint ear of a dog."""
_PERSON_RADIUS_FRACTION = 1 / 6
"""Distance within which a certain detection confirms faint ones, relative to the longer side."""


@replayable
def find_people(
    frame: Tensor,
    detector: PeopleDetector = "dinov2",
    is_coarse: bool = False,
    bfloat16: bool = False,
) -> People[Tensor]:
    """Returns the masks of the people in a frame, each (1, 1, h, w).

    Args:
        frame: an unstylized image, (1, 3, h, w) in [0, 1].
        detector: the result of `choose_detector`. "hue" finds only skin, and "none" finds nobody.
        is_coarse: whether to search in a third of the time, which misses small faces.
        bfloat16: whether to compute in bfloat16 on a CPU that has it, in a third of the time.

    Raises:
        WeightsError: DINOv2 is damaged, or cannot be downloaded.
    """
    size = size_of(frame)
    if detector != "dinov2":
        nobody = People(*frame.new_zeros(3, 1, 1, *size))
        return nobody._replace(skin=match_skin_hue(frame)) if detector == "hue" else nobody
    patch_px = max(math.sqrt(math.prod(size) / _MAX_PATCHES), _MIN_PATCH_PX)
    image = prepare_image(frame, patch_px / _COARSE_SCALE if is_coarse else patch_px)
    probe = _load_probe(frame.device)
    logits = functional.conv2d(extract_features(image, bfloat16), probe["weight"], probe["bias"])
    cells = functional.pixel_shuffle(logits, CELLS_PER_PATCH).sigmoid().contiguous()
    small = resample(image, divide_size(size_of(image), _EDGE_CELL_PX))
    faces, skin, hair, human = _align_with_edges(cells, small).chunk(4, dim=1)

    radius = round(_PERSON_RADIUS_FRACTION * max(skin.shape))
    # A head from behind may show no skin. Squaring keeps only certain hair, and so drops fur.
    human = torch.maximum(human, hair**2)
    # In a close-up of one eye, only a part of the skin is recognisably human.
    near_human = torch.minimum(torch.maximum(skin, hair), grow_mask(human, radius))
    is_person = _to_mask(grow_mask(near_human, radius), _PERSON_PROBABILITIES, size)

    is_dark = small.amax(dim=1, keepdim=True) < _MAX_FILLED_LEVEL
    # At most doubled, since a black coat has the colour of the hair, but no trace of its texture.
    hair = torch.clip(is_dark * spread_hair(hair, small), hair, 2 * hair)
    weighted = skin * _HUE_ODDS ** match_skin_hue(small)
    # One mask is split into skin and hair, so that the hairline gets no gap.
    either = faces.maximum(weighted / (weighted + 1 - skin)).maximum(skin + hair)
    skin_and_hair = is_person * _to_mask(either, _MASK_PROBABILITIES, size)
    is_hair = _to_mask(hair - skin, _HAIRLINE_MARGINS, size)
    skin = skin_and_hair * (1 - is_hair)
    faces = torch.minimum(skin, _to_mask(faces, _MASK_PROBABILITIES, size))
    return People(faces, skin, skin_and_hair * is_hair)


def spread_hair(hair: Tensor, image: Tensor, weights: Tensor | None = None) -> Tensor:
    """Averages a mask of hair, (1, 1, h, w), over nearby pixels of the same colour.

    Args:
        image: the unstylized frame, (1, 3, H, W) in [0, 1]. The result has this size.
        weights: the trust in each pixel of `hair`, above 0. Equal by default.
    """
    cells = fit_size(size_of(hair), _HAIR_SIDE_CELLS)
    hair = resample(hair, cells, "area")
    weights = None if weights is None else resample(weights, cells, "area")
    radius = round(_HAIR_RADIUS_FRACTION * max(cells))
    colors = torch.sqrt(image.clip(0))
    return guided_filter(hair, colors, radius, _EDGE_COLOR_SIGMA**2, weights).clip(0, 1)


def choose_detector(settings: Settings) -> PeopleDetector:
    """Returns how a new job finds people, and downloads DINOv2 if the settings protect people.

    Raises:
        WeightsError: the download has failed. Only `HF_HUB_OFFLINE=1` lets a job do without.
    """
    try:
        return _prefer_dinov2() if settings.protects_people else "none"
    except WeightsError as error:
        weights_file(settings.model)  # without VGG, going offline would be no way out
        advice = f"with HF_HUB_OFFLINE=1, the job runs now, but {WITHOUT_DINOV2}"
        raise WeightsError(f"{error}; {advice}") from error


def load_detector(detector: PeopleDetector, device: torch.device, bfloat16: bool = False) -> None:
    """Loads the model of a detector, if any, which `find_people` would load on first use.

    Raises:
        WeightsError: the model is damaged, or a resumed job's model cannot be downloaded.
    """
    if detector != "dinov2":
        return
    try:
        download_dinov2()
    except WeightsError as error:  # a new job would have chosen another detector
        condition = "" if is_offline() else " with HF_HUB_OFFLINE=1"
        advice = f"this job began with DINOv2, and --fresh{condition} starts anew"
        raise WeightsError(f"{error}; {advice}") from error
    _load_network(bfloat16, device)


def prepare_image(frame: Tensor, patch_px: float) -> Tensor:
    """Resizes a frame to whole patches of DINOv2, and undoes fog and underexposure.

    Args:
        frame: (1, 3, h, w) in [0, 1]. The result has the same range.
        patch_px: the side, in pixels of `frame`, of the square that becomes one patch.
    """
    stretched = (frame - frame.min()) / (frame.max() - frame.min()).clamp_min(_MIN_VALUE_RANGE)
    height, width = (PATCH_PX * max(round(side / patch_px), 1) for side in size_of(frame))
    return resample(stretched, (height, width)).clip(0, 1)


def extract_features(image: Tensor, bfloat16: bool = False) -> Tensor:
    """Returns the probe's input, (1, C, rows, columns), for a result of `prepare_image`."""
    outputs = _load_network(bfloat16, image.device)(normalize_imagenet(image))
    patches = (outputs[block - 1].movedim(1, 3) for block in PROBE_BLOCKS)
    normalized = [functional.layer_norm(features, [CHANNELS]) for features in patches]
    return torch.cat(normalized, dim=3).movedim(3, 1)


def _align_with_edges(probabilities: Tensor, image: Tensor) -> Tensor:
    """Enlarges the probe's result, (1, C, n, m), so that outlines follow the edges of an image."""
    colors = torch.sqrt(image)  # dark skin has weak edges
    guide = colors - (1 - _EDGE_BRIGHTNESS_WEIGHT) * mean_channel(colors)
    enlarged = resample(probabilities, size_of(image), "bilinear")
    return joint_bilateral_filter(enlarged, guide, _EDGE_OFFSETS_CELLS, _EDGE_COLOR_SIGMA, passes=2)


def _to_mask(probabilities: Tensor, limits: tuple[float, float], size: Size) -> Tensor:
    """Returns a mask of `size` that rises from 0 to 1 between two probabilities."""
    return ramp(resample(probabilities, size, "bilinear"), *limits)


def _load_network(bfloat16: bool, device: torch.device) -> DINOv2:
    is_fast = bfloat16 and has_native_bfloat16(device)
    return load_dinov2(max(PROBE_BLOCKS), torch.bfloat16 if is_fast else torch.float32, device)


@cache
def _load_probe(device: torch.device) -> dict[str, Tensor]:
    return move(load_file(PROBE_FILE), device)


@cache  # warns once, and keeps the choice even if the connection changes during a job
def _prefer_dinov2() -> PeopleDetector:
    """Returns "dinov2", or "hue" with a warning if the user is offline without the model."""
    try:
        download_dinov2()
    except WeightsError as error:
        if not is_offline():
            raise
        logger.warning("%s; until vidstyle is started again, %s", error, WITHOUT_DINOV2)
        return "hue"
    return "dinov2"
