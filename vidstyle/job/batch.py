"""Paints everything in a folder, each as a job. If one fails, the others are still painted."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from vidstyle.errors import BatchError, UsageError
from vidstyle.job.job import Job, PathLike, check_workers
from vidstyle.job.pipeline import stylize
from vidstyle.job.progress import Progress
from vidstyle.media.images import READABLE, is_animated
from vidstyle.media.reader import FILMS
from vidstyle.media.sequences import pictures_in
from vidstyle.media.writer import output_kind
from vidstyle.settings import Settings

logger = logging.getLogger(__name__)


def stylize_batch(
    folder: PathLike,
    styles: PathLike | Sequence[PathLike],
    output_folder: PathLike,
    settings: Settings | None = None,
    *,
    overwrite: bool = False,
    fresh: bool = False,
    progress: Progress | None = None,
    workers: int | None = None,
    **options: Any,
) -> list[Path]:
    """Paints every film, picture and folder of frames in a folder. They keep their names.

    Skips what is painted already, unless `overwrite`. The other arguments are as for
    `vidstyle.stylize`; `workers` paint the shots of all films in parallel. Returns the paths of the
    paintings.

    Raises:
        UsageError: there is nothing to paint, or styles or settings are wrong.
        BatchError: some jobs failed; their errors were logged. The others are done.
    """
    source = Path(folder)
    target = Path(output_folder)
    told = progress or Progress()
    jobs = [
        Job.of(path, styles, _output(path, target), settings) for path in _inputs(source, target)
    ]
    jobs[0].check_styles()
    check_workers(workers)
    waiting = [job for job in jobs if overwrite or not job.output.exists()]
    if len(waiting) < len(jobs):
        skipped = len(jobs) - len(waiting)
        logger.warning(
            "%s: has %d of the paintings already; overwrite=True paints them again", target, skipped
        )
    if fresh:
        for job in waiting:
            job.store().clear()

    ready: Iterable[Job] = waiting
    if workers is not None:
        from vidstyle.job.cluster import paint_on_ray  # loads torch

        ready = paint_on_ray(waiting, workers, told)
    paintings = []
    for job in ready:
        try:
            painting = stylize(
                job.source,
                styles,
                job.output,
                settings,
                overwrite=overwrite,
                progress=told,
                **options,
            )
            paintings.append(painting)
        except Exception as problem:  # a damaged file does not stop the others
            logger.error("%s: %s", job.source.name, problem)
    if len(paintings) < len(waiting):
        raise BatchError(
            f"{len(waiting) - len(paintings)} of {len(waiting)} failed, the others are done; "
            "fix the errors above, then run the same command again"
        )
    return paintings


def _inputs(source: Path, target: Path) -> list[Path]:
    """Returns the films, pictures and folders of frames in a folder.

    Raises UsageError if there are none, or `target` is no other folder.
    """
    if not source.is_dir():
        raise UsageError(f"{source}: is not a folder; a batch paints everything in a folder")
    if target.resolve() == source.resolve() or output_kind(target) != "frames" or target.is_file():
        raise UsageError(f"{target}: is no other folder; name one, such as painted/")
    names = {path.name for path in source.iterdir()}
    inputs = [path for path in sorted(source.iterdir()) if _is_input(path, names)]
    if not inputs:
        raise UsageError(f"{source}: has no films, pictures or folders of frames; choose another")
    return inputs


def _is_input(path: Path, names: set[str]) -> bool:
    """Whether a path is to be painted. `names` are those of all files beside it."""
    if path.name.startswith("."):
        return False
    if path.is_dir():  # earlier paintings have the names of what they were painted from
        return not all({file.name, file.stem} & names for file in pictures_in(path))
    return path.is_file() and path.suffix.lower() in READABLE | FILMS


def _output(path: Path, folder: Path) -> Path:
    """Returns the output for an input: its name, and an extension if it cannot be written so."""
    if path.is_dir():
        return folder / path.name.replace(".", "_")
    suffix = path.suffix.lower()
    moves = suffix not in READABLE or is_animated(path)
    if moves and suffix == ".png":
        return folder / f"{path.stem}.apng"
    with suppress(UsageError):
        output_kind(path)
        if suffix != ".mov":  # ProRes would be ten times as large as a phone's film
            return folder / path.name
    return folder / f"{path.name}{'.mp4' if moves else '.png'}"
