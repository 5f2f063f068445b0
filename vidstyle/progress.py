"""Progress reporting and stage timing.

A job reports to a `Progress`. The optimiser needs only the method `Progress.step`, and gets that
method as a `StepCallback`. On its way up, each layer adds to a `Step` what the layer knows: its
share of the work, the frame's index, and the output's size.
"""

from __future__ import annotations  # `inspect.signature` would evaluate them

import logging
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vidstyle.types import ImageArray

logger = logging.getLogger(__name__)

PEOPLE_LOGGER = "vidstyle.subjects.people"
"""Name of the logger that warns of a missing DINOv2, which `--quiet` does not silence."""


@dataclass(frozen=True, slots=True)
class Step:
    """Progress report of one optimiser step, as passed to `on_step` and `Progress.step`."""

    frame: int
    """Zero-based index of the frame that is being optimised."""
    fraction: float
    """Completed fraction of the frame's optimisation, in [0, 1]."""
    image: Callable[[], ImageArray] | None
    """Function that returns the intermediate result, (H, W, 3) RGB at the output's size. None while
    only a tile or the changed regions of a frame are being optimised."""
    losses: Mapping[str, float] = field(default_factory=dict)
    """The weighted value of each loss term before the step, by name."""


type StepCallback = Callable[[Step], object]
"""Callback that receives a `Step` after every optimiser step. The return value is ignored."""


class Progress:
    """Receives the progress events of a job.

    This base class ignores all events. Subclass `Progress`, override the methods for the events
    that you need, and pass an instance to `vidstyle.stylize` as `progress`. All methods are called
    on the thread that runs the job. An exception in a method ends the job.
    """

    def start(self, source: Path, total: int, done: int) -> None:
        """Called before stylization. An earlier run has completed `done` of `total` frames."""

    def report_reuse(self, text: str) -> None:
        """Called with a line on the shots of an earlier run that are reused. Logs it as INFO."""
        logger.info("%s", text)

    def step(self, step: Step) -> None:
        """Called for every optimiser step. The steps of a later keyframe can arrive together."""

    def frame(self, index: int, image: ImageArray | None) -> None:
        """Called when the frame with this zero-based index has been stylized and saved.

        `image` is the stylized frame, (H, W, 3) RGB at the output's size, before masks and
        `strength` apply. With `workers`, `image` is None, and the frames arrive out of order.
        """

    def stage(self, name: str, done: int = 0, total: int = 0) -> None:
        """Called during a stage other than stylization, such as "tracking" or "encoding".

        The stage has completed `done` of `total` frames. A stage that counts none has a total of 0.
        """

    def close(self) -> None:
        """Called when the job has ended or failed."""


def ignore_progress(*_: object) -> None:
    """Discards a progress report. Serves as the callback when no progress is wanted."""


def sub_progress(
    callback: StepCallback, start: float, length: float, pass_image: bool = True
) -> StepCallback:
    """Returns a progress callback for one part of a task, which forwards to the task's `callback`.

    The part's fraction in [0, 1] is mapped to [start, start + length]. Without `pass_image`,
    `callback` receives None instead of the intermediate image.
    """

    def report(step: Step) -> None:
        fraction = start + length * step.fraction
        callback(replace(step, fraction=fraction, image=step.image if pass_image else None))

    return report


_stage_seconds: ContextVar[dict[str, float]] = ContextVar("stage_seconds")
"""Stage name → accumulated wall time in seconds. Set only inside `record_stage_times`."""


@contextmanager
def record_stage_times() -> Iterator[None]:
    """Sums the wall time of each `timed` stage in the block, and logs the totals on exit."""
    seconds: dict[str, float] = defaultdict(float)
    token = _stage_seconds.set(seconds)
    try:
        yield
    finally:
        _stage_seconds.reset(token)
        for stage, value in seconds.items():
            logger.info("time for %s: %.1f s", stage, value)


@contextmanager
def timed(stage: str) -> Iterator[None]:
    """Adds the wall time of a block or function to a stage of `record_stage_times`."""
    start = time.perf_counter()
    yield
    seconds = _stage_seconds.get(None)
    if seconds is not None:
        seconds[stage] += time.perf_counter() - start
