"""Cuts rotated square patches out of an image, (1, 3, H, W), and pastes patches onto a grid."""

from functools import lru_cache
from typing import NamedTuple

import cv2
import numpy as np
import torch

from vidstyle.ops.filters import dilate
from vidstyle.ops.resize import resize, shrink, size_of
from vidstyle.types import AnyArray, FloatArray, Size

_BATCH_PATCHES = 1024
"""Number of patches that are cut or pasted at once, whose pixels stay in the CPU's cache."""
_MIN_TEXTURE_RANGE = 1e-6
"""Smallest range of a `Texture`'s values, which keeps a flat image from dividing by zero."""


class Texture(NamedTuple):
    """An image in four 8-bit channels, which OpenCV samples three times as fast as floats."""

    pixels: AnyArray
    """The quantised RGB values and one unused channel, (h, w, 4) uint8."""
    low: float
    """The value for which a pixel of 0 stands."""
    step: float
    """The difference in value between two adjacent 8-bit levels."""

    @classmethod
    def quantize(cls, image: torch.Tensor, scale: float = 1) -> Texture:
        """Shrinks an image, (1, 3, h, w) on the CPU, by `scale`, and spreads it over 256 levels."""
        image = shrink(image, round(scale * max(size_of(image))), "bilinear", 1)
        low, high = map(float, image.aminmax())
        step = max(high - low, _MIN_TEXTURE_RANGE) / 255
        planes = [cv2.convertScaleAbs(x, None, 1 / step, -low / step) for x in image[0].numpy()]
        return cls(cv2.merge([*planes, planes[0]]), low, step)

    def sample(self, positions: AnyArray) -> torch.Tensor:
        """Samples bilinearly at positions, (N, K, 2) as (x, y), and returns (N, K · 3) float32.

        (0, 0) is the centre of the top left pixel. The border is reflected.
        """
        samples = np.empty((*positions.shape[:2], 3), np.float32)
        for top in range(0, len(positions), _BATCH_PATCHES):
            rows = slice(top, top + _BATCH_PATCHES)
            pixels = cv2.remap(
                self.pixels, positions[rows], None, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REFLECT
            )
            rgb = cv2.cvtColor(pixels, cv2.COLOR_RGBA2RGB)
            cv2.addWeighted(rgb, self.step, rgb, 0, self.low, samples[rows], cv2.CV_32F)
        return torch.from_numpy(samples).flatten(1)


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

    def cut(self, texture: Texture, side: int, spacing: float = 1) -> torch.Tensor:
        """Samples a rotated patch at each pose, bilinearly, and returns (N, side² · 3).

        Args:
            texture: the image, at any resolution. The poses are scaled to fit.
            side: the number of samples along each side of a patch.
            spacing: the distance between the samples, in pixels of an image of `self.size`.
        """
        scale = np.divide(size_of(texture.pixels), self.size)[::-1]
        angles = self.angles
        poses = torch.column_stack(
            [self.centers, angles.cos(), angles.sin(), torch.ones_like(angles)]
        )
        positions = poses @ _build_basis(side, spacing, *scale)
        return texture.sample(positions.view(-1, side**2, 2).numpy())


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
            patches: one flattened patch per position, (N, side² · C). Patches are pasted upright.
            ramp: the window along one axis, (side,). Its outer product weights each patch.
        """
        side = len(ramp)
        height, width = self.poses.size
        margin = side + self._stride
        row_px = width + margin
        offsets = (row_px * torch.arange(side)[:, None] + torch.arange(side)).flatten()
        corners = row_px * self.poses.centers[:, :1] + self.poses.centers[:, 1:]
        channels = patches.shape[1] // side**2
        window = ramp.outer(ramp).repeat_interleave(channels)
        canvas = patches.new_zeros(channels, height + margin, row_px)
        for top in range(0, len(patches), _BATCH_PATCHES):
            rows = slice(top, top + _BATCH_PATCHES)
            pixels = (corners[rows] + offsets).view(1, -1).expand(channels, -1)
            values = (patches[rows] * window).view(-1, channels).T
            canvas.view(channels, -1).scatter_add_(1, pixels, values)
        return canvas[None, :, side // 2 :, side // 2 :][..., :height, :width]


@lru_cache(maxsize=32)
def _build_basis(side: int, spacing: float, x_scale: float, y_scale: float) -> torch.Tensor:
    """Returns what a pose's row, column, cosine and sine, and 1, add to the samples' (x, y)."""
    offsets = spacing * (np.arange(side) - (side - 1) / 2)
    x, y = (axis.ravel() for axis in np.meshgrid(offsets, offsets))
    ones, zeros = np.ones_like(x), np.zeros_like(x)
    terms = np.stack([(zeros, ones, x, -y), (ones, zeros, y, x)], axis=2) * (x_scale, y_scale)
    return torch.from_numpy(np.vstack([terms.reshape(4, -1), np.full(2 * side**2, -0.5)])).float()


def pick_values(field: torch.Tensor, centers: torch.Tensor) -> torch.Tensor:
    """Returns the values, (N,), of a field, (H, W), at the `Poses.centers` of patches, (N, 2)."""
    rows, columns = centers.minimum(torch.tensor(field.shape) - 1).T
    return field[rows, columns]


def double_size(image: torch.Tensor, scale: float = 1) -> Texture:
    """Doubles the height and width of an image, (1, 3, H, W), and sharpens the result.

    The bilinear samples of `Poses.cut` lose no detail if they are taken from the enlarged image.
    `scale` then shrinks the result, for samples that are more than a pixel apart.
    """
    height, width = size_of(image)
    enlarged = resize(image, (2 * height, 2 * width))
    for plane in enlarged[0].numpy():
        plane[:] = cv2.addWeighted(plane, 1.5, cv2.blur(plane, (3, 3)), -0.5, 0)
    return Texture.quantize(enlarged, scale)


def find_principal_axes(patches: torch.Tensor, count: int) -> torch.Tensor:
    """Returns the leading principal axes of patches, (N, D), as (D, count) float32."""
    _, axes = np.linalg.eigh(torch.cov(patches.T).double().numpy())
    return torch.from_numpy(axes[:, -count:]).float()
