"""Exceptions raised by vidstyle.

    VidstyleError        exit code 1: the job failed
    ├── UsageError       exit code 2: invalid flags, settings or paths; nothing was started
    ├── MediaError       an input cannot be read, or an output cannot be written
    ├── WeightsError     model weights cannot be loaded
    ├── WorkspaceError   the workspace is locked or cannot be written
    ├── OutOfMemoryError the GPU or the main memory is full
    └── BatchError       some inputs of a batch failed

A message is one line: what is wrong, with which file or setting, and what to do.
"""

from __future__ import annotations

import re
import traceback
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar

# Most allocators raise a plain RuntimeError or cv2.error, so only the message identifies them.
_GPU_OUT_OF_MEMORY = re.compile(
    r"(CUDA|HIP|XPU|MPS).* out of memory|_STATUS_ALLOC_FAILED|Invalid buffer size"
)
_CPU_OUT_OF_MEMORY = re.compile(r"DefaultCPUAllocator|bad.alloc|Insufficient memory")

setting_labels: ContextVar[Mapping[str, str]] = ContextVar("setting_labels")
"""What errors and log messages that arise in this context show for the Python names of settings."""


class SettingName:
    """The Python name of a setting or argument in a message: `run.size`, `overwrite=True`.

    Pass it as a formatting argument to an exception or a logger, so that a front end can show its
    own label instead, such as a flag.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self._label = setting_labels.get({}).get(name, name)

    def __str__(self) -> str:
        return self._label


def format_message(template: str, arguments: Iterable[object], labels: Mapping[str, str]) -> str:
    """Formats a message as `logging` does, replacing each `SettingName` by its label, if any."""
    values = []
    for argument in arguments:
        if isinstance(argument, SettingName):
            argument = labels.get(argument.name, argument.name)
        elif isinstance(argument, VidstyleError):
            argument = argument.describe(labels)
        values.append(argument)
    return template % tuple(values) if values else template


class VidstyleError(Exception):
    """Base class of vidstyle's exceptions.

    Args:
        message: the text. It is a %-format if there are `arguments`.
        arguments: values for the format, among them the names of other settings.
        setting: the setting that the error is about, such as `style.scale`. It is printed before
            the message.
    """

    exit_code = 1

    def __init__(self, message: str, *arguments: object, setting: str | None = None) -> None:
        super().__init__(message, *arguments)
        self.setting = setting
        self._labels = setting_labels.get({})

    def describe(self, labels: Mapping[str, str]) -> str:
        """Returns the message, with `labels` in place of the Python names of settings."""
        template, *arguments = self.args
        message = format_message(template, arguments, labels)
        if self.setting is None:
            return message
        return f"{labels.get(self.setting, self.setting)}: {message}"

    def __str__(self) -> str:
        return self.describe(self._labels)


class UsageError(VidstyleError):
    """Flags, settings or paths are invalid. Nothing was started."""

    exit_code = 2


class MediaError(VidstyleError):
    """An input cannot be read, or an output cannot be written."""


class WeightsError(VidstyleError):
    """Model weights are missing, damaged or belong to another architecture."""


class WorkspaceError(VidstyleError):
    """The directory that holds a job's frames is locked or cannot be written."""


class OutOfMemoryError(VidstyleError):
    """The GPU or the main memory is full. Completed frames stay in the workspace."""


class BatchError(VidstyleError):
    """Some inputs of a batch failed. The others were completed."""


@contextmanager
def translate_memory_errors() -> Iterator[None]:
    """Raises `OutOfMemoryError` for a failed allocation in torch, NumPy, OpenCV or Python.

    Use it at every entry point, as a context manager or as a decorator.
    """
    try:
        yield
    except VidstyleError:
        raise
    except Exception as error:
        if type(error).__name__ == "OutOfMemoryError" or _GPU_OUT_OF_MEMORY.search(str(error)):
            problem = "out of GPU memory; set %s to cpu to continue"
            names = ["run.device"]
        elif isinstance(error, MemoryError) or _CPU_OUT_OF_MEMORY.search(str(error)):
            problem = "out of memory; close other programs and run again to continue"
            names = []
        else:
            raise
        traceback.clear_frames(error.__traceback__)  # frees their tensors for the next job
        raise OutOfMemoryError(
            f"{problem}, or start over with a lower %s",
            *map(SettingName, [*names, "run.size"]),
        ) from error
