"""Finds the thing under a stroke of a brush.

The picture is divided into cells of 8 × 8 pixels. First, each cell is judged alone: does it look
like the stroke to the network that paints, and is it near the stroke? Then neighbours that look
alike are made to agree, by a random walker with priors (Grady 2005).

If Segment Anything was downloaded, `segment` does the work instead.
"""

from __future__ import annotations

import cv2
import numpy as np
import torch
from torch.nn import functional

from vidstyle.device import resolve_device
from vidstyle.nst.weights import load_vgg
from vidstyle.ops.convert import to_tensor
from vidstyle.tracking.matting import downscale_for_tracking, matte, resize_mask_like, snap_to_edges
from vidstyle.tracking.segment import segmented
from vidstyle.types import BoolMask, ImageUint8, Mask

_LAYER = "relu4_1"
"""It tells a cat from a sofa of the same colour."""
_CELL = 8
"""Side of a cell in pixels: the stride of that layer."""
_NEAR = 0.1
"""Distance over which cells agree, as a share of the picture's longer side."""
_CONTRAST = 4.5
"""How fast the affinity between two cells weakens when they look different."""
_RIDGE = 0.1
"""Regularisation of the classifier. With less, it accepts only what is under the stroke."""
_TRUST = 6.0
"""Log odds of a cell that looks just like the stroke."""
_REACH = 0.37
"""Distance from the first stroke at which the odds are even, as a share of its length."""
_CORRECTION = 0.1
"""The same for later strokes: a correction is smaller than a thing."""
_PRIOR = 3e-4
"""Weight of a cell's own judgement at even odds. Its neighbours have 1."""
_BRUSHED = 10.0
"""Weight of the stroke in a cell that it covers."""


def brush(picture: ImageUint8, mask: Mask, stroke: BoolMask) -> Mask:
    """Returns the mask of a thing, (H, W), after a stroke of a brush.

    The stroke adds the whole part that it touches, or takes it away if most of the stroke is in the
    mask. `stroke`, (H, W), is true where the brush was.
    """
    found = segmented(picture, mask, stroke)
    if found is not None:
        return matte(picture, found)
    small = downscale_for_tracking(picture)
    before = resize_mask_like(mask > 0.5, small)
    brushed = resize_mask_like(stroke, small)
    if mask[stroke].mean() > 0.5:
        return matte(picture, before & ~_part(small, brushed, before))
    after = before | _part(small, brushed, ~before)
    new_holes = _holes(after) & ~_holes(before)  # somebody may have made the others on purpose
    return matte(picture, after | new_holes)


def _part(small: ImageUint8, stroke: BoolMask, undecided: BoolMask) -> BoolMask:
    """Returns what belongs to a stroke, with a clean edge. It is looked for in `undecided`."""
    height, width = stroke.shape
    coarse = _membership(small, stroke, undecided)
    membership = cv2.resize(coarse, (width, height), interpolation=cv2.INTER_CUBIC)
    likely = np.maximum(membership, stroke).clip(0, 1)
    region = snap_to_edges(small, likely, stroke | (membership < 0.1))
    parts = cv2.connectedComponents(region.astype(np.uint8))[1]
    return np.asarray(np.isin(parts, parts[stroke]))


def _membership(small: ImageUint8, stroke: BoolMask, undecided: BoolMask) -> Mask:
    """Returns how likely each cell belongs to a stroke, (h, w) in [0, 1]."""
    size = small.shape[0] // _CELL, small.shape[1] // _CELL
    features = _features(small)
    places = torch.cartesian_prod(torch.arange(size[0]), torch.arange(size[1])) / max(size)
    distances = torch.cdist(places, places)
    covered = _by_cell(stroke, size)[:, 0]
    is_brushed = covered >= covered.max().clamp_max(0.25)  # one cell at least

    open_share = _by_cell(undecided, size)[:, 0]
    is_first_stroke = undecided.all()
    reach = _REACH if is_first_stroke else _CORRECTION
    odds = _odds(features, distances, is_brushed, open_share, reach)
    prior_inside = _PRIOR * open_share * odds + _BRUSHED * is_brushed
    prior_outside = _PRIOR * open_share / odds + 1e-5  # so that there is always one solution
    transitions = _transitions(features, _by_cell(small, size), distances)

    # Each cell is a weighted mean of its neighbours, of 1 for inside, and of 0 for outside.
    system = torch.diag(1 + prior_inside + prior_outside) - transitions
    return np.asarray(torch.linalg.solve(system, prior_inside).view(size))


def _transitions(
    features: torch.Tensor, colors: torch.Tensor, distances: torch.Tensor
) -> torch.Tensor:
    """Returns how likely the walker steps from each cell to each other one, (n, n)."""
    lightness = colors.mean(dim=1, keepdim=True)
    chroma = colors - lightness
    contrasts = _differences(features) + _differences(lightness) + _differences(chroma)
    costs = _CONTRAST * contrasts + (distances / _NEAR) ** 2
    affinities = torch.exp(-costs.clamp_max(25))  # even a cell like no other has neighbours
    affinities.fill_diagonal_(0)
    return affinities / affinities.sum(dim=1, keepdim=True)


def _odds(
    features: torch.Tensor,
    distances: torch.Tensor,
    is_brushed: torch.Tensor,
    open_share: torch.Tensor,
    reach: float,
) -> torch.Tensor:
    """Returns the odds that each cell belongs to the stroke, (n,), without asking its neighbours.

    `distances` is (n, n). `open_share`, (n,), is how much of each cell is undecided. For `reach`,
    see `_REACH`.
    """
    from_stroke = distances[is_brushed].amin(dim=0)
    length = distances[is_brushed][:, is_brushed].max() + 0.03  # a dab has a length, too
    nearness = reach * length / (from_stroke + 0.01)
    background = open_share * from_stroke**2 + 1e-6  # the farther away, the surer
    likeness = _classified(features, is_brushed.float(), background)
    return nearness**1.5 * torch.exp(_TRUST * likeness)


def _classified(
    features: torch.Tensor, inside: torch.Tensor, outside: torch.Tensor
) -> torch.Tensor:
    """Returns about 1 for cells that look like those `inside`, and -1 like those `outside`: (n,).

    Both are weights, (n,), of the examples for a ridge regression.
    """
    inputs = functional.pad(_standardized(features), (0, 1), value=1.0)  # for the offset
    inside = inside / inside.sum()
    outside = outside / outside.sum()
    moments = (inputs.T * (inside + outside)) @ inputs
    ridge = _RIDGE * torch.eye(len(moments))
    weights: torch.Tensor = torch.linalg.solve(moments + ridge, inputs.T @ (inside - outside))
    return inputs @ weights


def _features(small: ImageUint8) -> torch.Tensor:
    """Returns what the network sees in each cell, (n, C), at length 1."""
    device = resolve_device("auto")
    network = load_vgg(device=device)  # the default model, shared with the stylizer
    with torch.no_grad():
        features = network(to_tensor(small, device), [_LAYER])[_LAYER].cpu()
    return functional.normalize(features)[0].flatten(1).T


def _by_cell(values: ImageUint8 | BoolMask, size: tuple[int, int]) -> torch.Tensor:
    """Returns the mean of (H, W) or (H, W, C) in each cell, (n, C)."""
    means = cv2.resize(values.astype(np.float32), size[::-1], interpolation=cv2.INTER_AREA)
    return torch.from_numpy(means).view(size[0] * size[1], -1)


def _standardized(values: torch.Tensor) -> torch.Tensor:
    """Shifts and scales (n, C) to a mean of 0 and a total variance of 1."""
    variance = values.var(dim=0).sum() + 1e-6  # a grey picture has no colours
    return (values - values.mean(dim=0)) / variance.sqrt()


def _differences(values: torch.Tensor) -> torch.Tensor:
    """Returns how much each pair of cells of (n, C) differs, (n, n). Their mean is 2."""
    standard = _standardized(values)
    return torch.cdist(standard, standard).square()


def _holes(region: BoolMask) -> BoolMask:
    """Returns what a region encloses: eyes and a nose look unlike the fur around them."""
    pixels = region.astype(np.uint8)
    contours, _ = cv2.findContours(pixels, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_NONE)
    filled = cv2.drawContours(pixels, contours, -1, 1, cv2.FILLED)
    return np.asarray((filled > 0) & ~region)
