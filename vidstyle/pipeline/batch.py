"""Batch processing: one job per input in a directory. A failed job does not stop the others."""

from __future__ import annotations

import logging
import traceback
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from vidstyle.config.loading import Presets
from vidstyle.config.settings import Settings
from vidstyle.errors import BatchError, MediaError, UsageError, VidstyleError
from vidstyle.media.encode import check_no_overlap, output_kind, output_path
from vidstyle.media.images import READABLE_SUFFIXES, is_animated, read_image_size
from vidstyle.media.sequences import (
    VIDEO_SUFFIXES,
    check_not_stream,
    frame_files,
    is_sequence,
    list_images,
)
from vidstyle.paths import PathLike, identify_file, to_path, to_paths
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.run import run_job, to_progress
from vidstyle.pipeline.validation import check_styles, check_workers, find_unmet_needs, report_blend
from vidstyle.pipeline.workspace import Workspace
from vidstyle.progress import Progress

logger = logging.getLogger(__name__)


def stylize_batch(
    directory: PathLike,
    style: PathLike | Sequence[PathLike],
    output_directory: PathLike,
    *,
    preset: Presets = None,
    overwrite: bool = False,
    fresh: bool = False,
    keep_workspace: bool = False,
    progress: Progress | bool = False,
    workers: int | None = None,
    **keywords: Any,
) -> list[Path]:
    """Stylizes every video, image and directory of frames in a directory and its subdirectories.

    Outputs are named after their inputs. Complete outputs are skipped unless `overwrite` is set.
    The shots of all videos share the `workers`. The other arguments apply to each job, and are
    described in `stylize`.

    Returns:
        The paths of the outputs that were written.

    Raises:
        UsageError: there are no inputs, two inputs have the same output, or a setting is invalid.
        BatchError: some jobs failed. The other jobs were completed. The error has the `outputs`
            and the `failures`, which were logged too.
    """
    settings = Settings.load(preset, **keywords)
    directory, styles = to_path(directory), to_paths(style)
    output_directory = output_path(output_directory)
    progress = to_progress(progress)
    sources = _list_inputs(directory, output_directory)
    jobs = [Job.from_paths(source, styles, output, settings) for output, source in sources.items()]
    check_styles(jobs[0])
    inputs = {path for job in jobs for path in job.inputs}
    check_no_overlap({path for job in jobs for path in job.outputs}, inputs)
    check_workers(workers)
    settings.warn_about_ignored(keywords, set.intersection(*map(find_unmet_needs, jobs)))
    report_blend(jobs[0], directory)
    pending = []
    for job in jobs:
        if overwrite or not _is_finished(job):
            pending.append(job)
        elif _find_last_change(job.output) < _find_last_change(job.source):
            logger.warning(
                "skipping %s, which is older than %s; to stylize it again, delete the output",
                job.output,
                job.source,
            )
    if skipped_count := len(jobs) - len(pending):
        logger.warning(
            "%s: skipping %d of %d outputs, which already exist; use --overwrite to replace them",
            output_directory,
            skipped_count,
            len(jobs),
        )
    job_count = len(pending)
    outputs, failures = [], {}

    @contextmanager
    def record_failure(job: Job) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # a corrupt file must not stop the batch
            logger.error("%s: %s", job.source.name, error)
            traceback.clear_frames(error.__traceback__)  # frees the failed job's memory
            failures[job.source] = error

    with ExitStack() as stack:
        for job in pending:
            with record_failure(job):
                if job.output.is_symlink():  # the user has named only the directory
                    raise UsageError(
                        f"{job.output} is a link; delete it, or stylize this input alone"
                    )
                if is_sequence(job.output):
                    stack.enter_context(_reserve_output(job))
                if fresh:
                    Workspace(job.workspace_directory).clear()
        pending = [job for job in pending if job.source not in failures]

        ready: Generator[tuple[Job, Exception | None]] = ((job, None) for job in pending)
        if workers is not None and pending:
            # The scheduler loads torch.
            from vidstyle.pipeline.scheduler import on_local_device, stylize_on_workers

            ready = stylize_on_workers(pending, workers, progress, keep_workspace)
            settings = on_local_device(jobs[0]).settings
        for job, submission_error in stack.enter_context(closing(ready)):
            with record_failure(job):
                if submission_error is not None:
                    raise submission_error
                local_job = replace(job, settings=settings)
                may_replace = overwrite or _is_reserved(job.output)
                output = run_job(local_job, progress, may_replace, keep_workspace=keep_workspace)
                outputs.append(output)
    if failures:
        raise BatchError(
            f"{len(failures)} of {job_count} failed, the others were completed; "
            "fix the errors above, then run the same command again",
            outputs,
            failures,
        )
    return outputs


@contextmanager
def _reserve_output(job: Job) -> Iterator[None]:
    """Creates an empty output, so that a name such as `50%discount.jpg` is no frame pattern.

    A file that is still empty on exit is deleted.
    """
    job.output.parent.mkdir(parents=True, exist_ok=True)
    if job.source.is_dir():
        job.output.mkdir()
    else:
        job.output.touch(exist_ok=False)
    try:
        yield
    finally:
        if _is_reserved(job.output):
            job.output.unlink()


def _is_reserved(output: Path) -> bool:
    """Returns whether an output is only a placeholder: an empty file with `%` in its name."""
    return "%" in output.name and output.is_file() and not output.stat().st_size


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


def _find_last_change(path: Path) -> float:
    """Returns the modification time, in seconds, of a file or of a directory's newest frame."""
    return max(file.stat().st_mtime for file in frame_files(path).values())


def _list_inputs(directory: Path, output_directory: Path) -> dict[Path, Path]:
    """Maps each output path to its input: a video, image or directory of frames below `directory`.

    Raises:
        UsageError: there are no inputs, two inputs share an output, or `output_directory` is not a
            separate directory.
    """
    check_not_stream(directory)
    if not directory.is_dir():
        raise UsageError(f"{directory}: not a directory; a batch needs a directory of inputs")
    if (
        identify_file(output_directory) == identify_file(directory)
        or output_kind(output_directory) != "frames"
        or output_directory.is_file()
    ):
        raise UsageError(
            f"{output_directory}: the output of a batch must be a separate directory, "
            "such as stylized/"
        )
    inputs: dict[Path, Path] = {}
    for source, output in _walk(directory, output_directory, {identify_file(output_directory)}):
        if output in inputs:
            raise UsageError(
                f"{inputs[output]} and {source} would both be written to {output}; rename one"
            )
        inputs[output] = source
    if not inputs:
        raise UsageError(
            f"{directory}: contains no videos, images or directories of frames; "
            "choose another directory"
        )
    return inputs


def _walk(
    directory: Path, output: Path, excluded: set[object], is_frames: bool = False
) -> Iterator[tuple[Path, Path]]:
    """Yields (input, output) for each input in a directory tree, sorted by name.

    Args:
        output: the output directory that corresponds to `directory`.
        excluded: the `identify_file` of each directory that is not entered.
        is_frames: whether the images in `directory` are the frames of one input.
    """
    excluded = excluded | {identify_file(directory)}  # a symbolic link may lead back here
    if is_frames:
        yield directory, output.with_name(output.name.replace(".", "_"))
    suffixes = VIDEO_SUFFIXES if is_frames else VIDEO_SUFFIXES | READABLE_SUFFIXES
    entries = sorted(directory.glob("[!.]*"))
    names = {path.name for path in entries if path.is_file()}
    for path in entries:
        if path.is_file() and path.suffix.lower() in suffixes:
            yield path, _output_path(path, output)
        elif path.is_dir() and path.suffix != ".vidstyle" and identify_file(path) not in excluded:
            images = list_images(path)
            if images and all({file.name, file.stem} & names for file in images):
                logger.warning("skipping %s as an earlier output; if it is not, run it alone", path)
            else:
                yield from _walk(path, output / path.name, excluded, _have_one_size(images))


def _have_one_size(images: list[Path]) -> bool:
    """Returns whether images all have the same size. Also True if an image is unreadable."""
    with suppress(MediaError):  # the job reports the error when it runs
        return len(set(map(read_image_size, images))) == 1
    return True


def _output_path(path: Path, directory: Path) -> Path:
    """Returns an input's output path in `directory`: the same name, if the format is suitable."""
    suffix = path.suffix.lower()
    try:
        is_video = suffix not in READABLE_SUFFIXES or is_animated(path)
    except MediaError:  # the job reports the error when it runs
        is_video = False
    if is_video and suffix == ".png":
        return directory / f"{path.stem}.apng"
    with suppress(UsageError):
        output_kind(path)
        if suffix != ".mov":  # .mov selects ProRes, ten times the size of a phone's video
            return directory / path.name
    return directory / f"{path.name}{'.mp4' if is_video else '.png'}"
