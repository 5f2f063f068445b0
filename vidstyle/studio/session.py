"""The server-side state of the studio, and the event handlers that change it."""

import os
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import Context
from dataclasses import replace
from functools import partial
from itertools import chain
from pathlib import Path
from textwrap import shorten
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
from vidstyle.studio.looks_file import find_styles, read_looks, set_styles, write_looks
from vidstyle.studio.messages import Warnings, collect_warnings, format_error, refuse_audio
from vidstyle.studio.parameters import LOOK_KEYWORDS, Parameters, Shot
from vidstyle.studio.selection import Selection
from vidstyle.studio.survey import Survey
from vidstyle.studio.tasks import FramePreview, VideoJob

_MAX_KEY_LIST_CHARACTERS = 200
"""Greatest length of the list of a file's unusable settings, in characters."""
_KEPT_FIELDS = *LOOK_KEYWORDS, "blend_styles", "preset", "select_people", "device"
"""The fields of `Parameters`, besides `styles`, that keep their values for another input."""


class Studio:
    """The parameters and results that all browser tabs display.

    One task runs at a time, in a worker thread. Methods must not be called concurrently.

    Args:
        styles: the style images to offer, at least one. The first image is selected at the start.
        device: the device to stylize on, as for `--device`.
        results: the results of earlier sessions, oldest first.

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
        results: the files of all results, oldest first.
        survey: the survey of the shots, which follows `task`.
        survey_future: the future of `survey`, which is done when the worker thread is idle.
        awaited_styles: the styles that a loaded file names for a shot, until all are uploaded.
    """

    def __init__(
        self, styles: Sequence[Path], device: str = "auto", results: Sequence[Path] = ()
    ) -> None:
        self.available_styles = [*map(str, styles)]
        self.upload_names: dict[Path, str] = {}
        self._executor = ThreadPoolExecutor(1)
        self.result: Path | None = None
        self.results = [*results]
        self._close_input(device)
        self.result_parameters = self.parameters

    def _close_input(self, device: str) -> None:
        """Shows the empty page."""
        self.warnings: Warnings = {}
        placeholder = open_source(Path(self.available_styles[-1]))  # the first may be a huge scan
        selection = Selection(placeholder)
        selected = self.available_styles[:1]
        self.parameters = Parameters(placeholder, selection, {}, selected, device=device)
        self.preview = FramePreview(self.parameters)
        self.previews: dict[Job, FramePreview] = {}
        self.video_job = VideoJob(self.parameters)
        self.task: FramePreview | VideoJob = self.preview
        self.future = self._executor.submit(lambda: None)
        self.survey = Survey(self.parameters, self.task, None)
        self.survey_future = self.future
        self.awaited_styles: dict[Shot, list[str]] = {}
        self._requested_frame = 0

    def forget_deleted_files(self) -> None:
        """Removes the expired uploads and results from the page."""
        if self.result and not self.result.exists():
            self.result = None
        deleted = {path for path in self.upload_names if not path.exists()}
        if deleted and not self.is_running:
            self.upload_names = {x: self.upload_names[x] for x in {*self.upload_names} - deleted}
            self.available_styles = [x for x in self.available_styles if Path(x) not in deleted]
            if deleted & self.parameters.files:
                self._close_input(self.parameters.device)

    @property
    def is_running(self) -> bool:
        """Whether `video_job` is running. All changes are refused meanwhile."""
        return self.task is self.video_job and not self.future.done()

    def estimate_seconds(self) -> float | None:
        """Estimates the run time of `video_job` from the run time of the displayed preview.

        Returns None until the preview is complete, and for a black frame, which takes no steps.
        """
        sample = self.preview.result
        if sample and not sample.checkpoint and self.parameters.has_cuts:  # as for a filmed shot
            samples = (preview.result for preview in reversed(self.previews.values()))
            sample = next((other for other in samples if other and other.checkpoint), None)
        if not (sample and sample.checkpoint):
            return None
        infos = [
            replace(self.parameters.source.info, frames=n) for n in self.survey.count_open_frames()
        ]
        cost = sum(relative_cost(sample, info, self.parameters.job.settings) for info in infos)
        tracking_seconds = self.parameters.selection.estimate_seconds(self.parameters.frames)
        return sample.seconds * cost + tracking_seconds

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
        refuse_audio(path)
        warnings: Warnings = {}
        with collect_warnings(warnings):
            source = open_source(Path(path))
        self.warnings = warnings
        self.previews = {}
        self.awaited_styles = {}
        self._requested_frame = middle = source.info.frames // 2
        kept = {name: getattr(self.parameters, name) for name in _KEPT_FIELDS}
        styles = self.parameters.styles or self.available_styles[:1]  # if paintings were the style
        parameters = Parameters(source, Selection(source), {}, styles, **kept)
        self._show_preview(replace(parameters, last_frame=source.info.frames - 1, frame=middle))

    def update(self, **fields: Any) -> None:
        """Updates fields of `Parameters`, and refreshes the preview.

        The previewed frame is kept inside the range to stylize, except to show a painting or a
        chosen shot. While a shot is chosen, the fields of a look apply to that shot alone.
        A change of the preset moves the sliders in which the two presets differ.

        Raises:
            UsageError: the job is running, or the selection does not fit a blend of styles.
        """
        self._refuse_during_job()
        if "styles" in fields or "blend_styles" in fields:
            shown = replace(self.parameters.displayed, **fields)
            # Gradio lists the styles in the order of selection.
            fields["styles"] = shown.styles if shown.blend_styles else shown.styles[-1:]
        edited = (
            self.parameters.shot if fields.get("edits_shot", self.parameters.edits_shot) else None
        )
        restyles = edited and fields.get("styles", ()) not in ((), self.parameters.displayed.styles)
        if edited:
            fields = _move_into_look(self.parameters, edited, fields)
        if "preset" in fields:
            fields = _find_preset_changes(self.parameters.preset, fields["preset"]) | fields
        parameters = replace(self.parameters, **fields)
        # A half-typed end of the range must not move the preview for good.
        requested_frame = fields.get("frame", self._requested_frame)
        shown_frames = (parameters.whole_film if parameters.edits_shot else parameters).frames
        frame = min(max(requested_frame, shown_frames[0]), shown_frames[-1])
        # A painting outside the range must stay reachable, so that the user can remove it.
        if fields.get("frame") in parameters.paintings:
            frame = parameters.frame
        styles = parameters.styles
        if parameters.select_people and len(styles) > 1:  # a blend needs one mask per style
            raise UsageError(
                "“Select all people” cannot be combined with a blend. Untick “Blend several "
                "styles”, or use “Select an object” and click on the people instead."
            )
        if not styles and not parameters.paintings:
            styles = self.parameters.styles or self.available_styles[:1]
        counts = {len(look.get("styles", ())) for look in parameters.looks.values()} - {0}
        if parameters.has_selection and counts - {len(styles) or 1}:  # all looks share the masks
            raise UsageError(
                "With a selection, a shot must have as many styles as the film. "
                "Clear the selection, or use no blend."
            )
        if edited and restyles:
            self.awaited_styles.pop(edited, None)
        looks = {shot: look for shot, look in parameters.looks.items() if look}
        parameters = replace(parameters, styles=styles, frame=frame, looks=looks)
        if not self.previews:
            self.parameters = parameters
        else:
            self._requested_frame = requested_frame
            self._show_preview(parameters)

    def add_styles(self, paths: Sequence[str]) -> None:
        """Offers and selects new style images. With `blend_styles`, the current styles stay too.

        While styles of a loaded file are missing, the images take their places, first by name.
        """
        self._refuse_during_job()
        refuse_audio(*paths)
        with collect_warnings(self.warnings):
            for path in paths:
                read_style(Path(path))
        missing = self.missing_styles
        self.available_styles = [*dict.fromkeys([*self.available_styles, *paths])]
        if missing:
            found = find_styles(missing, paths, self.upload_names)
            others = (path for path in paths if path not in found.values())
            found |= zip((name for name in missing if name not in found), others, strict=False)
            self._apply_looks(self.awaited_styles, found, looks=self.parameters.looks)
        else:
            self.update(styles=[*dict.fromkeys([*self.parameters.displayed.styles, *paths])])

    def choose_shot(self, number: int) -> None:
        """Previews a shot, counted from 1, and edits the shot's look. 0 edits the film's look."""
        if 0 < number <= len(self.parameters.shots):
            self.update(edits_shot=True, frame=self.parameters.shots[number - 1].frame)
        else:
            self.update(edits_shot=False)

    def reset_look(self) -> None:
        """Returns the previewed shot to the film's look."""
        if shot := self.parameters.shot:
            self.update(looks={**self.parameters.looks, shot: {}})
            self.awaited_styles.pop(shot, None)

    def save_looks(self) -> Path:
        """Writes the looks as a settings file."""
        return write_looks(self.parameters, self.upload_names, self.awaited_styles)

    def load_looks(self, path: str) -> None:
        """Loads a settings file, whose looks replace all others. Raises UsageError if invalid."""
        fields, style_names, ignored = read_looks(Path(path), self.parameters)
        if "looks" in fields:
            names = chain.from_iterable(style_names.values())
            found = find_styles(names, self.available_styles, self.upload_names)
            self._apply_looks(style_names, found, edits_shot=False, **fields)
        else:
            self.update(edits_shot=False, **fields)
        self.warnings.pop("looks", None)
        if ignored:
            keys = shorten(", ".join(ignored), _MAX_KEY_LIST_CHARACTERS)
            self.warnings["looks"] = f"The page cannot use these settings of the file: {keys}."

    @property
    def missing_styles(self) -> list[str]:
        """The missing styles that a loaded file names. The chosen shot's styles come first."""
        chosen = self.parameters.edits_shot and self.parameters.shot
        shots = sorted(self.awaited_styles, key=lambda shot: shot != chosen)
        names = dict.fromkeys(name for shot in shots for name in self.awaited_styles[shot])
        return [name for name in names if name not in self.available_styles]

    def _apply_looks(
        self, style_names: Mapping[Shot, list[str]], found: Mapping[str, str], **fields: Any
    ) -> None:
        """Updates `looks` and other fields. A shot gets its styles once all are available.

        Args:
            found: a style's name → the path of the available style that the name stands for.
        """
        complete: dict[Shot, list[str]] = {}
        awaited: dict[Shot, list[str]] = {}
        for shot, names in style_names.items():
            styles = [found.get(name, name) for name in names]
            # A saved look ends with the selection's own style, which the job adds again.
            if styles[1:] and styles[-1:] == self.parameters.object_styles:
                styles.pop()
            (complete if {*styles} <= {*self.available_styles} else awaited)[shot] = styles
        self.update(**fields | {"looks": set_styles(fields["looks"], complete)})
        self.awaited_styles = awaited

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
        refuse_audio(*paths)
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
        """Starts or resumes the job, unless it is running already, or a style is missing."""
        if self.is_running or self.awaited_styles:
            return
        self.update(mask_mode=self.parameters.mask_mode or "exclude")
        self.video_job.earlier_results = self.results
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
        for upload in filter(Path.exists, parameters.files & self.upload_names.keys()):
            os.utime(upload.parent)  # an upload expires a week after its last use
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
        self.survey.is_cancelled = True
        self.survey = survey = Survey(self.parameters, task, self.survey)
        # After Stop or an error, nothing is stylized until the user acts again.
        self.survey_future = self._executor.submit(lambda: survey.run(not self.video_job.error))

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
                self.results = [*dict.fromkeys([*self.results, job.output])]
        except CancelledError:
            pass  # the task may have been submitted again, which resets `is_cancelled`
        except Exception as error:
            if not task.is_cancelled:  # errors of cancelled tasks are irrelevant
                self.video_job.error = format_error(error)
                is_refused = isinstance(error, UsageError)
                self.video_job.can_resume = task is self.video_job and not is_refused


def _move_into_look(film: Parameters, shot: Shot, fields: dict[str, Any]) -> dict[str, Any]:
    """Moves the look's fields into a shot's look, which keeps only differences from the film."""
    own = {name: value for name, value in fields.items() if name in ("styles", *LOOK_KEYWORDS)}
    if not own:
        return fields
    look = {**film.looks.get(shot, {}), **own}
    for name, value in own.items():
        if value == getattr(film, name) and value != []:
            del look[name]
    others = {name: value for name, value in fields.items() if name not in own}
    return others | {"looks": {**film.looks, shot: look}}


def _find_preset_changes(old_preset: str, new_preset: str) -> dict[str, float]:
    """Returns the new preset's value for each slider that the two presets set differently."""
    old, new = dict(Settings.load(old_preset)), dict(Settings.load(new_preset))
    sliders = "preserve_brightness", "preserve_skin", "preserve_faces"
    return {name: new[name] for name in sliders if new[name] != old[name]}
