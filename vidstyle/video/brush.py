"""Finds the thing under a stroke of a brush.

The stroke is warm, and its warmth spreads through the picture: best between places that are near
each other, and look alike to the network that paints. What gets warm belongs to the thing.
"""

from __future__ import annotations

import cv2
import numpy as np
import torch
from torch.nn import functional

from vidstyle.imaging import size_of, to_tensor
from vidstyle.nst.painter import resolve_device
from vidstyle.nst.vgg import load_vgg19
from vidstyle.types import Rgb
from vidstyle.video.outlines import Mask, Region, fitted, matte, outlined, shrunk
from vidstyle.video.segment import segmented

_LAYER = "relu4_1"
"""It tells a cat from a sofa of the same colour."""
_ALIKE = 0.25
"""Difference in look, relative to that of most places, over which warmth spreads."""
_NEAR = 0.1
"""Distance over which it spreads, relative to the longer side of the picture."""
_LOSS = 0.04
"""Share of its warmth that a place loses, if it is a whole picture away from the stroke."""
_WARM = 0.5
"""Warmth at the edge of the thing. The stroke has 1."""


def brush(picture: Rgb, mask: Mask, stroke: Region) -> Mask:
    """Returns the mask of a thing, (H, W), after a stroke of a brush.

    The stroke adds the whole part that it touches, or takes it away if most of the stroke is in the
    mask. `stroke`, (H, W), is true where the brush was.
    """
    found = segmented(picture, mask, stroke)
    if found is not None:
        return matte(picture, found)
    small = shrunk(picture)
    before = fitted(mask > 0.5, small)
    brushed = fitted(stroke, small)
    loss = _LOSS
    if before.any():
        loss = 20 * _LOSS  # a correction is smaller than a thing
    part = _part(small, brushed, loss)
    if mask[stroke].mean() > 0.5:
        return matte(picture, before & ~part)
    return matte(picture, before | part)


def _part(small: Rgb, stroke: Region, loss: float) -> Region:
    """Returns what belongs to a stroke, with a clean edge."""
    height, width = stroke.shape
    warmth = cv2.resize(
        _warmth(small, stroke, loss), (width, height), interpolation=cv2.INTER_CUBIC
    )
    likely = (0.5 + 2 * (warmth - _WARM)).clip(0, 1)
    likely[stroke] = 1
    region = outlined(small, likely, stroke | (warmth < 0.1))
    parts = cv2.connectedComponents(region.astype(np.uint8))[1]
    return np.asarray(np.isin(parts, parts[stroke]))


def _warmth(small: Rgb, stroke: Region, loss: float) -> Mask:
    """Returns how warm each place of a picture gets, (h, w). A place has 8 × 8 pixels."""
    image = to_tensor(small)
    device = resolve_device("auto")
    network = load_vgg19(None, device)  # the painter's own, which needs gradients
    with torch.no_grad():
        features = network(image.to(device), [_LAYER])[_LAYER].cpu()
    size = size_of(features)
    colors = functional.adaptive_avg_pool2d(image, size)
    looks = _differences(functional.normalize(features)) + _differences(colors)
    places = torch.cartesian_prod(torch.arange(size[0]), torch.arange(size[1])) / max(size)
    distances = torch.cdist(places, places)
    spread = torch.exp(-looks / (_ALIKE**2 * looks.median()) - (distances / _NEAR) ** 2)
    spread.fill_diagonal_(0)

    shares = cv2.resize(stroke.astype(np.float32), size[::-1], interpolation=cv2.INTER_AREA)
    source = torch.from_numpy(shares >= min(0.25, shares.max())).flatten()
    rest = ~source
    away = distances[source].amin(dim=0)

    # Every other place gets as much warmth from all places as it gives to them, and loses.
    given = spread.sum(dim=1) * (1 + loss * away**2) + 1e-20  # a place like no other stays cold
    balance = torch.diag(given) - spread
    from_source = spread[rest][:, source].sum(dim=1)
    warmth = source.float()
    warmth[rest] = torch.linalg.solve(balance[rest][:, rest], from_source)
    return np.asarray(warmth.view(size))


def _differences(values: torch.Tensor) -> torch.Tensor:
    """Returns how much each pair of places of (1, C, h, w) differs, (n, n). Their mean is 2."""
    places = values[0].flatten(1).T
    return torch.cdist(places, places).square() / places.var(dim=0).sum()
