"""Terminal output: the progress bar and log messages."""

from __future__ import annotations

import logging
import math
import sys
import time
from pathlib import Path
from typing import Any

from tqdm.auto import tqdm

from vidstyle.progress import Progress, Step

_LATER_FRAME_COST = 0.02
"""Average time to stylize a later frame of a shot, as a fraction of the first frame's time."""
_MIN_COST_FOR_ESTIMATE = 0.2
"""Completed work before the remaining time is shown, as a fraction of the first frame's cost.
Any earlier, the elapsed time is mostly model loading."""
_LINE_INTERVAL_SECONDS = 30
"""Seconds between two plain progress lines, which replace the bar if stderr is redirected."""


def format_duration(seconds: float) -> str:
    """Formats a duration as `85 s`, `3 min` or `2 h 5 min`."""
    if seconds < 180:  # rounding to minutes would be off by up to a third
        return f"{max(round(seconds), 1)} s"
    minutes = round(seconds / 60)
    if minutes < 60:
        return f"{minutes} min"
    return f"{minutes // 60} h {minutes % 60} min"


def video_cost(frames: float) -> float:
    """Estimates the time to stylize a video's first `frames` frames, with the first frame as 1."""
    return min(frames, 1) + _LATER_FRAME_COST * max(frames - 1, 0)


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


class ProgressBar(Progress):
    """Shows a job's progress and its estimated remaining time, in a terminal or a notebook.

    Example: `vidstyle.stylize(..., progress=vidstyle.ProgressBar())`.

    If stderr is redirected, a plain line is printed every 30 seconds instead of the bar.
    """

    def __init__(self) -> None:
        self.stylized_fraction = 0.0
        """Completed fraction of the stylization, in [0, 1], without stages such as encoding."""
        self._last_line_time = -math.inf
        self._bar: tqdm[Any] | None = None
        self._source_name = ""
        self._total_frames = 1
        self._done_frames = 0
        self._position = 0.0
        self._second_frame_time: float | None = None
        self._resumed_cost = 0.0
        self._start_time = time.monotonic()

    def start(self, source: Path, total: int, done: int) -> None:
        """Resets the bar and the time estimate."""
        self._source_name = source.name
        self._total_frames = total
        self._done_frames = done
        self._position = 0.0
        self._second_frame_time = None
        self._resumed_cost = video_cost(done)
        self._start_time = time.monotonic()
        if done:
            print_message(f"Resuming: {done} of {total} frames are already stylized.")
        self._show_stylization(done)

    def step(self, step: Step) -> None:
        """Advances the bar by the completed fraction of the frame that is being optimised.

        A keyframe that is stylized ahead of its turn counts as the next unfinished frame.
        """
        self._show_stylization(min(step.frame, self._done_frames) + step.fraction)

    def frame(self, index: int, file: Path) -> None:
        """Advances the bar to the next frame."""
        self._done_frames += 1
        if self._done_frames == 2:
            self._second_frame_time = time.monotonic()
        self._show_stylization(self._done_frames)

    def stage(self, name: str, fraction: float = 0.0) -> None:
        """Redraws the bar with the label `name` and the completed `fraction`, in [0, 1].

        Every update goes through this method, including the updates during stylization.
        """
        if not _can_redraw():
            if time.monotonic() - self._last_line_time >= _LINE_INTERVAL_SECONDS:
                self._last_line_time = time.monotonic()
                print_message(f"{fraction:4.0%} {name}")
            return
        if self._bar is None:
            self._bar = tqdm(
                desc=name,
                total=1,
                leave=False,
                dynamic_ncols=True,
                file=sys.stderr,
                bar_format="{percentage:3.0f}% {bar} {desc}",
                mininterval=0,
                miniters=0,
            )
        self._bar.set_description_str(name, refresh=False)
        self._bar.update(fraction - self._bar.n)

    def close(self) -> None:
        """Removes the bar."""
        if self._bar is not None:
            self._bar.close()
            self._bar = None

    def _show_stylization(self, position: float) -> None:
        """Shows how many frames are done, and the remaining time.

        `position` is a fractional number of frames. Keyframes are stylized ahead of the saved
        frames, so `position` can decrease between calls; the bar never moves back.
        """
        self._position = max(self._position, position)
        if self._total_frames == 1:
            text = f"stylizing {self._source_name}"
        else:
            text = f"{self._source_name}: {int(self._position)} of {self._total_frames} frames"
        done_cost = video_cost(self._position)
        total_cost = video_cost(self._total_frames)
        cost_of_this_run = done_cost - self._resumed_cost
        if cost_of_this_run > _MIN_COST_FOR_ESTIMATE:
            elapsed = time.monotonic() - self._start_time
            remaining = elapsed / cost_of_this_run * (total_cost - done_cost)
            if self._second_frame_time is not None and self._position >= 3:
                # Later frames cost more than assumed if each is a keyframe, or after many cuts.
                # The rate omits the second frame, whose time includes the next keyframe.
                rate = (time.monotonic() - self._second_frame_time) / (self._position - 2)
                remaining = max(remaining, rate * (self._total_frames - self._position))
            text += f", about {format_duration(remaining)} left"
        self.stylized_fraction = done_cost / total_cost
        self.stage(text, self.stylized_fraction)
