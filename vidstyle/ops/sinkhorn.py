"""Entropy-regularised optimal transport between two point sets."""

from __future__ import annotations

import torch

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
        self._targets = targets
        self._sigma = sigma
        kernel = torch.softmax(-transport_cost(points, targets, sigma), dim=1) + 1e-20
        target_scales = torch.ones_like(kernel[0])
        for _ in range(_ITERATIONS):
            point_scales = 1 / (kernel @ target_scales)
            target_scales = 1 / (kernel.T @ point_scales)
            target_scales = target_scales / target_scales.max()  # overflows with few colours
        self._potential = target_scales.log()

    def soft_assignment(self, points: torch.Tensor) -> torch.Tensor:
        """Returns each point's weights over the targets, (N, M). Rows sum to 1."""
        cost = transport_cost(points, self._targets, self._sigma)
        return torch.softmax(self._potential - cost, dim=1)

    def hard_assignment(self, points: torch.Tensor) -> torch.Tensor:
        """Returns the index of each point's target, (N,). Much faster than `soft_assignment`."""
        potential = _HARD_ASSIGNMENT_POTENTIAL_WEIGHT * self._potential * self._sigma**2
        # Half the squared distance, expanded. The point's own norm does not affect the argmax.
        offsets = potential - self._targets.square().sum(dim=1) / 2
        indices = []
        for batch in torch.split(points, _BATCH_SIZE):
            scores = torch.addmm(offsets, batch, self._targets.T)
            indices.append(row_argmax(scores))
        return torch.cat(indices)


def row_argmax(scores: torch.Tensor) -> torch.Tensor:
    """Returns the index of the maximum in each row of (N, M)."""
    if scores.device.type == "cpu":  # NumPy's is vectorised, and several times faster
        return torch.from_numpy(scores.numpy().argmax(axis=1))
    return scores.argmax(dim=1)


def transport_cost(points: torch.Tensor, targets: torch.Tensor, sigma: float) -> torch.Tensor:
    """Returns |p − t|² / 2σ², (N, M), for points, (N, D), and targets, (M, D)."""
    return torch.cdist(points, targets).square() / (2 * sigma**2)
