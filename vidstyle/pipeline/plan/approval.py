"""The record of the edit that a kept workspace has last completed, for `--conform`."""

from bisect import bisect_left
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import numpy as np

from vidstyle.media.decoding.source import Source, input_kind
from vidstyle.media.decoding.timeline import cut_numbers
from vidstyle.pipeline.job.looks import locate_looks
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.plan.recognition import Recognizer
from vidstyle.pipeline.plan.scans import ScannedShot, make_input_key
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.disk import read_arrays, write_arrays
from vidstyle.pipeline.workspace.layout import Layout, make_key
from vidstyle.shots.likeness import count_cell_rows
from vidstyle.types import ImageUint8


class Edit(NamedTuple):
    """The shots of a job, with all that is needed to find them again without the job's input."""

    name: str
    """The stem of the input's name."""
    input_key: str
    """Digest of the input's files."""
    selection: str
    """The job's range."""
    shots_json: str
    numbers: list[int]
    """Each frame's number in the whole input."""
    cells: ImageUint8
    """Each frame's `Frame.cells`, (N, C)."""
    entries: dict[str, int]
    """The `at` of each entry of `shots` → the index of its frame, or -1 outside the range."""
    cuts: dict[str, int]
    """Each position in `cuts` → the index of the frame after the cut."""
    masks_key: str
    """Digest of the masks if they are the same wherever a shot lies, and otherwise empty."""
    conformed_key: str = ""
    """Digest of the input to which `--conform` has last carried this edit's frames."""

    @property
    def layout(self) -> Layout:
        """The job's layout, with nothing but the shots."""
        return Layout.model_validate_json(self.shots_json)

    def has_same_input(self, other: Edit | None) -> bool:
        """Returns whether another edit shows the same range of the same files."""
        own = self.input_key, self.selection
        return other is not None and (other.input_key, other.selection) == own

    def create_recognizer(self) -> Recognizer:
        """Returns an index of this edit's frames, in which another edit's can be found."""
        return Recognizer(self.cells, [shot.frames for shot in self.layout.shots], self.cell_rows)

    @property
    def cell_rows(self) -> int:
        """The number of rows that each frame's cells form."""
        width, height = map(int, self.layout.shots[0].fingerprint["render size"].split("x"))
        return count_cell_rows((height, width))


def describe_edit(
    job: PreparedJob, source: Source, scanned: Sequence[ScannedShot], layout: Layout
) -> Edit:
    """Returns the record of a job that has been laid out."""
    settings, indices = job.settings, locate_looks(job, source)
    cuts = {
        str(cut): bisect_left(source.numbers, number)
        for cut in settings.cuts
        if source.info.kind != "image"  # a photo ignores them
        for number in cut_numbers(source.input_times, settings.override(cuts=(cut,)))
    }
    masks = [*map(Path, settings.mask)]
    masks_key = ""
    if not (
        settings.mask_track or settings.selected_points or {*map(input_kind, masks)} - {"image"}
    ):
        masks_key = make_key([*map(job.stamps.find_digest, masks), sorted(settings.selected_names)])
    return Edit(
        job.source.absolute().stem,
        make_input_key(job, source),
        f"{settings.start} {settings.end}",
        layout.model_dump_json(include={"shots"}),
        source.numbers,
        np.concatenate([shot.cells for shot in scanned]),
        {str(entry.at): indices.get(look, -1) for look, entry in enumerate(settings.shots, 1)},
        cuts,
        masks_key,
    )


def read_approved_edit(workspace: Workspace) -> Edit | None:
    """Returns the record of a workspace, or None if that is missing or invalid."""
    with suppress(ValueError, LookupError, TypeError, AttributeError):
        edit: Edit = from_arrays(Edit, read_arrays(workspace.edit_file, "a job writes it again"))
        indices = [index for shot in edit.layout.shots for index in shot.frames[: len(edit.cells)]]
        is_whole = indices == [*range(len(edit.cells))] and len(indices) == len(edit.numbers)
        if is_whole and edit.cell_rows:
            return edit
    return None


def approve_edit(workspace: Workspace, edit: Edit, is_trial: bool = False) -> None:
    """Records the edit of a job that has succeeded, unless that was a trial of another range."""
    approved = read_approved_edit(workspace) if is_trial else None
    if approved is None or approved.selection == edit.selection:
        write_arrays(workspace.edit_file, to_arrays(edit))
