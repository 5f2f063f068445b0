"""The server-side state of the studio, and the event handlers that change it."""

import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import Context
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from PIL import Image

from vidstyle.concurrency import stop_conditions
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import read_style, write_image
from vidstyle.media.images.sequences import frame_name
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.painting_files import find_paintings
from vidstyle.studio.estimate import relative_cost
from vidstyle.studio.messages import Warnings, collect_warnings, format_error
from vidstyle.studio.parameters import Parameters
from vidstyle.studio.selection import Selection
from vidstyle.studio.tasks import FramePreview, VideoJob


class Studio:
    """The parameters and results that all browser tabs display.

    One task runs at a time, in a worker thread. Methods must not be called concurrently.

    Args:
        styles: the style images to offer, at least one. The first image is selected at the start.
        device: the device to stylize on, as for `--device`.

    Attributes:
        upload_names: the path of each uploaded copy → the name of the user's own file. The copy's
            name lacks characters such as `"`, `!` and `$`.
        warnings: the warnings about the open input, and about the files that were added since.
        preview: the displayed preview. A hidden placeholder until an input is opened.
        previews: a cache of the displayed preview and all completed previews, keyed by their jobs.
            The cache is empty until an input is opened.
        video_job: the task that stylizes the whole input with the current parameters. The task
            runs only after `start`.
        parameters: the current values of the controls.
        task: the task that was submitted last.
        future: the future of `task`, which is done when no task is running or queued.
        result: the output of the last job that was completed, even if another input is open.
        result_parameters: the parameters of the job that has written `result`.
    """

    def __init__(self, styles: Sequence[Path], device: str = "auto") -> None:
        self.available_styles = [*map(str, styles)]
        self.upload_names: dict[Path, str] = {}
        self.warnings: Warnings = {}
        placeholder = open_source(styles[-1])  # styles[0] may be a huge scan
        selection = Selection(placeholder)
        selected = self.available_styles[:1]
        self.parameters = Parameters(placeholder, selection, {}, selected, device=device)
        self.preview = FramePreview(self.parameters)
        self.previews: dict[Job, FramePreview] = {}
        self.video_job = VideoJob(self.parameters)
        self.task: FramePreview | VideoJob = self.preview
        self._executor = ThreadPoolExecutor(1)
        self.future = self._executor.submit(lambda: None)
        self.result: Path | None = None
        self.result_parameters = self.parameters
        self._requested_frame = 0

    @property
    def is_running(self) -> bool:
        """Whether `video_job` is running. All changes are refused meanwhile."""
        return self.task is self.video_job and not self.future.done()

    def estimate_seconds(self) -> float | None:
        """Estimates the run time of `video_job` from the run time of the displayed preview.

        Returns None until the preview is complete, and for a black frame, which takes no steps.
        """
        sample = self.preview.result
        if not (sample and sample.checkpoint):
            return None
        info = replace(self.parameters.source.info, frames=len(self.parameters.frames))
        seconds = sample.seconds * relative_cost(sample, info, self.parameters.job.settings)
        return seconds + self.parameters.selection.estimate_seconds(self.parameters.frames)

    @contextmanager
    def postpone_tasks(self, max_seconds: float) -> Iterator[Callable[[], None]]:
        """Keeps tasks from starting until the yielded function is called, or the block ends."""
        may_start = threading.Event()
        self._executor.submit(may_start.wait, max_seconds)
        try:
            yield may_start.set
        finally:
            may_start.set()

    def open(self, path: str) -> None:
        """Opens a video or image, and resets the parameters that belong to the previous input."""
        self._refuse_during_job()
        warnings: Warnings = {}
        with collect_warnings(warnings):
            source = open_source(Path(path))
        self.warnings = warnings
        self.previews = {}
        self._requested_frame = source.info.frames // 2
        self._show_preview(
            replace(
                self.parameters,
                source=source,
                selection=Selection(source),
                paintings={},
                tracked_ranges=set(),
                size=0,
                first_frame=0,
                last_frame=source.info.frames - 1,
                frame=self._requested_frame,
                mask_mode="exclude",
            )
        )

    def update(self, **fields: Any) -> None:
        """Updates fields of `Parameters`, and refreshes the preview.

        The previewed frame is kept inside the range to stylize, except to show a painting.
        A change of the preset moves the sliders in which the two presets differ.

        Raises:
            UsageError: the job is running, or all people would be selected with a blend of styles.
        """
        self._refuse_during_job()
        if "preset" in fields:
            fields = _find_preset_changes(self.parameters.preset, fields["preset"]) | fields
        parameters = replace(self.parameters, **fields)
        # A half-typed end of the range must not move the preview for good.
        requested_frame = fields.get("frame", self._requested_frame)
        frame = min(max(requested_frame, parameters.frames[0]), parameters.frames[-1])
        # A painting outside the range must stay reachable, so that the user can remove it.
        if fields.get("frame") in parameters.paintings:
            frame = parameters.frame
        styles = parameters.styles
        if not parameters.blend_styles:
            styles = styles[-1:]  # Gradio lists the styles in the order of selection
        if parameters.select_people and len(styles) > 1:  # a blend needs one mask per style
            raise UsageError(
                "“Select all people” cannot be combined with a blend. Untick “Blend several "
                "styles”, or use “Select an object” and click on the people instead."
            )
        if not styles and not parameters.paintings:
            styles = self.parameters.styles or self.available_styles[:1]
        parameters = replace(parameters, styles=styles, frame=frame)
        if not self.previews:
            self.parameters = parameters
        else:
            self._requested_frame = requested_frame
            self._show_preview(parameters)

    def add_styles(self, paths: Sequence[str]) -> None:
        """Offers and selects new style images. With `blend_styles`, the current styles stay too."""
        self._refuse_during_job()
        with collect_warnings(self.warnings):
            for path in paths:
                read_style(Path(path))
        self.available_styles = [*dict.fromkeys([*self.available_styles, *paths])]
        self.update(styles=[*dict.fromkeys([*self.parameters.styles, *paths])])

    def begin_selection(self) -> None:
        """Enters selection mode, at the range's first frame that lacks an object, if any."""
        absent = set(self.parameters.selection.absent).intersection(self.parameters.frames)
        frame = min(absent, default=self.parameters.frame)
        self.update(frame=frame, mask_mode=None)

    def add_stroke(self, points: Sequence[Sequence[float]]) -> None:
        """Selects an object, or corrects an object's mask, by a click or drag in the preview.

        Args:
            points: the pointer's path as points (x, y), both as fractions of the frame width.
        """
        self._refuse_during_job()
        selection, device = self.parameters.selection, self.parameters.device
        # Only the worker thread may use the device, since two threads abort the process on MPS.
        self.task.is_cancelled = True
        try:
            stroke = partial(selection.with_stroke, self.parameters.frame, points, device)
            selection = self._executor.submit(Context().run, stroke).result()
        finally:
            self.update(selection=selection)  # after an error, this resumes the preview

    def add_object(self) -> None:
        """Makes the next click or drag select a new object, instead of correcting a mask."""
        self.update(selection=replace(self.parameters.selection, starts_object=True))

    def undo_selection(self) -> None:
        """Undoes the last stroke in selection mode. Otherwise clears the selection."""
        parameters = self.parameters
        if parameters.mask_mode is None and parameters.selection.previous:
            self.update(selection=parameters.selection.previous)
        else:
            self.update(selection=Selection(parameters.source), mask_mode="exclude")

    def export_frame(self) -> Path:
        """Writes the previewed content frame as a full-size PNG, to be painted over."""
        source = self.parameters.source
        frame = source.frame_at(self.parameters.frame)
        path = source.info.path.with_name(frame_name(frame.index))
        write_image(path, frame.image)
        return path

    def add_paintings(self, paths: Sequence[str]) -> None:
        """Adds the user's paintings, and previews the last added painting.

        Raises:
            VidstyleError: a file cannot be read or matches no frame, or no file has been edited.
        """
        source = self.parameters.source
        with collect_warnings(self.warnings):
            found = find_paintings(paths, source)
        added = {index: str(file) for index, file in found.items()}
        if not added:
            raise UsageError(f"{paths[0]} is identical to the exported frame; edit it first")
        paintings = {**self.parameters.paintings, **added}
        self.update(paintings=dict(sorted(paintings.items())), frame=max(added))

    def remove_painting(self) -> None:
        """Removes the painting of the previewed frame."""
        paintings = dict(self.parameters.paintings)
        del paintings[self.parameters.frame]
        self.update(paintings=paintings)

    def seek_to_painting(self, position: int) -> None:
        """Previews the painting at this position in the gallery."""
        self.update(frame=list(self.parameters.paintings)[position])

    def start(self) -> None:
        """Starts or resumes stylizing the input, unless the job is running already."""
        if self.is_running:
            return
        self.update(mask_mode=self.parameters.mask_mode or "exclude")
        self._submit(self.video_job)

    def stop(self) -> None:
        """Cancels the stylization of the input. Completed frames stay in the job's workspace."""
        if not self.is_running:  # the page shows the Stop button until the next poll
            return
        # Tracking would go on unseen. The next change of a control takes it up again.
        self._show_preview(self.parameters, is_idle=bool(self.parameters.selection.objects))
        self.video_job.error = "Stopped. Completed frames are kept."
        self.video_job.can_resume = True

    def _refuse_during_job(self) -> None:
        """Raises UsageError while the job is running, since a change would cancel the job.

        The page disables its controls, but an upload can end later, and another tab can lag.
        """
        if self.is_running:
            raise UsageError("A job is running. Wait until it ends, or stop it first.")

    def _show_preview(self, parameters: Parameters, is_idle: bool = False) -> None:
        """Displays a preview of the parameters, reusing a cached preview that has an equal job."""
        preview = FramePreview(parameters)
        preview.images = self.preview.images  # avoids flashing the unstylized frame
        if parameters.content is not self.parameters.content:
            content = Image.fromarray(parameters.content.rgb)
            preview.images = content, content
        self.previews = {
            job: other
            for job, other in self.previews.items()
            if other.result or other is self.preview
        }
        self.preview = self.previews.setdefault(parameters.preview_job, preview)
        self.preview.parameters = parameters
        self.preview.composite()
        self.parameters = parameters
        self.video_job = VideoJob(parameters)
        if is_idle:
            self.task.is_cancelled, self.task = True, self.preview
        else:
            self._submit(self.preview)

    def _submit(self, task: FramePreview | VideoJob) -> None:
        """Queues a task, and cancels the previous task, which stops at its next progress event."""
        self.task.is_cancelled = self.task is not task
        task.is_cancelled = False
        self.task = task
        self.future = self._executor.submit(self._run, task)

    def _run(self, task: FramePreview | VideoJob) -> None:
        """Runs a task in the worker thread, and records its output or error for the page."""
        stop_conditions.set((lambda: task.is_cancelled,))  # a later keyframe reports no progress
        try:
            task.close()
            task.stage("starting")
            with translate_memory_errors(), collect_warnings(task.warnings):
                task.run()
            if (job := self.video_job).output:
                self.result, self.result_parameters = job.output, job.parameters
        except CancelledError:
            pass  # the task may have been submitted again, which resets `is_cancelled`
        except Exception as error:
            if not task.is_cancelled:  # errors of cancelled tasks are irrelevant
                self.video_job.error = format_error(error)
                is_refused = isinstance(error, UsageError)
                self.video_job.can_resume = task is self.video_job and not is_refused


def _find_preset_changes(old_preset: str, new_preset: str) -> dict[str, float]:
    """Returns the new preset's value for each slider that the two presets set differently."""
    old, new = dict(Settings.load(old_preset)), dict(Settings.load(new_preset))
    sliders = "preserve_brightness", "preserve_skin", "preserve_faces"
    return {name: new[name] for name in sliders if new[name] != old[name]}
