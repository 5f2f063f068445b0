"""Batch processing: one job per input in a directory. A failed job does not stop the others."""

import logging
import traceback
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from vidstyle.config.loading import Presets
from vidstyle.config.settings import Settings
from vidstyle.errors import BatchError, UsageError, VidstyleError
from vidstyle.media.encoding.output import check_no_overlap, output_path
from vidstyle.media.images.sequences import list_images
from vidstyle.paths import PathLike, to_path, to_paths
from vidstyle.pipeline.batch.batch_inputs import list_inputs
from vidstyle.pipeline.batch.provenance import Provenance, drop_video_settings
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.validation import (
    check_job,
    check_limits,
    check_styles,
    check_workers,
    find_unmet_needs,
    report_blend,
)
from vidstyle.pipeline.run import run_job, to_progress
from vidstyle.progress import Progress

logger = logging.getLogger(__name__)


def stylize_batch(
    directory: PathLike,
    style: PathLike | Sequence[PathLike],
    output_directory: PathLike,
    *,
    format: str | None = None,
    preset: Presets = None,
    overwrite: bool = False,
    fresh: bool = False,
    keep_workspace: bool = False,
    progress: Progress | bool = False,
    workers: int | None = None,
    **keywords: Any,
) -> list[Path]:
    """Stylizes every video, image and directory of frames in a directory and its subdirectories.

    Outputs are named after their inputs. Complete outputs are skipped unless `overwrite` is set,
    but an output counts as failed if it was made from another input, style or settings.
    The shots of all videos share the `workers`. The other arguments apply to each job, and are
    described in `stylize`.

    Args:
        format: the format of every video, animation and directory of frames: "mp4", "mkv", "webm",
            "mov", "gif", "webp" or "apng". Photos stay photos. By default, each input gets a format
            that suits it and can hold the codec.

    Returns:
        The paths of the outputs that were written.

    Raises:
        UsageError: there are no inputs, two inputs have the same output, or a setting or the
            format is invalid.
        BatchError: some jobs failed. Any other jobs were completed. The error has the `outputs`
            and the `failures`, which were logged too.
    """
    settings = Settings.load(preset, **keywords)
    directory, styles = to_path(directory), to_paths(style)
    output_directory = output_path(output_directory)
    progress = to_progress(progress)
    provenance = Provenance()
    sources = list_inputs(directory, output_directory, settings, format, provenance)
    jobs = [Job.from_paths(source, styles, output, settings) for output, source in sources.items()]
    check_styles(jobs[0])
    inputs = {path for job in jobs for path in job.inputs}
    check_no_overlap({path for job in jobs for path in job.outputs}, inputs)
    check_workers(workers)
    unmet_needs = set.intersection(*map(find_unmet_needs, jobs))
    settings.warn_about_ignored(keywords, unmet_needs)
    if format and "video input" in unmet_needs:
        logger.warning("ignoring --format, since %s has only photos", directory)
    report_blend(jobs[0], directory)
    pending, outputs = [], []
    failures: dict[Path, Exception] = {}
    record_failure = partial(catch_failure, failures)
    for given in jobs:
        job = drop_video_settings(given)
        with record_failure(job):
            if not overwrite and _is_finished(job):
                if changes := provenance.list_changes(given):
                    raise UsageError(
                        f"{job.output} is outdated, since this has changed: {', '.join(changes)}; "
                        "delete it to stylize it again"
                    )
                continue
            if job.output.is_symlink():  # the user has named only the directory
                raise UsageError(f"{job.output} is a link; delete it, or stylize this input alone")
            check_limits(job)
            if fresh and workers is not None and job.workspace_directory.exists():
                check_job(job, overwrite)  # the workers empty the workspace before `run_job`
            pending.append(job)
    job_count = len(pending) + len(failures)
    if skipped_count := len(jobs) - job_count:
        logger.warning(
            "%s: skipping %d of %d outputs, which already exist; use --overwrite to replace them",
            output_directory,
            skipped_count,
            len(jobs),
        )

    ready: Generator[tuple[Job, Exception | None]] = ((job, None) for job in pending)
    if workers is not None and pending:
        # The scheduler loads torch.
        from vidstyle.pipeline.scheduler import on_local_device, stylize_on_workers

        ready = stylize_on_workers(pending, workers, progress, fresh, keep_workspace)
        settings = on_local_device(jobs[0]).settings
    with closing(ready):
        for job, submission_error in ready:
            with record_failure(job):
                if submission_error is not None:
                    raise submission_error
                origin = provenance.describe(job)  # a style may be saved again during the job
                local_job = job.override(device=settings.device)
                output = run_job(
                    local_job,
                    progress,
                    overwrite,
                    fresh=fresh and workers is None,
                    keep_workspace=keep_workspace,
                    follows_workers=bool(workers),
                )
                outputs.append(output)
                provenance.record(job.output, origin)
    if failures:
        others = ", the others were completed" if outputs else ""
        raise BatchError(
            f"{len(failures)} of {job_count} failed{others}; "
            "fix the errors above, then run the same command again",
            outputs,
            failures,
        )
    return outputs


@contextmanager
def catch_failure(failures: dict[Path, Exception], job: Job) -> Iterator[None]:
    """Logs an exception of a job, and stores the exception in `failures` under the job's input."""
    try:
        yield
    except Exception as error:  # a corrupt file must not stop the batch
        logger.error("%s: %s", job.source.name, error)
        traceback.clear_frames(error.__traceback__)  # frees the failed job's memory
        failures[job.source] = error


def _is_finished(job: Job) -> bool:
    """Returns whether a job's output is complete.

    An output file appears atomically, but a directory must be checked for every frame.
    """
    with suppress(VidstyleError, OSError):  # the job reports the error when it runs
        if not job.output.is_dir():
            return job.output.stat().st_size > 0
        written = {file.stem for file in list_images(job.output)}
        names = job.open_source().names
        return all(Path(name).stem in written for name in names)
    return False
