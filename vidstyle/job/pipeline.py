"""Runs a job: checks it, paints and keeps its frames, and encodes the output."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from vidstyle.errors import UsageError
from vidstyle.job.job import Job, PathLike, check_workers
from vidstyle.job.progress import Progress
from vidstyle.settings import Settings
from vidstyle.types import Picture

# Modules that load torch, which takes seconds, are imported after the job was checked.


def stylize(
    source: PathLike,
    styles: PathLike | Sequence[PathLike],
    output: PathLike,
    settings: Settings | None = None,
    *,
    overwrite: bool = False,
    fresh: bool = False,
    keep_workspace: bool = False,
    progress: Progress | None = None,
    workers: int | None = None,
) -> Path:
    """Paints a film, a picture or a directory of frames like one or more pictures.

    Returns the path of the output.

    Keeps finished frames in `OUTPUT.vidstyle/` until the output is written. If the job is
    interrupted, the same call resumes it.

    Args:
        source: a film, a picture, a directory of frames, or numbered frames (`shot.%04d.png`).
        styles: one or more pictures. Empty if `settings.style.schedule` names them, or for a
            texture like `source`, with a content weight of 0.
        output: its extension sets the format. A slash at the end means a directory of frames.
        settings: default settings if None.
        overwrite: replace the output if it exists.
        fresh: delete the frames of an earlier run first.
        keep_workspace: keep `OUTPUT.vidstyle/` when the job is done.
        progress: is told how it goes, and can show the painting so far.
        workers: paint this many shots in parallel, with Ray.

    Raises:
        UsageError: paths or settings are wrong; nothing was started.
        MediaError: an input cannot be read, or the output cannot be written.
        StoreError: frames cannot be saved, or another process paints this job.
        WeightsError: the network's weights cannot be loaded.
    """
    job = Job.of(source, styles, output, settings)
    job.check(overwrite)
    check_workers(workers)
    with closing(progress or Progress()) as told:
        told.stage("starting")
        from vidstyle.job.masks import follow_masks
        from vidstyle.job.open_job import OpenJob
        from vidstyle.video.shots import split_shots

        opened = OpenJob(job, told.step)
        info = opened.source.info
        store = job.store(info.frames)
        if fresh:
            store.clear()
        if workers is not None:
            from vidstyle.job.cluster import paint_on_ray

            for _ in paint_on_ray([job], workers, told):
                pass  # its frames are in the store
        with store:
            if not store.is_complete:
                store.check_disk_space(info)
                follow_masks(job, opened.source, told)
                told.start(job.source, info.frames, len(store.files()))
                for shot in split_shots(opened.source.frames()):
                    opened.paint(shot, store, told.frame)
            opened.encode(store, told)
            if not keep_workspace:
                store.remove()
    return job.output


def stylize_image(
    source: PathLike, styles: PathLike | Sequence[PathLike], settings: Settings | None = None
) -> Picture:
    """Paints a picture and returns it as (H, W, 3) RGB. Arguments are as for `stylize`.

    Raises:
        UsageError: `source` is not a picture, or the settings are wrong.
        MediaError: a picture cannot be read.
        WeightsError: the network's weights cannot be loaded.
    """
    job = Job.of(source, styles, "picture.png", settings)
    if job.check_inputs().frames > 1:
        raise UsageError(f"{source}: is not a picture; use stylize for films")

    from vidstyle.job.open_job import OpenJob

    opened = OpenJob(job)
    painted = opened.paint_one()
    return opened.finish_one(painted.image, painted.frame)
