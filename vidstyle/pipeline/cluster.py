"""Parallel stylization of shots with Ray, on one machine or several with a shared file system.

Each task stylizes one shot, or one segment of a long shot, and writes its frames to the job's
workspace, so no images pass through Ray. If a worker dies, another resumes from its checkpoint.
"""

from __future__ import annotations

import logging
import math
import os
import signal
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import lru_cache
from typing import Any
from uuid import UUID, uuid4

import cv2
import torch

from vidstyle.device import resolve_device
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.media.source import Source
from vidstyle.pipeline.inputs import JobInputs
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.masks import track_masks
from vidstyle.pipeline.segments import (
    Segment,
    decode_shots,
    frame_range,
    load_segments,
    split_evenly,
    stylize_segment,
)
from vidstyle.pipeline.user_keyframes import read_keyframes
from vidstyle.pipeline.workspace import Workspace
from vidstyle.progress import Progress

logger = logging.getLogger(__name__)

Resources = Mapping[str, float]
"""Amounts of "CPU" and "GPU", which a node has or a task reserves."""

_MAX_LOCKED_JOBS = 128
"""Each lock is an open file, and macOS allows a process 256."""


class _Submission:
    """A job and its tasks on Ray."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.id = uuid4()
        self.tasks: list[Any] = []
        """One `ray.ObjectRef` per segment that has not ended."""
        self.error: Exception | None = None
        """Why the job could not be submitted, in whole or in part."""
        self.lock = ExitStack()
        """Closing it cancels the tasks, then unlocks the workspace."""
        try:
            self.frame_count = job.check_inputs().frames
        except Exception as error:  # a corrupt input must not stop the others
            self.frame_count, self.error = 0, error


def stylize_on_ray(
    jobs: Sequence[Job], workers: int, progress: Progress
) -> Generator[tuple[Job, Exception | None], None, None]:
    """Stylizes jobs on the same device into their workspaces, which are locked meanwhile.

    Yields each job once its tasks have ended, with the error that prevented its submission, if any.
    A failed task is logged and leaves frames missing, for `stylize` to compute. Closing the
    generator cancels the remaining tasks.

    Uses the cluster at `RAY_ADDRESS`, else the one that this machine belongs to, else starts Ray
    for the duration of the call.

    Raises:
        UsageError: the cluster does not respond, or lacks CPUs or the device.
    """
    with _connect_ray() as ray, ExitStack() as locks:
        device = jobs[0].settings.run.device
        resources = task_resources(_live_nodes(ray), workers, device)
        if not resources["GPU"]:
            resolve_device(device)  # raises, rather than let every worker fall back to its CPU
        submissions = [_Submission(job) for job in jobs]
        frames_per_worker = sum(submission.frame_count for submission in submissions) / workers
        for number, submission in enumerate(submissions):
            if number % _MAX_LOCKED_JOBS == 0:
                for upcoming in submissions[number : number + _MAX_LOCKED_JOBS]:
                    locks.enter_context(upcoming.lock)
                    _submit(upcoming, ray, resources, frames_per_worker)
            with submission.lock:
                if submission.tasks:
                    _wait(submission, ray, resources, progress)
            yield submission.job, submission.error


def on_local_device(job: Job) -> Job:
    """Returns the job with the device `auto` if this process lacks the one that it names.

    The head node may have no GPU, and Ray shows each worker its own GPU as `cuda:0`.
    """
    try:
        resolve_device(job.settings.run.device)
    except UsageError:
        return job.with_run(device="auto")
    return job


def task_resources(nodes: Sequence[Resources], workers: int, device: str) -> Resources:
    """Returns the largest reservation with which `workers` tasks fit on the nodes at once.

    A task cannot span nodes or GPUs. If the nodes have room for more such tasks, Ray runs more.

    Raises:
        UsageError: no node has a CPU.
    """
    nodes = [node for node in nodes if node.get("CPU")]
    if not nodes:
        raise UsageError("the Ray cluster has no CPUs; add a node, or check RAY_ADDRESS")
    gpu_count = sum(node.get("GPU", 0) for node in nodes)
    if gpu_count and device.startswith(("auto", "cuda")):
        tasks_per_gpu = math.ceil(workers / gpu_count)
        gpus = 1 / tasks_per_gpu
        capacities = [int(node.get("GPU", 0) * tasks_per_gpu) for node in nodes]
    else:
        gpus = 0
        capacities = [workers] * len(nodes)
    # Each task in turn goes to the node on which it gets the most CPUs.
    cpus_per_task = [
        node["CPU"] / count
        for node, capacity in zip(nodes, capacities, strict=True)
        for count in range(1, capacity + 1)
    ]
    cpus = sorted(cpus_per_task)[-workers]
    # Round down: Ray rounds up, which would leave one worker without resources.
    return {"CPU": int(1000 * cpus) / 1000, "GPU": int(1000 * gpus) / 1000}


def _live_nodes(ray: Any) -> list[Resources]:
    return [node["Resources"] for node in ray.nodes() if node["Alive"]]


def _fits(resources: Resources, node: Resources) -> bool:
    return all(node.get(name, 0) >= amount for name, amount in resources.items())


def _submit(
    submission: _Submission, ray: Any, resources: Resources, frames_per_worker: float
) -> None:
    """Locks the workspace, and submits each segment as soon as the end of its shot is detected."""
    job = submission.job
    if submission.error is not None:
        return
    remote_function = ray.remote(_stylize_segment).options(
        num_cpus=resources["CPU"],
        num_gpus=resources["GPU"],
        scheduling_strategy="SPREAD",
        max_retries=20,
    )
    threads = max(int(resources["CPU"]), 1)

    def cancel() -> None:
        for task in submission.tasks:
            ray.cancel(task, force=True)

    try:
        with ExitStack() as lock:
            workspace = lock.enter_context(job.workspace(submission.frame_count))
            lock.callback(cancel)
            if not workspace.is_complete:
                source = job.open_source()
                workspace.check_disk_space(source.info)
                track_masks(on_local_device(job), Progress())
                for segment in plan_segments(job, source, workspace, frames_per_worker):
                    task = remote_function.remote(job, submission.id, segment, os.getcwd(), threads)
                    submission.tasks.append(task)
            submission.lock.push(lock.pop_all())
    except Exception as error:  # as above
        submission.tasks.clear()
        submission.error = error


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


def _wait(submission: _Submission, ray: Any, resources: Resources, progress: Progress) -> None:
    """Reports frames as they appear in the workspace, until all tasks of the job have ended."""
    job = submission.job
    workspace = job.workspace(submission.frame_count)
    reported = set(workspace.files())
    progress.start(job.source, submission.frame_count, workspace.count_saved())
    while submission.tasks:
        if not any(_fits(resources, node) for node in _live_nodes(ray)):  # Ray would wait for ever
            logger.warning(
                "%s: no remaining node is large enough for a worker; continuing on this machine",
                job.source.name,
            )
            return
        finished, submission.tasks = ray.wait(submission.tasks, timeout=0.5)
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


@translate_memory_errors()
def _stylize_segment(
    job: Job, submission_id: UUID, segment: Segment, working_directory: str, threads: int
) -> None:
    """Stylizes the missing frames of a segment. Runs in a worker."""
    os.chdir(working_directory)  # the job's paths may be relative
    os.environ["OMP_NUM_THREADS"] = str(threads)  # for `thread_count`
    torch.set_num_threads(threads)
    cv2.setNumThreads(threads)
    job = job.with_saved_model()  # this machine may be able to download another model
    inputs = _cached_inputs(on_local_device(job), submission_id)
    stylize_segment(inputs, segment, job.workspace(), Progress().frame)


@lru_cache(maxsize=1)
def _cached_inputs(job: Job, _submission_id: UUID) -> JobInputs:
    """Reads the files once for all segments of a submission. They may change before the next."""
    return JobInputs(job)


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
