"""Collects what image libraries and FFmpeg print about a file."""

import io
import logging
import os
import threading
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, redirect_stdout
from pathlib import Path
from tempfile import TemporaryFile

import av.logging

logger = logging.getLogger(__name__)

_PRINTING_SUFFIXES = (".exr", ".tif", ".tiff")
"""Suffixes of the image formats whose printed output has to be captured.

OpenEXR and libtiff print their errors, and offer Python no way to prevent the printing.
"""
_FFMPEG_LOG_LOCK = threading.RLock()
"""Lock that lets only one thread at a time change and capture FFmpeg's global log."""


@contextmanager
def capture_ffmpeg_log(level: int) -> Iterator[list[tuple[int, str, str]]]:
    """Yields a list that receives FFmpeg's log from all threads, as (level, origin, message).

    `level` is the least severe level to capture, such as `av.logging.ERROR`.
    """
    with _FFMPEG_LOG_LOCK, av.logging.Capture(local=False) as entries:
        previous_level, skips_repeats = av.logging.get_level(), av.logging.get_skip_repeated()
        av.logging.set_level(level)
        av.logging.set_skip_repeated(False)
        try:
            yield entries
        finally:
            av.logging.set_level(previous_level)
            av.logging.set_skip_repeated(skips_repeats)


@contextmanager
def collect_diagnostics(path: Path) -> Iterator[None]:
    """Turns what libraries report while a `with` block reads the image `path` into one warning.

    The warning quotes up to three distinct messages, and is not logged if the block raises.
    Warning filters and file descriptors are global, so messages are collected only on the main
    thread, which validates every input.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    printed = io.StringIO()
    can_print = path.suffix.lower() in _PRINTING_SUFFIXES
    capture = _capture_output(printed) if can_print else nullcontext()
    with warnings.catch_warnings(record=True) as caught, capture:
        warnings.filterwarnings("always", module="PIL")
        yield
    messages = [*(str(warning.message) for warning in caught), *printed.getvalue().splitlines()]
    if messages:
        logger.warning("%s: %s", path, "; ".join(list(dict.fromkeys(messages))[:3]))


@contextmanager
def _capture_output(target: io.StringIO) -> Iterator[None]:
    """Redirects `sys.stdout`, and the standard error of C libraries, into `target`."""
    with TemporaryFile() as file, redirect_stdout(target):
        stderr = os.dup(2)
        try:
            os.dup2(file.fileno(), 2)
            yield
        finally:
            os.dup2(stderr, 2)
            os.close(stderr)
        file.seek(0)
        target.write(file.read().decode(errors="replace"))
