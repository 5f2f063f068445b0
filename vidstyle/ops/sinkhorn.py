"""Entropy-regularised optimal transport between two point sets."""

from __future__ import annotations

import torch

_ITERATIONS = 30
"""Number of Sinkhorn iterations. With fewer, the targets are used less evenly."""
_HARD_ASSIGNMENT_POTENTIAL_WEIGHT = 0.8
"""Factor on the dual potential in `SinkhornTransport.hard_assignment`. At 0, each point gets its
nearest target. At 1, the potential puts speckles into flat regions."""
_CPU_BATCH_SIZE = 128
"""Points per batch of `SinkhornTransport.hard_assignment`. The scores of a batch of this size stay
in the CPU's cache."""
_GPU_BATCH_SIZE = 4096
"""Points per batch on a GPU, where each call has a fixed cost. The scores take up to 67 MB."""


class SinkhornTransport:
    """Assigns points to nearby targets so that all targets are used about equally often.

    Sinkhorn's algorithm (Cuturi 2013, arXiv 1306.0895) fits a dual potential: a score per target
    that favours the targets that would otherwise be used rarely. The potential also applies to
    points that were not part of the fit.

    Args:
        points: the points to which the potential is fitted, (N, D).
        targets: the candidates to which points are assigned, (M, D).
        sigma: the standard deviation of the Gaussian kernel, in the unit of the points. A larger
            value spreads each point over more targets.
    """

    def __init__(self, points: torch.Tensor, targets: torch.Tensor, sigma: float) -> None:
        self._targets = targets / sigma**2
        # −|p − t|² / 2σ², expanded. The point's own norm is constant in a row, so it is left out.
        self._offsets = -targets.square().sum(dim=1) / (2 * sigma**2)
        kernel = _softmax(torch.addmm(self._offsets, points, self._targets.T)) + 1e-20
        target_scales = torch.ones_like(kernel[0])
        for _ in range(_ITERATIONS):
            point_scales = 1 / (kernel @ target_scales)
            target_scales = 1 / (kernel.T @ point_scales)
            # With few colours, the scales would overflow unless they are centred on 1.
            target_scales = target_scales / (target_scales.min() * target_scales.max()).sqrt()
        self._potential = target_scales.log()

    def soft_assignment(self, points: torch.Tensor) -> torch.Tensor:
        """Returns the weight of each target, (N, M), for points, (N, D). Each row sums to 1."""
        return _softmax(torch.addmm(self._offsets + self._potential, points, self._targets.T))

    def hard_assignment(self, points: torch.Tensor, damping: torch.Tensor) -> torch.Tensor:
        """Returns the index of the best target, (N,), for each of the points, (N, D).

        The best target is the nearest target, except that otherwise rare targets get a bonus. The
        method is much faster than `soft_assignment`, but uses the targets less evenly, because the
        bonus is only a fraction of the dual potential.

        Args:
            damping: the fraction that is taken off the bonus for each point, (N,) in [0, 1].
        """
        bonus = _HARD_ASSIGNMENT_POTENTIAL_WEIGHT * self._potential
        # Homogeneous coordinates spare `addmm`'s copy of the offsets into every row.
        targets = torch.cat([self._targets.T, torch.stack([self._offsets + bonus, -bonus])])
        points = torch.column_stack([points, torch.ones_like(damping), damping])
        batch_size = _CPU_BATCH_SIZE if points.is_cpu else _GPU_BATCH_SIZE
        return find_best_matches(points, targets, batch_size)


def _softmax(scores: torch.Tensor) -> torch.Tensor:
    """Returns the softmax of each row of `scores`, (N, M), and overwrites `scores`.

    Very low scores are clamped, since they would give subnormal numbers, which are slow.
    """
    scores -= scores.amax(dim=1, keepdim=True)
    return scores.clamp_(min=-50).softmax(dim=1)


def find_best_matches(points: torch.Tensor, targets: torch.Tensor, batch_size: int) -> torch.Tensor:
    """Returns the index, (N,), of the target that has the largest dot product with each point.

    Args:
        points: the points as rows, (N, D).
        targets: the targets as columns, (D, M).
        batch_size: the number of points whose dot products are held in memory at once.
    """
    return torch.cat([_row_argmax(batch @ targets) for batch in torch.split(points, batch_size)])


def _row_argmax(scores: torch.Tensor) -> torch.Tensor:
    """Returns the column index of the maximum, (N,), in each row of a matrix, (N, M)."""
    if scores.is_cpu:  # NumPy's argmax is vectorised, and several times faster
        return torch.from_numpy(scores.numpy().argmax(axis=1))
    return scores.argmax(dim=1)
