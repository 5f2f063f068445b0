"""Progress reporting and stage timing."""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    import torch

    from vidstyle.types import ImageArray

logger = logging.getLogger(__name__)

Item = TypeVar("Item")

ProgressCallback = Callable[[float, "torch.Tensor | None", Mapping[str, float]], None]
"""Receives the completed fraction of one image, its current state, (1, 3, h, w), and `Step.losses`
after every optimiser step. The state is None while only a tile is being optimised."""


@dataclass(frozen=True, slots=True)
class Step:
    """One optimiser step."""

    frame: int
    """Index of the frame."""
    fraction: float
    """Completed fraction of this frame, in [0, 1]."""
    image: Callable[[], ImageArray] | None
    """Returns the current image. None for a tile."""
    losses: Mapping[str, float] = field(default_factory=dict)
    """The weighted value of each loss term before the step, by name."""


StepCallback = Callable[[Step], object]


class Progress:
    """Receives the events of a job. This base class ignores them."""

    def start(self, source: Path, total: int, done: int) -> None:
        """Called before stylization. An earlier run has completed `done` of `total` frames."""

    def step(self, step: Step) -> None:
        """Called after every optimiser step."""

    def frame(self, index: int, file: Path) -> None:
        """Called when the frame with this zero-based index has been saved as a PNG `file`.

        Read the file during the call: the file is deleted once its chunk has been encoded, unless
        `keep_workspace` is set. With `workers`, a worker may have deleted the file already.
        Frames arrive out of order with `workers`, and when a damaged frame is recomputed.
        """

    def stage(self, name: str, fraction: float = 0.0) -> None:
        """Called during other stages, such as "encoding", with their completed fraction."""

    def close(self) -> None:
        """Called when the job has ended or failed."""


def ignore_progress(*_: object) -> None:
    """Does nothing."""


def sub_progress(
    callback: ProgressCallback, start: float, length: float, pass_image: bool = True
) -> ProgressCallback:
    """Returns a callback that maps [0, 1] to [start, start + length]."""

    def report(fraction: float, image: torch.Tensor | None, losses: Mapping[str, float]) -> None:
        callback(start + length * fraction, image if pass_image else None, losses)

    return report


def split_progress(callback: ProgressCallback, costs: Sequence[int]) -> Iterator[ProgressCallback]:
    """Yields one sub-progress callback per part of a task, weighted by its cost."""
    total = max(sum(costs), 1)
    for index, cost in enumerate(costs):
        yield sub_progress(callback, sum(costs[:index]) / total, cost / total)


_stage_seconds: ContextVar[dict[str, float]] = ContextVar("stage_seconds")


@contextmanager
def record_stage_times() -> Iterator[None]:
    """Collects the seconds of each `timed` stage inside the block, and logs them at its end."""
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


def timed_iterator(stage: str, items: Iterable[Item]) -> Iterator[Item]:
    """Yields the items, and adds the time spent producing them to a stage."""
    iterator = iter(items)
    while True:
        with timed(stage):
            try:
                item = next(iterator)
            except StopIteration:
                return
        yield item
