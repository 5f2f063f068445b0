"""Exceptions raised by vidstyle.

    VidstyleError        exit code 1: the job failed
    ├── UsageError       exit code 2: invalid flags, settings or paths; nothing was started
    ├── MediaError       an input cannot be read, or an output cannot be written
    │   └── TooLargeError
    ├── WeightsError     model weights cannot be loaded
    ├── WorkspaceError   the workspace is locked or cannot be written
    ├── OutOfMemoryError the GPU or the main memory is full
    └── BatchError       some inputs of a batch failed

A message is one line: what is wrong, with which file or setting, and what to do.
A setting is spelled as its flag: `--style-scale` is the keyword `style_scale` in Python.
"""

import re
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

# Most allocators raise a plain RuntimeError or cv2.error, so only the message identifies them.
_GPU_OUT_OF_MEMORY = re.compile(
    r"(CUDA|HIP|XPU|MPS).* out of memory|_STATUS_ALLOC_FAILED|Invalid buffer size"
)
"""Matches the error messages of a failed allocation on a GPU."""
_CPU_OUT_OF_MEMORY = re.compile(
    r"DefaultCPUAllocator|bad.alloc|Insufficient memory|Cannot allocate memory|failed to map"
)
"""Matches the error messages of a failed allocation in main memory."""
_COMMAND_ADVICE = re.compile(
    r"(?<!\S)--[a-z]|\b(write|use) \.\w|write the input's format|choose another format"
)
"""Matches advice that needs a flag or another output format."""


class VidstyleError(Exception):
    """Base class of vidstyle's exceptions."""

    exit_code = 1
    """Exit code of the `vidstyle` command after this error."""


class UsageError(VidstyleError):
    """Flags, settings or paths are invalid. Nothing was started."""

    exit_code = 2


class MediaError(VidstyleError):
    """An input cannot be read, or an output cannot be written."""


class TooLargeError(MediaError):
    """An image or a video exceeds a limit of `vidstyle.limits`."""


class WeightsError(VidstyleError):
    """Model weights are missing, damaged or belong to another architecture."""


class WorkspaceError(VidstyleError):
    """The directory that holds a job's frames is locked or cannot be written."""


class OutOfMemoryError(VidstyleError):
    """The GPU or the main memory is full. Completed frames stay in the workspace."""


class BatchError(VidstyleError):
    """Some inputs of a batch failed. All other inputs were stylized.

    Attributes:
        outputs: the paths of the outputs that were written.
        failures: the path of each input that failed → the exception of that input's job.
    """

    def __init__(
        self,
        message: str,
        outputs: list[Path] | None = None,
        failures: dict[Path, Exception] | None = None,
    ) -> None:
        super().__init__(message)
        self.outputs = outputs or []
        self.failures = failures or {}


def drop_command_advice(message: str) -> str:
    """Returns a message without the advice that needs a flag or another output format.

    The studio and the ComfyUI nodes have neither. Messages read "problem; advice, or advice".
    """
    problem, *clauses = message.split("; ")
    options = (
        [option for option in clause.split(", or ") if not _COMMAND_ADVICE.search(option)]
        for clause in clauses
    )
    return "; ".join([problem, *filter(None, map(", or ".join, options))])


def is_out_of_memory(error: Exception) -> bool:
    """Returns whether an exception of any library reports a failed allocation in main memory."""
    return isinstance(error, MemoryError) or bool(_CPU_OUT_OF_MEMORY.search(str(error)))


def is_out_of_gpu_memory(error: Exception) -> bool:
    """Returns whether an exception of torch reports a failed allocation on a GPU."""
    return type(error).__name__ == "OutOfMemoryError" or bool(_GPU_OUT_OF_MEMORY.search(str(error)))


@contextmanager
def translate_memory_errors() -> Iterator[None]:
    """Raises `OutOfMemoryError` for a failed allocation in torch, NumPy, OpenCV or Python.

    Wrap every entry point in this context manager or decorator. Other exceptions pass through.
    """
    try:
        yield
    except VidstyleError:
        raise
    except Exception as error:
        if is_out_of_gpu_memory(error):
            problem = "out of GPU memory; set --device to cpu to continue"
        elif is_out_of_memory(error):
            problem = "out of memory; close other programs and run again to continue"
        else:
            raise
        traceback.clear_frames(error.__traceback__)  # frees its tensors for the next job
        raise OutOfMemoryError(f"{problem}, or start over with a lower --size") from error
