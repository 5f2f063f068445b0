"""Cuts rotated square patches out of an image, (1, 3, H, W), and pastes patches onto a grid."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
import torch

from vidstyle.ops.filters import box_blur, dilate
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import remap_tensor
from vidstyle.types import FloatArray, Size


class Poses(NamedTuple):
    """The positions and rotations of N square patches in an image."""

    size: Size
    """(height, width) of the image to which `centers` refer, in pixels."""
    centers: torch.Tensor
    """Centre of each patch, (N, 2) integers as (row, column). A centre lies on a pixel corner, so
    (0, 0) is the top left corner of the image."""
    angles: torch.Tensor
    """Rotation of each patch, (N,) in radians."""

    @classmethod
    def along(cls, angles: FloatArray, centers: torch.Tensor) -> Poses:
        """Returns poses at the given centres, each rotated by the local angle of a field.

        Args:
            angles: the angle at each pixel, (H, W) in radians. The field sets the poses' `size`.
            centers: the patch centres, (N, 2) integers as (row, column).
        """
        return cls(size_of(angles), centers, pick_values(torch.from_numpy(angles), centers))

    @classmethod
    def draw(
        cls, angles: FloatArray, weights: torch.Tensor, count: int, generator: torch.Generator
    ) -> Poses:
        """Draws poses at random positions, with replacement, rotated along a field of angles.

        Args:
            angles: the angle at each pixel, (H, W) in radians.
            weights: the relative probability of each position, (1, 1, h, w) of any size.
            count: the number of poses, which is limited to a quarter of the number of pixels.
        """
        height, width = size_of(angles)
        probabilities = resize(weights, (height, width), "bilinear").flatten()
        count = min(count, height * width // 4)  # adjacent patches are nearly equal
        indices = torch.multinomial(probabilities, count, replacement=True, generator=generator)
        return cls.along(angles, torch.stack([indices // width, indices % width], dim=1))

    def align(self, indices: torch.Tensor, targets: Poses) -> Poses:
        """Selects a source pose for each target pose, and subtracts the target's angle.

        A patch that is cut at a returned pose and pasted upright has the direction of its target.

        Args:
            indices: for each of M targets, the index of the selected pose in `self`, (M,).
            targets: the M poses at which the patches will be pasted.
        """
        return Poses(self.size, self.centers[indices], self.angles[indices] - targets.angles)

    def cut(self, image: torch.Tensor, side: int, spacing: float = 1) -> torch.Tensor:
        """Samples a rotated patch at each pose, bilinearly, and returns (N, 3 · side²).

        Args:
            image: the image at any resolution, (1, 3, h, w) on the CPU. The poses are scaled to
                fit.
            side: the number of samples along each side of a patch.
            spacing: the distance between the samples, in pixels of an image of `self.size`.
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
    """The positions of a grid at which patches are pasted, limited to the surroundings of a mask.

    Args:
        angles: the direction of the patches at each pixel, (H, W) in radians. The field sets the
            size of the image.
        mask: nonzero where patches are needed, (1, 1, h, w) of any size.
        stride: the distance between the patches, in pixels.
        generator: if given, moves each patch to a random pixel of its grid cell. On a regular grid,
            a flat region gets copies of one patch, which form a lattice of dots.

    Attributes:
        indices: the row-major index of each selected patch in the whole grid, (N,).
        poses: the centres and angles of the N selected patches.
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
        """Adds up windowed patches at the grid's positions, and returns an image, (1, C, H, W).

        The sum is not normalised. For a weighted mean, divide by the result for patches of ones.

        Args:
            patches: one flattened patch per position, (N, C · side²). Patches are pasted upright.
            ramp: the window along one axis, (side,). Its outer product weights each patch.
        """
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


def pick_values(field: torch.Tensor, centers: torch.Tensor) -> torch.Tensor:
    """Returns the values, (N,), of a field, (H, W), at the `Poses.centers` of patches, (N, 2)."""
    rows, columns = centers.minimum(torch.tensor(field.shape) - 1).T
    return field[rows, columns]


def double_size(image: torch.Tensor) -> torch.Tensor:
    """Doubles the height and width of an image, (N, C, H, W), and sharpens the result.

    The bilinear samples of `Poses.cut` lose no detail if they are taken from the enlarged image.
    """
    height, width = size_of(image)
    enlarged = resize(image, (2 * height, 2 * width))
    blurred = box_blur(enlarged, 3)
    return enlarged + (enlarged - blurred) / 2


def find_principal_axes(patches: torch.Tensor, count: int) -> torch.Tensor:
    """Returns the leading principal axes of patches, (N, D), as (D, count) float32."""
    _, axes = np.linalg.eigh(torch.cov(patches.T).double().numpy())
    return torch.from_numpy(axes[:, -count:]).float()
