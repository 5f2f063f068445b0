"""Schedules the shots of jobs on workers: processes of this machine, or of a Ray cluster.

Each task stylizes one shot, or one segment of a long shot, and encodes the chunks that its frames
complete. Tasks write to the job's workspace, so no frames are sent back. If a worker dies,
another worker resumes from the last checkpoint. A chunk whose frames are all saved, but which is
not encoded when the job starts or when the other tasks have ended, gets its own encoding task.
"""

import logging
import math
import os
import sys
from collections.abc import Generator, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import lru_cache
from logging.handlers import BufferingHandler
from typing import NamedTuple
from uuid import UUID, uuid4

import cv2
import torch

from vidstyle.device import default_torch_state, resolve_device
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.networks.weights import resolve_model
from vidstyle.pipeline.chunks.encoder import ChunkEncoder
from vidstyle.pipeline.chunks.store import ChunkStore
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.preparation import PreparedJob, prepare_job
from vidstyle.pipeline.job.tracked_masks import track_masks
from vidstyle.pipeline.job.validation import check_inputs, uses_cluster
from vidstyle.pipeline.plan.migration import migrate
from vidstyle.pipeline.plan.planning import plan_job, start_afresh
from vidstyle.pipeline.segments import Segment, load_segments, split_evenly, stylize_segment
from vidstyle.pipeline.workers.cluster import RayWorkers, connect_ray
from vidstyle.pipeline.workers.local import LocalWorkers
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.progress import Progress
from vidstyle.shots.scan import ShotScan

logger = logging.getLogger(__name__)

type Workers = LocalWorkers | RayWorkers
"""Runs `count` tasks at once in other processes, each with `threads` threads."""

_MAX_LOCKED_JOBS = 128
"""Largest number of jobs of a batch that are submitted at once. Each job's lock is an open file,
and macOS allows a process 256 open files."""
_WORKER_BASE_BYTES = 1.5e9
"""Peak main memory of a worker, in bytes, without the part that grows with the frames. The peak GPU
memory is estimated to be the same."""
_VIDEO_BYTES_PER_PIXEL, _PHOTO_BYTES_PER_PIXEL = 1000, 200
"""Further memory of a worker, in bytes per pixel of a video's render size, and of a photo."""


class _WorkOrder(NamedTuple):
    """The description of a job that is sent to a worker with each of the job's tasks."""

    job: PreparedJob
    submission_id: UUID
    """Identifies one submission of the job, so that a worker knows when to reread the inputs."""
    working_directory: str
    """The directory to which the job's paths are relative."""


class _Submission:
    """A job that is submitted to workers, with the job's running tasks and workspace lock."""

    _workers: Workers
    _chunks: ChunkStore

    def __init__(self, job: Job, fresh: bool, keep_workspace: bool, warnings: set[str]) -> None:
        self.job = job
        self._is_fresh, self._keep_workspace = fresh, keep_workspace
        self._warnings = warnings
        """The workers' warnings that have been logged, shared by all jobs of a batch."""
        self.error: Exception | None = None
        """The error that prevented the submission of the job, in whole or in part, if any."""
        self.lock = ExitStack()
        """Holds the workspace lock. Closing the stack stops the tasks, then releases the lock."""
        self.frame_count = self.reused_count = 0
        self.worker_bytes = _WORKER_BASE_BYTES
        """The peak memory of a worker that stylizes the job, in bytes."""
        self._scans: list[ShotScan] = []
        self._tasks: set[Future[list[str]]] = set()
        """The tasks that have not ended."""
        self._resumed_frames: set[int] = set()
        """Indices of the frames that were finished before the first task was submitted."""
        self._summary = ""
        try:
            self.job = prepare_job(job, fresh)
            info = check_inputs(self.job)
            self._order = _WorkOrder(_pin_models(self.job), uuid4(), os.getcwd())
        except Exception as error:  # a corrupt input must not stop the other jobs
            self.error = error
            return
        self.frame_count = info.frames
        pixel_bytes = _PHOTO_BYTES_PER_PIXEL if info.kind == "image" else _VIDEO_BYTES_PER_PIXEL
        self.worker_bytes += pixel_bytes * math.prod(self._order.job.render_format.size)

    def plan(self, workers: Workers, progress: Progress) -> None:
        """Locks the workspace, plans the job and sets `reused_count`, unless that is done."""
        if self.error is not None or self._scans:
            return
        self._workers, job = workers, self._order.job
        with self._record_error():
            if self._is_fresh:
                start_afresh(on_local_device(job), progress)
            workspace = self.lock.enter_context(Workspace(job.workspace_directory))
            self.lock.callback(lambda: workers.stop(self._tasks))
            migrate(job, workspace, progress)
            self._scans, self._chunks, self._summary, _ = plan_job(
                job, workspace, self._keep_workspace, progress
            )
            store = self._chunks.frames
            self._resumed_frames = finished = store.finished_frames()
            others = [shot for shot in self._scans if not finished.issuperset(shot.frames)]
            # A resumed job must not split more shots, since a split changes the strokes.
            if not any(store.has_split(shot.first) for shot in others):
                self.reused_count = self.frame_count - sum(len(shot.frames) for shot in others)

    def start(self, frames_per_worker: float, progress: Progress) -> None:
        """Submits the unfinished segments of a job that is planned."""
        if self.error is not None:
            return
        job, store = self._order.job, self._chunks.frames
        with self._record_error():
            if self._chunks.open_chunks():
                track_masks(on_local_device(job), store, progress)
            self._submit_ready_chunks()
            if len(self._resumed_frames) < self.frame_count:
                self._chunks.check_disk_space()
                for segment in plan_segments(job, store, self._scans, frames_per_worker):
                    if not self._resumed_frames.issuperset(segment.frames):
                        self._submit(segment)

    @contextmanager
    def _record_error(self) -> Iterator[None]:
        """Unlocks the workspace after an error, which must not stop the other jobs."""
        try:
            with self.lock:
                yield
                held = self.lock.pop_all()
            self.lock.push(held)
        except Exception as error:
            self._tasks.clear()
            self.error = error

    def finish(self, progress: Progress) -> None:
        """Waits for the tasks, has the remaining chunks encoded, and unlocks the workspace."""
        with self.lock:
            if self._summary:
                progress.report_reuse(self._summary)
            if self._tasks and self._wait(progress):
                self._submit_ready_chunks()
                self._wait(Progress())

    def _submit(self, work: Segment | range) -> None:
        """Submits a task that stylizes a segment, or encodes the chunk with these frames."""
        self._tasks.add(self._workers.submit(_run_task, self._order, work, self._workers.threads))

    def _submit_ready_chunks(self) -> None:
        for chunk in filter(self._chunks.is_ready, self._chunks.ranges):
            self._submit(chunk)

    def _wait(self, progress: Progress) -> bool:
        """Reports frames as they appear in the workspace, until all tasks of the job have ended.

        Returns:
            False if the cluster has become too small to run the tasks.
        """
        name = self.job.source.name
        store = self._chunks.frames
        reported = self._resumed_frames.copy()
        progress.start(self.job.source, self.frame_count, len(reported))
        while self._tasks:
            if not self._workers.can_run():
                logger.warning(
                    "%s: no remaining node is large enough for a worker; "
                    "continuing on this machine",
                    name,
                )
                return False
            ended, self._tasks = wait(self._tasks, 0.5, FIRST_COMPLETED)
            new_frames = store.finished_frames() - reported
            for index in sorted(new_frames):
                progress.frame(index, None)
            reported |= new_frames
            for task in ended:
                try:
                    for message in task.result():
                        if message not in self._warnings:
                            self._warnings.add(message)
                            logger.warning("%s", message)
                except Exception as error:
                    logger.warning("%s: a worker failed: %s", name, str(error).splitlines()[-1])
        return True


def stylize_on_workers(
    jobs: Sequence[Job], count: int, progress: Progress, fresh: bool, keep_workspace: bool
) -> Generator[tuple[Job, Exception | None]]:
    """Has `count` workers stylize and encode jobs into their workspaces, but not join the chunks.

    All jobs must name the same device. Each workspace is locked until the job's tasks have ended.

    Yields each job once its tasks have ended: prepared, or with the error that prevented its
    submission. A failed task is logged and leaves chunks open, for `stylize` to complete. Closing
    the generator stops the remaining tasks.
    """
    warnings: set[str] = set()
    submissions = [_Submission(job, fresh, keep_workspace, warnings) for job in jobs]
    device = jobs[0].settings.device
    with ExitStack() as stack:
        workers: Workers
        if uses_cluster():
            workers = RayWorkers(stack.enter_context(connect_ray()), count, device)
        else:
            worker_bytes = max(submission.worker_bytes for submission in submissions)
            workers = stack.enter_context(closing(LocalWorkers(count, device, worker_bytes)))
        for number, submission in enumerate(submissions):
            if number % _MAX_LOCKED_JOBS == 0:
                group = submissions[number : number + _MAX_LOCKED_JOBS]
                for upcoming in group:
                    stack.enter_context(upcoming.lock)
                    # A new job reuses nothing, so the workers need not wait for its scan.
                    if upcoming.job.workspace_directory.exists():
                        upcoming.plan(workers, progress)
                frame_count = sum(other.frame_count - other.reused_count for other in submissions)
                for upcoming in group:
                    upcoming.plan(workers, progress)
                    upcoming.start(frame_count / workers.count, progress)
            submission.finish(progress)
            yield submission.job, submission.error


def _pin_models(job: PreparedJob) -> PreparedJob:
    """Returns a job with this machine's choice of models, since workers may get other models."""
    for settings, _ in job.list_looks():
        if settings.model == "prefer-vgg19":
            job = replace(job, preferred_model=resolve_model(settings.model))
        if (detector := job.resolve_detector(settings)) != "none":
            job = replace(job, people_detector=detector)
    return job


def on_local_device[JobT: Job](job: JobT) -> JobT:
    """Returns the job, with the device changed to `auto` if this process lacks the job's device.

    The head node may have no GPU, and Ray shows each worker its own GPU as `cuda:0`.
    """
    try:
        resolve_device(job.settings.device)
    except UsageError:
        return job.override(device="auto")
    return job


def plan_segments(
    job: PreparedJob, store: FrameStore, scans: Iterable[ShotScan], frames_per_worker: float
) -> Iterator[Segment]:
    """Yields the segments of all shots, after splitting long shots for parallel stylization.

    Only the unfinished end of a shot is split, and the split is saved in the workspace. A shot that
    an earlier run has split keeps its segments, a conformed shot has its gaps as segments, and a
    shot with a painting stays whole.

    A shot's segments are yielded last to first. Each segment blends into the first frame of the
    next segment, and in this order can find that frame in the workspace.

    Args:
        frames_per_worker: the target length of a segment, in frames.
    """
    finished, looks = store.finished_frames(), job.list_looks()
    for shot in scans:
        stored = store.shot_of(shot.first)
        # A painting determines the rest of its shot, which other segments would not see.
        is_painted = any(index in shot.frames for index in job.paintings)
        is_divided = store.load_split(shot.first) or store.load_gaps(shot.first) is not None
        if not (is_divided or is_painted or finished.issuperset(shot.frames)):
            starts = []
            for frames in stored.stretches:
                last_finished = max(finished.intersection(frames), default=frames.start - 1)
                count = round(len(frames) / frames_per_worker)
                unfinished = range(last_finished + 1, frames.stop)
                starts += split_evenly(unfinished, count, looks[stored.look].settings)
            store.save_split(shot.first, starts)
        yield from reversed(load_segments(store, shot))


@translate_memory_errors()
@default_torch_state()
def _run_task(order: _WorkOrder, work: Segment | range, threads: int) -> list[str]:
    """Stylizes a segment, or encodes the chunk with these frames. Runs in a worker.

    Returns:
        The warnings that were logged, such as about damaged files, for the user to see.
    """
    os.chdir(order.working_directory)
    os.environ["OMP_NUM_THREADS"] = str(threads)  # for `thread_count`
    torch.set_num_threads(threads)
    cv2.setNumThreads(threads)
    Workspace(order.job.workspace_directory).check_ownership()  # the path can lead elsewhere here
    with _collect_warnings() as records:
        job = on_local_device(order.job)
        if job is not order.job and resolve_device("auto").type == "cpu":
            logger.warning("a worker uses the CPU, since it lacks %s", order.job.settings.device)
        inputs, chunks = _open_job(job, order.submission_id)
        with ChunkEncoder(inputs, chunks) as encoder:
            if isinstance(work, Segment):
                stylize_segment(inputs, work, encoder, Progress())
                encoder.finish()
            else:
                encoder.encode(work, Progress())
        return [record.getMessage() for record in records]


@lru_cache(maxsize=1)
def _open_job(job: PreparedJob, _submission_id: UUID) -> tuple[JobInputs, ChunkStore]:
    """Reads a job's files once per submission. The files may change before the next submission."""
    inputs = JobInputs(job)
    inputs.frames = FrameStore(job.workspace_directory)
    return inputs, ChunkStore(job, inputs.frames)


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
