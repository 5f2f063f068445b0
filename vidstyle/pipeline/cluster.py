"""Parallel stylization of shots with Ray, on one machine or several with a shared file system.

Each task stylizes one shot and writes its frames to the job's workspace, so no images pass through
Ray. If a worker dies, another resumes the shot from its last checkpoint.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import islice
from typing import Any

import torch

from vidstyle.errors import UsageError
from vidstyle.media.source import open_source
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.masks import track_masks
from vidstyle.pipeline.runner import JobRunner, decode_shots
from vidstyle.progress import Progress
from vidstyle.types import Shot

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Submission:
    """A job whose shots have been submitted to Ray."""

    job: Job
    frame_count: int = 0
    tasks: list[Any] = field(default_factory=list)
    """One `ray.ObjectRef` per shot."""


def stylize_on_ray(jobs: Iterable[Job], workers: int, progress: Progress) -> Iterator[Job]:
    """Stylizes jobs into their workspaces, and yields each job once its tasks have ended.

    A failed task leaves frames missing. `stylize` then computes them or raises the error.

    Uses the cluster at `RAY_ADDRESS`, else the one that this machine belongs to, else starts Ray
    for the duration of the call.

    Raises:
        UsageError: the cluster does not respond.
    """
    with _connect_ray() as ray:
        resources = ray.cluster_resources()
        # Round down: Ray rounds up, which would leave one worker without resources.
        cpus = int(1000 * resources["CPU"] / workers) / 1000
        remote_function = ray.remote(_stylize_shot).options(
            num_cpus=cpus,
            num_gpus=min(1, resources.get("GPU", 0) / workers),
            scheduling_strategy="SPREAD",
            max_retries=20,
        )
        submissions = [_submit(job, remote_function, max(int(cpus), 1)) for job in jobs]
        for submission in submissions:
            if submission.tasks:
                _wait(submission, ray, progress)
            yield submission.job


def _submit(job: Job, remote_function: Any, threads: int) -> _Submission:
    """Submits one task per shot, as soon as the shot's end is detected."""
    submission = _Submission(job)
    with suppress(Exception):  # a corrupt input must not stop the others; `stylize` reports it
        job.check_inputs()
        source = open_source(job.source, job.settings.run)
        submission.frame_count = source.info.frames
        with job.workspace(submission.frame_count) as workspace:
            if not workspace.is_complete:
                track_masks(job, source, Progress())
                for shot in decode_shots(source):
                    frame_count = sum(1 for _ in shot.frames)
                    task = remote_function.remote(
                        job, shot.index, shot.first, frame_count, os.getcwd(), threads
                    )
                    submission.tasks.append(task)
    return submission


def _wait(submission: _Submission, ray: Any, progress: Progress) -> None:
    """Reports frames as they appear in the workspace, until all tasks of the job have ended."""
    job = submission.job
    workspace = job.workspace()
    reported = set(workspace.files())
    progress.start(job.source, submission.frame_count, len(reported))
    pending = submission.tasks
    while pending:
        finished, pending = ray.wait(pending, timeout=0.5)
        files = workspace.files()
        for index in sorted(files.keys() - reported):
            progress.frame(index, files[index])
        reported |= files.keys()
        for task in finished:
            try:
                ray.get(task)
            except Exception as error:
                reason = str(error).splitlines()[-1]
                logger.warning("%s: a worker failed: %s", job.source.name, reason)


def _stylize_shot(
    job: Job, shot_index: int, first: int, frame_count: int, working_directory: str, threads: int
) -> None:
    """Stylizes the missing frames of the shot that starts at frame `first`. Runs in a worker."""
    os.chdir(working_directory)  # the job's paths may be relative
    torch.set_num_threads(threads)
    runner = _cached_runner(job)
    frames = islice(runner.source.frames(first), frame_count)
    runner.stylize_shot(Shot(shot_index, first, frames), job.workspace(), lambda index, file: None)


@lru_cache(maxsize=1)
def _cached_runner(job: Job) -> JobRunner:
    """Returns the job's runner, so that a worker loads the network once for all its shots."""
    return JobRunner(job)


@contextmanager
def _connect_ray() -> Iterator[Any]:
    """Yields the `ray` module, connected to a cluster for the duration of the block."""
    os.environ.setdefault("RAY_USAGE_STATS_ENABLED", "0")  # no telemetry
    import ray

    connection: AbstractContextManager[Any] = nullcontext()
    if not ray.is_initialized():
        try:
            connection = ray.init(log_to_driver=False, logging_level=logging.ERROR)
        except ConnectionError as error:
            raise UsageError(
                f"cannot connect to the Ray cluster: {error}; check RAY_ADDRESS"
            ) from None
    with connection:
        yield ray
