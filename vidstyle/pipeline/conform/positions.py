"""Moves the positions in a job's settings, `shots` and `cuts`, from one edit to another."""

import logging
from bisect import bisect_right
from collections.abc import Mapping, MutableMapping
from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.config.values import Position
from vidstyle.errors import UsageError
from vidstyle.pipeline.plan.approval import Edit
from vidstyle.pipeline.plan.recognition import Indices, find_blank_frames
from vidstyle.pipeline.workspace.layout import StoredShot
from vidstyle.types import FloatArray, ImageUint8

logger = logging.getLogger(__name__)

_MIN_SHARED_FRACTION = 0.25
"""Fraction of the shorter of two shots that both must show to count as one shot with one look."""
_MIN_CUT_STEP_RATIO = 2
"""Factor by which the image changes more at a visible cut than just before and after it."""


class Moves(NamedTuple):
    """The positions in a new edit."""

    entries: Mapping[str, list[str]]
    """The `at` of an entry → a position in each shot that the entry's shot has become."""
    cuts: list[str]
    """The new value of `cuts`."""

    def list_positions(self, entry: Mapping[str, Any]) -> list[str]:
        """Returns the new values of `at` for an entry of `shots`."""
        return self.entries[str(Position.parse(entry["at"]))]

    def changes_cuts(self, values: Mapping[str, Any]) -> bool:
        """Returns whether `cuts` has to stand in these keywords, or in this TOML document."""
        return bool(values.get("cuts") or (values.get("shots") and self.cuts))

    def apply(self, values: MutableMapping[str, Any]) -> None:
        """Replaces the positions in keywords, or in a TOML document."""
        if self.changes_cuts(values):
            values["cuts"] = self.cuts
        entries = values.get("shots") or []
        for number in reversed(range(len(entries))):
            entry = entries[number]
            if not (positions := self.list_positions(entry)):
                del entries[number]
                continue
            entry["at"] = positions[0]
            for position in reversed(positions[1:]):
                entries.insert(number + 1, {**entry, "at": position})


def check_positions(settings: Settings, old: Edit) -> None:
    """Raises UsageError if a position is unknown, and so may refer to yet another edit."""
    unknown = [str(entry.at) for entry in settings.shots if str(entry.at) not in old.entries]
    unknown += [str(cut) for cut in settings.cuts if str(cut) not in ("none", *old.cuts)]
    if unknown:
        raise UsageError(
            f"--conform: the last job, for {old.name}, had no entry or cut at {unknown[0]}; "
            "pass that job's settings, and change them afterwards"
        )


def move_cuts(settings: Settings, old: Edit, new: Edit, owners: Indices) -> list[str]:
    """Returns the undetected cuts between old shots that differ in look, or were cut by hand."""
    named = {old.cuts[str(cut)] for cut in settings.cuts if cut != "none"}
    shots, starts = old.layout.shots, [shot.first for shot in new.layout.shots]
    steps, cuts = _measure_steps(new.cells), []
    for last, first in pairwise(np.flatnonzero((owners >= 0) & ~find_blank_frames(new.cells))):
        before, after = shots[owners[last]], shots[owners[first]]
        is_named = named & {before.first, before.frames.stop, after.first, after.frames.stop}
        is_needed = before is not after and (before.look != after.look or is_named)
        if is_needed and bisect_right(starts, last) == bisect_right(starts, first):
            # New frames between the two shots belong to the one that they continue.
            cuts.append(f"{new.numbers[last + 1 + steps[last:first].argmax()]}f")
    return cuts


def is_cut_gradual(cells: ImageUint8, index: int) -> bool:
    """Returns whether the image changes no faster at a cut than around it, as in a dissolve."""
    around = cells[max(index - 2, 0) : index + 2]
    if len(around) < 4 or find_blank_frames(around[1:3]).any():
        return False
    before, step, after = _measure_steps(around)
    return bool(step < _MIN_CUT_STEP_RATIO * min(before, after))


def _measure_steps(cells: ImageUint8) -> FloatArray:
    """Returns the mean change of the cells from each frame to the next."""
    return np.abs(np.diff(cells.astype(np.float32), axis=0)).mean(axis=1)


def find_ancestors(old: Edit, new: Edit, owners: Indices) -> list[StoredShot | None]:
    """Returns for each new shot the old shot that it mainly shows, if any."""
    shots = old.layout.shots
    old_detail, new_detail = (~find_blank_frames(edit.cells) for edit in (old, new))
    ancestors: list[StoredShot | None] = []
    for shot in new.layout.shots:
        counts = new_detail[shot.frames] if new_detail[shot.frames].any() else [True] * shot.count
        votes = np.bincount(owners[shot.frames] + 1, counts, len(shots) + 1)[1:]
        best = shots[votes.argmax()]
        shorter = min(np.sum(counts), old_detail[best.frames].sum())
        ancestors.append(best if votes.max() > _MIN_SHARED_FRACTION * shorter else None)
    return ancestors


def move_entries(settings: Settings, old: Edit, new: Edit, owners: Indices) -> dict[str, list[str]]:
    """Returns `Moves.entries`, and warns of the entries whose shot is gone."""
    pairs = [*zip(new.layout.shots, find_ancestors(old, new, owners), strict=True)]
    moves = {}
    for at in dict.fromkeys(str(entry.at) for entry in settings.shots):
        heirs = (shot for shot, other in pairs if other and old.entries[at] in other.frames)
        moves[at] = [f"{new.numbers[shot.first + shot.count // 2]}f" for shot in heirs]
        if not moves[at]:
            logger.warning("shots: leaving out the entry at %s, whose shot was not found", at)
    return moves


def warn_about_unmoved(settings: Settings, new: Edit, name: str) -> None:
    """Warns of the settings that count the frames of the input `name`, but cannot follow shots."""
    values = {
        "--start": settings.start,
        "--end": settings.end,
        "--style-schedule": settings.style_schedule,
        "--keyframes": settings.keyframes,
        "--flow": settings.flow_files,
        "--select" if settings.select else "--mask": not new.masks_key,
    }
    if flags := [flag for flag, value in values.items() if value]:
        logger.warning(
            "%s: not moved with the shots, and now counting the frames of %s; "
            "if made for the old edit, adapt that and run --conform again",
            ", ".join(flags),
            name,
        )
