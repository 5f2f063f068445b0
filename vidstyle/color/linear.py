"""Linear colour transfer. Images are (1, 3, H, W) RGB in [0, 1]."""

import math

import torch

from vidstyle.ops.convert import Movable
from vidstyle.ops.resize import size_of

type AffineColorMap = tuple[torch.Tensor, torch.Tensor]
"""The colour map `matrix @ rgb + offset`, as a matrix, (3, 3), and an offset, (3, 1)."""
type ColorStatistics = tuple[torch.Tensor, torch.Tensor]
"""The mean, (3, 1), and the covariance, (3, 3), of colours, as float64 on the CPU."""

_MAX_COLOR_GAIN = 6.0
"""Largest eigenvalue of a colour map's matrix. A higher limit amplifies the noise of nearly grey
images."""
_VARIANCE_EPSILON = 1e-5
"""Variance that is added to each channel, so that the covariance of a flat image is invertible."""


def fit_color_map(image: torch.Tensor, target: torch.Tensor | ColorStatistics) -> AffineColorMap:
    """Returns the affine map that gives `image` the colour mean and covariance of `target`.

    The matrix is the optimal transport between two normal distributions,
    `A = Σ^-½ (Σ^½ Σ' Σ^½)^½ Σ^-½`, where Σ is the covariance of `image` and Σ' the covariance of
    `target` (Pitié & Kokaram 2007, "The Linear Monge-Kantorovitch Linear Colour Mapping"). The
    eigenvalues of A are limited, so that noise is not amplified too much.

    The images may differ in size. `target` may be the result of `measure_colors` instead.
    """
    mean, covariance = measure_colors(image)
    target_mean, target_covariance = target if isinstance(target, tuple) else measure_colors(target)
    root = _matrix_power(covariance, 0.5)
    inverse_root = _matrix_power(covariance, -0.5)
    transport = inverse_root @ _matrix_power(root @ target_covariance @ root, 0.5) @ inverse_root
    matrix = _matrix_power(transport, 1.0, max_eigenvalue=_MAX_COLOR_GAIN)
    return matrix.float(), (target_mean - matrix @ mean).float()


def apply_color_map(image: torch.Tensor, color_map: AffineColorMap) -> torch.Tensor:
    """Applies an affine colour map to an image, (1, 3, H, W). The result is not clamped."""
    matrix, offset = color_map
    mapped = matrix.to(image) @ image[0].flatten(1)
    return mapped.add_(offset.to(image)).view_as(image)


def match_colors(image: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
    """Returns `image` with the colour mean and covariance of `target`, clamped to [0, 1]."""
    return apply_color_map(image, fit_color_map(image, target)).clamp(0, 1)


class Gamut(Movable):
    """The range of an image's colours: a box in RGB space along the colours' principal axes.

    Args:
        image: the image whose colours are measured, (1, 3, H, W) in [0, 1], on the CPU.
        outlier_fraction: the fraction of pixels that is ignored at each end of an axis.
    """

    def __init__(self, image: torch.Tensor, outlier_fraction: float = 0.01) -> None:
        stride = max(size_of(image)) // 128 + 1
        sample = image[..., ::stride, ::stride]
        _, covariance = measure_colors(sample)
        self._axes = torch.linalg.eigh(covariance)[1].float()  # by increasing variance
        quantiles = sample.new_tensor([outlier_fraction, 1 - outlier_fraction])
        coordinates = self._axes.T @ sample[0].flatten(1)
        self._limits = coordinates.quantile(quantiles, dim=1).T.tolist()

    def clamp(self, image: torch.Tensor, keep_main_axis: bool = False) -> torch.Tensor:
        """Clamps the colours of an image, (1, 3, H, W), to the gamut, and then to [0, 1].

        The gamut of a grey image, for example, makes every image grey. With `keep_main_axis`, the
        axis of the largest variance, usually luminance, is not clamped to the gamut.
        """
        coordinates = self._axes.T @ image[0].flatten(1)
        for axis in range(2 if keep_main_axis else 3):
            coordinates[axis].clamp_(*self._limits[axis])
        return (self._axes @ coordinates).view_as(image).clamp_(0, 1)


def measure_colors(image: torch.Tensor) -> ColorStatistics:
    """Returns the mean and the covariance of an image's colours."""
    colors = image[0].flatten(1).cpu().double()
    identity = torch.eye(3, dtype=torch.float64)
    covariance = torch.cov(colors, correction=0) + _VARIANCE_EPSILON * identity
    return colors.mean(1, keepdim=True), covariance


def _matrix_power(
    matrix: torch.Tensor, exponent: float, max_eigenvalue: float = math.inf
) -> torch.Tensor:
    """Raises a symmetric positive definite matrix to a power, after clamping its eigenvalues."""
    values, vectors = torch.linalg.eigh(matrix)
    powers = torch.diag(values.clamp(1e-12, max_eigenvalue) ** exponent)
    return vectors @ powers @ vectors.T
