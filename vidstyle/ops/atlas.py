"""Cuts out the changed regions of a frame, and packs them into one small image."""

from __future__ import annotations

import math
from functools import cached_property

import cv2
import numpy as np
import torch

from vidstyle.ops.resize import ImageT, resize, size_of
from vidstyle.ops.tiling import crop, find_bounding_tile, measure_region
from vidstyle.ops.warp import remap_tensor
from vidstyle.types import AnyArray, BoolMask, FloatArray, Mask, Region, Size

_WINDOW_MARGIN_PX = 24
"""Context around the masked pixels, in pixels of the mask. The filters of the colour transfer and
the patches of the strokes reach about this far."""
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
    """The masked part of a frame, in two forms that each cost less than the whole frame.

    - `crop` and `paste` give the *window*: a rectangle around the mask, at any resolution. The
      window suits filters and patches, which need true neighbours.
    - `pack` and `unpack` turn the window into a small square, which suits the network. The window
      is cut into horizontal bands. The masked columns of all bands are joined, and wrapped into
      rows like text. The square's side is a multiple of 60 pixels, so a video needs only a few
      tensor shapes, each of which a GPU has to compile.

    If the square would be at least as large as the frame, both forms are the whole frame. All
    tensors are on the CPU.

    Args:
        mask: positive at the pixels to cut out, (h, w) of any size, and not all zero.
        frame_size: (height, width) at which the frame is optimised, in pixels.
        crops: whether the window may be smaller than the frame.

    Attributes:
        mask_size: (h, w) of the mask.
    """

    def __init__(self, mask: Mask, frame_size: Size, crops: bool = True) -> None:
        self.mask_size = height, width = size_of(mask)
        self._frame_size = frame_size
        self._window = whole = slice(0, height), slice(0, width)
        if crops:
            self._window = find_bounding_tile(whole, (mask > 0).view(np.uint8), _WINDOW_MARGIN_PX)
        masked = resize(self.crop(mask), self.size, "bilinear") > 0
        bands = np.split(masked, range(_BAND_PX, len(masked), _BAND_PX))
        covered = np.stack([np.pad(band.any(axis=0), _MARGIN_PX) for band in bands])
        band_indices, columns = _widen(covered, _MARGIN_PX).nonzero()
        rows = 1
        while rows * (rows * _ROW_PX - 2 * _MARGIN_PX) + 2 * _MARGIN_PX < len(columns):
            rows += 1
        side = rows * _ROW_PX
        self._is_whole = not (covered.any() and side**2 < math.prod(frame_size))
        if self._is_whole:
            self._window = whole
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
    def region(self) -> Region:
        """The window's rows and columns in a frame of the optimised size, `frame_size`."""
        return self._scale_window(self._frame_size)

    @property
    def size(self) -> Size:
        """(height, width) of `region`, in pixels."""
        return measure_region(self.region)

    def crop(self, image: ImageT) -> ImageT:
        """Returns a view of the window in an array, (H, W, ...), or a tensor, (..., H, W).

        `image` shows the whole frame, at any resolution.
        """
        region = self._scale_window(size_of(image))
        return crop(image, region) if isinstance(image, torch.Tensor) else image[region]

    def paste(self, frame: AnyArray, window: AnyArray) -> AnyArray:
        """Returns a copy of a frame of any size, (H, W, ...), with the window replaced."""
        result = frame.copy()
        self.crop(result)[:] = window
        return result

    def _scale_window(self, size: Size) -> Region:
        rows, columns = (
            slice(round(span.start * new / old), round(span.stop * new / old))
            for span, new, old in zip(self._window, size, self.mask_size, strict=True)
        )
        return rows, columns

    @property
    def weights(self) -> torch.Tensor:
        """Loss weights of the square, (H, W): 0 on the seams between pieces, and else 1."""
        if self._is_whole:
            return torch.ones(self.size)
        horizontal = torch.from_numpy(_widen(self._is_masked, _MARGIN_PX - _SEAM_PX))
        vertical = torch.zeros(_ROW_PX, 1)
        vertical[_SEAM_PX:-_SEAM_PX] = 1
        return (horizontal[:, None] * vertical).flatten(0, 1)

    def pack(self, image: torch.Tensor) -> torch.Tensor:
        """Returns the square, (N, C, H, W), of the window at any resolution, (N, C, h, w)."""
        if self._is_whole:
            return resize(image, self.size, "bilinear")
        scale_y, scale_x = np.divide(size_of(image), self.size)
        matrix = np.array([[scale_x, 0, -0.5], [0, scale_y, -0.5]])
        return remap_tensor(image, cv2.transform(self._centers, matrix))

    def unpack(self, square: torch.Tensor, window: torch.Tensor) -> torch.Tensor:
        """Returns a copy of the window, (1, C, H, W) of `size`, with a square's pieces pasted back.

        The margins of the pieces are not pasted. If the square is the whole frame, `square` itself
        is returned.
        """
        if self._is_whole:
            return square
        result = window.numpy().copy()
        edges = np.diff(self._is_masked, prepend=False)
        for row, start, _, stop in np.argwhere(edges).reshape(-1, 4):
            top, left = self._tops[row, start], self._lefts[row, start]
            piece = result[..., top : top + _BAND_PX, left : left + stop - start]
            y = row * _ROW_PX + _MARGIN_PX
            piece[:] = square.numpy()[..., y : y + piece.shape[2], start:stop]
        return torch.from_numpy(result)

    @cached_property
    def _centers(self) -> FloatArray:
        """The centre in the window of each pixel of the square, (H, W, 2), as (x, y) in pixels."""
        centers = np.dstack([self._lefts, self._tops]).astype(np.float32) + 0.5
        centers = centers.repeat(_ROW_PX, axis=0)
        centers[..., 1] += np.arange(len(centers))[:, None] % _ROW_PX - _MARGIN_PX
        return centers


def _widen(mask: BoolMask, radius: int) -> BoolMask:
    """Dilates a mask, (H, W), horizontally by `radius` pixels on each side."""
    return np.asarray(cv2.dilate(mask.astype(np.uint8), np.ones((1, 2 * radius + 1))), bool)
