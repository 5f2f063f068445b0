"""Runs a command line, and turns its result into a message and an exit code."""

import io
import logging
import os
import signal
import sys
import warnings
from collections.abc import Sequence
from contextlib import closing

from vidstyle.cli.actions import dispatch, run_studio
from vidstyle.cli.arguments import build_parser, parse, split_at_dashes
from vidstyle.cli.signals import interrupt_on_signals, recover_interrupt
from vidstyle.console import ProgressBar, escape_controls, log_to_terminal, print_message
from vidstyle.errors import VidstyleError
from vidstyle.progress import Progress
from vidstyle.runtime import configure_allocators


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the `vidstyle` command, and prints an expected error as one line on stderr.

    Args:
        argv: the command line without the program name. Defaults to `sys.argv[1:]`.

    Returns:
        The exit code: 0 on success, 1 if the job failed, 2 for a usage error, 130 after Ctrl-C,
        or 143 after SIGTERM.
    """
    argv = sys.argv[1:] if argv is None else list(argv)
    without_fresh = " without --fresh" if "--fresh" in split_at_dashes(argv)[0] else ""
    interrupted_message = f"Interrupted. To resume, run the same command{without_fresh}."
    with interrupt_on_signals(interrupted_message) as signals:
        return _run_command(argv, interrupted_message, signals)


def _run_command(argv: list[str], interrupted_message: str, signals: list[int]) -> int:
    """Runs a command line, and returns the exit code. `signals` lists any received signal."""
    configure_runtime()
    if not argv or "--help-all" in split_at_dashes(argv)[0]:
        build_parser(full_help=bool(argv)).print_help()
        return 0
    try:
        if argv[0] == "studio":
            run_studio(argv[1:])
            return 0
        arguments = parse(argv)
        if arguments.quiet:
            log_to_terminal(logging.ERROR)
            progress = Progress()
        else:
            log_to_terminal(logging.INFO if arguments.verbose else logging.WARNING)
            progress = ProgressBar()
        with closing(progress), recover_interrupt():
            summary = dispatch(arguments, progress)
    except KeyboardInterrupt as interrupt:
        if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
            signal.signal(signal.SIGINT, lambda *_: None)  # or the message could appear twice
        notes = getattr(interrupt, "__notes__", None)  # added by work that cannot be resumed
        print_message(f"Interrupted. {notes[0]}" if notes else interrupted_message)
        return 128 + (signals[0] if signals else signal.SIGINT)
    except VidstyleError as error:
        print_message(f"error: {error}")
        return error.exit_code
    except OSError as error:  # any access to a path can fail, even an existence check
        if error.filename is None:
            raise
        print_message(f"error: {error.filename}: {error.strerror}; check the path and permissions")
        return 1
    if not arguments.quiet:
        print(*map(escape_controls, summary), sep="\n")
    return 0


def configure_runtime() -> None:
    """Configures output, OpenMP, MKL and the allocators. Must run before torch is imported."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):  # the locale may not encode a file name
            stream.reconfigure(errors="backslashreplace")
    warnings.filterwarnings("ignore", module="PIL")  # `media.diagnostics` logs Pillow's warnings
    os.environ.setdefault("MKL_CBWR", "AUTO")  # reproducible results
    configure_allocators()
