"""Packs the changed regions of a frame into one small image, which is processed in one pass."""

from __future__ import annotations

import math
from functools import cached_property

import cv2
import numpy as np
import torch

from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import remap_tensor
from vidstyle.types import BoolMask, FloatArray, Size

_BAND_PX = 48
"""Height, in pixels, of the horizontal bands into which a frame is cut."""
_MARGIN_PX = 6
"""Context on each side of a piece, in pixels: about the receptive field of VGG's second block."""
_ROW_PX = _BAND_PX + 2 * _MARGIN_PX
"""Height, in pixels, of a row of the atlas: a band with a margin above and below."""
_SEAM_PX = 4
"""Width, in pixels, of the outer part of a margin, where the network sees the neighbouring piece as
an edge. `Atlas.weights` is 0 there."""


class Atlas:
    """The layout of a small square image that holds the masked pieces of a frame.

    The frame is cut into horizontal bands. The masked columns of all bands are joined, and wrapped
    into rows like text. The side of the atlas is a multiple of 60 pixels, so a video needs only a
    few tensor shapes. If the square would be at least as large as the frame, the atlas is the whole
    frame. All tensors are on the CPU.

    Args:
        mask: positive at the pixels to pack, (1, 1, h, w) of any size, and not all zero.
        size: (height, width) of the frame, in pixels.
    """

    def __init__(self, mask: torch.Tensor, size: Size) -> None:
        self._size = size
        masked = resize(mask[0, 0].numpy(), size, "bilinear") > 0
        bands = np.split(masked, range(_BAND_PX, size[0], _BAND_PX))
        covered = np.stack([np.pad(band.any(axis=0), _MARGIN_PX) for band in bands])
        band_indices, columns = _widen(covered, _MARGIN_PX).nonzero()
        rows = 1
        while rows * (rows * _ROW_PX - 2 * _MARGIN_PX) + 2 * _MARGIN_PX < len(columns):
            rows += 1
        side = rows * _ROW_PX
        self._is_whole = not (covered.any() and side**2 < math.prod(size))
        if self._is_whole:
            return
        # Consecutive rows overlap by their margins. Spare room repeats the first columns.
        order = np.add.outer((side - 2 * _MARGIN_PX) * np.arange(rows), np.arange(side))
        band_indices, columns = (
            indices.take(order, mode="wrap") for indices in (band_indices, columns)
        )
        self._tops = _BAND_PX * band_indices
        self._lefts = columns - _MARGIN_PX
        self._is_masked = covered[band_indices, columns]
        self._is_masked[:, :_MARGIN_PX] = self._is_masked[:, -_MARGIN_PX:] = False

    @property
    def weights(self) -> torch.Tensor:
        """Loss weight of each atlas pixel, (H, W): 0 on the seams between pieces, else 1."""
        if self._is_whole:
            return torch.ones(self._size)
        horizontal = torch.from_numpy(_widen(self._is_masked, _MARGIN_PX - _SEAM_PX))
        vertical = torch.zeros(_ROW_PX, 1)
        vertical[_SEAM_PX:-_SEAM_PX] = 1
        return (horizontal[:, None] * vertical).flatten(0, 1)

    def pack(self, image: torch.Tensor) -> torch.Tensor:
        """Returns the atlas image, (N, C, H, W), of a frame at any resolution, (N, C, h, w)."""
        if self._is_whole:
            return resize(image, self._size, "bilinear")
        scale_y, scale_x = np.divide(size_of(image), self._size)
        matrix = np.array([[scale_x, 0, -0.5], [0, scale_y, -0.5]])
        return remap_tensor(image, cv2.transform(self._centers, matrix))

    def unpack(self, atlas: torch.Tensor, frame: torch.Tensor) -> torch.Tensor:
        """Returns a copy of a frame, (1, C, H, W), with the pieces of an atlas image pasted back.

        The margins of the pieces are not pasted. If the atlas is the whole frame, `atlas` itself is
        returned.
        """
        if self._is_whole:
            return atlas
        result = frame.numpy().copy()
        edges = np.diff(self._is_masked, prepend=False)
        for row, start, _, stop in np.argwhere(edges).reshape(-1, 4):
            top, left = self._tops[row, start], self._lefts[row, start]
            piece = result[..., top : top + _BAND_PX, left : left + stop - start]
            y = row * _ROW_PX + _MARGIN_PX
            piece[:] = atlas.numpy()[..., y : y + piece.shape[2], start:stop]
        return torch.from_numpy(result)

    @cached_property
    def _centers(self) -> FloatArray:
        """The centre of each atlas pixel in the frame, (H, W, 2), as (x, y) in pixels."""
        centers = np.dstack([self._lefts, self._tops]).astype(np.float32) + 0.5
        centers = centers.repeat(_ROW_PX, axis=0)
        centers[..., 1] += np.arange(len(centers))[:, None] % _ROW_PX - _MARGIN_PX
        return centers


def _widen(mask: BoolMask, radius: int) -> BoolMask:
    """Dilates a mask, (H, W), horizontally by `radius` pixels on each side."""
    return np.asarray(cv2.dilate(mask.astype(np.uint8), np.ones((1, 2 * radius + 1))), bool)
