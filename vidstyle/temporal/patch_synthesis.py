"""Fills disocclusions with the residual of similar patches in the keyframes.

This is guided patch-based synthesis (Hertzmann et al. 2001, "Image Analogies"; Jamriška et al.
2019, "Stylizing Video by Example"). Patches are matched at the working resolution (h, w), and
copied at the output size (H, W).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import cv2
import numpy as np
import numpy.typing as npt
import torch
from torch.nn import functional

from vidstyle.nst.patches import extract_patches, principal_axes
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.filters import add_saturated, blend_images, gaussian_blur
from vidstyle.ops.resize import resize, size_of
from vidstyle.temporal.analysis import SKIN_CONTRAST
from vidstyle.types import FloatArray, Flow, Mask, Region, Size

Positions = npt.NDArray[np.intp]
"""(N, 2) as (row, column)."""

_PATCH_SIZE_PX = 12
_PATCH_STRIDE_PX = 5
_SEARCH_RADIUS_PX = 32
"""Minimum distance searched around the position that the flow predicts."""
_CONTENT_GUIDE_WEIGHT = 2.5
"""Weight of the content in the patch distance, relative to the stylized image."""
_MAX_PATCH_USES = 2
_SHADING_WEIGHT = 0.5
"""Fraction of a patch's low frequencies that is left out, so that the frame's own shading shows."""
_SKIN_DAMPING = 0.6
"""Fraction of the residual that is left out on skin, where pieces of strokes look like a crust."""
_ZERO_RESIDUAL = np.array([0, 0, 0, 128], np.float32)
"""The residual of a patch without strokes or detail."""


class PatchIndex:
    """The patches of a keyframe, for nearest-neighbour search.

    Args:
        image: the stylized keyframe, (H, W, 4) in [0, 255].
        descriptor: its content descriptor, (h, w, C).
    """

    def __init__(self, image: npt.NDArray[Any], descriptor: FloatArray) -> None:
        guide = _build_guide(descriptor, image, descriptor)
        colors = descriptor[..., :3]
        small = resize(image, size_of(colors), "area")[..., :3] / np.float32(255)
        base = colors + _SHADING_WEIGHT * gaussian_blur(small - colors, _PATCH_SIZE_PX / 4)
        self.residual = image - _upsample_content(base, size_of(image))
        samples = _sparse_patches(guide)[::6, ::6].flatten(2).flatten(0, 1)
        self._mean = samples.mean(dim=0)
        self._axes = principal_axes(samples)
        kernels = self._axes.T.reshape(-1, guide.shape[1], _PATCH_SIZE_PX // 2, _PATCH_SIZE_PX // 2)
        padded = functional.pad(guide, (_PATCH_SIZE_PX // 2,) * 4, "replicate")
        codes = functional.conv2d(padded, kernels, -self._mean @ self._axes, dilation=2)
        self._codes = codes[0, :, :-1, :-1].permute(1, 2, 0).contiguous()
        self._half_norms = self._codes.square().sum(dim=2) / 2

    def search(self, patches: torch.Tensor, expected: Positions) -> tuple[Positions, FloatArray]:
        """Returns the position and squared distance of the best match near each expected one."""
        centered = patches - self._mean
        codes = centered @ self._axes
        distances = centered.square().sum(dim=1).numpy()
        positions = np.zeros_like(expected)
        cells = expected // _SEARCH_RADIUS_PX
        for cell in np.unique(cells, axis=0):  # the queries of a cell share their candidates
            members = np.flatnonzero((cells == cell).all(axis=1))
            top, left = np.maximum((cell - 1) * _SEARCH_RADIUS_PX, 0)
            bottom, right = (cell + 2) * _SEARCH_RADIUS_PX
            half_norms = self._half_norms[top:bottom, left:right]
            candidates = self._codes[top:bottom, left:right].flatten(0, 1)
            scores = torch.addmm(-half_norms.flatten(), codes[members], candidates.T).numpy()
            best = scores.argmax(axis=1)
            rows, columns = np.divmod(best, half_norms.shape[1])
            positions[members] = np.stack([top + rows, left + columns], axis=1)
            distances[members] -= 2 * scores[np.arange(len(best)), best]
        return positions, distances


def synthesize_patches(
    image: npt.NDArray[Any],
    depicted: FloatArray,
    descriptor: FloatArray,
    mask: Mask,
    sources: Sequence[tuple[PatchIndex, Flow]],
) -> npt.NDArray[Any]:
    """Returns a copy of a stylized image whose masked region is rebuilt from patches.

    Args:
        image: (H, W, 4) in [0, 255], valid outside the mask.
        depicted: the content descriptor that `image` depicts, (h, w, C).
        descriptor: that of the current frame.
        mask: (h, w).
        sources: each keyframe's patches, and the flow into it.
    """
    covered = cv2.dilate(mask, np.ones((_PATCH_STRIDE_PX + 2,) * 2))
    centers = _PATCH_STRIDE_PX * np.argwhere(covered[::_PATCH_STRIDE_PX, ::_PATCH_STRIDE_PX])
    rows, columns = centers.T
    last_pixel = np.array(mask.shape) - 1
    expected = [
        (centers + flow[rows, columns, ::-1]).clip(0, last_pixel).astype(np.intp)
        for _, flow in sources
    ]
    indexes = [index for index, _ in sources]
    # The warped strokes guide the search too. Without them, flat patches would win.
    guide = _build_guide(descriptor, image, depicted)
    queries = _sparse_patches(guide)[rows, columns].flatten(1)
    matches = [index.search(queries, at) for index, at in zip(indexes, expected, strict=True)]
    choices = np.argmin([distances for _, distances in matches], axis=0)
    positions = np.array([positions for positions, _ in matches])[choices, range(len(centers))]
    # Copies of one patch would form a regular grid, so they become one larger patch.
    _, groups, counts = np.unique(positions, axis=0, return_inverse=True, return_counts=True)
    is_repeated = counts[groups.ravel()] > _MAX_PATCH_USES
    positions[is_repeated] += centers[is_repeated] % (3 * _PATCH_STRIDE_PX) - _PATCH_STRIDE_PX

    size = size_of(image)
    scale = np.divide(size, mask.shape)
    region, voted = _vote([one.residual for one in indexes], choices, centers, positions, scale)
    content = _upsample_content(descriptor, size)[region]
    skin = resize(descriptor[..., 3], size, "bilinear")[region]
    damping = _SKIN_DAMPING / SKIN_CONTRAST * skin
    voted -= damping[..., None] * (voted - _ZERO_RESIDUAL)
    filled = add_saturated(content, voted, image.dtype)
    alpha = resize(mask, size, "bilinear")[region]
    result = image.copy()
    result[region] = blend_images(image[region], filled, alpha)
    return result


def _upsample_content(descriptor: FloatArray, size: Size) -> FloatArray:
    """Returns the colours in [0, 255], (H, W, 4). The detail is 0, so patches carry their own."""
    return resize(np.dstack([255 * descriptor[..., :3], np.zeros_like(descriptor[..., 0])]), size)


def _build_guide(
    descriptor: FloatArray, image: npt.NDArray[Any], depicted: FloatArray
) -> torch.Tensor:
    """Stacks a descriptor and its stylization by the residual of an image."""
    small = resize(image, size_of(descriptor), "area") / np.float32(255)
    stylized = small[..., :3] + (descriptor - depicted)[..., :3]
    guide = np.dstack([_CONTENT_GUIDE_WEIGHT * descriptor, stylized])
    return to_tensor(cv2.blur(guide, (2, 2), anchor=(0, 0)))


def _sparse_patches(guide: torch.Tensor) -> torch.Tensor:
    """Returns every second pixel of each patch, which is enough to match the blurred guide."""
    return extract_patches(guide, _PATCH_SIZE_PX)[..., ::2, ::2]


def _vote(
    images: Sequence[FloatArray],
    choices: npt.NDArray[np.intp],
    centers: Positions,
    positions: Positions,
    scale: npt.NDArray[np.float64],
) -> tuple[Region, FloatArray]:
    """Overlap-adds the patch at each position of the chosen image, placed at its centre.

    Returns:
        The bounding box of the patches, and its pixels. Coordinates are multiplied by `scale`.
    """
    size = np.array(size_of(images[0]))
    radius = np.minimum(np.ceil(np.multiply(scale, _PATCH_SIZE_PX / 2)).astype(int), size // 2)
    height, width = 2 * radius
    ramps = [np.hanning(side + 2)[1:-1].astype(np.float32) ** 3 for side in (height, width)]
    window = np.outer(*ramps)
    color_window = np.dstack([window] * 4)

    targets = np.rint(centers * scale).astype(int) - radius
    offsets = np.rint((positions - centers) * scale).astype(int)
    origins = (targets + offsets).clip(0, size - 2 * radius)
    corner = targets.min(axis=0)
    extent = targets.max(axis=0) + 2 * radius - corner
    total = np.zeros((*extent, 4), np.float32)
    weight = np.full(extent, 1e-12, np.float32)
    placements = zip(choices, (targets - corner).tolist(), origins.tolist(), strict=True)
    for choice, (y, x), (v, u) in placements:
        patch = images[choice][v : v + height, u : u + width]
        total[y : y + height, x : x + width] += color_window * patch
        weight[y : y + height, x : x + width] += window

    start = np.maximum(corner, 0)
    stop = np.minimum(corner + extent, size)
    inside = tuple(map(slice, start - corner, stop - corner))
    region = slice(start[0], stop[0]), slice(start[1], stop[1])
    return region, np.asarray(total[inside] / weight[inside][..., None], np.float32)
