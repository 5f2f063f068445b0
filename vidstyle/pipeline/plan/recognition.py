"""Recognises the frames of one edit in another, whatever their encoding, by their `Frame.cells`."""

from collections.abc import Iterable

import numpy as np
import numpy.typing as npt

from vidstyle.shots.black import MAX_BLACK_LEVEL
from vidstyle.shots.likeness import MAX_BLANK_STD
from vidstyle.types import BoolMask, FloatArray, ImageUint8

type Origins = npt.NDArray[np.intp]
"""For each frame of a new edit, the index of the same frame in the old edit, or -1."""

_PROBE_FRAMES = 24
"""Number of frames by which a shot is searched for."""
_MIN_TOLERANCE_GREY_LEVELS, _TOLERANCE_PER_CONTRAST = 1.5, 0.03
"""Largest root mean square change of a frame's cells that encoding explains: in a flat frame, and
in addition for each grey level of the cells' standard deviation."""
_MAX_PEAK_RATIO = 5
"""Largest change of a single cell, in tolerances. Two takes of a scene differ only in few cells."""
_MAX_TWIN_RATIO = 1.5
"""Factor by which the error of a second match may exceed the best, if both show one footage."""


def recognize_shots(shots: Iterable[ImageUint8], stored: ImageUint8, starts: list[int]) -> Origins:
    """Finds the frames of all shots of a new edit. Repeated footage is assigned in its order.

    Args:
        starts: the index of the first frame of each old shot.
    """
    owners = np.searchsorted(starts, range(len(stored)), "right")
    is_taken, results = np.zeros(len(stored), bool), []
    for cells in shots:
        best = origins = recognize_frames(cells, stored)
        found, is_free, twins = best >= 0, np.ones(len(stored), bool), []
        limit = _MAX_TWIN_RATIO * _sum_errors(cells[found], stored[best[found]])
        while found.any() and np.array_equal(origins >= 0, found):
            if _sum_errors(cells[found], stored[origins[found]]) > limit:
                break
            twins.append(origins)
            is_free &= ~np.isin(owners, owners[origins[found]])
            origins = recognize_frames(cells, stored, is_free)
        results.append(min(twins, key=lambda x: (is_taken[x[x >= 0]].any(), x.max()), default=best))
        is_taken[results[-1][found]] = True
    return np.concatenate(results)


def _sum_errors(cells: ImageUint8, stored: ImageUint8) -> float:
    return float(np.abs(cells.astype(np.float32) - stored).sum())


def recognize_frames(
    cells: ImageUint8, stored: ImageUint8, allowed: BoolMask | None = None
) -> Origins:
    """Finds the frames of one shot, (n, C), among all frames of the old edit, (N, C).

    Frames are matched in runs with a common offset, since neighbours look alike. No stored frame
    serves twice unless it is blank, so a longer shot is not padded with repetitions.
    """
    origins = np.full(len(cells), -1)
    tolerances = _MIN_TOLERANCE_GREY_LEVELS + _TOLERANCE_PER_CONTRAST * cells.std(axis=1)
    is_free = np.ones(len(stored), bool) if allowed is None else allowed.copy()
    while len(pending := np.flatnonzero(origins < 0)):
        probes = pending[np.unique(np.linspace(0, len(pending) - 1, _PROBE_FRAMES).astype(int))]
        likeness = 1 - _measure_distances(cells[probes], stored) / tolerances[probes, None]
        votes = np.zeros(len(cells) + len(stored))
        for probe, row in zip(probes, likeness.clip(0) * is_free, strict=True):
            votes[len(cells) - probe :][: len(stored)] += row
        candidates = pending + votes.argmax() - len(cells)
        is_inside = (candidates >= 0) & (candidates < len(stored))
        pending, candidates = pending[is_inside], candidates[is_inside]
        changes = np.abs(cells[pending].astype(np.float32) - stored[candidates])
        errors = np.maximum(
            np.sqrt((changes**2).mean(axis=1)), changes.max(axis=1) / _MAX_PEAK_RATIO
        )
        is_same = (errors <= tolerances[pending]) & is_free[candidates]
        if not is_same.any():
            break
        origins[pending[is_same]] = found = candidates[is_same]
        is_free[found] = find_blank_frames(stored[found])
    return origins


def find_blank_frames(cells: ImageUint8) -> BoolMask:
    """Returns which frames are one flat colour, and so could belong to any shot."""
    return np.asarray(cells.std(axis=1) < MAX_BLANK_STD)


def find_new_frames(cells: ImageUint8, origins: Origins) -> BoolMask:
    """Returns which frames need stylizing: those that were not found, unless they are black."""
    is_black = find_blank_frames(cells) & (cells.max(axis=1) <= MAX_BLACK_LEVEL)
    return np.asarray((origins < 0) & ~is_black)


def _measure_distances(probes: ImageUint8, stored: ImageUint8) -> FloatArray:
    """Returns the root mean square difference of each probe from each stored frame."""
    first, second = (cells.astype(np.float32) - 128 for cells in (probes, stored))
    lengths = [np.einsum("ij,ij->i", cells, cells) for cells in (first, second)]
    squares = lengths[0][:, None] + lengths[1] - 2 * first @ second.T
    return np.sqrt(squares.clip(0) / probes.shape[1])
