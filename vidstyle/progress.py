"""Progress reporting and stage timing."""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import torch

    from vidstyle.types import ImageArray

logger = logging.getLogger(__name__)


ProgressCallback = Callable[[float, "torch.Tensor | None", Mapping[str, float]], None]
"""Callback `(fraction, image, losses)` that is called after every optimiser step on one image.

`fraction` is the completed fraction of the work, in [0, 1]. `image` is the intermediate result,
(1, 3, h, w), or None while only a part of the image is being optimised. `losses` maps the name of
each loss term to the term's weighted value.
"""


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


IndexCallback = Callable[[int], object]
"""Callback that receives the index of each frame that is processed. The return value is ignored."""
StepCallback = Callable[[Step], object]
"""Callback that receives a `Step` after every optimiser step. The return value is ignored."""


class Progress:
    """Receives the progress events of a job.

    This base class ignores all events. Subclass `Progress`, override the methods for the events
    that you need, and pass an instance to `vidstyle.stylize` as `progress`. All methods are called
    on the thread that runs the job. An exception in a method ends the job.
    """

    def start(self, source: Path, total: int, done: int) -> None:
        """Called before stylization. An earlier run has completed `done` of `total` frames."""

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
    callback: ProgressCallback, start: float, length: float, pass_image: bool = True
) -> ProgressCallback:
    """Returns a progress callback for one part of a task, which forwards to the task's `callback`.

    The part's fraction in [0, 1] is mapped to [start, start + length]. Without `pass_image`,
    `callback` receives None instead of the intermediate image.
    """

    def report(fraction: float, image: torch.Tensor | None, losses: Mapping[str, float]) -> None:
        callback(start + length * fraction, image if pass_image else None, losses)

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
