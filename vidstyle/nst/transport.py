"""Matches colours or patches with those of a style, so that all of the style's are used."""

from __future__ import annotations

import torch

_ROUNDS = 30
"""Of Sinkhorn's algorithm."""
_FAIR = 0.8
"""Share of the bonus that counts for the best match. With all of it, plain parts get specks."""
_AT_ONCE = 1 << 10
"""Points per batch of the search for the best match."""


class Transport:
    """Assigns `points` to `wanted` ones, so that all of those are used alike.

    Both are (n, values). A point prefers those within `similar`, and the wanted ones that would be
    left over get a bonus. This is optimal transport by Sinkhorn's algorithm (Cuturi 2013, arXiv
    1306.0895).
    """

    def __init__(self, points: torch.Tensor, wanted: torch.Tensor, similar: float) -> None:
        self._wanted = wanted
        self._similar = similar
        likeness = torch.softmax(-distances(points, wanted, similar), dim=1) + 1e-20
        gain = torch.ones_like(likeness[0])
        for _ in range(_ROUNDS):
            point_scales = 1 / (likeness @ gain)  # each point is given out once
            gain = 1 / (likeness.T @ point_scales)  # each wanted one is taken alike
            gain = gain / gain.max()  # else it overflows if there are few colours
        self._bonus = gain.log()

    def shares(self, points: torch.Tensor) -> torch.Tensor:
        """Returns how much of each wanted point some points take, (n, wanted). Rows sum to 1."""
        return torch.softmax(self._bonus - distances(points, self._wanted, self._similar), dim=1)

    def best(self, points: torch.Tensor) -> torch.Tensor:
        """Returns the index of a wanted point for each point, (n,). Much faster than `shares`."""
        bonus = _FAIR * self._bonus * self._similar**2
        # Half the square distance, multiplied out. A point's own length changes no maximum.
        offsets = bonus - self._wanted.square().sum(dim=1) / 2
        found = []
        for batch in torch.split(points, _AT_ONCE):
            scores = torch.addmm(offsets, batch, self._wanted.T)
            found.append(scores.argmax(dim=1))
        return torch.cat(found)


def distances(points: torch.Tensor, others: torch.Tensor, similar: float) -> torch.Tensor:
    """Returns half the squared distance of each two points, in units of `similar`."""
    return torch.cdist(points, others).square() / (2 * similar**2)
