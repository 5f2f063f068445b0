"""Cuts rotated square patches out of an image, (1, 3, H, W), and pastes patches onto a grid."""

from __future__ import annotations

from typing import NamedTuple

import torch
from torch.nn import functional

from vidstyle.ops.filters import dilate
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import remap_tensor
from vidstyle.types import FloatArray, Size


class Poses(NamedTuple):
    """Where patches lie in an image of `size`."""

    size: Size
    centers: torch.Tensor
    """(N, 2): pixel corners, as (row, column)."""
    angles: torch.Tensor
    """(N,) in radians."""

    @classmethod
    def along(cls, angles: FloatArray, centers: torch.Tensor) -> Poses:
        """Returns poses that follow a field of angles, (H, W)."""
        size = size_of(angles)
        rows, columns = centers.minimum(torch.tensor(size) - 1).T
        return cls(size, centers, torch.from_numpy(angles)[rows, columns])

    @classmethod
    def draw(
        cls, angles: FloatArray, weights: torch.Tensor, count: int, generator: torch.Generator
    ) -> Poses:
        """Draws up to `count` poses, with a density like `weights`, (1, 1, h, w) of any size."""
        height, width = size_of(angles)
        probabilities = resize(weights, (height, width), "bilinear").flatten()
        count = min(count, height * width // 4)  # adjacent patches are nearly equal
        indices = torch.multinomial(probabilities, count, replacement=True, generator=generator)
        return cls.along(angles, torch.stack([indices // width, indices % width], dim=1))

    def align(self, indices: torch.Tensor, targets: Poses) -> Poses:
        """Selects a pose for each target, rotated so that its patch has the target's direction."""
        return Poses(self.size, self.centers[indices], self.angles[indices] - targets.angles)

    def cut(self, image: torch.Tensor, side: int, spacing: float = 1) -> torch.Tensor:
        """Samples the patches, (N, 3 · side²), from a version of the image at any resolution.

        `spacing` is the distance between the samples, in pixels of `size`.
        """
        offsets = spacing * (torch.arange(side) - (side - 1) / 2)
        y, x = torch.cartesian_prod(offsets, offsets).T
        ones, zeros = torch.ones_like(x), torch.zeros_like(x)
        # What the row, column, cosine and sine of a pose add to the (x, y) of each sample.
        terms = (zeros, ones), (ones, zeros), (x, y), (-y, x)
        basis = torch.stack([torch.stack(pair, dim=1) for pair in terms])
        basis *= (torch.tensor(size_of(image)) / torch.tensor(self.size)).flip(0)
        poses = torch.column_stack([self.centers, self.angles.cos(), self.angles.sin()])
        positions = (poses @ basis.flatten(1)).sub_(0.5).view(-1, side**2, 2)
        samples = remap_tensor(image, positions.numpy())
        return samples[0].transpose(0, 1).flatten(1)


class PatchGrid:
    """The patches of a grid that touch a mask, (1, 1, h, w) of any size.

    Args:
        angles: (H, W): the direction of the patches. It sets the size of the image.
        stride: the distance between the patches, in pixels.
        generator: if given, moves each patch to a random pixel of its grid cell. On a regular grid,
            a flat region gets copies of one patch, which form a lattice of dots.

    Attributes:
        indices: those of the patches in the whole grid, (N,).
    """

    def __init__(
        self,
        angles: FloatArray,
        mask: torch.Tensor,
        stride: int,
        generator: torch.Generator | None = None,
    ) -> None:
        rows, columns = (torch.arange(0, side + stride, stride) for side in size_of(angles))
        covered = dilate(resize(mask, (len(rows), len(columns)), "bilinear"), 2)
        self.indices = covered.flatten().nonzero()[:, 0]
        centers = torch.cartesian_prod(rows, columns)
        if generator is not None:
            centers += torch.randint(stride, centers.shape, generator=generator)
            centers = centers.minimum(torch.tensor(size_of(angles)))
        self.poses = Poses.along(angles, centers[self.indices])
        self._stride = stride

    def paste(self, patches: torch.Tensor, ramp: torch.Tensor) -> torch.Tensor:
        """Overlap-adds patches, (N, C · side²), under a separable window, (side,): (1, C, H, W)."""
        side = len(ramp)
        height, width = self.poses.size
        margin = side + self._stride
        strides = torch.tensor([width + margin, 1])
        offsets = torch.cartesian_prod(torch.arange(side), torch.arange(side)) @ strides
        pixels = (self.poses.centers @ strides)[:, None] + offsets
        values = (
            patches.reshape(-1, patches.shape[1] // side**2, side**2) * ramp.outer(ramp).flatten()
        )
        canvas = patches.new_zeros(values.shape[1], height + margin, width + margin)
        pixels = pixels.flatten()
        for plane, channel in zip(canvas, values.unbind(1), strict=True):
            plane.view(-1).index_add_(0, pixels, channel.flatten())
        return canvas[None, :, side // 2 :, side // 2 :][..., :height, :width]


def enlarge(image: torch.Tensor) -> torch.Tensor:
    """Doubles the size and sharpens, so that the bilinear samples of `Poses.cut` lose no detail."""
    height, width = size_of(image)
    enlarged = resize(image, (2 * height, 2 * width))
    blurred = functional.avg_pool2d(enlarged, 3, 1, 1, count_include_pad=False)
    return enlarged + (enlarged - blurred) / 2
