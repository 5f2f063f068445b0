"""Gives a smooth image strokes: the detail of large style patches, rotated along its contours.

A few optimiser steps can sharpen strokes, but not create them. Images are (1, 3, H, W) in [0, 1].
"""

from __future__ import annotations

import math

import numpy as np
import torch

from vidstyle.ops.contours import contour_angles, orientation_field
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.patches import PatchGrid, Poses, enlarge
from vidstyle.ops.resize import blur, fit_size, resize
from vidstyle.types import Size

_CELLS_PER_SIDE = 36
"""Of a square image. A patch covers two cells along each side."""
_MIN_CELL_PX = 4
_DETAIL_CELLS = 2 / 3
"""What is finer than this is a stroke. The rest is the patch's colour, and is left out."""
_CANDIDATES = 1024
_COHERENCE_EXPONENT = 4
"""Preference for patches that have a clear direction."""
_KEY_SIDE_SAMPLES = 4
_KEY_SAMPLES_PER_CELL = 3
"""Patches are matched by a thumbnail of their centre."""
_ORIENTATION_SIDE_PX = 256
_JITTER_DISTANCE = 2.0
"""Largest random offset on the distance of two keys. It keeps flat regions from repeating."""
_JITTER_PERIOD_CELLS = 251
_BUSY_CONTRAST = 0.07
"""Local standard deviation of the content that halves the strokes. It spares eyes and text."""


class StrokeSampler:
    """The strokes of one style, which is scaled for images of `size`."""

    def __init__(self, style: torch.Tensor, size: Size) -> None:
        self._size = size
        self._cell_px = max(round(math.sqrt(math.prod(size)) / _CELLS_PER_SIDE), _MIN_CELL_PX)
        generator = torch.Generator().manual_seed(0)
        pixels = to_array(style, np.float32)
        coherence = to_tensor(np.linalg.norm(orientation_field(pixels), axis=2))
        weights = coherence**_COHERENCE_EXPONENT + 1e-6  # the style may be a flat colour
        self._sources = Poses.draw(contour_angles(pixels), weights, _CANDIDATES, generator)
        self._detail = enlarge(style - blur(style, _DETAIL_CELLS * self._cell_px))
        self._keys = self._cut_keys(style, self._sources)
        jitter = torch.rand(_JITTER_PERIOD_CELLS, len(self._keys), generator=generator)
        self._jitter = _JITTER_DISTANCE * jitter

    def sample(
        self, image: torch.Tensor, content: torch.Tensor, mask: torch.Tensor
    ) -> torch.Tensor:
        """Returns what to add to an image of `size`, weighted by a mask, (1, 1, h, w).

        The strokes suit the colours of `image`, and follow the contours of `content`. All three
        may be at a lower resolution.
        """
        size = self._size
        small = resize(content, fit_size(size, _ORIENTATION_SIDE_PX), "bilinear")
        angles = resize(contour_angles(to_array(small, np.float32)), size, "nearest")
        grid = PatchGrid(angles, mask, self._cell_px)
        distances = torch.cdist(self._cut_keys(image, grid.poses), self._keys)
        distances += self._jitter[grid.indices % _JITTER_PERIOD_CELLS]
        poses = self._sources.align(distances.argmin(dim=1), grid.poses)
        side = 2 * self._cell_px
        # The squares of this window sum to 1, which keeps the variance (Heitz & Neyret 2018).
        ramp = torch.sin(math.pi / 2 * torch.hann_window(side))
        strokes = grid.paste(poses.cut(self._detail, side), ramp)
        detail_px = _DETAIL_CELLS * self._cell_px * content.shape[2] / size[0]
        luminance = content.mean(dim=1, keepdim=True)
        variance = blur((luminance - blur(luminance, detail_px)).square(), detail_px).clamp_min(0)
        return strokes * resize(mask / (1 + variance / _BUSY_CONTRAST**2), size, "bilinear")

    def _cut_keys(self, image: torch.Tensor, poses: Poses) -> torch.Tensor:
        spacing = self._cell_px / _KEY_SAMPLES_PER_CELL
        size = fit_size(poses.size, round(max(poses.size) / spacing), min_side=1)
        return poses.cut(resize(image, size, "bilinear"), _KEY_SIDE_SAMPLES, spacing)
