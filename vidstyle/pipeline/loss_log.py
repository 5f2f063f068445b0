"""Writes the loss terms of every optimiser step to a CSV file."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from vidstyle.errors import MediaError, UsageError
from vidstyle.media.encode import check_file, check_parent_writable
from vidstyle.nst.schedule import LossWeights
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.workspace import Workspace
from vidstyle.progress import Step

LOSS_TERMS = (*LossWeights._fields, "out_of_range")
"""Names of the logged loss terms. `out_of_range` is the penalty on pixel values outside [0, 1]."""
_COLUMNS = ("frame", "step", *LOSS_TERMS, "total")
"""Header row of the CSV file."""


class LossLog:
    """A CSV file with the weighted loss terms of each optimiser step, one row per step.

    Steps are numbered from 1 in each frame. A term that a step does not use is left empty.

    Args:
        resume: whether to append, if the job has finished frames and `path` holds a loss log.

    Raises:
        UsageError: `path` is not writable, or exists and may be neither replaced nor appended to.
    """

    def __init__(self, path: Path, job: Job, overwrite: bool, resume: bool) -> None:
        check_parent_writable(path)
        if path.is_dir():
            raise UsageError(f"--loss-log: {path} is a directory; give a file name")
        self._path = path
        self._first_number = job.open_source().info.number
        self._steps: Counter[int] = Counter()
        saved_frames = Workspace(job.workspace_directory).finished_frames()
        self._append = resume and bool(saved_frames) and path.exists() and _is_loss_log(path)
        check_file(path, overwrite or self._append)

    def start(self) -> None:
        """Creates the CSV file with its header row, unless an earlier log is being continued.

        Raises:
            MediaError: the file cannot be written.
        """
        if not self._append:
            self._write(_COLUMNS, "w")

    def step(self, step: Step) -> None:
        """Appends the row of one optimiser step. Raises MediaError if the write fails."""
        self._steps[step.frame] += 1
        terms = [f"{step.losses[name]:.7g}" if name in step.losses else "" for name in LOSS_TERMS]
        total = f"{sum(step.losses.values()):.7g}"
        row = [self._first_number + step.frame, self._steps[step.frame], *terms, total]
        self._write(row, "a")

    def _write(self, row: Iterable[object], mode: str) -> None:
        try:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            with self._path.open(mode, encoding="utf-8") as file:
                print(*row, sep=",", file=file)
        except OSError as error:
            raise MediaError(
                f"--loss-log: cannot write to {self._path}: {error.strerror}"
            ) from error


def _is_loss_log(path: Path) -> bool:
    """Returns whether a file starts with the header row of a loss log."""
    with path.open("rb") as file:
        return file.readline().strip() == ",".join(_COLUMNS).encode()
