"""Entry point of `vidstyle` and `python -m vidstyle`."""

import io
import os
import signal
import sys
from contextlib import suppress
from typing import TextIO


class _TolerantStream(io.TextIOWrapper):
    """A standard stream that drops its text once the terminal or the pipe's reader has gone."""

    def write(self, text: str) -> int:
        with suppress(OSError):
            super().write(text)
        return len(text)

    def flush(self) -> None:
        with suppress(OSError):
            super().flush()


def _make_tolerant(stream: TextIO | None) -> TextIO:
    """Returns a copy of a standard stream, even a missing one, on which no write fails."""
    if stream is None:
        return open(os.devnull, "w")
    return _TolerantStream(stream.buffer, stream.encoding, line_buffering=True)


def main() -> int:
    """Runs the `vidstyle` command and returns the exit code.

    Ctrl-C causes no traceback while Python imports the command's modules or shuts down. A job
    outlives its terminal.
    """
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    if sys.platform != "win32" and sys.argv[1:2] != ["studio"]:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
    sys.stdout, sys.stderr = map(_make_tolerant, (sys.stdout, sys.stderr))
    from vidstyle import cli

    exit_code = cli.main()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
