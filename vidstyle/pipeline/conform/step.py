"""Gives the approved frames the keys of a new edit, so that the next job reuses them.

Reuse by likeness cannot be the default, since a faint correction changes a frame no more than
encoding it again does.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import Any, NamedTuple

from vidstyle.config.loading import Presets, is_built_in, preset_file
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import Source
from vidstyle.paths import PathLike
from vidstyle.pipeline.conform.positions import (
    Moves,
    check_positions,
    move_cuts,
    move_entries,
    warn_about_unmoved,
)
from vidstyle.pipeline.conform.reuse import ConformedShot, FrameReuse
from vidstyle.pipeline.conform.settings_file import write_moved_file
from vidstyle.pipeline.conform.verification import find_unchanged_frames
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.job.validation import check_inputs
from vidstyle.pipeline.plan.approval import Edit, approve_edit, read_approved_edit
from vidstyle.pipeline.plan.planning import lay_out
from vidstyle.pipeline.run import to_progress
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import Layout
from vidstyle.pipeline.workspace.proofs import read_proof
from vidstyle.progress import Progress
from vidstyle.shots.likeness import make_thumbnail
from vidstyle.shots.scan import ShotScan
from vidstyle.types import BoolMask, ImageUint8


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
    again, reordered, trimmed and changed. The next job stylizes only their new and changed frames.
    This step stylizes nothing, and deletes no approved frame. A settings file with positions, such
    as `looks.toml`, stays as it is, and gets a copy: `looks.edit2.toml`.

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
        before = FrameStore(workspace.directory, old.layout)
        if before.list_unproven_frames():
            raise UsageError(
                f"--conform: the frames of {job.output} have no proofs yet; "
                f"run the last command, for {old.name}, once more. That stylizes nothing"
            )

        def describe(other: Job) -> tuple[list[ShotScan], Layout, Edit]:
            check_inputs(other)
            return lay_out(prepare_job(other), workspace, events)

        # 1. Find the shots, without the positions, which still refer to the old edit.
        plain = job.override(shots=(), cuts=("none",) * ("none" in job.settings.cuts))
        *_, new = describe(plain)
        if new.has_same_input(old):
            raise UsageError(
                f"--conform: the last job was for {job.source}; pass the new edit, "
                "or first take that job back by running the old edit's command again"
            )
        check_positions(job.settings, old)
        is_same = partial(_is_unchanged, prepare_job(plain).open_sources()[0], before)
        shots = [shot.frames for shot in new.layout.shots]
        recognizer = old.create_recognizer()
        owners = recognizer.find_shots(new.cells, shots, is_same)
        for index, cells in _read_skipped_frames(plain, new, owners < 0):
            owners[index] = max(owners[index], recognizer.find_shot(cells))

        # 2. Move the cuts, which decide the shots, and then the entries of those shots.
        cuts = [*plain.settings.cuts, *move_cuts(job.settings, old, new, owners)]
        if len(cuts) > len(plain.settings.cuts):
            *_, new = describe(plain.override(cuts=Settings.load(cuts=cuts).cuts))
        moves = Moves(move_entries(job.settings, old, new, owners), [*map(str, cuts)])
        files = [*map(preset_file, presets)]
        presets = [
            name if is_built_in(file) else write_moved_file(file, moves, old.name, new.name)
            for name, file in zip(presets, files, strict=True)
        ]
        if keywords.get("shots"):
            keywords["shots"] = [*map(dict, keywords["shots"])]
        moves.apply(keywords)

        # 3. Save the unchanged frames of each shot whose look is the same in the next job.
        job = Job.create(source, style, output, Settings.load(presets, **keywords))
        scans, layout, new = describe(job)
        warn_about_unmoved(job.settings, new, job.source.name)
        rows = FrameReuse(prepare_job(job), layout, old, new, owners).run(scans, events)
        if old.conformed_key != new.input_key:
            approve_edit(workspace, old._replace(conformed_key=new.input_key))
        return ConformedEdit(rows, presets, keywords)


def _read_skipped_frames(
    job: Job, edit: Edit, is_unknown: BoolMask
) -> Iterator[tuple[int, ImageUint8]]:
    """Yields the index of an unknown frame with the cells of each frame that `fps` skips after it.

    After a trim, the old edit has selected the skipped frames. In fast motion, only those match.
    """
    if not (job.settings.fps and is_unknown.any()):
        return
    source, _ = prepare_job(job.override(fps=None)).open_sources()
    last_frames, selected = {shot.frames[-1] for shot in edit.layout.shots}, {*edit.numbers}
    for number, frame in zip(source.numbers, source.frames(), strict=True):
        index = bisect_right(edit.numbers, number) - 1
        if is_unknown[index] and index not in last_frames and number not in selected:
            yield index, make_thumbnail(frame.rgb).cells


def _is_unchanged(source: Source, before: FrameStore, index: int, origin: int) -> bool:
    """Returns whether a frame of a source equals the proof of the old frame `origin`."""
    pair = read_proof(before.proof_file(origin)), source.frame_at(index).rgb
    return bool(find_unchanged_frames([pair])[0])
