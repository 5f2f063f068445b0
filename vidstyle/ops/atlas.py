"""Packs the changed blocks of a frame into one small image, so that they are processed together."""

from __future__ import annotations

import math
from functools import cached_property

import cv2
import numpy as np
import torch

from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import remap_tensor
from vidstyle.types import FloatArray, Size

_CORE_PX = 48
_MARGIN_PX = 6
"""Context around the core of a block: about the receptive field of VGG's second block."""
_BLOCK_PX = _CORE_PX + 2 * _MARGIN_PX
_SEAM_PX = 4
"""Part of the margin in which the neighbouring block shows as an edge."""


class Atlas:
    """A square of the blocks that cover a mask, or the whole frame if that is smaller.

    A video thus has few shapes: at most one for every 60 pixels of a square frame's side.

    Args:
        mask: (1, 1, h, w) of any size, not all zero. All tensors are on the CPU.
        size: that of the frame.

    Attributes:
        weights: (H, W) of the atlas: 0 on the seams between blocks, and 1 elsewhere.
    """

    def __init__(self, mask: torch.Tensor, size: Size) -> None:
        self._size = size
        covered = resize(mask[0, 0].numpy(), size, "bilinear") > 0
        for axis, side in enumerate(size):
            covered = np.logical_or.reduceat(covered, range(0, side, _CORE_PX), axis)
        self._corners = _CORE_PX * np.argwhere(covered)
        self._count = math.ceil(math.sqrt(len(self._corners)))
        self._is_whole = not 0 < (self._count * _BLOCK_PX) ** 2 < math.prod(size)
        inside = torch.zeros(_BLOCK_PX)
        inside[_SEAM_PX:-_SEAM_PX] = 1
        inside = inside.repeat(self._count)
        self.weights = torch.ones(size) if self._is_whole else inside.outer(inside)

    def pack(self, image: torch.Tensor) -> torch.Tensor:
        """Samples the blocks from a version of the frame at any resolution, (N, C, h, w)."""
        if self._is_whole:
            return resize(image, self._size, "bilinear")
        scale_y, scale_x = np.divide(size_of(image), self._size)
        matrix = np.array([[0, scale_x, -0.5], [scale_y, 0, -0.5]])
        return remap_tensor(image, cv2.transform(self._centers, matrix))

    def unpack(self, atlas: torch.Tensor, frame: torch.Tensor) -> torch.Tensor:
        """Returns a copy of the frame, (1, C, H, W), with the cores of the blocks."""
        if self._is_whole:
            return atlas
        result = frame.numpy().copy()
        for index, (top, left) in enumerate(self._corners):
            y, x = (_BLOCK_PX * one + _MARGIN_PX for one in divmod(index, self._count))
            core = result[..., top : top + _CORE_PX, left : left + _CORE_PX]
            core[:] = atlas.numpy()[..., y : y + core.shape[2], x : x + core.shape[3]]
        return torch.from_numpy(result)

    @cached_property
    def _centers(self) -> FloatArray:
        """Where each pixel lies in the frame, (H, W, 2) as (y, x). Spare blocks repeat others."""
        corners = np.resize(self._corners, (self._count, 1, self._count, 1, 2))
        offsets = np.dstack([*np.indices((_BLOCK_PX, _BLOCK_PX))])[:, None] + 0.5 - _MARGIN_PX
        return (corners + offsets).astype(np.float32).reshape(*self.weights.shape, 2)
