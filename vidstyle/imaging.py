"""Converts pictures between arrays and tensors, resizes them, and matches their colours.

Arrays are (H, W, 3) uint8 or uint16, tensors (1, 3, H, W) float32 in [0, 1]. Both are RGB.
"""

from __future__ import annotations

import math

import cv2
import numpy as np
import torch
from torch.nn import functional

from vidstyle.errors import UsageError
from vidstyle.types import Picture

_LUMA = (0.299, 0.587, 0.114)
"""Weights of R, G, B in the luma (ITU-R BT.601)."""

ColorMap = tuple[torch.Tensor, torch.Tensor]
"""A matrix, (3, 3), and an offset, (3, 1), for RGB."""

_LARGEST_GAIN = 6.0
"""Largest eigenvalue of a colour map. More would amplify the noise of nearly grey pictures."""
_SMALLEST_VARIANCE = 1e-5
"""Added to the variances, so that the covariance of a flat colour can be inverted."""
_RIM = 8
"""Padding in pixels for Poisson blending, so that the picture's border is no edge of the region."""


def to_tensor(picture: Picture, device: torch.device | str = "cpu") -> torch.Tensor:
    """Converts (H, W, 3) uint8 or uint16 to (1, 3, H, W) float32 in [0, 1].

    Raises:
        UsageError: the shape or type is another one.
    """
    pixels = np.asarray(picture)
    if pixels.shape[2:] != (3,) or pixels.dtype not in (np.uint8, np.uint16):
        raise UsageError(
            f"a picture is an array, (H, W, 3) of uint8 or uint16, not {pixels.shape} of "
            f"{pixels.dtype}; to read a file, use numpy.asarray(PIL.Image.open(file))"
        )
    largest = 2.0 ** (8 * pixels.itemsize) - 1
    values = torch.from_numpy(pixels.astype(np.float32) / largest)
    return values.permute(2, 0, 1)[None].contiguous().to(device)


def from_tensor(image: torch.Tensor, bits: int = 8) -> Picture:
    """Converts (1, 3, H, W) to (H, W, 3) uint8 (`bits=8`) or uint16 (`bits=16`)."""
    levels = image.detach().clamp(0, 1).mul(2**bits - 1).round()
    kind = torch.uint8 if bits == 8 else torch.uint16
    return levels[0].permute(1, 2, 0).cpu().to(kind).contiguous().numpy()


def size_of(image: torch.Tensor) -> tuple[int, int]:
    """Returns (height, width) of (..., H, W)."""
    return int(image.shape[-2]), int(image.shape[-1])


def has_all_operators(device: torch.device) -> bool:
    """Whether a device supports every operator used here.

    MPS lacks float64, and cannot always resize without aliasing.
    """
    return device.type in ("cpu", "cuda")


def fitted_size(height: int, width: int, longest: int, least: int = 16) -> tuple[int, int]:
    """Scales (height, width) down so that no side is over `longest` pixels, or under `least`."""
    scale = min(longest / max(height, width), 1.0)
    return max(least, round(height * scale)), max(least, round(width * scale))


def resize(image: torch.Tensor, size: tuple[int, int], mode: str = "bicubic") -> torch.Tensor:
    """Resizes (N, C, H, W) to `size` (height, width). It stays sharp, and can overshoot [0, 1]."""
    if size_of(image) == size:
        return image
    if not has_all_operators(image.device):
        return resize(image.cpu(), size, mode).to(image.device)
    return functional.interpolate(image, size, mode=mode, antialias=True)


def resize_softly(mask: torch.Tensor, size: tuple[int, int]) -> torch.Tensor:
    """Resizes (N, C, H, W) softly, so that values stay in their range."""
    return resize(mask, size, "bilinear")


def match_colors(image: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
    """Gives `image` the colour mean and covariance of `target`, clamped to [0, 1]."""
    return map_colors(image, color_map(image, target))


def fine_details(image: torch.Tensor, side: int) -> torch.Tensor:
    """Returns the lightness of (1, 3, H, W) minus its mean in a square of an odd `side`."""
    lightness = image.mean(dim=1, keepdim=True)
    around = functional.avg_pool2d(
        lightness, side, stride=1, padding=side // 2, count_include_pad=False
    )
    return lightness - around


def color_map(image: torch.Tensor, target: torch.Tensor) -> ColorMap:
    """Returns the map that gives `image` the colour mean and covariance of `target`.

    It is the optimal transport between two normal distributions: A = Σ^-½ (Σ^½ Σ' Σ^½)^½ Σ^-½.
    """
    mean, covariance = _color_statistics(image)
    target_mean, target_covariance = _color_statistics(target)
    root = _power(covariance, 0.5)
    inverse = _power(covariance, -0.5)
    transport = inverse @ _power(root @ target_covariance @ root, 0.5) @ inverse
    matrix = _power(transport, 1.0, largest=_LARGEST_GAIN)
    return matrix, target_mean - matrix @ mean


def map_colors(image: torch.Tensor, colors: ColorMap) -> torch.Tensor:
    """Applies a colour map to (1, 3, H, W), clamped to [0, 1]."""
    matrix, offset = colors
    mapped = matrix.to(image) @ image[0].flatten(1) + offset.to(image)
    return mapped.view_as(image).clamp(0, 1)


def clamp_colors(image: torch.Tensor, style: torch.Tensor) -> torch.Tensor:
    """Clamps the colours of `image` to those of `style`. A grey style gives a grey picture.

    The limits are the 1st and 99th percentile along each principal axis of the style's colours.
    """
    step = max(size_of(style)) // 128 + 1
    sample = style[..., ::step, ::step]
    _, covariance = _color_statistics(sample)
    axes = torch.linalg.eigh(covariance)[1].to(image)
    limits = torch.tensor([0.01, 0.99], device=image.device)
    lowest, highest = (axes.T @ sample[0].flatten(1)).quantile(limits, dim=1, keepdim=True)
    clamped = (axes.T @ image[0].flatten(1)).clamp(lowest, highest)
    return (axes @ clamped).view_as(image).clamp(0, 1)


def keep_luminance(stylized: torch.Tensor, source: torch.Tensor) -> torch.Tensor:
    """Combines the luma of `stylized` with the chroma of `source`.

    After Gatys et al. 2016, "Preserving Color in Neural Artistic Style Transfer". Matches the
    colours first, so that both are equally light. Then adds the difference in luma to R, G and B,
    which keeps the chroma.
    """
    matched = match_colors(stylized, source)
    weights = torch.tensor(_LUMA).to(source).view(1, 3, 1, 1)
    luma = ((matched - source) * weights).sum(dim=1, keepdim=True)
    return (source + luma).clamp(0, 1)


def blend_poisson(image: torch.Tensor, source: torch.Tensor, region: torch.Tensor) -> torch.Tensor:
    """Blends `image` into `source` inside a region (Pérez et al. 2003, "Poisson Image Editing").

    Works in 8 bits. All are (1, C, H, W). `region` is cut off at half its maximum. Pixels just
    outside it change too, so mix the result with the source.
    """
    rim = (_RIM,) * 4
    painted = from_tensor(functional.pad(image, rim, "replicate"))
    around = from_tensor(functional.pad(source, rim, "replicate"))
    inside = functional.pad(region, rim, "replicate")[0, 0] > region.max() / 2
    mask = 255 * inside.byte().numpy()
    mask = cv2.dilate(mask, np.ones((3, 3), np.uint8))  # OpenCV fails on thin regions
    mask[[0, -1]] = 0  # and on those that touch the border
    mask[:, [0, -1]] = 0
    left, top, width, height = cv2.boundingRect(mask)
    if not width:
        return image
    middle = left + width // 2, top + height // 2  # OpenCV moves the mask's centre there
    blended = cv2.seamlessClone(painted, around, mask, middle, cv2.NORMAL_CLONE)
    return to_tensor(np.asarray(blended, np.uint8)[_RIM:-_RIM, _RIM:-_RIM])


def _color_statistics(image: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns the mean, (3, 1), and covariance, (3, 3), as float64 on the CPU."""
    colors = image[0].flatten(1).cpu().double()
    identity = torch.eye(3, dtype=torch.float64)
    covariance = torch.cov(colors, correction=0) + _SMALLEST_VARIANCE * identity
    return colors.mean(1, keepdim=True), covariance


def _power(matrix: torch.Tensor, exponent: float, largest: float = math.inf) -> torch.Tensor:
    """Raises a symmetric positive definite matrix to a power.

    Eigenvalues are clamped to `largest` first.
    """
    values, vectors = torch.linalg.eigh(matrix)
    powers = torch.diag(values.clamp(1e-12, largest) ** exponent)
    return vectors @ powers @ vectors.T
