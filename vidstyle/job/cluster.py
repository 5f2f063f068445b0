"""Paints shots in parallel with Ray, on one machine or on several that share a disk.

A worker gets a job and a shot, and writes the frames to the job's store. No pictures go through
Ray. If a worker dies, another one resumes its shot from the store.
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
from vidstyle.job.job import Job
from vidstyle.job.masks import follow_masks
from vidstyle.job.open_job import OpenJob
from vidstyle.job.progress import Progress
from vidstyle.media.reader import open_source
from vidstyle.types import Shot
from vidstyle.video.shots import split_shots

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Film:
    """A job whose shots were given to workers."""

    job: Job
    frames: int = 0
    shots: list[Any] = field(default_factory=list)
    """Ray's reference to each of them."""


def paint_on_ray(jobs: Iterable[Job], workers: int, progress: Progress) -> Iterator[Job]:
    """Paints jobs into their stores. Yields each when no worker paints it any more.

    If something went wrong, frames are missing: `stylize` paints them, or says why it cannot.

    Uses the cluster at `RAY_ADDRESS`, else the one that this machine belongs to, else starts Ray
    for this call.

    Raises:
        UsageError: the cluster does not respond.
    """
    with _connected_ray() as ray:
        resources = ray.cluster_resources()
        cpus = int(1000 * resources["CPU"] / workers) / 1000  # Ray rounds up, and one would wait
        paint = ray.remote(_paint).options(
            num_cpus=cpus,
            num_gpus=min(1, resources.get("GPU", 0) / workers),
            scheduling_strategy="SPREAD",
            max_retries=20,
        )
        films = [_begin(job, paint, max(int(cpus), 1)) for job in jobs]
        for film in films:
            if film.shots:
                _wait(film, ray, progress)
            yield film.job


def _begin(job: Job, paint: Any, threads: int) -> _Film:
    """Finds the shots of a film, and gives each to a worker at once."""
    film = _Film(job)
    with suppress(Exception):  # a damaged film does not stop the others
        job.check_inputs()
        source = open_source(job.source, job.settings.run)
        film.frames = source.info.frames
        with job.store(film.frames) as store:
            if not store.is_complete:
                follow_masks(job, source, Progress())
                for shot in split_shots(source.frames()):
                    count = sum(1 for _ in shot.frames)
                    part = (shot.index, shot.first, count)
                    film.shots.append(paint.remote(job, *part, os.getcwd(), threads))
    return film


def _wait(film: _Film, ray: Any, progress: Progress) -> None:
    """Reports the frames of a film until all of its workers are done."""
    store = film.job.store()
    reported = set(store.files())
    progress.start(film.job.source, film.frames, len(reported))
    waiting = film.shots
    while waiting:
        finished, waiting = ray.wait(waiting, timeout=0.5)
        files = store.files()
        for index in sorted(files.keys() - reported):
            progress.frame(index, files[index])
        reported |= files.keys()
        for shot in finished:
            try:
                ray.get(shot)
            except Exception as error:
                reason = str(error).splitlines()[-1]
                logger.warning("%s: a worker failed: %s", film.job.source.name, reason)


def _paint(job: Job, shot: int, first: int, count: int, directory: str, threads: int) -> None:
    """Paints the missing frames of a shot, in a worker. It has `count` frames from `first` on."""
    os.chdir(directory)  # relative paths start there
    torch.set_num_threads(threads)
    opened = _opened(job)
    frames = islice(opened.source.frames(first), count)
    opened.paint(Shot(shot, first, frames), job.store(), lambda index, file: None)


@lru_cache(maxsize=1)
def _opened(job: Job) -> OpenJob:
    """Opens a job once for all shots that a worker paints."""
    return OpenJob(job)


@contextmanager
def _connected_ray() -> Iterator[Any]:
    """Yields the module `ray`, connected to a cluster while the block runs."""
    os.environ.setdefault("RAY_USAGE_STATS_ENABLED", "0")  # no telemetry
    import ray

    connection: AbstractContextManager[Any] = nullcontext()
    if not ray.is_initialized():
        try:
            connection = ray.init(log_to_driver=False, logging_level=logging.ERROR)
        except ConnectionError as error:
            raise UsageError(
                f"the Ray cluster does not respond ({error}); check RAY_ADDRESS"
            ) from None
    with connection:
        yield ray
