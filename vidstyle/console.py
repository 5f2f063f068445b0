"""The progress of a job as a bar and a line of text, and log messages in the terminal."""

from __future__ import annotations

import logging
import math
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tqdm.auto import tqdm

from vidstyle.progress import Progress, Step

_GUESSED_FIRST_FRAME_SECONDS = 20
"""Time that the bar allows for the first frame until that time can be measured. Guesses set only
the pace of the bar, and are never shown."""
_GUESSED_LATER_FRAME_COST = 0.04
"""Time that the bar allows for each later frame until that time can be measured, as a fraction of
the first frame's time."""
_GUESSED_FRAMES = 100
"""Number of frames that the bar assumes until the job's length is known."""
_MIN_MEASURED_FRACTION = 0.2
"""Fraction of the first frame's optimiser steps from which the time of the others is estimated."""
_MIN_MEASURED_FRAMES = 4
"""Number of frames of a stage from which the time of the stage's other frames is estimated."""
_MIN_MEASURED_SECONDS = 2
"""Time for which a stage must have run until the stage's remaining time is estimated."""
_FINISHING_SECONDS = 1.0
"""Time that is allowed for the end of a job, in which the last chunk is encoded and joined."""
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


@suppress_print_errors()
def print_message(text: str) -> None:
    """Prints `text` to stderr as one line, above the progress bar.

    Line breaks, which a file name may contain, become spaces.
    """
    tqdm.write(" ".join(text.splitlines()), file=sys.stderr)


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

    Any existing handlers of that logger are removed.
    """
    logger = logging.getLogger("vidstyle")
    logger.handlers[:] = [_TerminalHandler()]
    logger.setLevel(level)


def _can_redraw() -> bool:
    """Returns whether stderr is a terminal or the output of a notebook cell."""
    return sys.stderr.isatty() or type(sys.stderr).__module__.startswith("ipykernel")


@dataclass
class _Pace:
    """Measures the time per frame of one kind of work."""

    position: int = 0
    """Number of frames that the work has reached."""
    frames: int = 0
    """Number of frames that have been measured."""
    seconds: float = 0.0
    """Time that the measured frames have taken."""

    def advance(self, position: int, seconds: float) -> None:
        """Records that the work has taken `seconds` more, and has reached `position`."""
        self.frames += max(position - self.position, 0)
        self.seconds += seconds
        self.position = max(position, self.position)

    def seconds_until(self, position: int) -> float:
        """Estimates the time until the work reaches `position`."""
        return max(position - self.position, 0) * self.seconds / max(self.frames, 1)


class ProgressMeter(Progress):
    """Turns the events of a job into one `fraction` for all stages, and a line of `text`.

    The fraction moves with the clock, at the pace that would reach 1 when the job is expected to
    end. A new estimate changes only that pace, so the fraction neither jumps nor falls. The text
    names a remaining time only if that time is measured. Subclasses display both in `show`.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Returns to the state before a job."""
        self.text = "starting"
        self._motion = 0.0, time.monotonic(), math.inf  # a fraction, its time, the seconds left
        self._source_name, self._total = "", _GUESSED_FRAMES
        self._stage_name, self._stage, self._stage_time = "", _Pace(), 0.0
        self._first_frame_seconds: float = _GUESSED_FIRST_FRAME_SECONDS
        self._first_frame_fraction = 0.0
        self._first_step_time: float | None = None
        self._frame_time: float | None = None
        # A keyframe is optimised ahead of its interval, and takes as long as many other frames.
        self._frames, self._keyframes, self._optimized_count = _Pace(), _Pace(), 0

    @property
    def fraction(self) -> float:
        """The completed fraction of the job at this moment, in [0, 1]."""
        fraction, since, remaining = self._motion
        elapsed = time.monotonic() - since
        return fraction + (1 - fraction) * elapsed / (elapsed + remaining)

    def show(self) -> None:
        """Called after every event, to display `fraction` and `text`."""

    def start(self, source: Path, total: int, done: int) -> None:
        """Begins to count the stylized frames."""
        self._source_name, self._total = source.name, total
        self._frames = _Pace(done)
        if done:
            print_message(f"Resuming: {done} of {total} frames are already stylized.")
        self._update(self._describe_stylization(), min_fraction=done / total)

    def step(self, step: Step) -> None:
        """Measures the first frame by its steps, and notes how far the keyframes have got."""
        self._optimized_count = max(self._optimized_count, step.frame + 1)
        if self._first_step_time is None:  # the time before has gone into loading the network
            self._first_step_time = time.monotonic()
            # The frames of a black leader have only been copied, and say nothing about the pace.
            self._frames, self._frame_time = _Pace(self._frames.position), None
        elif self._frame_time is None and step.fraction >= _MIN_MEASURED_FRACTION:
            self._first_frame_fraction = step.fraction
            self._first_frame_seconds = (time.monotonic() - self._first_step_time) / step.fraction
        self._update(self._describe_stylization())

    def frame(self, index: int, file: Path) -> None:
        """Counts a saved frame."""
        self.count_frame()

    def count_frame(self) -> None:
        """Counts a stylized frame, and the time since the frame before."""
        now, done = time.monotonic(), self._frames.position + 1
        if self._frame_time is None:  # the first frame's time says little about the other frames
            self._frames, self._keyframes = _Pace(done), _Pace(done)
            self._first_frame_fraction = float(self._first_step_time is not None)
        else:
            seconds = now - self._frame_time
            has_keyframe = self._optimized_count > self._keyframes.position
            self._keyframes.advance(max(self._optimized_count, done), seconds * has_keyframe)
            self._frames.advance(done, seconds * (not has_keyframe))
        self._frame_time, self._stage_name = now, ""
        self._update(self._describe_stylization())

    def stage(self, name: str, fraction: float = 0.0) -> None:
        """Shows the text `name`. A stage with a `fraction`, such as a preview, is the whole job."""
        self._update(name, min_fraction=fraction)

    def stage_frames(self, name: str, done: int, total: int) -> None:
        """Shows the frames of a stage, and the stage's remaining time once that is measured."""
        now = time.monotonic()
        # After a jump, as in a resumed job, the frames before say nothing about the pace.
        if name != self._stage_name or done - self._stage.position not in (0, 1):
            self._stage_name, self._stage = name, _Pace(done)
        stage = self._stage
        # The time before the first frame has gone into loading a model, or into seeking.
        stage.advance(done, now - self._stage_time if stage.frames else 0)
        self._total, self._stage_time = total, now
        text, seconds = f"{name}: {done} of {total} frames", stage.seconds_until(total)
        if stage.frames >= _MIN_MEASURED_FRAMES and stage.seconds >= _MIN_MEASURED_SECONDS:
            text += f", about {format_duration(seconds)} of {name} left"
        guess = _GUESSED_LATER_FRAME_COST * _GUESSED_FIRST_FRAME_SECONDS * (total - done)
        self._update(text, seconds if stage.seconds else guess)

    def close(self) -> None:
        """Prepares for the next job."""
        self.reset()

    def estimate_stylization(self) -> float:
        """Returns the seconds that stylization still needs, guessed if they are not measured."""
        measured = sum(pace.seconds_until(self._total) for pace in (self._frames, self._keyframes))
        if self._is_pace_measured() and self._frame_time is not None:
            waited = time.monotonic() - self._frame_time
            return max(measured - waited, (waited - measured) / 2)  # a cut makes a frame overdue
        later_frames = self._total - max(self._frames.position, 1)
        cost = 1 - self._first_frame_fraction + _GUESSED_LATER_FRAME_COST * later_frames
        return max(cost * self._first_frame_seconds, measured)

    def _is_pace_measured(self) -> bool:
        """Returns whether enough frames after the first are done to estimate the remaining time."""
        seconds = self._frames.seconds + self._keyframes.seconds
        return self._frames.frames >= _MIN_MEASURED_FRAMES and seconds >= _MIN_MEASURED_SECONDS

    def _describe_stylization(self) -> str:
        """Returns the text during stylization, with the remaining time if that is measured."""
        if self._total == 1:
            text, is_measured = f"stylizing {self._source_name}", self._first_frame_fraction > 0
        else:
            text = f"{self._source_name}: {self._frames.position} of {self._total} frames"
            is_measured = self._is_pace_measured()
        seconds = self.estimate_stylization() + _FINISHING_SECONDS
        return f"{text}, about {format_duration(seconds)} left" if is_measured else text

    def _update(self, text: str, stage_seconds: float = 0.0, min_fraction: float = 0.0) -> None:
        """Sets the text and the pace of the fraction, given the time left in the current stage."""
        remaining = stage_seconds + self.estimate_stylization() + _FINISHING_SECONDS
        self._motion = max(self.fraction, min_fraction), time.monotonic(), remaining
        self.text = text
        self.show()


class ProgressBar(ProgressMeter):
    """Shows a job's progress and its estimated remaining time, in a terminal or a notebook.

    Example: `vidstyle.stylize(..., progress=vidstyle.ProgressBar())`.

    If stderr is redirected, a plain line is printed every 30 seconds instead of the bar.
    """

    def __init__(self) -> None:
        super().__init__()
        self._last_line_time = -math.inf
        self._bar: tqdm[Any] | None = None

    @suppress_print_errors()
    def show(self) -> None:
        """Redraws the bar."""
        if not _can_redraw():
            if time.monotonic() - self._last_line_time >= _LINE_INTERVAL_SECONDS:
                self._last_line_time = time.monotonic()
                print_message(f"{self.fraction:4.0%} {self.text}")
            return
        if self._bar is None:
            self._bar = tqdm(
                desc=self.text,
                total=1,
                leave=False,
                dynamic_ncols=True,
                file=sys.stderr,
                bar_format="{percentage:3.0f}% {bar} {desc}",
                mininterval=0,
                miniters=0,
            )
        self._bar.set_description_str(self.text, refresh=False)
        self._bar.update(self.fraction - self._bar.n)

    def close(self) -> None:
        """Removes the bar."""
        super().close()
        if self._bar is not None:
            self._bar.close()
            self._bar = None
