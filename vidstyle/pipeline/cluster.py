"""Parallel stylization of shots with Ray, on one machine or several with a shared file system.

Each task stylizes one shot, or one segment of a long shot, and encodes the chunks that its frames
complete. Tasks write to the job's workspace, so no images pass through Ray. If a worker dies,
another worker resumes from the last checkpoint. A chunk whose frames are all saved, but which is
not encoded when the job starts or when the other tasks have ended, gets its own encoding task.
"""

from __future__ import annotations

import logging
import math
import os
import signal
import sys
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import replace
from functools import lru_cache
from logging.handlers import BufferingHandler
from typing import Any, NamedTuple, TypeVar
from uuid import UUID, uuid4

import cv2
import torch

from vidstyle.device import resolve_device
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.networks.weights import resolve_model
from vidstyle.pipeline.chunks import ChunkStore
from vidstyle.pipeline.encoder import ChunkEncoder
from vidstyle.pipeline.fingerprint import find_workspace
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.job_inputs import JobInputs
from vidstyle.pipeline.preparation import PreparedJob, prepare_job
from vidstyle.pipeline.segments import (
    Segment,
    find_gaps,
    load_segments,
    scan_shots,
    split_evenly,
    stylize_segment,
)
from vidstyle.pipeline.tracked_masks import track_masks
from vidstyle.pipeline.validation import check_inputs
from vidstyle.pipeline.workspace import Workspace
from vidstyle.progress import Progress

logger = logging.getLogger(__name__)

JobT = TypeVar("JobT", bound=Job)
Resources = Mapping[str, float]
"""Amounts of "CPU" and "GPU", which a node has or a task reserves."""

_MAX_LOCKED_JOBS = 128
"""Largest number of jobs of a batch that are submitted at once. Each job's lock is an open file,
and macOS allows a process 256 open files."""
_MAX_TASK_RETRIES = 20
"""Largest number of times that Ray restarts a task whose worker has died."""


class _WorkOrder(NamedTuple):
    """The description of a job that is sent to a worker with each of the job's tasks."""

    job: PreparedJob
    submission_id: UUID
    """Identifies one submission of the job, so that a worker knows when to reread the inputs."""
    keep_workspace: bool
    working_directory: str
    """The directory to which the job's paths are relative."""
    threads: int
    """Number of threads that a task may use."""


class _Submission:
    """A job that is submitted to Ray, with the job's running tasks and workspace lock."""

    def __init__(self, job: Job, keep_workspace: bool, ray: Any, resources: Resources) -> None:
        self.job = job
        self.tasks: list[Any] = []
        """One `ray.ObjectRef` per task that has not ended."""
        self.error: Exception | None = None
        """The error that prevented the submission of the job, in whole or in part, if any."""
        self.lock = ExitStack()
        """Holds the workspace lock. Closing the stack cancels the tasks, then releases the lock."""
        self._resumed_frames: set[int] = set()
        """Indices of the frames that were finished before the first task was submitted."""
        self._ray = ray
        self._resources = resources
        threads = max(int(resources["CPU"]), 1)
        # Another machine may be able to download another model.
        model = resolve_model(job.settings.model)
        try:
            self.job = prepare_job(job, has_workers=True)
            job = self.job.override(model=model)
            job = replace(job, people_detector=job.resolve_detector())
            self._order = _WorkOrder(job, uuid4(), keep_workspace, os.getcwd(), threads)
            self.frame_count = check_inputs(job).frames
            self._chunks = ChunkStore(job, job.open_source(), keep_workspace)
        except Exception as error:  # a corrupt input must not stop the other jobs
            self.frame_count, self.error = 0, error

    def start(self, frames_per_worker: float, progress: Progress) -> None:
        """Locks the workspace, and submits each segment as soon as its shot is scanned."""
        if self.error is not None:
            return
        job = self._order.job
        try:
            with ExitStack() as lock:
                workspace = lock.enter_context(find_workspace(job))
                lock.callback(self._cancel)
                self._chunks.prepare()
                self._resumed_frames = workspace.finished_frames()
                if self._chunks.open_chunks():
                    track_masks(on_local_device(job), progress)
                self._submit_ready_chunks()
                if find_gaps(workspace, range(self.frame_count)):
                    self._chunks.check_disk_space()
                    for segment in plan_segments(job, workspace, frames_per_worker, progress):
                        if find_gaps(workspace, segment.frames):
                            self._submit(segment)
                self.lock.push(lock.pop_all())
        except Exception as error:  # a job that cannot start must not stop the others
            self.tasks.clear()
            self.error = error

    def finish(self, progress: Progress) -> None:
        """Waits for the tasks, has the remaining chunks encoded, and unlocks the workspace."""
        with self.lock:
            if self.tasks and self._wait(progress):
                self._submit_ready_chunks()
                self._wait(Progress())

    def _submit(self, work: Segment | range) -> None:
        """Submits a task that stylizes a segment, or encodes the chunk with these frames."""
        remote_function = self._ray.remote(_run_task).options(
            num_cpus=self._resources["CPU"],
            num_gpus=self._resources["GPU"],
            scheduling_strategy="SPREAD",
            max_retries=_MAX_TASK_RETRIES,
        )
        self.tasks.append(remote_function.remote(self._order, work))

    def _submit_ready_chunks(self) -> None:
        for chunk in filter(self._chunks.is_ready, self._chunks.ranges):
            self._submit(chunk)

    def _cancel(self) -> None:
        for task in self.tasks:
            self._ray.cancel(task, force=True)

    def _wait(self, progress: Progress) -> bool:
        """Reports frames as they appear in the workspace, until all tasks of the job have ended.

        Returns:
            False if the cluster has become too small to run the tasks.
        """
        name = self.job.source.name
        workspace = self._chunks.workspace
        reported = self._resumed_frames.copy()
        progress.start(self.job.source, self.frame_count, len(reported))
        while self.tasks:
            if not any(_fits(self._resources, node) for node in _live_nodes(self._ray)):
                # Ray would keep the tasks queued for ever, until a large enough node joins.
                logger.warning(
                    "%s: no remaining node is large enough for a worker; "
                    "continuing on this machine",
                    name,
                )
                return False
            ended, self.tasks = self._ray.wait(self.tasks, timeout=0.5)
            new_frames = workspace.finished_frames() - reported
            for index in sorted(new_frames):
                progress.frame(index, None)
            reported |= new_frames
            for task in ended:
                try:
                    for message in self._ray.get(task):
                        logger.warning("%s", message)
                except Exception as error:
                    logger.warning("%s: a worker failed: %s", name, str(error).splitlines()[-1])
        return True


def stylize_on_ray(
    jobs: Sequence[Job], workers: int, progress: Progress, keep_workspace: bool
) -> Generator[tuple[Job, Exception | None]]:
    """Stylizes and encodes jobs into their workspaces with Ray, without joining the chunks.

    All jobs must name the same device. Each workspace is locked until the job's tasks have ended.

    Yields each job once its tasks have ended: prepared, or with the error that prevented its
    submission. A failed task is logged and leaves chunks open, for `stylize` to complete. Closing
    the generator cancels the remaining tasks.

    Uses the cluster at `RAY_ADDRESS`, else the cluster that this machine belongs to, else starts
    Ray for the duration of the call.
    """
    with _connect_ray() as ray, ExitStack() as locks:
        device = jobs[0].settings.device
        resources = task_resources(_live_nodes(ray), workers, device)
        if not resources["GPU"]:
            resolve_device(device)  # raises, rather than let every worker fall back to its CPU
        submissions = [_Submission(job, keep_workspace, ray, resources) for job in jobs]
        frames_per_worker = sum(submission.frame_count for submission in submissions) / workers
        for number, submission in enumerate(submissions):
            if number % _MAX_LOCKED_JOBS == 0:
                for upcoming in submissions[number : number + _MAX_LOCKED_JOBS]:
                    locks.enter_context(upcoming.lock)
                    upcoming.start(frames_per_worker, progress)
            submission.finish(progress)
            yield submission.job, submission.error


def on_local_device(job: JobT) -> JobT:
    """Returns the job, with the device changed to `auto` if this process lacks the job's device.

    The head node may have no GPU, and Ray shows each worker its own GPU as `cuda:0`.
    """
    try:
        resolve_device(job.settings.device)
    except UsageError:
        return job.override(device="auto")
    return job


def task_resources(nodes: Sequence[Resources], workers: int, device: str) -> Resources:
    """Returns the most CPUs and GPUs per task with which `workers` tasks fit on the nodes at once.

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
    """Returns the resources of each node of the cluster that is alive."""
    return [node["Resources"] for node in ray.nodes() if node["Alive"]]


def _fits(resources: Resources, node: Resources) -> bool:
    """Returns whether a node has all the resources that one task reserves."""
    return all(node.get(name, 0) >= amount for name, amount in resources.items())


def plan_segments(
    job: PreparedJob, workspace: Workspace, frames_per_worker: float, progress: Progress
) -> Iterator[Segment]:
    """Yields the segments of all shots, after splitting long shots for parallel stylization.

    Only the unfinished end of a shot is split, and the split is saved in the workspace. A shot that
    an earlier run has split keeps its segments, and a shot with a painting stays whole.

    A shot's segments are yielded last to first. Each segment blends into the first frame of the
    next segment, and in this order can find that frame in the workspace.

    Args:
        frames_per_worker: the target length of a segment, in frames.
    """
    source, _ = job.open_sources()
    finished = workspace.finished_frames()
    for shot in scan_shots(job, source, workspace, progress):
        frames = shot.frames
        # A painting determines the rest of its shot, which other segments would not see.
        is_painted = any(index in frames for index in job.paintings)
        if not (workspace.load_split(shot.first) or is_painted):
            last_finished = max(finished.intersection(frames), default=frames.start - 1)
            count = round(len(frames) / frames_per_worker)
            unfinished = range(last_finished + 1, frames.stop)
            if starts := split_evenly(unfinished, count, job.settings):
                workspace.save_split(shot.first, starts)
        yield from reversed(load_segments(workspace, shot))


@translate_memory_errors()
def _run_task(order: _WorkOrder, work: Segment | range) -> list[str]:
    """Stylizes a segment, or encodes the chunk with these frames. Runs in a worker.

    Returns:
        The warnings that were logged, such as about damaged files, for the user to see.
    """
    os.chdir(order.working_directory)
    os.environ["OMP_NUM_THREADS"] = str(order.threads)  # for `thread_count`
    torch.set_num_threads(order.threads)
    cv2.setNumThreads(order.threads)
    inputs = _cached_inputs(on_local_device(order.job), order.submission_id)
    chunks = ChunkStore(order.job, inputs.output_source, order.keep_workspace)
    chunks.workspace.check_ownership()  # the path can lead elsewhere on this machine
    with _collect_warnings() as records, ChunkEncoder(inputs, chunks) as encoder:
        if isinstance(work, Segment):
            stylize_segment(inputs, work, encoder, Progress())
            encoder.finish()
        else:
            encoder.encode(work, Progress())
        return [record.getMessage() for record in records]


@lru_cache(maxsize=1)
def _cached_inputs(job: PreparedJob, _submission_id: UUID) -> JobInputs:
    """Reads a job's files once per submission. The files may change before the next submission."""
    return JobInputs(job)


@contextmanager
def _collect_warnings() -> Iterator[list[logging.LogRecord]]:
    """Yields a list that receives the warnings that vidstyle logs during the block."""
    handler = BufferingHandler(capacity=sys.maxsize)
    handler.setLevel(logging.WARNING)
    logging.getLogger("vidstyle").addHandler(handler)
    try:
        yield handler.buffer
    finally:
        logging.getLogger("vidstyle").removeHandler(handler)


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
