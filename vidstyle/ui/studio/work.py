"""Paints a look: the frame that is shown at once, and the whole film when somebody asks for it."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from functools import lru_cache
from pathlib import Path

from PIL import Image

from vidstyle.job.open_job import OpenJob
from vidstyle.job.pipeline import stylize
from vidstyle.media.images import read_picture
from vidstyle.media.reader import Source
from vidstyle.types import Frame, Picture, to_8_bit
from vidstyle.ui.compare import compare
from vidstyle.ui.console import ProgressBar
from vidstyle.ui.studio.look import Look
from vidstyle.video.stylizer import Step, Stylized

_SIDE = 512
"""Longest side in pixels of the frames that the page shows."""

Check = Callable[[], None]
"""Raises an exception if the work is no longer wanted."""
Pair = tuple[Image.Image, Image.Image]
"""A frame and its painting, for the page."""


class Try:
    """A look, and the painting of its frame so far."""

    _job: OpenJob
    """Opened before the first step."""
    _painting: Picture | None = None
    """Without its final colours."""
    done = 0.0
    """How much is painted, from 0 to 1."""
    last: Stylized | None = None
    """The last frame that was painted, in any look. It tells how long the film would take."""

    def __init__(self, look: Look) -> None:
        self.look = look
        self.preview_job = look.preview_job()
        self.frame = _read_frame(look.film, look.frame)
        self.pair = _pair(self.frame, self.frame.picture)
        """The frame and its painting."""

    def show(self, look: Look) -> None:
        """Shows the painting in a look that differs only in the final colours."""
        self.look = look
        if self._painting is not None:
            color = look.job().settings.color
            self.pair = _pair(self.frame, self._job.finish_one(self._painting, self.frame, color))

    def run(self, check: Check) -> None:
        """Paints the frame. Then follows the thing that was pointed at through the film."""

        def on_step(step: Step) -> None:
            check()
            if step.image:
                self._painting = step.image()
                self.done = max(self.done, 0.99 * step.fraction)  # it may be painted again
                self.show(self.look)

        thing = self.look.thing
        index = self.look.frame
        for _ in thing.follow():
            check()
            if thing.file(index).exists():
                break
        if self.done < 1:
            self._job = OpenJob(self.preview_job, on_step, _SIDE)
            painted = self._job.paint_one(index)
            if painted.mpx_steps:  # a black frame costs nothing
                self.last = painted
            self._painting = painted.image
            self.show(self.look)
            self.done = 1.0
        for _ in thing.follow():
            check()


@lru_cache
def _read_frame(film: Source, index: int) -> Frame:
    """Reads a frame at the size of the page."""
    return next(film.fitted(_SIDE).only([index]))


class FilmJob(ProgressBar):
    """Paints the whole film or picture. It reports to itself, and the page shows its attributes."""

    now = ("starting", 0.0)
    """What it is doing, and how much of that is done, from 0 to 1."""
    pair: Pair | None = None
    """The last finished frame."""
    trouble = ""
    """Why it has stopped, or why the frame that is shown could not be painted."""
    output: Path | None = None
    """The painting, once it is finished."""
    beside: Path | None = None
    """A film of both, side by side."""

    def __init__(self, look: Look) -> None:
        super().__init__()
        self.job = look.job()
        self._look = look

    def run(self, check: Check) -> None:
        """Paints the film, or resumes it."""
        self._check = check
        job = self.job
        source = job.source
        info = self._look.film.info
        for index in self._look.thing.follow():
            self.stage("following what you brushed over", index / info.frames)
        digest = hashlib.sha256(repr(job.made_from).encode()).hexdigest()
        folder = source.parent / digest[:12]  # so the same look resumes
        output = folder / job.output
        self._small = OpenJob(job, longest=_SIDE)
        self._frames = self._small.source.frames()
        stylize(
            source,
            job.styles,
            output,
            job.settings,
            overwrite=True,
            keep_workspace=True,
            progress=self,
        )
        if info.kind != "image":
            beside = folder / "beside.mp4"
            compare(source, output, beside, job.settings, overwrite=True, progress=self)
            self.beside = beside
        self.output = output

    def frame(self, index: int, file: Path) -> None:
        """Shows the finished frame."""
        super().frame(index, file)
        frame = next(frame for frame in self._frames if frame.index == index)
        self.pair = _pair(frame, self._small.finish_one(read_picture(file), frame))

    def stage(self, what: str, fraction: float = 0.0) -> None:
        """Is called for each step. Raises an exception if the film is no longer wanted."""
        self._check()
        self.now = what, fraction


def _pair(frame: Frame, painting: Picture) -> Pair:
    return Image.fromarray(frame.rgb), Image.fromarray(to_8_bit(painting))
