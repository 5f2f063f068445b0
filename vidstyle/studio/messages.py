"""Collects logged warnings for the page, and rewords the command's messages for the page."""

import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from gradio.utils import get_upload_folder

from vidstyle.errors import UsageError, drop_command_advice
from vidstyle.media.decoding.video_decoder import is_audio_only
from vidstyle.pipeline.job import tracked_masks
from vidstyle.progress import PEOPLE_LOGGER

type Warnings = dict[str, str]
"""The text of each warning, keyed by its topic, so that a repeated warning is shown once."""

_REWORDED_LOGGERS = (PEOPLE_LOGGER, tracked_masks.logger.name)
"""Names of the loggers whose warnings are dropped, since `studio.tasks` has its own versions."""
_PAGE_WORDS = {
    "--size": "output size",
    "--keyframes: ": "",
    "--select: ": "",
    "run the same command again": "press Resume",
}
"""Words of the command's messages → the words of the page."""

_destination: ContextVar[Warnings | None] = ContextVar("warnings", default=None)
"""Receives the warnings that the current work logs, also from the threads of a `TaskQueue`."""


class _PageHandler(logging.Handler):
    """Adds log records to the warnings of the work that has caused them."""

    def emit(self, record: logging.LogRecord) -> None:
        warnings = _destination.get()
        if warnings is not None and record.name not in _REWORDED_LOGGERS:
            subject = next(iter(record.args or ()), "")  # usually a file
            warnings.setdefault(f"{record.msg} {subject}", _reword(record.getMessage()))


_HANDLER = _PageHandler(logging.WARNING)


@contextmanager
def collect_warnings(warnings: Warnings) -> Iterator[None]:
    """Adds the warnings that the code in a `with` block logs to `warnings`."""
    logging.getLogger("vidstyle").addHandler(_HANDLER)  # has no effect the second time
    token = _destination.set(warnings)
    try:
        yield
    finally:
        _destination.reset(token)


def format_error(error: Exception) -> str:
    """Returns an error's message for the page, without advice that the page cannot follow."""
    return _reword(str(error) or repr(error))


def refuse_audio(*paths: str) -> None:
    """Raises UsageError for an audio file, which the decoders would report as damaged."""
    for path in filter(is_audio_only, map(Path, paths)):
        raise UsageError(f"{path} is an audio file without a picture; choose another file")


def _reword(message: str) -> str:
    """Returns a message in the words of the page, and without the directories of uploads."""
    # Masks keep their paths, since they exist only in the cache.
    upload_directory = re.escape(get_upload_folder()) + r"[/\\][0-9a-f]{64}[/\\](?!studio-)"
    message = re.sub(upload_directory, "", message)
    for words, replacement in _PAGE_WORDS.items():
        message = message.replace(words, replacement)
    return drop_command_advice(message)
