"""Cuts rotated square patches out of an image, (1, 3, H, W), and pastes patches onto a grid."""

from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from vidstyle.ops.convert import move
from vidstyle.ops.dispatch import is_cheap_to_read
from vidstyle.ops.filters import box_filter, grow_mask
from vidstyle.ops.replay import cache_constant
from vidstyle.ops.resize import resize, shrink, size_of
from vidstyle.ops.texture import Texture, add_patches, create_texture, draw_indices, sample_texture
from vidstyle.types import Size


class Poses(NamedTuple):
    """The positions and rotations of N square patches in an image."""

    size: Size
    """(height, width) of the image to which `centers` refer, in pixels."""
    centers: Tensor
    """Centre of each patch, (N, 2) integers as (row, column). A centre lies on a pixel corner, so
    (0, 0) is the top left corner of the image."""
    angles: Tensor
    """Rotation of each patch, (N,) in radians."""

    @classmethod
    def along(cls, angles: Tensor, centers: Tensor) -> Poses:
        """Returns poses at `centers`, rotated by the local angle of a field, (1, 1, H, W)."""
        return cls(size_of(angles), centers, pick_values(angles, centers))

    @classmethod
    def draw(cls, angles: Tensor, weights: Tensor, uniform: Tensor) -> Poses:
        """Draws poses at random positions, with replacement, rotated along a field of angles.

        Args:
            angles: the angle at each pixel, (1, 1, H, W) in radians.
            weights: the relative probability of each position, (1, 1, h, w) of any size.
            uniform: the result of `draw_uniform`, with a number for each pose.
        """
        height, width = size_of(angles)
        indices = draw_indices(resize(weights, (height, width), "bilinear").flatten(), uniform)
        return cls.along(angles, torch.stack([indices // width, indices % width], dim=1))

    def align(self, indices: Tensor, targets: Poses) -> Poses:
        """Selects a source pose for each target pose, and subtracts the target's angle.

        A patch that is cut at a returned pose and pasted upright has the direction of its target.
        `indices`, (M,), selects a pose of `self` for each of the M `targets`.
        """
        return Poses(self.size, self.centers[indices], self.angles[indices] - targets.angles)

    def cut(self, texture: Texture, side: int, spacing: float = 1) -> Tensor:
        """Samples a rotated patch at each pose, bilinearly, and returns (N, side² · 3).

        Args:
            texture: the image, at any resolution. The poses are scaled to fit.
            side: the number of samples along each side of a patch.
            spacing: the distance between the samples, in pixels of an image of `self.size`.
        """
        y_scale, x_scale = np.divide(size_of(texture.pixels), self.size)
        angles = self.angles
        ones = torch.ones_like(angles)
        poses = torch.column_stack([self.centers, angles.cos(), angles.sin(), ones])
        positions = poses @ _build_basis(side, spacing, x_scale, y_scale, angles.device)
        return sample_texture(positions.view(-1, side**2, 2), texture)


class PatchGrid:
    """The positions of a grid at which patches are pasted, limited to the surroundings of a mask.

    Args:
        angles: the direction of the patches at each pixel, (1, 1, H, W) in radians. The field
            sets the size of the image.
        mask: nonzero where patches are needed, (1, 1, h, w) of any size.
        stride: the distance between the patches, in pixels.
        jitter: the result of `draw_jitter`, which moves each patch within its grid cell. On a
            regular grid, a flat region gets copies of one patch, which form a lattice of dots.

    Attributes:
        indices: the row-major index of each selected patch in the whole grid, (N,).
        poses: the centres and angles of the N selected patches.
    """

    def __init__(
        self, angles: Tensor, mask: Tensor, stride: int, jitter: Tensor | None = None
    ) -> None:
        size = size_of(angles)
        rows, columns = (torch.arange(0, x + stride, stride, device=mask.device) for x in size)
        self.indices = torch.arange(len(rows) * len(columns), device=mask.device)
        if is_cheap_to_read(mask):
            covered = grow_mask(resize(mask, (len(rows), len(columns)), "bilinear"), 2)
            self.indices = covered.flatten().nonzero()[:, 0]
        centers = torch.cartesian_prod(rows, columns)
        if jitter is not None:
            coordinates = map(torch.clamp_max, (centers + jitter).T, size, strict=True)
            centers = torch.stack([*coordinates], dim=1)
        self.poses = Poses.along(angles, centers[self.indices])
        self._stride = stride

    def paste(self, patches: Tensor, ramp: Tensor) -> Tensor:
        """Adds up windowed patches at the grid's positions, and returns an image, (1, C, H, W).

        The sum is not normalised. For a weighted mean, divide by the result for patches of ones.

        Args:
            patches: one flattened patch per position, (N, side² · C). Patches are pasted upright.
            ramp: the window along one axis, (side,). Its outer product weights each patch.
        """
        side = len(ramp)
        height, width = self.poses.size
        margin = side + self._stride
        row_px = width + margin
        steps = torch.arange(side, device=ramp.device)
        offsets = (row_px * steps[:, None] + steps).flatten()
        corners = row_px * self.poses.centers[:, :1] + self.poses.centers[:, 1:]
        channels = patches.shape[1] // side**2
        window = ramp.outer(ramp)[..., None].expand(-1, -1, channels).flatten()
        canvas = add_patches(patches, window, corners, offsets, (height + margin) * row_px)
        canvas = canvas.view(1, channels, -1, row_px)
        return canvas[..., side // 2 :, side // 2 :][..., :height, :width]


def draw_uniform(count: int, size: Size, generator: torch.Generator) -> Tensor:
    """Returns random numbers in [0, 1), (N,), for up to `count` poses in an image of `size`."""
    count = min(count, size[0] * size[1] // 4)  # adjacent patches are nearly equal
    return torch.rand(count, dtype=torch.float64, generator=generator).float()


def draw_jitter(stride: int, size: Size, generator: torch.Generator) -> Tensor:
    """Returns a random offset, (N, 2) in pixels, for each cell of the `PatchGrid` of an image."""
    rows, columns = (len(range(0, side + stride, stride)) for side in size)
    return torch.randint(stride, (rows * columns, 2), generator=generator)


@cache_constant
def _build_basis(
    side: int, spacing: float, x_scale: float, y_scale: float, device: torch.device
) -> Tensor:
    """Returns the matrix that maps a pose, (row, column, cos, sin, 1), to its samples' (x, y)."""
    offsets = spacing * (np.arange(side) - (side - 1) / 2)
    x, y = (axis.ravel() for axis in np.meshgrid(offsets, offsets))
    ones, zeros = np.ones_like(x), np.zeros_like(x)
    terms = np.stack([(zeros, ones, x, -y), (ones, zeros, y, x)], axis=2) * (x_scale, y_scale)
    basis = np.vstack([terms.reshape(4, -1), np.full(2 * side**2, -0.5)])
    return move(torch.from_numpy(basis).float(), device)


def pick_values(field: Tensor, centers: Tensor) -> Tensor:
    """Returns the values, (N,), of a field, (1, 1, H, W), at `Poses.centers`, (N, 2)."""
    height, width = size_of(field)
    return field[0, 0, centers[:, 0].clamp_max(height - 1), centers[:, 1].clamp_max(width - 1)]


def to_texture(image: Tensor, scale: float = 1) -> Texture:
    """Returns an image, (1, 3, h, w), shrunk by `scale`, in the form that `Poses.cut` reads."""
    return create_texture(shrink(image, round(scale * max(size_of(image))), "bilinear", 1))


def double_size(image: Tensor, scale: float = 1) -> Texture:
    """Doubles the height and width of an image, (1, 3, H, W), and sharpens the result.

    The bilinear samples of `Poses.cut` lose no detail if they are taken from the enlarged image.
    `scale` then shrinks the result, for samples that are more than a pixel apart.
    """
    height, width = size_of(image)
    enlarged = resize(image, (2 * height, 2 * width))
    return to_texture(box_filter(enlarged, 3).lerp_(enlarged, 1.5), scale)


def find_principal_axes(patches: Tensor, count: int) -> Tensor:
    """Returns the leading principal axes of patches, (N, D), as (D, count) float32."""
    centered = patches - patches.mean(dim=0)
    _, axes = np.linalg.eigh((centered.T @ centered).cpu().double().numpy())
    return move(torch.from_numpy(axes[:, -count:]).float(), patches.device)
