"""Checks the frames of a new edit against the approved ones, and saves those that are unchanged."""

import filecmp
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import numpy as np

from vidstyle.config.settings import Look
from vidstyle.media.decoding.cursor import FrameCursor
from vidstyle.pipeline.chunks.records import discard_chunks
from vidstyle.pipeline.conform.positions import find_ancestors, is_cut_gradual
from vidstyle.pipeline.conform.verification import find_unchanged_frames
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.plan.approval import Edit
from vidstyle.pipeline.plan.fingerprint import list_frame_inputs, list_look_changes, stays_as_filmed
from vidstyle.pipeline.plan.recognition import Indices, list_spans
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import Layout, StoredShot, make_key
from vidstyle.pipeline.workspace.proofs import read_proof
from vidstyle.progress import Progress
from vidstyle.shots.scan import ShotScan
from vidstyle.types import BoolMask, ImageUint8

_KEPT_EARLIER = "kept from an earlier job"
"""The status of a shot whose frames are all saved, but not by the approved job."""


class ConformedShot(NamedTuple):
    """A shot of the new edit, or one that it no longer has. Frames count from the input's start."""

    was: range | None
    """The old frames that are reused, or else all frames of the old shot. None for a new shot."""
    now: range | None
    """The shot's frames in the new edit, or None if the shot is gone or joined."""
    status: str
    """Is "kept", "kept, but …" with the frames to stylize, or why all will be stylized.
    An old shot is "gone", or "joined" if it is part of another. A note on a dissolve may follow.
    """


class FrameReuse:
    """Gives the approved frames of an old edit the keys of a new one.

    Args:
        layout: the layout of the next job.
        owners: the old shot that each new frame shows.
    """

    def __init__(
        self, job: PreparedJob, layout: Layout, old: Edit, new: Edit, owners: Indices
    ) -> None:
        self._job, self._old, self._new, self._owners = job, old, new, owners
        self._before = FrameStore(job.workspace_directory, old.layout)
        layout = layout.model_copy(update={"retained": old.layout.list_keys()})
        self._after = FrameStore(job.workspace_directory, layout)
        self._saved = self._before.saved_frames()
        self._has_same_masks = new.masks_key == old.masks_key != ""
        self._cursor = FrameCursor(job.open_sources()[0].frames_ahead)

    def run(self, scans: list[ShotScan], progress: Progress) -> list[ConformedShot]:
        """Saves all reusable frames. Returns a row for each new shot, then for each lost shot."""
        old, new, shots = self._old, self._new, self._after.layout.shots
        recognizer, looks = old.create_recognizer(), self._job.list_looks()
        ancestors, rows = find_ancestors(old, new, self._owners), []
        used = np.full(len(new.cells), -1)
        # `--conform` of 1.9.0 has saved frames for a new edit without checking them.
        for first in {self._after.shot_of(x).first for x in self._after.list_unproven_frames()}:
            self._discard(self._after.shot_of(first))
        with closing(self._cursor):
            for shot, scan, ancestor in zip(shots, scans, ancestors, strict=True):
                origins = recognizer.find_frames(new.cells[shot.frames], self._owners[shot.frames])
                status = "new"
                if ancestor:
                    origins, status = self._judge(shot, scan, ancestor, origins, looks, progress)
                    used[shot.frames] = origins
                if not status.startswith("kept") and self._is_saved(shot):
                    status = _KEPT_EARLIER
                if shot.first and self._switches_in_dissolve(shot, used):
                    status += "; the look switches at once within a dissolve"
                was = self._locate_old(ancestor, used[shot.frames]) if ancestor else None
                rows.append(ConformedShot(was, _locate(new, shot.frames), status))
        for shot in (shot for shot in self._before.layout.shots if shot not in ancestors):
            status = "joined" if np.isin(used, shot.frames).any() else "gone"
            rows.append(ConformedShot(self._locate_old(shot, used), None, status))
        return rows

    def _judge(
        self,
        shot: StoredShot,
        scan: ShotScan,
        ancestor: StoredShot,
        origins: Indices,
        looks: list[Look],
        progress: Progress,
    ) -> tuple[Indices, str]:
        """Saves a shot's reusable frames. Returns their old indices, and the shot's status."""
        look, none = looks[shot.look], np.full(shot.count, -1)
        # After a lossless export, the shot's files are the approved ones.
        if twin := next((x for x in self._before.layout.shots if x.key == shot.key), None):
            is_lost = ~np.isin(shot.frames, [*self._after.finished_frames()])
            if is_lost.all():
                return none, "its frames were deleted"
            lost = self._name_frames(shot, is_lost, "was deleted", "were deleted")
            return np.where(is_lost, -1, twin.frames), f"kept, but {lost}" if lost else "kept"

        def list_changes(other: StoredShot) -> set[str]:
            return list_look_changes(shot, other, look, self._has_same_masks)

        if changes := list_changes(ancestor):
            return none, f"changed: {', '.join(sorted(changes))}"
        if self._saved.isdisjoint(ancestor.frames):
            return none, "its frames were deleted"
        if not any(self._before.proof_file(index).exists() for index in ancestor.frames):
            return none, "its proofs were deleted"
        owners = self._owners[shot.frames]
        for owner in {*owners.tolist()} - {-1}:
            if list_changes(self._before.layout.shots[owner]):
                origins[owners == owner] = -1
        is_lost = (origins >= 0) & ~np.isin(origins, [*self._saved])
        origins[is_lost] = -1
        if stays_as_filmed(shot.fingerprint):
            self._save(shot, none, np.full(shot.count, True))
            return origins, "kept"

        origins[~self._verify(shot, origins, progress)] = -1
        if self._has_all_frames(shot, origins):
            return origins, "kept"
        approved_time = _read_time(self._before, ancestor)
        if self._is_saved(shot) and _read_time(self._after, shot) < approved_time:
            return none, _KEPT_EARLIER  # the user returns to an edit that was approved before
        is_copied = scan.opacity == 0  # a job would not stylize these frames
        is_missing = (origins < 0) & ~is_copied
        lost = self._name_frames(shot, is_missing & is_lost, "was deleted", "were deleted")
        text = self._name_frames(shot, is_missing & ~is_lost, "is new", "are new")
        text = ", and ".join(filter(None, [text, lost]))
        if text and np.all(is_missing | is_copied):
            return none, text if lost else "all frames are new, changed or retimed"
        inputs = list_frame_inputs(shot, look, self._has_same_masks)
        if inputs and origins.tolist() != [*ancestor.frames]:
            return none, f"changed: the frames under {', '.join(inputs)}"
        if text and look.settings.video_mode.is_published and look.settings.temporal_weight:
            return none, f"{text}, and the published method needs the whole shot"
        self._save(shot, origins, is_copied)
        return origins, f"kept, but {text}" if text else "kept"

    def _name_frames(self, shot: StoredShot, mask: BoolMask, singular: str, plural: str) -> str:
        """Returns a clause on some frames of a shot, such as "0f to 7f are new", or else ""."""
        spans = (_locate(self._new, shot.frames[x.start : x.stop]) for x in list_spans(mask))
        names = ", ".join(f"{x[0]}f to {x[-1]}f" if len(x) > 1 else f"{x[0]}f" for x in spans)
        return names and f"{names} {plural if mask.sum() > 1 else singular}"

    def _verify(self, shot: StoredShot, origins: Indices, progress: Progress) -> BoolMask:
        """Returns which frames of a shot equal the proofs of the old frames `origins`."""

        def read_pairs() -> Iterator[tuple[ImageUint8 | None, ImageUint8]]:
            for frame, origin in zip(self._cursor.read(shot.frames), origins, strict=True):
                progress.stage(f"checking frame {self._new.numbers[frame.index]}")
                proof = read_proof(self._before.proof_file(origin)) if origin >= 0 else None
                yield proof, frame.rgb

        return find_unchanged_frames(read_pairs()) if origins.max() >= 0 else origins >= 0

    def _has_all_frames(self, shot: StoredShot, origins: Indices) -> bool:
        """Returns whether all of a shot is saved, and each reusable frame is the approved one."""
        pairs = zip(map(self._after.frame_file, shot.frames), origins.tolist(), strict=True)
        return self._is_saved(shot) and all(
            filecmp.cmp(file, self._before.frame_file(x)) for file, x in pairs if x >= 0
        )

    def _is_saved(self, shot: StoredShot) -> bool:
        return all(self._after.frame_file(index).exists() for index in shot.frames)

    def _save(self, shot: StoredShot, origins: Indices, is_copied: BoolMask) -> None:
        """Saves the old frames `origins` as a shot's own, and records the rest as its gaps.

        Args:
            is_copied: the frames that are saved as filmed if they have no old frame.
        """
        before, after = self._before, self._after
        # A gap includes the black frames beside it, since those have no strokes to go on from.
        is_new, is_open = (origins < 0) & ~is_copied, (origins < 0) | is_copied
        missing = {shot.first + n for x in list_spans(is_open) if is_new[x].any() for n in x}
        source = make_key([before.frame_file(x).name if x >= 0 else "" for x in origins])
        if after.load_gaps(shot.first, source) is None:  # a job may have begun with other strokes
            self._discard(shot)
            after.save_gaps(shot.first, missing, source)
        for index, origin in zip(shot.frames, origins.tolist(), strict=True):
            if origin >= 0:
                after.copy_frame(before, origin, index)
            elif index not in missing:
                (frame,) = self._cursor.read(range(index, index + 1))
                after.save_proof(frame)
                after.save_frame(index, frame.image)

    def _discard(self, shot: StoredShot) -> None:
        """Deletes the chunks and the unapproved frames of a shot of the new edit."""
        discard_chunks(self._after.workspace.chunk_directory, {shot.key})
        self._after.delete_shot(shot)

    def _switches_in_dissolve(self, shot: StoredShot, used: Indices) -> bool:
        """Returns whether the look changes at a shot's start, in new frames of a dissolve."""
        looks, earlier = self._job.list_looks(), self._after.shot_of(shot.first - 1)
        is_new = used[shot.first - 1 : shot.first + 1].max() < 0
        is_switch = looks[earlier.look] != looks[shot.look]
        return bool(is_switch and is_new and is_cut_gradual(self._new.cells, shot.first))

    def _locate_old(self, shot: StoredShot, used: Indices) -> range:
        """Returns the numbers of an old shot's frames that are used, or else of all its frames."""
        own = used[np.isin(used, shot.frames)]
        return _locate(self._old, range(own.min(), own.max() + 1) if len(own) else shot.frames)


def _read_time(store: FrameStore, shot: StoredShot) -> float:
    """Returns when the oldest saved frame of a shot was stylized, in seconds."""
    files = filter(Path.exists, map(store.frame_file, shot.frames))
    return min(file.stat().st_mtime for file in files)


def _locate(edit: Edit, frames: range) -> range:
    return range(edit.numbers[frames[0]], edit.numbers[frames[-1]] + 1)
