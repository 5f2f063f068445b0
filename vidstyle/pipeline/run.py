"""The entry point that runs a job: validate, stylize, encode the chunks, and join them."""

import logging
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vidstyle.concurrency import keep_threads
from vidstyle.config.loading import Presets
from vidstyle.config.settings import Settings
from vidstyle.console import ProgressBar
from vidstyle.errors import UsageError, WorkspaceError, translate_memory_errors
from vidstyle.media.decoding.cursor import FrameCursor
from vidstyle.paths import PathLike
from vidstyle.pipeline.chunks.store import is_output_partly_moved
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.job.validation import (
    check_job,
    check_workers,
    find_unmet_needs,
    report_blend,
)
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.progress import Progress, record_stage_times

if TYPE_CHECKING:
    from vidstyle.pipeline.job.job_inputs import JobInputs
    from vidstyle.pipeline.plan.planning import Plan
    from vidstyle.pipeline.workspace.frame_store import FrameStore

logger = logging.getLogger(__name__)

# torch takes seconds to load, so modules that need torch are imported after validation.


def stylize(
    source: PathLike,
    style: PathLike | Sequence[PathLike],
    output: PathLike,
    *,
    preset: Presets = None,
    overwrite: bool = False,
    fresh: bool = False,
    keep_workspace: bool = False,
    progress: Progress | bool = False,
    workers: int | None = None,
    **keywords: Any,
) -> Path:
    """Stylizes a video, an image or an image sequence, and writes the result.

    Frames are encoded in chunks while the job runs. The chunks, and the frames that wait for their
    chunk, are kept in the workspace `OUTPUT.vidstyle/`, or in the directory `workspace`.
    A later call with the same output reuses each shot that the workspace holds unchanged, and so
    resumes an interrupted job. Shots and stage times are logged at level INFO.

    Args:
        source: a video, an image, a directory of frames, or a pattern such as `shot.%04d.png`.
        style: a style image, or a list of several. May be `[]` with `style_schedule` or
            `keyframes`, or to synthesise a texture from `source` with a content weight of 0.
        output: the path of the result, whose suffix selects the format. A trailing slash selects a
            directory of frames.
        preset: the name of a preset, or the path of a settings file, or a list of those,
            which apply in order.
        overwrite: replace an existing output.
        fresh: delete the workspace of an earlier run, once this job has been accepted.
        keep_workspace: keep all stylized frames, also when the job has finished. A later job with
            the same output then stylizes only the shots that have changed, and keeps them too.
            The shots that it replaces stay until the next job that replaces a shot.
        progress: True for a progress bar, or a `Progress` that receives the job's events.
        workers: the number of shots, or segments of long shots, to stylize in parallel: in
            processes of this machine, or on the Ray cluster that `RAY_ADDRESS` names.
        **keywords: settings, named like the flags: `style_scale=2` for `--style-scale 2`. `shots`
            is a list of dictionaries, such as `[{"at": "0:12", "style": "matisse.jpg"}]`.

    Returns:
        The path of the output.

    Raises:
        UsageError: a path or setting is invalid. Nothing was started.
        MediaError: an input cannot be read or changes, or the output cannot be written.
        WorkspaceError: the workspace cannot be written, or is locked by another process.
        OutOfMemoryError: the GPU or the main memory is full. Completed frames are kept.
        WeightsError: the model weights cannot be loaded.
    """
    job = Job.create(source, style, output, Settings.load(preset, **keywords))
    job.settings.warn_about_ignored(keywords, find_unmet_needs(job))
    report_blend(job, job.source)
    return run_job(job, to_progress(progress), overwrite, fresh, keep_workspace, workers)


def to_progress(progress: Progress | bool) -> Progress:
    """Returns the receiver of events that the argument `progress` of `stylize` selects."""
    return ProgressBar() if progress is True else progress or Progress()


@translate_memory_errors()
@keep_threads()
def run_job(
    job: Job,
    progress: Progress,
    overwrite: bool = False,
    fresh: bool = False,
    keep_workspace: bool = False,
    workers: int | None = None,
    follows_workers: bool = False,
) -> Path:
    """Validates and runs a job, and returns the path of the output. See `stylize`.

    Args:
        follows_workers: whether `stylize_on_workers` has just run the job, and reported its reuse.
    """
    overwrite = overwrite or (not fresh and is_output_partly_moved(job))
    check_job(job, overwrite)
    check_workers(workers)
    with record_stage_times(), closing(progress), ExitStack() as stack:
        progress.stage("starting")
        job = prepare_job(job, fresh)
        from vidstyle.device import default_torch_state
        from vidstyle.pipeline.job.job_inputs import JobInputs
        from vidstyle.pipeline.plan.approval import approve_edit
        from vidstyle.pipeline.plan.migration import clean_up, migrate
        from vidstyle.pipeline.plan.planning import plan_job, start_afresh
        from vidstyle.pipeline.scheduler import on_local_device, stylize_on_workers

        stack.enter_context(default_torch_state())
        inputs = JobInputs(on_local_device(job) if workers else job, progress.step)
        job.render_format.report_enlargement()
        workspace = Workspace(job.workspace_directory)
        if workers is not None:
            [(_, error)] = stylize_on_workers([job], workers, progress, fresh, keep_workspace)
            if error is not None:
                raise error
        elif fresh:
            start_afresh(job, progress)
        with workspace:
            try:
                migrate(job, workspace, progress)
                plan = plan_job(job, workspace, keep_workspace, progress)
                if plan.summary and not (workers or follows_workers):
                    progress.report_reuse(plan.summary)
                _complete_chunks(inputs, plan, progress)
                if plan.chunks.frames.layout.is_kept:
                    _complete_proofs(inputs, plan.chunks.frames, progress)
                progress.stage("joining the chunks")
                plan.chunks.join(inputs.source.times, overwrite)
            except Exception:  # a half-written input causes errors of any kind
                job.stamps.check_all()
                raise
            try:
                layout = plan.chunks.frames.layout
                if layout.is_kept:
                    approve_edit(workspace, plan.edit, layout.is_trial)
                if clean_up(workspace, layout) and not layout.is_kept:
                    logger.warning("%s stays, since it holds another job", workspace.directory)
            except UsageError as error:
                logger.warning("the output is complete, but the workspace stays: %s", error)
    return Path(job.output)


def _complete_proofs(inputs: JobInputs, store: FrameStore, progress: Progress) -> None:
    """Saves the proofs of the frames that an earlier job has saved without."""
    with closing(FrameCursor(inputs.source.frames_ahead)) as cursor:
        for index in store.list_unproven_frames():
            progress.stage(f"saving the proof of frame {inputs.source.numbers[index]}")
            store.save_proof(*cursor.read(range(index, index + 1)))


def _complete_chunks(inputs: JobInputs, plan: Plan, progress: Progress) -> None:
    """Stylizes and encodes on this machine the chunks that a job lacks, and verifies all."""
    from vidstyle.pipeline.chunks.encoder import ChunkEncoder
    from vidstyle.pipeline.job.tracked_masks import track_masks
    from vidstyle.pipeline.segments import stylize_shots

    chunks, frame_count = plan.chunks, inputs.source.info.frames
    inputs.frames = store = chunks.frames
    with ChunkEncoder(inputs, chunks) as encoder:
        if chunks.open_chunks():
            track_masks(inputs.job, store, progress)
            if len(store.finished_frames()) == frame_count:
                encoder.encode_ready_chunks(progress)
            # The encoder would find a damaged frame too late for this run to repair it.
            encoder.delete_damaged_frames(store.saved_frames().difference(*store.encoded_chunks()))
            finished_count = len(store.finished_frames())
            if finished_count < frame_count:
                chunks.check_disk_space()
                progress.start(inputs.job.source, frame_count, finished_count)
                stylize_shots(inputs, plan.scans, encoder, progress)
                encoder.encode_ready_chunks(progress)
            chunks.discard_damaged()
        if chunks.open_chunks():
            raise WorkspaceError(
                f"{store.directory}: damaged files were deleted; "
                "run the same command again to recompute them"
            )
        encoder.unify_headers()
