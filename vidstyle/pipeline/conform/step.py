"""Gives the approved frames the keys of a new edit, so that the next job reuses them.

Reuse by likeness cannot be the default: encoding again changes a frame as much as a corrected digit
does. Only the user can say that nothing but the edit has changed.
"""

import logging
from bisect import bisect_right
from collections.abc import Sequence
from contextlib import closing
from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np

from vidstyle.config.loading import Presets, is_built_in, preset_file
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.paths import PathLike
from vidstyle.pipeline.chunks.records import discard_chunks
from vidstyle.pipeline.conform.positions import Moves
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.job.validation import check_inputs
from vidstyle.pipeline.plan.approval import Edit, read_approved_edit
from vidstyle.pipeline.plan.fingerprint import list_look_changes
from vidstyle.pipeline.plan.planning import lay_out
from vidstyle.pipeline.plan.recognition import Origins, find_blank_frames, find_new_frames
from vidstyle.pipeline.run import to_progress
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import StoredShot
from vidstyle.progress import Progress

logger = logging.getLogger(__name__)

_MIN_SHARED_FRACTION = 0.25
"""Fraction of the shorter of two shots that both must show to count as one shot with one look."""


class ConformedShot(NamedTuple):
    """A shot of the new edit, or one that it no longer has. Frames count from the input's start."""

    was: range | None
    """The shot's frames in the old edit, or None if the shot is new."""
    now: range | None
    """The shot's frames in the new edit, or None if the shot is gone or joined."""
    status: str
    """Why the shot will be stylized, or "kept", "gone", or "joined" if it is part of another."""


class ConformedEdit(NamedTuple):
    """The result of `conform`, with the arguments for the next call of `stylize`."""

    shots: list[ConformedShot]
    preset: list[PathLike]
    """The presets and settings files, with a new file in place of each that has positions."""
    keywords: dict[str, Any]
    """The settings, with the new positions in `shots` and `cuts`."""


def conform(
    source: PathLike,
    style: PathLike | Sequence[PathLike],
    output: PathLike,
    *,
    preset: Presets = None,
    progress: Progress | bool = False,
    **keywords: Any,
) -> ConformedEdit:
    """Recognises the shots of a kept workspace in a new edit, so that the next job reuses them.

    Pass the new edit with the other arguments of the last `stylize`. The shots may be encoded
    again, reordered and trimmed. Nothing is stylized, and no approved frame is deleted. A settings
    file with positions, such as `looks.toml`, stays as it is, and gets a copy: `looks.edit2.toml`.

    Raises:
        UsageError: the workspace has no finished job, or that job had other positions.
        MediaError: an input cannot be read.
        WorkspaceError: the workspace cannot be written, or is locked by another process.
    """
    names: Any = preset if isinstance(preset, list | tuple) else [preset]
    presets = [name for name in names if name is not None]
    job = Job.create(source, style, output, Settings.load(presets, **keywords))
    workspace = Workspace(job.workspace_directory)
    workspace.check_ownership()
    if not (old := read_approved_edit(workspace)):
        raise UsageError(
            f"--conform: {job.output} has no finished job to start from; "
            "run the command for the old edit once, with --keep-workspace"
        )
    with closing(to_progress(progress)) as events, workspace:

        def describe(other: Job) -> Edit:
            check_inputs(other)
            return lay_out(prepare_job(other), workspace, events)[2]

        # 1. Find the frames, without the positions, which still refer to the old edit.
        plain = job.override(shots=(), cuts=("none",) * ("none" in job.settings.cuts))
        new = describe(plain)
        if (new.input_key, new.selection) == (old.input_key, old.selection):
            raise UsageError(f"--conform: the last job was for {job.source}; pass the new edit")
        _check_positions(job.settings, old)
        origins = old.recognize(new, new.layout.shots)

        # 2. Move the cuts, which decide the shots, and then the entries of those shots.
        cuts = [*plain.settings.cuts, *_move_cuts(job.settings, old, new, origins)]
        if len(cuts) > len(plain.settings.cuts):
            new = describe(plain.override(cuts=Settings.load(cuts=cuts).cuts))
        moves = Moves(_move_entries(job.settings, old, new, origins), [*map(str, cuts)])
        files = [*map(preset_file, presets)]
        presets = [
            name if is_built_in(file) else moves.write_file(file, old.name, new.name)
            for name, file in zip(presets, files, strict=True)
        ]
        if keywords.get("shots"):
            keywords["shots"] = [*map(dict, keywords["shots"])]
        moves.apply(keywords)

        # 3. Copy the frames of each shot whose look is the same in the next job.
        job = Job.create(source, style, output, Settings.load(presets, **keywords))
        new = describe(job)
        _warn_about_unmoved(job, new)
        return ConformedEdit(_keep_shots(job, workspace, old, new, origins), presets, keywords)


def _check_positions(settings: Settings, old: Edit) -> None:
    """Raises UsageError if a position is unknown, and so may refer to yet another edit."""
    unknown = [str(entry.at) for entry in settings.shots if str(entry.at) not in old.entries]
    unknown += [str(cut) for cut in settings.cuts if str(cut) not in ("none", *old.cuts)]
    if unknown:
        raise UsageError(
            f"--conform: the last job, for {old.name}, had no entry or cut at {unknown[0]}; "
            "pass that job's settings, and change them afterwards"
        )


def _list_owners(old: Edit, origins: Origins) -> Origins:
    """Returns the position of the old shot that has each of these frames, or -1."""
    starts = [shot.first for shot in old.layout.shots]
    return np.searchsorted(starts, origins, "right") - 1


def _move_cuts(settings: Settings, old: Edit, new: Edit, origins: Origins) -> list[str]:
    """Returns the undetected cuts between old shots that differ in look, or were cut by hand."""
    named = np.array([old.cuts[str(cut)] for cut in settings.cuts if cut != "none"], int)
    bounded = {*_list_owners(old, named), *_list_owners(old, named - 1)}
    looks, starts = [shot.look for shot in old.layout.shots], [x.first for x in new.layout.shots]
    owners, cuts = _list_owners(old, origins), []
    for last, first in pairwise(np.flatnonzero((origins >= 0) & ~find_blank_frames(new.cells))):
        before, after = owners[last], owners[first]
        is_needed = looks[before] != looks[after] or (before != after and bounded & {before, after})
        if is_needed and bisect_right(starts, last) == bisect_right(starts, first):
            # New frames between the two shots belong to the one that they continue.
            steps = np.abs(np.diff(new.cells[last : first + 1].astype(int), axis=0)).sum(axis=1)
            cuts.append(f"{new.numbers[last + 1 + steps.argmax()]}f")
    return cuts


def _find_ancestors(old: Edit, new: Edit, origins: Origins) -> list[StoredShot | None]:
    """Returns for each new shot the old shot that it mainly shows, if any."""
    shots, owners = old.layout.shots, _list_owners(old, origins)
    old_detail, new_detail = (~find_blank_frames(edit.cells) for edit in (old, new))
    ancestors: list[StoredShot | None] = []
    for shot in new.layout.shots:
        counts = new_detail[shot.frames] if new_detail[shot.frames].any() else [True] * shot.count
        votes = np.bincount(owners[shot.frames] + 1, counts, len(shots) + 1)[1:]
        best = shots[votes.argmax()]
        shorter = min(np.sum(counts), old_detail[best.frames].sum())
        ancestors.append(best if votes.max() > _MIN_SHARED_FRACTION * shorter else None)
    return ancestors


def _move_entries(
    settings: Settings, old: Edit, new: Edit, origins: Origins
) -> dict[str, list[str]]:
    """Returns `Moves.entries`, and warns of the entries whose shot is gone."""
    pairs = [*zip(new.layout.shots, _find_ancestors(old, new, origins), strict=True)]
    moves = {}
    for at in dict.fromkeys(str(entry.at) for entry in settings.shots):
        heirs = (shot for shot, other in pairs if other and old.entries[at] in other.frames)
        moves[at] = [f"{new.numbers[shot.first + shot.count // 2]}f" for shot in heirs]
        if not moves[at]:
            logger.warning("shots: leaving out the entry at %s, whose shot was not found", at)
    return moves


def _warn_about_unmoved(job: Job, new: Edit) -> None:
    """Warns of the settings that count frames, but cannot follow their shots."""
    settings = job.settings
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
            job.source.name,
        )


def _keep_shots(
    job: Job, workspace: Workspace, old: Edit, new: Edit, origins: Origins
) -> list[ConformedShot]:
    """Saves the old frames under the new keys, in each shot for which they are all valid."""

    def locate(edit: Edit, shot: StoredShot) -> range:
        return range(edit.numbers[shot.first], edit.numbers[shot.frames[-1]] + 1)

    before, after = (FrameStore(workspace.directory, edit.layout) for edit in (old, new))
    saved, is_blank = before.saved_frames(), find_blank_frames(old.cells)
    has_same_masks = new.masks_key == old.masks_key != ""
    looks, ancestors, rows = job.list_looks(), _find_ancestors(old, new, origins), []
    keys: set[str] = set()
    source, _ = prepare_job(job).open_sources()
    for shot, ancestor in zip(after.layout.shots, ancestors, strict=True):
        found = origins[shot.frames].tolist()
        if ancestor is None:
            status = "new"
        elif missing := find_new_frames(new.cells[shot.frames], origins[shot.frames]).sum():
            status = f"{missing} frames are new" if missing > 1 else "1 frame is new"
        elif not saved.issuperset({*found} - {-1}):
            status = "its frames were deleted"
        else:
            shown = {
                before.shot_of(index).first for index in {*found} - {-1} if not is_blank[index]
            }
            others = map(before.shot_of, shown | {ancestor.first})
            changes = list_look_changes(shot, others, looks[shot.look], has_same_masks)
            status = f"changed: {', '.join(sorted(changes))}" if changes else "kept"
        if status == "kept":
            for index, origin in zip(shot.frames, found, strict=True):
                if origin < 0:  # a job would not paint a black frame either
                    after.save_frame(index, source.frame_at(index).image)
                else:
                    after.copy_frame(before.frame_file(origin), index)
            keys.add(shot.key)
        was = locate(old, ancestor) if ancestor else None
        rows.append(ConformedShot(was, locate(new, shot), status))
    # A job on the new edit may have been started without this step.
    discard_chunks(workspace.chunk_directory, keys - before.layout.list_names())
    shown = {before.shot_of(x).first for x in origins.tolist() if x >= 0 and not is_blank[x]}
    return rows + [
        ConformedShot(locate(old, shot), None, "joined" if shot.first in shown else "gone")
        for shot in before.layout.shots
        if shot not in ancestors
    ]
