"""Turns Ctrl-C and SIGTERM into one KeyboardInterrupt, so that a job can save its frames."""

import _thread
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Condition, Thread, main_thread
from types import FrameType

_MAX_CLEANUP_SECONDS = 20
"""Time after the first signal at which the process ends, even if the job has not."""
_LOCKING_MODULES = "threading", "concurrent.futures", "vidstyle.concurrency", __name__
"""The modules in which a KeyboardInterrupt can leave a lock held, and so hang other threads."""


@contextmanager
def interrupt_on_signals(message: str) -> Iterator[list[int]]:
    """Handles Ctrl-C and SIGTERM for the duration of a `with` block.

    The first signal raises KeyboardInterrupt, so that the job can save its frames. A second signal
    ends the process at once: another exception would break the saving, whereas a killed job can
    resume. So does a job that takes too long to end. SIGTERM needs a handler because process 1 of
    a container otherwise ignores the signal.

    Args:
        message: the line to print to stderr if the process is ended at once.

    Yields:
        An empty list, to which the first signal's number is appended, for the exit code. The
        exception cannot carry the number, since Ray raises a KeyboardInterrupt of its own.
    """
    received: list[int] = []
    is_raised = has_ended = False

    def end_process(number: int, delay_seconds: float = 0) -> None:
        time.sleep(delay_seconds)
        if not has_ended:
            line = ("\n" if os.isatty(2) else "") + message + "\n"
            with suppress(OSError):
                os.write(2, line.encode())  # `sys.stderr` is not reentrant
            os._exit(128 + number)

    def retry() -> None:
        """Runs the handler again in a moment."""
        nonlocal is_raised
        is_raised = False
        _thread.start_new_thread(_signal_main_thread, (received[0],))

    def report_unraisable(event: sys.UnraisableHookArgs) -> None:
        if not (received and event.exc_type is KeyboardInterrupt):
            return previous_hook(event)
        retry()  # Python drops an exception in a finalizer

    def interrupt(number: int, frame: FrameType | None) -> None:
        nonlocal is_raised
        if is_raised:
            end_process(number)
        # A `threading.Thread` would need locks that the interrupted code may hold.
        if not received:
            received.append(number)
            _thread.start_new_thread(end_process, (number, _MAX_CLEANUP_SECONDS))
        if frame and _handles_locks(frame):
            return retry()
        is_raised = True
        raise KeyboardInterrupt

    numbers = [signal.SIGTERM]
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:  # as in a script's background job
        numbers.append(signal.SIGINT)
    previous = {number: signal.signal(number, interrupt) for number in numbers}
    previous_hook, sys.unraisablehook = sys.unraisablehook, report_unraisable
    try:
        yield received
    finally:
        has_ended, sys.unraisablehook = True, previous_hook
        for number, handler in previous.items():
            signal.signal(number, handler)


def _signal_main_thread(number: int) -> None:
    if sys.platform == "win32":
        signal.raise_signal(number)
    else:  # only a signal to the thread itself ends a blocking call
        signal.pthread_kill(main_thread().ident or 0, number)


def _handles_locks(frame: FrameType) -> bool:
    """Returns whether a frame may be taking or releasing a lock. A waiting thread holds none."""
    is_waiting = frame.f_code in (Condition.wait.__code__, Thread.join.__code__)
    return not is_waiting and frame.f_globals.get("__name__", "").startswith(_LOCKING_MODULES)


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
