"""The studio's background tasks: a preview of one frame, and stylization of the whole input."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from functools import cached_property, lru_cache
from pathlib import Path

from PIL import Image

from vidstyle.console import ProgressBar
from vidstyle.media.images import read_image
from vidstyle.media.source import Source
from vidstyle.pipeline.compare import compare
from vidstyle.pipeline.inputs import JobInputs
from vidstyle.pipeline.run import stylize
from vidstyle.progress import Step
from vidstyle.studio.parameters import Parameters
from vidstyle.temporal.loop import StylizedFrame
from vidstyle.types import Frame, ImageArray, to_uint8

_PREVIEW_SIDE_PX = 512
"""Longest side of the frames on the page."""

CancelCheck = Callable[[], None]
"""Raises an exception if the task has been cancelled."""
ImagePair = tuple[Image.Image, Image.Image]
"""A content frame and its stylized version."""


class FramePreview:
    """Stylizes one frame at preview size, and exposes the intermediate results.

    Attributes:
        images: the content frame and the latest result.
        fraction: completed fraction, in [0, 1].
        timing_sample: the last frame optimised by this or an earlier preview, from which the
            duration of the whole job is estimated.
    """

    def __init__(self, parameters: Parameters) -> None:
        self.parameters = parameters
        self.job = parameters.preview_job()
        self.frame = _read_preview_frame(parameters.source, parameters.frame)
        self.images = _to_image_pair(self.frame, self.frame.image)
        self.fraction = 0.0
        self.timing_sample: StylizedFrame | None = None
        self._inputs: JobInputs | None = None
        self._stylized: ImageArray | None = None  # before compositing

    def composite(self, parameters: Parameters) -> None:
        """Updates `images` without optimising. `parameters` must have the same preview job."""
        self.parameters = parameters
        if self._inputs is not None and self._stylized is not None:
            settings = parameters.job().settings
            image = self._inputs.composite_frame(self._stylized, self.frame, settings)
            self.images = _to_image_pair(self.frame, image)

    def run(self, check_cancelled: CancelCheck) -> None:
        """Tracks the selection up to the frame, stylizes the frame, then completes the tracking."""

        def on_step(step: Step) -> None:
            check_cancelled()
            if step.image:
                self._stylized = step.image()
                # A cancelled preview restarts from 0, but must not drop out of the history.
                self.fraction = max(self.fraction, 0.99 * step.fraction)
                self.composite(self.parameters)

        selection = self.parameters.selection
        index = self.parameters.frame
        for _ in selection.track(until=index):
            check_cancelled()
        if self.fraction < 1:
            self._inputs = JobInputs(self.job, on_step, _PREVIEW_SIDE_PX)
            stylized = self._inputs.stylize_frame(index)
            if stylized.mpx_steps:  # black frames are skipped, so their time says nothing
                self.timing_sample = stylized
            self._stylized = stylized.image
            self.composite(self.parameters)
            self.fraction = 1.0
        for _ in selection.track():
            check_cancelled()


class VideoJob(ProgressBar):
    """Stylizes the whole video or image, and records its progress for the page.

    Attributes:
        status: the current stage and its completed fraction, in [0, 1].
        images: the last completed frame.
        error: why the job or the preview stopped. Empty if neither did.
        output: the stylized file, once it is complete.
        comparison: a side-by-side video of input and output. None for an image.
    """

    def __init__(self, parameters: Parameters) -> None:
        super().__init__()
        self.job = parameters.job()
        self.status = ("starting", 0.0)
        self.images: ImagePair | None = None
        self.error = ""
        self.output: Path | None = None
        self.comparison: Path | None = None
        self._parameters = parameters
        self._check_cancelled: CancelCheck = lambda: None

    @cached_property
    def _preview_inputs(self) -> JobInputs:
        return JobInputs(self.job, None, _PREVIEW_SIDE_PX)

    @cached_property
    def _preview_frames(self) -> Iterator[Frame]:
        return self._preview_inputs.source.frames()

    def run(self, check_cancelled: CancelCheck) -> None:
        """Runs the job, resuming an earlier run with the same fingerprint."""
        self._check_cancelled = check_cancelled
        job = self.job
        info = self._parameters.source.info
        for index in self._parameters.selection.track():
            self.stage("tracking the selection", index / info.frames)
        digest = hashlib.sha256(repr(job.fingerprint).encode()).hexdigest()
        directory = job.source.parent / digest[:12]
        output = directory / job.output
        stylize(
            job.source,
            job.styles,
            output,
            job.settings,
            overwrite=True,
            keep_workspace=True,
            progress=self,
        )
        if info.kind != "image":
            comparison = directory / "comparison.mp4"
            compare(job.source, output, comparison, job.settings, overwrite=True, progress=self)
            self.comparison = comparison
        self.output = output

    def frame(self, index: int, file: Path) -> None:
        """Composites the completed frame at preview size."""
        super().frame(index, file)
        frame = next(frame for frame in self._preview_frames if frame.index == index)
        image = self._preview_inputs.composite_frame(read_image(file), frame, self.job.settings)
        self.images = _to_image_pair(frame, image)

    def stage(self, name: str, fraction: float = 0.0) -> None:
        """Records the status. Every progress event ends up here, so it checks for cancellation."""
        self._check_cancelled()
        self.status = name, fraction


@lru_cache
def _read_preview_frame(source: Source, index: int) -> Frame:
    return next(source.downscale(_PREVIEW_SIDE_PX).frames(index))


def _to_image_pair(frame: Frame, stylized: ImageArray) -> ImagePair:
    return Image.fromarray(frame.rgb), Image.fromarray(to_uint8(stylized))
