"""Parallel stylization of shots with Ray, on one machine or several with a shared file system.

Each task stylizes one shot, or one segment of a long shot, and writes its frames to the job's
workspace, so no images pass through Ray. If a worker dies, another resumes from its checkpoint.
"""

from __future__ import annotations

import logging
import os
import signal
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

import cv2
import torch

from vidstyle.errors import UsageError
from vidstyle.media.source import Source, open_source
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.masks import track_masks
from vidstyle.pipeline.runner import JobRunner, decode_shots
from vidstyle.pipeline.segments import Segment, frame_range, load_segments, split_evenly
from vidstyle.pipeline.user_keyframes import read_keyframes
from vidstyle.pipeline.workspace import Workspace
from vidstyle.progress import Progress

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Submission:
    """A job whose shots have been submitted to Ray."""

    job: Job
    frame_count: int = 0
    tasks: list[Any] = field(default_factory=list)
    """One `ray.ObjectRef` per segment."""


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
        remote_function = ray.remote(_stylize_segment).options(
            num_cpus=cpus,
            num_gpus=min(1, resources.get("GPU", 0) / workers),
            scheduling_strategy="SPREAD",
            max_retries=20,
        )
        submissions = [_Submission(job, _count_frames(job)) for job in jobs]
        frames_per_worker = sum(submission.frame_count for submission in submissions) / workers
        for submission in submissions:
            _submit(submission, remote_function, max(int(cpus), 1), frames_per_worker)
        for submission in submissions:
            if submission.tasks:
                _wait(submission, ray, progress)
            yield submission.job


def _count_frames(job: Job) -> int:
    """Returns the job's number of frames, or 0 if its inputs are invalid."""
    with suppress(Exception):  # a corrupt input must not stop the others; `stylize` reports it
        return job.check_inputs().frames
    return 0


def _submit(
    submission: _Submission, remote_function: Any, threads: int, frames_per_worker: float
) -> None:
    """Submits one task per segment, as soon as the end of its shot is detected."""
    job = submission.job
    if not submission.frame_count:
        return
    with suppress(Exception), job.workspace(submission.frame_count) as workspace:  # as above
        if not workspace.is_complete:
            source = open_source(job.source, job.settings.run)
            track_masks(job, Progress())
            for segment in plan_segments(job, source, workspace, frames_per_worker):
                submission.tasks.append(remote_function.remote(job, segment, os.getcwd(), threads))


def plan_segments(
    job: Job, source: Source, workspace: Workspace, frames_per_worker: float
) -> Iterator[Segment]:
    """Splits the unsaved frames of long shots, unless an earlier run has, and yields all segments.

    A shot's segments come last to first, so that each finds its end keyframe in the workspace.
    """
    keyframes = read_keyframes(job.settings.style.keyframes, source)
    for shot in decode_shots(source):
        frames = frame_range(shot)
        shot_workspace = workspace.shot(shot.index)
        # A user keyframe determines the rest of its shot, which other segments would not see.
        if not (shot_workspace.load_split() or any(index in frames for index in keyframes)):
            last_saved = max(shot_workspace.saved_indices(), default=frames.start - 1)
            count = round(len(frames) / frames_per_worker)
            unsaved = range(last_saved + 1, frames.stop)
            shot_workspace.save_split(split_evenly(unsaved, count, job.settings.temporal))
        yield from reversed(load_segments(workspace, shot.index, frames))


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


def _stylize_segment(job: Job, segment: Segment, working_directory: str, threads: int) -> None:
    """Stylizes the missing frames of a segment. Runs in a worker."""
    os.chdir(working_directory)  # the job's paths may be relative
    os.environ["OMP_NUM_THREADS"] = str(threads)  # for `thread_count`
    torch.set_num_threads(threads)
    cv2.setNumThreads(threads)
    job = job.with_saved_model()  # this machine may be able to download another model
    _cached_runner(job).stylize_segment(segment, job.workspace(), lambda index, file: None)


@lru_cache(maxsize=1)
def _cached_runner(job: Job) -> JobRunner:
    """Returns the job's runner, so that a worker loads the network once for all its segments."""
    return JobRunner(job)


@contextmanager
def _connect_ray() -> Iterator[Any]:
    """Yields the `ray` module, connected to a cluster for the duration of the block."""
    os.environ.setdefault("RAY_USAGE_STATS_ENABLED", "0")  # no telemetry
    import ray

    connection: AbstractContextManager[Any] = nullcontext()
    if not ray.is_initialized():
        handler = signal.getsignal(signal.SIGTERM)
        try:
            connection = ray.init(log_to_driver=False, logging_level=logging.ERROR)
        except ConnectionError as error:
            raise UsageError(
                f"cannot connect to the Ray cluster: {error}; check RAY_ADDRESS"
            ) from None
        if callable(handler) and handler is not signal.getsignal(signal.SIGTERM):
            signal.signal(signal.SIGTERM, handler)  # Ray has replaced it
    with connection:
        yield ray
