"""The entry point that runs a job: validate, stylize into the workspace, composite and encode."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vidstyle.concurrency import parallel_map
from vidstyle.config.flags import resolve_settings
from vidstyle.config.settings import ColorSettings, Settings
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.media.encode import check_no_overlap, write_frames
from vidstyle.media.sequences import warn_about_stale_frames
from vidstyle.paths import PathLike, to_path
from vidstyle.pipeline.job import Job, check_workers
from vidstyle.pipeline.loss_log import LossLog
from vidstyle.pipeline.workspace import Workspace, read_stylized_frame
from vidstyle.progress import Progress, Step, record_stage_times, timed
from vidstyle.types import Frame

if TYPE_CHECKING:
    import torch

    from vidstyle.pipeline.inputs import JobInputs

# torch takes seconds to load, so modules that need it are imported after validation.


@translate_memory_errors()
def stylize(
    source: PathLike,
    styles: PathLike | Sequence[PathLike],
    output: PathLike,
    settings: Settings | None = None,
    *,
    preset: PathLike | None = None,
    overwrite: bool = False,
    fresh: bool = False,
    keep_workspace: bool = False,
    progress: Progress | None = None,
    workers: int | None = None,
    loss_log: PathLike | None = None,
    **keywords: Any,
) -> Path:
    """Stylizes a video, an image or an image sequence, and writes the result.

    Stylized frames are kept in the workspace `OUTPUT.vidstyle/`, or in one under `run.workspace`,
    until the output is written, so repeating an interrupted call resumes it. Shots and stage times
    are logged at level INFO.

    Args:
        source: a video, an image, a directory of frames, or a pattern such as `shot.%04d.png`.
        styles: one or more style images. May be empty with `style.schedule` or `style.keyframes`,
            or to synthesise a texture from `source` with a content weight of 0.
        output: its suffix selects the format. A trailing slash selects a directory of frames.
        settings: a whole configuration, instead of `preset`.
        preset: the name of a preset, or the path of a settings file.
        overwrite: replace an existing output.
        fresh: delete the workspace of an earlier run instead of resuming.
        keep_workspace: keep the workspace when the job has finished. A later job with the same
            frames and output then only composites and encodes them.
        progress: receives progress events and intermediate images.
        workers: the number of shots, or segments of long shots, to stylize in parallel. Requires
            Ray.
        loss_log: a CSV file for the weighted loss terms of every optimiser step. A resumed job
            appends to it. Cannot be combined with `workers`.
        **keywords: settings, named like the flags: `style_scale=2` for `--style-scale 2`.

    Returns:
        The path of the output.

    Raises:
        UsageError: a path or setting is invalid. Nothing was started.
        MediaError: an input cannot be read, or the output cannot be written.
        WorkspaceError: the workspace cannot be written, or is locked by another process.
        OutOfMemoryError: the GPU or the main memory is full. Completed frames are kept.
        WeightsError: the model weights cannot be loaded.
    """
    job = Job.create(source, styles, output, resolve_settings(stylize, settings, preset, keywords))
    job.check(overwrite)
    check_workers(workers)
    log = None
    if loss_log is not None:
        if workers is not None:
            raise UsageError("--loss-log: cannot be combined with --workers")
        log_path = to_path(loss_log, "--loss-log")
        check_no_overlap([*job.outputs, log_path], job.inputs)
        log = LossLog(log_path, job, overwrite, resume=not fresh)
    progress = progress or Progress()

    def on_step(step: Step) -> None:
        if log is not None:
            log.step(step)
        progress.step(step)

    with record_stage_times(), closing(progress), ExitStack() as stack:
        progress.stage("starting")
        from vidstyle.device import default_torch_state
        from vidstyle.pipeline.cluster import on_local_device, stylize_on_ray
        from vidstyle.pipeline.inputs import JobInputs
        from vidstyle.pipeline.masks import track_masks
        from vidstyle.pipeline.segments import stylize_shots

        stack.enter_context(default_torch_state())
        if not fresh:
            job = job.with_saved_model()
        inputs = JobInputs(on_local_device(job) if workers else job, on_step)
        info = inputs.source.info
        workspace = job.workspace(info.frames)
        if fresh:
            workspace.clear()
        if workers is not None and not workspace.is_complete:
            [(_, error)] = stylize_on_ray([job], workers, progress)
            if error is not None:
                raise error
        with workspace:
            if log is not None:
                log.start()
            if not workspace.is_complete:
                workspace.check_disk_space(info)
                track_masks(inputs.job, progress)
                progress.start(job.source, info.frames, workspace.count_saved())
                stylize_shots(inputs, workspace, progress.frame)
            _encode(inputs, workspace, progress)
            if not keep_workspace:
                workspace.remove()
    return job.output


@timed("encoding")
def _encode(inputs: JobInputs, workspace: Workspace, progress: Progress) -> None:
    """Composites the frames of a complete workspace and writes the output.

    Raises:
        MediaError: the output cannot be written.
        WorkspaceError: a saved frame is corrupt.
    """
    from vidstyle.temporal.composite import composite

    job, source = inputs.job, inputs.source
    files = workspace.files()

    def read_and_composite(item: tuple[Frame, torch.Tensor | None]) -> Frame:
        frame, masks = item
        stylized = read_stylized_frame(files[frame.index])
        return replace(frame, image=composite(stylized, frame, masks, job.settings))

    def output_frames() -> Iterator[Frame]:
        if info.has_alpha or inputs.schedule.shows_content or job.settings.color != ColorSettings():
            # The schedule is stateful, so the masks are read on this thread.
            items = ((frame, inputs.schedule.composite_masks(frame)) for frame in source.frames())
            frames: Iterator[Frame] = parallel_map(read_and_composite, items)
        else:  # spares decoding the source again
            paths = (files[index] for index in range(info.frames))
            frames = source.to_frames(parallel_map(read_stylized_frame, paths))
        for frame in frames:
            progress.stage("encoding", frame.index / source.info.frames)
            yield frame

    info = replace(source.info, has_alpha=source.has_transparency())
    write_frames(job.output, output_frames(), info, job.settings.encode)
    if job.debug_directory is not None:
        directory = job.debug_directory / "flow"
        written = (directory / f"{Path(name).stem}.png" for name in source.names)
        warn_about_stale_frames(directory, written)
