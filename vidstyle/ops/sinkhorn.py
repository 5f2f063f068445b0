"""Entropy-regularised optimal transport between two point sets."""

import torch

from vidstyle.ops.convert import Movable
from vidstyle.ops.dispatch import primitive

_ITERATIONS = 10
"""Number of Sinkhorn iterations. With fewer, the targets are used less evenly."""
_OVERRELAXATION = 1.5
"""Factor on the change of each iteration, which then achieves as much as three plain iterations."""


class SinkhornTransport(Movable):
    """Assigns points to nearby targets so that all targets are used about equally often.

    Sinkhorn's algorithm (Cuturi 2013, arXiv 1306.0895) fits a dual potential: a score per target
    that favours the targets that would otherwise be used rarely. The potential also applies to
    points that were not part of the fit.

    Args:
        points: the points to which the potential is fitted, (N, D).
        targets: the candidates to which points are assigned, (M, D).
        sigma: the standard deviation of the Gaussian kernel, in the unit of the points. A larger
            value spreads each point over more targets.

    Attributes:
        potential: each target's bonus, (M,), in the unit of half a squared distance.
    """

    def __init__(
        self, points: torch.Tensor, targets: torch.Tensor, sigma: float | torch.Tensor
    ) -> None:
        self._targets = targets / sigma**2
        # −|p − t|² / 2σ², expanded. The point's own norm is constant in a row, so it is left out.
        self._offsets = -targets.square().sum(dim=1) / (2 * sigma**2)
        kernel = _softmax(torch.addmm(self._offsets, points, self._targets.T)).add_(1e-20)
        point_potential, potential = torch.zeros_like(kernel[:, 0]), -kernel.sum(dim=0).log()
        for _ in range(_ITERATIONS - 1):
            # With few colours, the exponentials would overflow unless they are centred on 1.
            center = (potential.min() + potential.max()) / 2
            point_potential, potential = point_potential + center, potential - center
            point_potential.lerp_(-(kernel @ potential.exp()).log(), _OVERRELAXATION)
            potential.lerp_(-(point_potential.exp() @ kernel).log(), _OVERRELAXATION)
        self._offsets += potential
        self.potential = sigma**2 * potential

    def soft_assignment(self, points: torch.Tensor) -> torch.Tensor:
        """Returns the weight of each target, (N, M), for points, (N, D). Each row sums to 1."""
        return _softmax(torch.addmm(self._offsets, points, self._targets.T))


def _softmax(scores: torch.Tensor) -> torch.Tensor:
    """Returns the softmax of each row of `scores`, (N, M), and overwrites `scores`.

    Very low scores are clamped, since they would give subnormal numbers, which are slow.
    """
    scores -= scores.amax(dim=1, keepdim=True)
    return scores.clamp_(min=-50).softmax(dim=1)


def find_best_matches(points: torch.Tensor, targets: torch.Tensor, batch_size: int) -> torch.Tensor:
    """Returns the index, (N,), of the target that has the largest dot product with each point.

    Args:
        points: the points as rows, (N, D). In bfloat16, their best products must not be negative.
        targets: the targets as columns, (D, M).
        batch_size: the number of points whose dot products are held in memory at once.
    """
    return torch.cat([row_argmax(batch @ targets) for batch in torch.split(points, batch_size)])


@primitive
def row_argmax(scores: torch.Tensor) -> torch.Tensor:
    """Returns the column index of the maximum, (N,), in each row of a matrix, (N, M)."""
    # NumPy lacks bfloat16, whose positive values have the order of their bits.
    values = scores.view(torch.int16) if scores.dtype == torch.bfloat16 else scores
    return torch.from_numpy(values.numpy().argmax(axis=1))  # several times faster than torch's
