"""The program of a local worker: runs the calls that `pipeline.workers.local` sends through a pipe.

Each call arrives as the bytes of a pickled (function, arguments). The answer is a pickled (result,
error message), of which one is None.
"""

import logging
import os
import pickle
from queue import SimpleQueue
from threading import Thread
from typing import BinaryIO

from vidstyle.runtime import configure_allocators


def main() -> None:
    """Answers calls until the job's process ends."""
    requests, answers = open(os.dup(0), "rb"), open(os.dup(1), "wb")  # noqa: SIM115
    for descriptor in 0, 1:  # what a library prints must not reach the pipes
        os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
    configure_allocators()
    logging.getLogger("vidstyle").addHandler(logging.NullHandler())  # the job shows the warnings
    calls: SimpleQueue[bytes] = SimpleQueue()
    Thread(target=_receive, args=(requests, calls), daemon=True).start()
    answer: tuple[object, str | None]
    while True:
        try:
            function, arguments = pickle.loads(calls.get())
            answer = function(*arguments), None
        except Exception as error:
            answer = None, str(error) or repr(error)
        pickle.dump(answer, answers)
        answers.flush()


def _receive(requests: BinaryIO, calls: SimpleQueue[bytes]) -> None:
    """Queues the calls. Ends this process once the pipe closes, even if the job was killed."""
    try:
        while True:
            calls.put(pickle.load(requests))
    finally:
        os._exit(0)


if __name__ == "__main__":
    main()
