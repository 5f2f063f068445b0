"""Adds strokes to a smooth image: the detail of large style patches, rotated along the contours.

A few optimiser steps can sharpen strokes, but not create them. The patches lie on a grid of square
cells, and each patch covers two cells along each side. Patches are matched by their keys: small
thumbnails of their centres. Images are (1, 3, H, W) in [0, 1].
"""

import math

import torch
from torch import Tensor

from vidstyle.ops.contours import contour_angles, orientation_field
from vidstyle.ops.convert import move
from vidstyle.ops.filters import mean_channel
from vidstyle.ops.replay import replayable
from vidstyle.ops.resize import blur, fit_size, resample, resize, size_of
from vidstyle.synthesis.grid import PatchGrid, Poses, double_size, draw_uniform, to_texture
from vidstyle.types import Size

_CELLS_PER_SIDE = 36
"""Number of grid cells along the side of a square image. Other aspect ratios get the same number of
cells in total. More cells give smaller patches."""
_MIN_CELL_PX = 4
"""Smallest side of a grid cell, in pixels."""
_DETAIL_CELLS = 2 / 3
"""Size, in grid cells, below which the style's detail counts as strokes. Anything coarser is the
patch's colour, and is not copied."""
_CANDIDATES = 1024
"""Number of style patches to choose from."""
_COHERENCE_EXPONENT = 4
"""Exponent on the coherence of the style's orientation field, which weights the draw of candidate
patches. A higher exponent prefers patches with a clear direction more strongly."""
_KEY_SIDE_SAMPLES = 4
"""Number of samples along each side of a patch's key, the thumbnail by which patches are
matched."""
_KEY_SAMPLES_PER_CELL = 3
"""Resolution of a patch's key, in samples per side of a grid cell."""
_ORIENTATION_SIDE_PX = 256
"""Longer side, in pixels, at which the direction of the content's contours is estimated."""
_JITTER_DISTANCE = 2.0
"""Largest random offset on the Euclidean distance between two patch keys, in RGB units. The offset
keeps a flat region from getting the same patch everywhere."""
_JITTER_PERIOD_CELLS = 251
"""Number of grid cells, counted row by row, after which the random offsets repeat."""
_BUSY_CONTRAST = 0.07
"""Local standard deviation of the content's luminance at which strokes have half their amplitude.
Weaker strokes on busy content spare eyes and text."""


def measure_flatness(image: Tensor, detail_px: float) -> Tensor:
    """Returns how flat an image, (1, 3, H, W), is at each pixel: (1, 1, H, W) in (0, 1].

    Flat surfaces can take strokes, and get 1. Detail of `_BUSY_CONTRAST` gets one half. `detail_px`
    is the size, in pixels, of the detail, and of the window in which it is measured.
    """
    luminance = mean_channel(image)
    variance = blur((luminance - blur(luminance, detail_px)).square(), detail_px).clamp_min(0)
    return 1 / (1 + variance / _BUSY_CONTRAST**2)


class StrokeSampler:
    """Copies the brush texture of one style onto images, as the detail of large patches.

    Args:
        style: the style image, (1, 3, h, w) in [0, 1], already scaled for images of `size`.
        size: the size of the images that get the strokes, (height, width).
    """

    def __init__(self, style: Tensor, size: Size, seed: int = 0) -> None:
        self._size = size
        self._cell_px = max(round(math.sqrt(math.prod(size)) / _CELLS_PER_SIDE), _MIN_CELL_PX)
        generator = torch.Generator().manual_seed(seed)
        coherence = orientation_field(style).square().sum(dim=1, keepdim=True).sqrt()
        weights = coherence**_COHERENCE_EXPONENT + 1e-6  # the style may be a flat colour
        uniform = move(draw_uniform(_CANDIDATES, size_of(style), generator), style.device)
        self._sources = Poses.draw(contour_angles(style), weights, uniform)
        self._detail = double_size(style - blur(style, _DETAIL_CELLS * self._cell_px))
        self._keys = self._cut_keys(style, self._sources)
        jitter = torch.rand(_JITTER_PERIOD_CELLS, len(self._keys), generator=generator)
        self._jitter = _JITTER_DISTANCE * move(jitter, style.device)

    @replayable
    def sample(self, image: Tensor, content: Tensor, mask: Tensor) -> Tensor:
        """Returns strokes as a high-frequency residual, (1, 3, H, W), to add to an image.

        The residual has the sampler's size. The three images may be at a lower resolution.

        Args:
            image: the image whose colours select the style patches, (1, 3, h, w) in [0, 1].
            content: the content image whose contours the strokes follow, (1, 3, h, w) in [0, 1].
            mask: the amplitude of the strokes, (1, 1, h, w) at the size of `content`.
        """
        size = self._size
        small = resize(content, fit_size(size, _ORIENTATION_SIDE_PX), "bilinear")
        angles = resample(contour_angles(small), size, "nearest")
        grid = PatchGrid(angles, mask, self._cell_px)
        distances = torch.cdist(self._cut_keys(image, grid.poses), self._keys)
        distances += self._jitter[grid.indices % _JITTER_PERIOD_CELLS]
        poses = self._sources.align(distances.argmin(dim=1), grid.poses)
        side = 2 * self._cell_px
        # The squares of this window sum to 1, which keeps the variance (Heitz & Neyret 2018).
        ramp = torch.sin(math.pi / 2 * torch.hann_window(side, device=image.device))
        strokes = grid.paste(poses.cut(self._detail, side), ramp)
        detail_px = _DETAIL_CELLS * self._cell_px * content.shape[2] / size[0]
        return strokes * resize(mask * measure_flatness(content, detail_px), size, "bilinear")

    def _cut_keys(self, image: Tensor, poses: Poses) -> Tensor:
        """Returns the key of each patch, (N, D): a rotated thumbnail of the patch's centre."""
        spacing = self._cell_px / _KEY_SAMPLES_PER_CELL
        size = fit_size(poses.size, round(max(poses.size) / spacing), min_side=1)
        return poses.cut(to_texture(resize(image, size, "bilinear")), _KEY_SIDE_SAMPLES, spacing)
