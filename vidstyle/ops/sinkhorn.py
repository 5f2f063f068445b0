"""Entropy-regularised optimal transport between two point sets."""

from __future__ import annotations

import torch
from torch.nn import functional

_ITERATIONS = 30
_HARD_ASSIGNMENT_POTENTIAL_WEIGHT = 0.8
"""Below 1, since the full dual potential puts speckles into flat regions."""
_BATCH_SIZE = 128
"""Points per batch of the search. Their scores stay in the CPU's cache."""


class SinkhornTransport:
    """Assigns points to targets so that all targets are used equally often.

    Uses Sinkhorn's algorithm (Cuturi 2013, arXiv 1306.0895). The fitted dual potential also applies
    to points that were not part of the fit.

    Args:
        points: (N, D).
        targets: (M, D).
        sigma: standard deviation of the Gaussian kernel, in the unit of the points.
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
            # With few colours, they would overflow unless they are centred on 1.
            target_scales = target_scales / (target_scales.min() * target_scales.max()).sqrt()
        self._potential = target_scales.log()

    def soft_assignment(self, points: torch.Tensor) -> torch.Tensor:
        """Returns each point's weights over the targets, (N, M). Rows sum to 1."""
        return _softmax(torch.addmm(self._offsets + self._potential, points, self._targets.T))

    def hard_assignment(self, points: torch.Tensor) -> torch.Tensor:
        """Returns the index of each point's target, (N,). Much faster than `soft_assignment`."""
        offsets = self._offsets + _HARD_ASSIGNMENT_POTENTIAL_WEIGHT * self._potential
        # Homogeneous coordinates spare `addmm`'s copy of the offsets into every row.
        targets = torch.cat([self._targets.T, offsets[None]])
        batches = torch.split(functional.pad(points, (0, 1), value=1.0), _BATCH_SIZE)
        return torch.cat([row_argmax(batch @ targets) for batch in batches])


def _softmax(scores: torch.Tensor) -> torch.Tensor:
    """Returns the softmax of each row of (N, M), without subnormal numbers, which are slow."""
    scores -= scores.amax(dim=1, keepdim=True)
    return scores.clamp_(min=-50).softmax(dim=1)


def row_argmax(scores: torch.Tensor) -> torch.Tensor:
    """Returns the index of the maximum in each row of (N, M)."""
    if scores.device.type == "cpu":  # NumPy's is vectorised, and several times faster
        return torch.from_numpy(scores.numpy().argmax(axis=1))
    return scores.argmax(dim=1)
