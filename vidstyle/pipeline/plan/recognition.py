"""Finds the shots and the frames of one edit in another, by their `Frame.cells`.

A shot is found even after a grade or under a title. The frames that are found in it are only
candidates for reuse, which `conform.verification` checks.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby

import numpy as np
import numpy.typing as npt

from vidstyle.types import BoolMask, FloatArray, ImageUint8

type Indices = npt.NDArray[np.intp]
"""Index of an old frame or an old shot for each frame of a new edit. -1 means no match."""

_MIN_TOLERANCE_GREY_LEVELS, _TOLERANCE_PER_CONTRAST = 1.5, 0.03
"""Largest root mean square change of a frame's cells that encoding explains: in a flat frame, and
in addition for each grey level of the cells' standard deviation."""
_ROUNDING_VARIANCE = 0.3
"""Mean squared change of the cells, in squared grey levels, that tells no two frames apart."""
_CHANGED_COST, _COST_PER_CORRELATION = 5, 5
"""Cost of a match beyond the tolerance, and its rise as the correlation of the detail falls from 1
to 0. A match within the tolerance costs less: the logarithm of its error."""
_MIN_CORRELATION = 0.45
"""Correlation of their detail from which two frames show one shot."""
_SHOT_JUMP_COST, _FRAME_JUMP_COST = 1, 0.5
"""Cost of going on with another old shot, and with another frame than the next."""
_BACKWARD_COST = 0.02
"""Cost per frame of running backwards, so that a static image runs forwards."""
_MAX_TWIN_COST = 0.5
"""Cost per frame by which a match may exceed the best, if both show the same footage."""
_MIN_RUN_FRAMES, _MIN_RUN_FRACTION = 12, 0.25
"""Length from which a run of frames has the old speed: in frames, or else as a fraction of the old
frames that the shot spans. A retimed shot falls into many short runs."""
_BLOCK_FRAMES = 128
"""Number of frames that are compared with the whole old edit at once."""


class Recognizer:
    """Searches an old edit for the footage of a new one.

    Args:
        cells: the cells of all frames of the old edit, (N, C).
        shots: the frame indices of each old shot.
        rows: the number of rows that a frame's cells form.
    """

    def __init__(self, cells: ImageUint8, shots: Sequence[range], rows: int) -> None:
        self._shots, self._rows = shots, rows
        self._levels, self._detail = self._describe(cells)
        self._squares = np.square(self._levels).mean(axis=1)

    def find_shots(
        self, cells: ImageUint8, shots: Iterable[range], is_same: Callable[[int, int], bool]
    ) -> Indices:
        """Returns the old shot that each frame of a new edit shows, in any order and at any speed.

        Of several like shots, the best match counts. Equal ones are assigned in their order.

        Args:
            is_same: checks a frame of the new edit against a frame of the old, given their indices.
        """
        owners, is_taken = np.full(len(cells), -1), np.zeros(len(self._levels), bool)

        def is_unchanged(part: range, origins: Indices) -> bool:
            found = np.flatnonzero(origins >= 0)
            probes = found[len(found) // 6 :: len(found) // 3 + 1]
            return len(probes) > 0 and all(is_same(part[x], origins[x]) for x in probes)

        for shot in shots:
            costs, has_detail = self._measure_shots(cells[shot]), ~find_blank_frames(cells[shot])
            runs, main = _find_runs(costs, 0, _SHOT_JUMP_COST), -1
            runs.sort(key=lambda item: -has_detail[item[0]].sum())
            for run, owner in runs:
                if owner == len(self._shots):
                    continue
                part, means = shot[run.start : run.stop], costs[run].mean(axis=0)
                twins = np.flatnonzero(means[:-1] <= means[owner] + _MAX_TWIN_COST).tolist()
                origins = {twin: self._align(cells[part], self._shots[twin]) for twin in twins}
                used = {twin: found[found >= 0] for twin, found in origins.items()}
                twins.sort(key=lambda twin: (is_taken[used[twin]].any(), twin != main))
                # New frames of a longer shot can resemble another take more than their own.
                may_continue = main >= 0 and means[main] < means[-1]
                if len(twins) > 1 or may_continue:
                    unchanged = (twin for twin in twins if is_unchanged(part, origins[twin]))
                    owner = next(unchanged, main if may_continue else owner)
                if main < 0 and len(used[owner]):  # a like shot may hold the remaining frames
                    runs += [(run[x.start : x.stop], owner) for x in list_spans(origins[owner] < 0)]
                owners[part], main = owner, owner if main < 0 else main
                is_taken[used.get(owner, [])] = True
        return owners

    def find_shot(self, cells: ImageUint8) -> int:
        """Returns the old shot that a single frame shows, or -1, given the frame's cells, (C,)."""
        owner = int(self._measure_shots(cells[None]).argmin())
        return -1 if owner == len(self._shots) or find_blank_frames(cells[None])[0] else owner

    def find_frames(self, cells: ImageUint8, owners: Indices) -> Indices:
        """Returns the old frame that each frame of one new shot may be, given `find_shots`.

        Only runs of frames that play forwards at the old speed count. No old frame serves twice,
        so a longer shot is not padded with repetitions.
        """
        origins = np.full(len(cells), -1)
        for owner, members in groupby(range(len(cells)), owners.__getitem__):
            if owner >= 0:
                part = [*members]
                origins[part] = self._align(cells[part], self._shots[owner])
        return origins

    def _align(self, cells: ImageUint8, shot: range) -> Indices:
        """Returns the result of `find_frames` for frames that all show one old shot."""
        old = slice(shot.start, shot.stop)
        both_ways = (
            np.concatenate([row, [np.inf], row[::-1] + _BACKWARD_COST, [np.inf]])
            for row in self._measure_frames(cells, old)
        )
        origins, is_free = np.full(len(cells), -1), np.ones(len(shot), bool)
        claims = []
        runs = _find_runs(both_ways, 1, _FRAME_JUMP_COST)
        for run, last in sorted(runs, key=lambda item: (item[1] > len(shot), -len(item[0]))):
            positions = np.arange(last + 1 - len(run), last + 1)
            positions = np.minimum(positions, 2 * len(shot) - positions)
            errors = np.square(cells[run] - self._levels[old][positions] - 128).mean(axis=1)
            is_found = is_free[positions] & (errors <= _find_tolerances(cells[run]))
            is_free[positions[is_found]] = False
            if last < len(shot):
                claims.append((run, np.where(is_found, shot.start + positions, -1)))
        span = np.ptp(np.flatnonzero(~is_free)) + 1 if not is_free.all() else 0
        for run, found in claims:
            if len(run) > min(_MIN_RUN_FRAMES - 1, _MIN_RUN_FRACTION * span):
                origins[run] = found
        return origins

    def _measure_shots(self, cells: ImageUint8) -> FloatArray:
        """Returns each new frame's cost under each old shot. The last column is for no match."""
        starts = [shot.start for shot in self._shots]
        unknown = _CHANGED_COST + _COST_PER_CORRELATION * (1 - _MIN_CORRELATION)
        rows = self._measure_frames(cells, slice(None))
        return np.array([np.r_[np.minimum.reduceat(row, starts), unknown] for row in rows])

    def _measure_frames(self, cells: ImageUint8, old: slice) -> Iterator[FloatArray]:
        """Yields for each new frame the cost of its match with each of some old frames."""
        for start in range(0, len(cells), _BLOCK_FRAMES):
            block = cells[start : start + _BLOCK_FRAMES]
            levels, detail = self._describe(block)
            errors = np.square(levels).mean(axis=1)[:, None] + self._squares[old]
            errors -= levels @ self._levels[old].T * (2 / levels.shape[1])
            yield from np.where(
                errors <= _find_tolerances(block)[:, None],
                np.log1p(errors.clip(0) / _ROUNDING_VARIANCE),
                _CHANGED_COST + _COST_PER_CORRELATION * (1 - detail @ self._detail[old].T),
            )

    def _describe(self, cells: ImageUint8) -> tuple[FloatArray, FloatArray]:
        """Returns the grey levels of frames around 0, and their detail with a length of at most 1.

        All detail gets the same contrast, so that neither a grade nor a title outweighs the rest.
        """
        levels = cells.astype(np.float32) - 128
        grids, parts = levels.reshape(len(cells), self._rows, -1), []
        for across, along in (1, 2), (2, 1):
            edges = np.tanh(np.diff(grids, axis=across) / _MIN_TOLERANCE_GREY_LEVELS)
            edges -= edges.mean(axis=along, keepdims=True)  # all shots share a letterbox's edges
            parts.append(edges.reshape(len(cells), -1))
        details = np.hstack(parts)
        return levels, details / np.linalg.norm(details, axis=1, keepdims=True).clip(1)


def find_blank_frames(cells: ImageUint8) -> BoolMask:
    """Returns which frames are nearly one flat colour, and so could belong to any shot."""
    return np.asarray(cells.std(axis=1) < 2 * _MIN_TOLERANCE_GREY_LEVELS)


def list_spans(mask: BoolMask) -> list[range]:
    """Returns the positions of each run of True in a mask."""
    edges = np.flatnonzero(np.diff(mask, prepend=False, append=False)).tolist()
    return [*map(range, edges[::2], edges[1::2], strict=True)]


def _find_tolerances(cells: ImageUint8) -> FloatArray:
    """Returns the largest mean squared change of each frame's cells that encoding explains."""
    return np.square(_MIN_TOLERANCE_GREY_LEVELS + _TOLERANCE_PER_CONTRAST * cells.std(axis=1))


def _find_runs(costs: Iterable[FloatArray], step: int, jump_cost: float) -> list[tuple[range, int]]:
    """Returns the cheapest path through the states of all frames, by the Viterbi algorithm.

    Args:
        costs: for each frame, the cost of each state.
        step: the number of states by which the path advances from frame to frame, unless it jumps.

    Returns:
        The frames between each two jumps, with the state of the last of them.
    """
    totals, starts = np.zeros(1), np.zeros(1, int)
    ends: list[tuple[int, int]] = []
    for frame, row in enumerate(costs):
        limit, totals = totals.min() + jump_cost, np.roll(totals, step)
        starts = np.where(totals > limit, frame, np.roll(starts, step)) + np.zeros(len(row), int)
        totals = np.minimum(totals, limit) + row
        ends.append((int(starts[totals.argmin()]), int(totals.argmin())))
    runs, stop = [], len(ends)
    while stop:
        start, state = ends[stop - 1]
        runs.append((range(start, stop), state))
        stop = start
    return runs[::-1]
