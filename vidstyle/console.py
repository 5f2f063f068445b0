"""The progress of a job as a bar and a line of text, and log messages in the terminal."""

from __future__ import annotations  # `inspect.signature` would evaluate them

import logging
import math
import re
import sys
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from tqdm import tqdm  # `tqdm.auto` warns in a notebook, or leaves a red widget behind
from tqdm.utils import disp_trim

from vidstyle.progress import PEOPLE_LOGGER, Progress, Step

if TYPE_CHECKING:
    from vidstyle.types import ImageArray

_WORK_PER_FRAME = {"tracking": 2.0, "stylizing": 1.0, "encoding": 0.08}
"""Stage → typical time per frame, as a multiple of the time to stylize a later frame."""
_FIRST_FRAME_WORK = 65
"""Typical time to start a job and stylize its first frame, in the unit of `_WORK_PER_FRAME`."""
_RECENT_FRAMES = 75
"""Number of recent frames from whose pace the remaining time is estimated: three intervals."""
_SKIPPED_FRAMES = 2
"""Number of frames at the start of a stage that say nothing about the pace: they wait for a model,
or for the first keyframes."""
_MIN_MEASURED_FRAMES = 4
"""Fewest frames from which the remaining time is estimated."""
_MIN_MEASURED_SECONDS = 2
"""Shortest time, in seconds, from which the remaining time is estimated."""
_MAX_NAME_COLUMNS = 20
"""Width to which a file name is cut, so that the frames and the time fit into 80 columns."""
_CONTROL_CHARACTER = re.compile("[\\x00-\\x1f\\x7f-\\x9f\\u2028-\\u202e\\u2066-\\u2069]")
"""Matches a control character, a line separator, or a change of the writing direction."""
_LINE_INTERVAL_SECONDS = 30
"""Seconds between two plain progress lines, which replace the bar if stderr is redirected."""


@contextmanager
def suppress_print_errors() -> Iterator[None]:
    """Lets a job go on if stderr is broken (OSError), closed (ValueError) or None."""
    with suppress(OSError, ValueError, AttributeError):
        yield


def format_duration(seconds: float) -> str:
    """Formats a duration as `85 s`, `3 min` or `2 h 5 min`."""
    if seconds < 180:  # rounding to minutes would be off by up to a third
        return f"{max(round(seconds), 1)} s"
    minutes = round(seconds / 60)
    if minutes < 60:
        return f"{minutes} min"
    return f"{minutes // 60} h {minutes % 60} min"


def escape_controls(text: str) -> str:
    """Escapes the characters by which a file name could break a line or control the terminal."""
    return _CONTROL_CHARACTER.sub(lambda match: ascii(match[0])[1:-1], text)


@suppress_print_errors()
def print_message(text: str) -> None:
    """Prints `text` to stderr as one line, above the progress bar."""
    tqdm.write(escape_controls(text), file=sys.stderr)


class _TerminalHandler(logging.Handler):
    """Prints log records to stderr, above the progress bar.

    Repeated warnings are dropped, because a job opens its input several times.
    """

    def __init__(self) -> None:
        super().__init__()
        self._seen_warnings: set[str] = set()

    def emit(self, record: logging.LogRecord) -> None:
        line = f"{record.levelname.lower()}: {record.getMessage()}"
        if record.levelno >= logging.WARNING:
            if line in self._seen_warnings:
                return
            self._seen_warnings.add(line)
        print_message(line)


def log_to_terminal(level: int = logging.WARNING) -> None:
    """Sends the `vidstyle` logger's records of at least `level` to stderr.

    Any existing handlers of that logger are removed. The warning about a missing DINOv2 is shown
    at any level, since a whole job would get smeared faces.
    """
    logger = logging.getLogger("vidstyle")
    logger.handlers[:] = [_TerminalHandler()]
    logger.setLevel(level)
    logging.getLogger(PEOPLE_LOGGER).setLevel(min(level, logging.WARNING))


def _can_redraw() -> bool:
    """Returns whether stderr is a terminal or the output of a notebook cell."""
    return sys.stderr.isatty() or type(sys.stderr).__module__.startswith("ipykernel")


class ProgressMeter(Progress):
    """Turns the events of a job into one fraction for all stages, and a line of text.

    The fraction counts work, with fixed weights, and never falls. The text names a remaining time
    only if that time is measured. Subclasses display both in `_show`.
    """

    _first_frame: float
    _done: dict[str, float]

    def __init__(self) -> None:
        self._marks: deque[tuple[float, float]] = deque(maxlen=_RECENT_FRAMES)  # time, frames done
        self.close()

    def start(self, source: Path, total: int, done: int) -> None:
        """Begins to count the frames that remain to be stylized."""
        name = escape_controls(source.name)
        short_name = disp_trim(name, _MAX_NAME_COLUMNS)
        self._name = name if short_name == name else f"{short_name}…"
        self._count("stylizing", 0, max(total - done, 1))

    def report_reuse(self, text: str) -> None:
        """Prints a line above the bar."""
        print_message(text)

    def step(self, step: Step) -> None:
        """Counts the steps of the first frame."""
        if not self._first_frame:  # the frames of a black leader have only been copied
            self._marks.clear()
        self._first_frame = max(self._first_frame, step.fraction)
        done = self._first_frame if self._total == 1 else self._done["stylizing"]
        self._count("stylizing", done, self._total)

    def frame(self, index: int, image: ImageArray | None) -> None:
        """Counts a stylized frame."""
        self._count("stylizing", min(self._done["stylizing"] + 1, self._total), self._total)

    def stage(self, name: str, done: int = 0, total: int = 0) -> None:
        """Shows a stage. A stage with a total but no weight, as in a preview, is the whole job."""
        if name in _WORK_PER_FRAME:
            self._count(name, done, total)
        else:
            self._show(done / total if total else self._fraction, name)

    def close(self) -> None:
        """Prepares for the next job."""
        self._name, self._stage, self._total = "", "", 1
        self._fraction = self._first_frame = 0.0
        self._done = {"stylizing": 0.0, "encoding": 0.0}
        self._fractions = self._done.copy()  # each stage counts other frames

    def _show(self, fraction: float, text: str) -> None:
        """Displays the job's completed fraction, in [0, 1], and the text, after every event."""

    def _count(self, stage: str, done: float, total: int) -> None:
        """Records that a stage has completed `done` of `total` frames, and shows the result."""
        advance = done - self._done.get(stage, 0)
        if stage != self._stage or not 0 <= advance <= 1:  # a resumed stage skips frames
            self._marks.clear()
        if advance or not self._marks:
            self._marks.append((time.monotonic(), done))
        self._stage, self._done[stage], self._total = stage, done, total
        fractions = self._fractions
        fractions[stage] = min(done / total, 1)
        # A job that reuses all its frames reports only the encoding.
        fractions["stylizing"] = max(fractions["stylizing"], fractions["encoding"])

        first_frame = max(self._first_frame, fractions["stylizing"])  # workers lack steps
        work = total * sum(_WORK_PER_FRAME[name] * fractions[name] for name in fractions)
        all_work = total * sum(_WORK_PER_FRAME[name] for name in fractions)
        fraction = (_FIRST_FRAME_WORK * first_frame + work) / (_FIRST_FRAME_WORK + all_work)
        self._fraction = max(self._fraction, fraction)

        label = self._name if stage == "stylizing" else stage
        text = f"{label}: {done:.0f} of {total} frames" if total > 1 else f"{stage} {self._name}"
        self._show(self._fraction, text + self._describe_time_left(done))

    def _describe_time_left(self, done: float) -> str:
        """Returns the current stage's remaining time at the recent pace, or "" without a basis."""
        if len(self._marks) <= _SKIPPED_FRAMES + _MIN_MEASURED_FRAMES:
            return ""
        since, earlier = self._marks[_SKIPPED_FRAMES]
        seconds = self._marks[-1][0] - since
        overdue_pace = (time.monotonic() - since) / (done - earlier + 1)  # as after a cut
        pace = max(seconds / (done - earlier), overdue_pace)
        left = format_duration(pace * (self._total - done))
        return f", about {left} left" if seconds >= _MIN_MEASURED_SECONDS else ""


class ProgressBar(ProgressMeter):
    """Shows a job's progress and its estimated remaining time, in a terminal or a notebook.

    `vidstyle.stylize(..., progress=True)` uses a progress bar.

    If stderr is redirected, a plain line is printed every 30 seconds instead of the bar.
    """

    _last_line_time = -math.inf
    _bar: tqdm[Any] | None = None

    @suppress_print_errors()
    def close(self) -> None:
        """Removes the bar."""
        super().close()
        bar, self._bar = self._bar, None
        if bar is not None:
            bar.close()

    @suppress_print_errors()
    def _show(self, fraction: float, text: str) -> None:
        if not _can_redraw():
            if time.monotonic() - self._last_line_time >= _LINE_INTERVAL_SECONDS:
                self._last_line_time = time.monotonic()
                print_message(f"{fraction:4.0%} {text}")
            return
        text = escape_controls(text)
        if self._bar is None:
            self._bar = tqdm(
                desc=text,
                total=1,
                leave=False,
                dynamic_ncols=True,
                file=sys.stderr,
                bar_format="{percentage:3.0f}% {bar} {desc}",
            )
        self._bar.n = fraction
        self._bar.set_description_str(text)
