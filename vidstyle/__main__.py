"""Entry point of `vidstyle` and `python -m vidstyle`."""

from __future__ import annotations

import signal
import sys


def main() -> int:
    """Runs the `vidstyle` command and returns the exit code.

    Ctrl-C causes no traceback while Python imports the command's modules or shuts down.
    """
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    from vidstyle import cli

    exit_code = cli.main()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
