"""Decides which frames of a job its workspace holds already. Resuming and revising are the same."""

import logging
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import numpy as np

from vidstyle._version import __version__
from vidstyle.media.encoding.output import output_kind
from vidstyle.networks.weights import load_vgg
from vidstyle.pipeline.chunks.records import describe_encoding, divide_into_chunks
from vidstyle.pipeline.chunks.store import ChunkStore
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.job.tracked_masks import track_masks
from vidstyle.pipeline.plan.approval import Edit, describe_edit, read_approved_edit
from vidstyle.pipeline.plan.fingerprint import Fingerprinter, stays_as_filmed
from vidstyle.pipeline.plan.scans import make_scan_key, scan_looks
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.disk import list_names, translate_disk_errors
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import FRAMES_NAME, Layout, StoredShot, make_key
from vidstyle.progress import Progress
from vidstyle.shots.scan import ShotScan, list_scan_settings

logger = logging.getLogger(__name__)


class Plan(NamedTuple):
    """The shots of a job, and the stores of their frames and chunks."""

    scans: list[ShotScan]
    """The scan of each shot."""
    chunks: ChunkStore
    summary: str
    """A line on what the job reuses, and on what has changed. Empty in a new workspace."""
    edit: Edit


def plan_job(job: PreparedJob, workspace: Workspace, keep_frames: bool, progress: Progress) -> Plan:
    """Scans a job's input, and records the job's layout in a locked workspace of today's format.

    Nothing is deleted but damaged files, and this same job's frames that are encoded.

    Args:
        keep_frames: whether this job and all later ones keep the frames of encoded chunks.

    Raises:
        UsageError: two entries of `shots` name one shot.
    """
    earlier = workspace.read_layout()
    scans, layout, edit = lay_out(job, workspace, progress)
    approved = read_approved_edit(workspace)
    layout.is_kept = keep_frames = keep_frames or earlier.is_kept or approved is not None
    if (job.settings.start or job.settings.end) and workspace.list_work():
        has_other_frames = layout.list_frame_digests() != earlier.list_frame_digests()
        is_revision = layout.scan_keys[0] in earlier.scan_keys  # of the same input and range
        is_revision |= edit.has_same_input(approved)  # after an upgrade too
        layout.is_trial = earlier.is_trial or has_other_frames or (keep_frames and not is_revision)
    store = FrameStore(workspace.directory, layout)

    saved_names = list_names(workspace.directory / "frames")
    layout.command = make_key([dict(job.settings), layout.encoding, keep_frames])
    if keep_frames:
        previous = approved.layout if approved else earlier
        layout.retained = layout.list_keys() | previous.list_keys()
        layout.replaced = earlier.replaced or workspace.list_replaced()
        if not (earlier.is_kept or approved):
            _warn_about_deleted_frames(store)
    elif saved_names and layout.command != earlier.command:
        # A mistyped flag must not use up the frames with which the right job would resume.
        names = *saved_names, *list_names(workspace.directory / "checkpoints")
        layout.retained, layout.command = {Path(name).stem for name in names}, earlier.command
    begun = {name[:16] for name in saved_names} | workspace.list_replaced()
    layout.versions = {key: value for key, value in earlier.versions.items() if key in begun}
    layout.versions = {shot.key: __version__ for shot in layout.shots} | layout.versions
    _copy_repeated_shots(store)
    workspace.write_layout(layout)

    chunks = ChunkStore(job, store)
    chunks.prepare()
    _suggest_conform(store, edit, approved)
    return Plan(scans, chunks, _summarize(store, earlier), edit)


def start_afresh(job: PreparedJob, progress: Progress) -> None:
    """Empties a job's workspace, but only after all steps at which the job could be refused.

    Those steps run in a temporary workspace, whose scans and masks the job then takes over.
    """
    workspace = Workspace(job.workspace_directory)
    workspace.check_ownership()
    if not workspace.directory.exists():
        return
    for model in {look.settings.model_file for look in job.list_looks()} - {None}:
        load_vgg(str(model))
    with TemporaryDirectory() as directory, Workspace(Path(directory)) as trial:
        track_masks(job, plan_job(job, trial, False, progress).chunks.frames, progress)
        workspace.clear()
        with workspace, translate_disk_errors(workspace.directory):
            for part in filter(Path.is_dir, trial.directory.iterdir()):
                shutil.copytree(part, workspace.directory / part.name, dirs_exist_ok=True)


def lay_out(
    job: PreparedJob, workspace: Workspace, progress: Progress
) -> tuple[list[ShotScan], Layout, Edit]:
    """Returns the scans of a job's shots, the job's layout, and its record.

    The job's shots that a later job has replaced are brought back.
    """
    source, output_source = job.open_sources()
    fingerprinter = Fingerprinter(job, source)  # a download may fail, so it is first
    scanned = scan_looks(job, source, workspace.directory, progress)
    kinds = {list_scan_settings(look.settings): look.settings for look in job.list_looks()}
    layout = Layout(
        shots=fingerprinter.describe_shots(scanned),
        scan_keys=[make_scan_key(job, source, settings) for settings in kinds.values()],
        encoding=describe_encoding(job, output_source),
    )
    job.stamps.check_all()
    is_single = output_kind(job.output) == "image"
    layout.chunks = divide_into_chunks(layout, workspace.chunk_directory, is_single)
    workspace.restore(layout.list_keys())
    shots = [shot for shot, _ in scanned]
    return [shot.scan for shot in shots], layout, describe_edit(job, source, shots, layout)


def _warn_about_deleted_frames(store: FrameStore) -> None:
    """Warns if a job that keeps its frames resumes one that has deleted some."""
    if count := len(store.finished_frames() - store.saved_frames()):
        logger.warning(
            "--keep-workspace: the interrupted job has encoded and deleted %d frame%s, which a "
            "later revision may stylize again; to keep all frames, stop, and add --fresh",
            count,
            "s" * int(count > 1),
        )


def _suggest_conform(store: FrameStore, edit: Edit, approved: Edit | None) -> None:
    """Warns if shots of a new input are about to be stylized that `--conform` would keep."""
    if approved is None or edit.input_key in (approved.input_key, approved.conformed_key):
        return
    finished, known = store.finished_frames(), approved.layout.list_frame_digests()
    size = approved.layout.shots[0].fingerprint.get("render size")
    shots = [
        shot.frames
        for shot in store.layout.shots
        if not finished.issuperset(shot.frames)
        and shot.fingerprint[FRAMES_NAME] not in known
        and shot.fingerprint["render size"] == size
    ]
    if not shots:
        return
    recognizer = approved.create_recognizer()
    owners = recognizer.find_shots(edit.cells, shots, lambda *_: True)
    found = (recognizer.find_frames(edit.cells[shot], owners[shot]) >= 0 for shot in shots)
    if count := sum(np.mean(is_found) > 0.5 for is_found in found):
        logger.warning(
            "stylizing %d shot%s again that the last edit seems to have too; "
            "if only the edit has changed, stop, and add --conform to keep the approved frames",
            count,
            "s" * int(count > 1),
        )


def _copy_repeated_shots(store: FrameStore) -> None:
    """Gives a shot that a new edit shows once more the saved frames of its first appearance."""
    saved, finished = store.saved_frames(), store.finished_frames()
    for shot in store.layout.shots:
        key = make_key(shot.fingerprint)
        if shot.key == key or store.load_gaps(shot.first) is not None:
            continue
        original = next(other for other in store.layout.shots if other.key == key)
        if saved.issuperset(original.frames):
            for index, copied in zip(original.frames, shot.frames, strict=True):
                if copied not in finished:
                    store.copy_frame(store, index, copied)


def _summarize(store: FrameStore, earlier: Layout) -> str:
    """Returns `Plan.summary`, given the layout of the job before."""
    layout, finished = store.layout, store.finished_frames()
    if not (finished or earlier.shots):
        return ""
    others = [shot for shot in layout.shots if not finished.issuperset(shot.frames)]
    count, total = len(layout.shots), layout.shots[-1].frames.stop
    text = f"Reusing {count - len(others)} of {count} shot{'s' * (count > 1)}"
    text += f" ({len(finished)} of {total} frames)"
    if any(store.load_gaps(shot.first) for shot in others):
        return f"Reusing {len(finished)} of {total} frames; stylizing the rest."
    restarted = (shot for shot in others if shot.first not in finished)
    changes = {name for shot in restarted for name in _list_changes(shot, layout, earlier)}
    if changes:
        return f"{text}; changed in the rest: {', '.join(sorted(changes))}."
    return f"{text}; resuming the rest." if others else f"{text}."


def _list_changes(shot: StoredShot, layout: Layout, earlier: Layout) -> set[str]:
    """Returns the names of what differs between an unfinished shot and its earlier version."""

    def compare(first: dict[str, str], second: dict[str, str]) -> set[str]:
        return {name for name, _ in first.items() ^ second.items()}

    frames = shot.fingerprint[FRAMES_NAME]
    versions = [other for other in earlier.shots if other.fingerprint.get(FRAMES_NAME) == frames]
    if not versions:
        return {FRAMES_NAME} if earlier.shots else set()
    other = min(versions, key=lambda other: len(compare(shot.fingerprint, other.fingerprint)))
    if stays_as_filmed(shot.fingerprint) != stays_as_filmed(other.fingerprint):
        return {"style"}  # one of the two lists no settings, changed or not
    return compare(shot.fingerprint, other.fingerprint) or (
        # The frames were deleted once they were encoded.
        compare(shot.finishing | layout.encoding, other.finishing | earlier.encoding)
    )
