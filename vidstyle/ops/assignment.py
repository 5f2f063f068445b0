"""Assigns each patch of an image to a similar style patch, and favours the rarely used ones."""

import torch
from torch import Tensor

from vidstyle.ops.dispatch import primitive
from vidstyle.ops.sinkhorn import find_best_matches

_POTENTIAL_WEIGHT = 0.8
"""Factor on the dual potential. At 0, each point gets its nearest target. At 1, the potential puts
speckles into flat regions."""
_CPU_BATCH_SCORES = 1 << 19
"""Number of scores that a CPU computes at once, which stay in its cache."""
_MAX_EXHAUSTIVE_SCORES = 10_000_000
"""Number of points times targets above which a CPU searches shortlists."""
_GROUPS = 64
"""Number of groups of similar points, each of which has its own shortlist."""
_SHORTLIST_FRACTION = 1 / 6
"""Fraction of the targets that a shortlist holds."""
_SHORTLIST_DEVIATIONS = 3
"""Standard deviations above its group's mean at which a target's score is ranked for a shortlist.
By the mean alone, targets with much contrast would be left out, and the strokes would be softer."""
_USUAL_VARIANCE_FRACTION = 0.4
"""Variance of the Gaussian that weights a group's usual targets, relative to all targets'."""


def assign_patches(points: Tensor, targets: Tensor, potential: Tensor, damping: Tensor) -> Tensor:
    """Returns the index of the best target, (N,), for each of the points, (N, D).

    The best target is the nearest, except that otherwise rare targets get a bonus. A large search
    on a CPU is approximate: over 90 % of the points get their best target.

    Args:
        targets: the candidates, (M, D).
        potential: the `SinkhornTransport.potential` of each target, (M,).
        damping: the fraction that is taken off the bonus for each point, (N,) in [0, 1].
    """
    bonus = _POTENTIAL_WEIGHT * potential
    # In homogeneous coordinates, a score is one dot product. A point's own norm is left out.
    targets = torch.column_stack([targets, bonus - targets.square().sum(dim=1) / 2, -bonus])
    points = torch.column_stack([points, torch.ones_like(damping), damping])
    return search_targets(points, targets)


@primitive
def search_targets(points: Tensor, targets: Tensor) -> Tensor:
    """Returns the best target, (N,), for points in the coordinates of `assign_patches`."""
    if len(points) * len(targets) <= _MAX_EXHAUSTIVE_SCORES:
        return _search(points, targets)
    generator = torch.Generator().manual_seed(0)  # a regular stride could alias with stripes
    seeds = points[torch.randint(len(points), [_GROUPS], generator=generator), :-2]
    groups = _search(points[:, :-1], torch.column_stack([seeds, -seeds.square().sum(dim=1) / 2]))
    order, shortlists = groups.argsort(stable=True), _make_shortlists(points, targets, groups)
    batches = torch.split(points[order], groups.bincount(minlength=_GROUPS).tolist())
    best = [
        ids[_search(batch, targets[ids])] for batch, ids in zip(batches, shortlists, strict=True)
    ]
    return torch.empty_like(order).index_put_((order,), torch.cat(best))


def _make_shortlists(points: Tensor, targets: Tensor, groups: Tensor) -> Tensor:
    """Returns the indices of the targets, (groups, K), that may be best for a group's points."""
    sizes = groups.bincount(minlength=_GROUPS).clamp_min(1)[:, None]
    means, squares = (
        points.new_zeros(_GROUPS, points.shape[1]).index_add_(0, groups, values) / sizes
        for values in (points, points.square())
    )
    scores, variances = means @ targets.T, (squares - means.square())[:, :-2]
    # A target's lead over a group's usual targets varies with its distance from those targets.
    keys = targets[:, :-2]
    temperature = _USUAL_VARIANCE_FRACTION * keys.var(dim=0).sum() + 1e-6
    usual = (scores / temperature).softmax(dim=1) @ keys
    spreads = variances @ keys.square().T - 2 * (variances * usual) @ keys.T
    spreads += (variances * usual.square()).sum(dim=1, keepdim=True)
    scores += _SHORTLIST_DEVIATIONS * spreads.clamp_min(0).sqrt()
    length = round(_SHORTLIST_FRACTION * len(targets))
    return torch.from_numpy(scores.numpy().argpartition(-length, axis=1)[:, -length:])


def _search(points: Tensor, targets: Tensor) -> Tensor:
    """Returns the target, (N,), that has the largest dot product with each point, on a CPU."""
    return find_best_matches(points, targets.T, _CPU_BATCH_SCORES // len(targets))
