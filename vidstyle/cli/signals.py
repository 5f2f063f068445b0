"""Turns Ctrl-C and SIGTERM into one KeyboardInterrupt, so that a job can save its frames."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def interrupt_on_signals(message: str) -> Iterator[list[int]]:
    """Handles Ctrl-C and SIGTERM for the duration of a `with` block.

    The first signal raises KeyboardInterrupt, so that the job can save its frames. A second signal
    ends the process at once: another exception would break the saving, whereas a killed job can
    resume. SIGTERM needs a handler because process 1 of a container otherwise ignores the signal.

    Args:
        message: the line to print to stderr if a second signal ends the process.

    Yields:
        An empty list, to which the first signal's number is appended, for the exit code. The
        exception cannot carry the number, since Ray raises a KeyboardInterrupt of its own.
    """
    received: list[int] = []

    def interrupt(number: int, _: object) -> None:
        if received:
            line = ("\n" if os.isatty(2) else "") + message + "\n"
            with suppress(OSError):
                os.write(2, line.encode())  # `sys.stderr` is not reentrant
            os._exit(128 + number)
        received.append(number)
        raise KeyboardInterrupt

    numbers = [signal.SIGTERM]
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:  # as in a script's background job
        numbers.append(signal.SIGINT)
    previous = {number: signal.signal(number, interrupt) for number in numbers}
    try:
        yield received
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


@contextmanager
def recover_interrupt() -> Iterator[None]:
    """Turns a RuntimeError that a KeyboardInterrupt caused back into a KeyboardInterrupt.

    A signal that arrives inside `threading.Condition.wait` can end in "release unlocked lock".
    """
    try:
        yield
    except RuntimeError as error:
        if isinstance(error.__context__, KeyboardInterrupt):
            raise error.__context__ from None
        raise
