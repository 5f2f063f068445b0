"""The studio's background tasks: a preview of one frame, and stylization of the whole input."""

from collections.abc import Sequence
from concurrent.futures import CancelledError
from itertools import chain
from pathlib import Path

from PIL import Image

from vidstyle.config.settings import Settings
from vidstyle.console import ProgressMeter
from vidstyle.errors import UsageError
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.preparation import prepare_preview
from vidstyle.pipeline.job.tracked_masks import NothingSelectedError, list_presence
from vidstyle.pipeline.run import run_job
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.progress import Step
from vidstyle.studio.messages import Warnings
from vidstyle.studio.parameters import PREVIEW_SIDE_PX, Parameters
from vidstyle.studio.results import keep_result
from vidstyle.subjects.people import WITHOUT_DINOV2
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.types import Frame, ImageArray, to_uint8


class Task(ProgressMeter):
    """A background task of the studio, which records its progress for the page to display."""

    fraction = 0.0
    """The completed fraction of the task, in [0, 1]."""
    text = "starting"
    """The line that describes the task's progress."""
    images: tuple[Image.Image, Image.Image] | None = None
    """The content frame and its latest stylized version, for the before/after slider."""
    warnings: Warnings
    """Messages about a result that may not be what the user expects."""
    is_cancelled = False
    """Whether the task is to stop at its next progress event."""
    _inputs: JobInputs

    def __init__(self, parameters: Parameters) -> None:
        super().__init__()
        self.parameters = parameters
        self.warnings = {}

    def _show(self, fraction: float, text: str) -> None:
        """Records the progress for the page to poll. Raises CancelledError if cancelled."""
        self.fraction, self.text = fraction, text
        if self.is_cancelled:
            raise CancelledError

    def report_reuse(self, text: str) -> None:
        """Shows what the job reuses."""
        self.stage(text)

    def show_frame(self, frame: Frame, stylized: ImageArray) -> None:
        """Composites a stylized image over its content frame, and stores the pair in `images`."""
        image = self._inputs.finish_preview(stylized, frame, *self._find_finishing(frame))
        self.images = Image.fromarray(frame.rgb), Image.fromarray(to_uint8(image))

    def _find_finishing(self, frame: Frame) -> tuple[Settings, int]:
        """Returns the settings that composite a frame, and the frame's look in `_inputs`."""
        parameters = self.parameters
        return parameters.job.list_looks()[parameters.find_look(parameters.shot)].settings, 0

    def _open_inputs(self, job: Job) -> None:
        """Opens a job at preview size. Warns if the job needs DINOv2, and has to do without."""
        prepared = prepare_preview(job, PREVIEW_SIDE_PX)
        if prepared.resolve_detector(prepared.settings) == "hue":
            self.warnings["detector"] = f"DINOv2 could not be downloaded: {WITHOUT_DINOV2}."
        self._inputs = JobInputs(prepared, self.step)

    def warn_about_no_person(self, frames: str) -> None:
        """Warns that no person is in `frames`, such as "this frame", and says what follows."""
        outcome = "stay as filmed" if self.parameters.mask_mode == "only" else "are stylized whole"
        self.warnings["people"] = f"No person found in {frames}. Such frames {outcome}."

    def track(self, frames: range) -> None:
        """Tracks the selected objects as far as these frames need."""
        selection = self.parameters.selection
        if not selection.objects:
            return
        total = len(frames)
        for _ in chain([None], selection.track(frames)):
            total = max(total, missing := selection.count_missing(frames))
            self.stage("tracking", total - missing, total)


class FramePreview(Task):
    """Stylizes one frame at preview size, and shows the intermediate results."""

    result: StylizedFrame | None = None
    """The stylized frame before compositing. None until the stylization is complete."""

    def run(self) -> None:
        """Tracks the selection up to the frame, stylizes the frame, then tracks the whole range."""
        if self.result is None:
            parameters = self.parameters
            self.track(range(parameters.frame, parameters.frame + 1))
            self.stage("searching for people" if parameters.select_people else "rendering preview")
            self._open_inputs(parameters.preview_job)
            # Searching first keeps the search out of the time from which the job is estimated.
            masks = self._inputs.open_schedule(0, self._inputs.masks).at(parameters.content).masks
            if parameters.select_people and masks is not None and not masks[0].std():
                self.warn_about_no_person("this frame")
            self.stage("rendering preview")  # a painting or a black frame reports no steps
            self.result = self._inputs.stylize_frame(parameters.frame)
        self.composite()  # an earlier run may have overwritten `images` with older parameters
        self.track(self.parameters.frames)
        self.parameters.selection.fill_directory()  # the survey opens the job's masks

    def stage(self, name: str, done: int = 0, total: int = 0) -> None:
        """Gives each stage the whole bar, since a preview stylizes no video after its tracking."""
        super().stage(name, done, total)
        self.fraction = done / (total or 1)

    def composite(self) -> None:
        """Updates `images` from `result`, with the current strength and colour preservation."""
        if self.result:
            self.show_frame(self.result.frame, self.result.image)

    def step(self, step: Step) -> None:
        """Reports an optimiser step, and shows the step's intermediate image if it has one."""
        self._show(step.fraction, "rendering preview")
        if step.image:
            self.show_frame(self.parameters.content, step.image())


class VideoJob(Task):
    """The background task that stylizes the whole video or image."""

    error = ""
    """Message that says why the job or the preview failed or was stopped. Empty otherwise."""
    can_resume = False
    """Whether the job was stopped or has failed in a way that another attempt can get past."""
    output: Path | None = None
    """Path of the stylized file. None until the job is complete."""
    store: FrameStore | None = None
    """The job's frames. None until the job begins to stylize."""
    earlier_results: Sequence[Path] = ()
    """The results whose names `output` must not have."""

    def run(self) -> None:
        """Runs the job, and reuses the shots that earlier jobs on the same input have stylized.

        Raises:
            UsageError: only the people are to be stylized, and there are none.
        """
        self.track(self.parameters.frames)
        self.parameters.selection.fill_directory()
        job = self.parameters.job
        self._open_inputs(job)
        self._content_frames = self._inputs.source.frames()
        try:
            output = run_job(self.parameters.stored_job, self, overwrite=True, keep_workspace=True)
        except NothingSelectedError:
            raise UsageError(
                "No person found in these frames, so nothing would be stylized. "
                "Untick “Select all people”."
            ) from None
        self._open_store()
        self.output = keep_result(output, job.output, job.source, self.earlier_results)

    def _find_finishing(self, frame: Frame) -> tuple[Settings, int]:
        look = self.store.shot_of(frame.index).look if self.store else 0
        return self._inputs.looks[look].settings, look

    def start(self, source: Path, total: int, done: int) -> None:
        """Begins to count the stylized frames, whose masks are tracked by now."""
        self._open_store()
        super().start(source, total, done)

    def _open_store(self) -> None:
        """Gives the shown frames the job's tracked masks, and warns if those are all empty."""
        store = FrameStore(self.parameters.stored_job.workspace_directory)
        self._inputs.frames = self.store = store
        if self.parameters.select_people:
            self.parameters.tracked_ranges.add(self.parameters.frames)
            if not any(list_presence(store, 0)):
                self.warn_about_no_person("these frames")

    def frame(self, index: int, image: ImageArray | None) -> None:
        """Reports a saved frame, and shows the frame on the page, composited at preview size."""
        super().frame(index, image)
        assert image is not None  # the studio has no workers
        frame = next(frame for frame in self._content_frames if frame.index == index)
        self.show_frame(frame, image)
