"""Bounded, order-preserving background work. OpenCV, NumPy, PyAV and torch release the GIL."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import copy_context
from typing import Any, Generic, Self, TypeVar

Item = TypeVar("Item")
Result = TypeVar("Result")


def thread_count() -> int:
    """Returns the number of cores that this process may use, limited by `OMP_NUM_THREADS`."""
    cores = os.cpu_count() or 1
    if hasattr(os, "sched_getaffinity"):
        cores = len(os.sched_getaffinity(0))
    limit = os.environ.get("OMP_NUM_THREADS", "")
    if limit.isdigit():
        cores = min(cores, int(limit))
    return max(cores, 1)


class TaskQueue(Generic[Result]):
    """Runs tasks in threads and returns their results in the order of submission.

    Leaving the `with` block cancels the tasks that have not started, and waits for the others.
    """

    def __init__(self, threads: int) -> None:
        self._executor = ThreadPoolExecutor(threads)
        self._futures: deque[Future[Result]] = deque()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._executor.shutdown(cancel_futures=True)

    def submit(self, function: Callable[..., Result], *arguments: Any) -> Future[Result]:
        """Queues a call. It sees the caller's context variables, such as the stage timers."""
        future = self._executor.submit(copy_context().run, function, *arguments)
        self._futures.append(future)
        return future

    def results(self, max_pending: int = 0) -> Generator[Result]:
        """Yields the results that are ready, and waits until at most `max_pending` tasks remain."""
        while self._futures and (len(self._futures) > max_pending or self._futures[0].done()):
            yield self._futures.popleft().result()


def parallel_map(function: Callable[[Item], Result], items: Iterable[Item]) -> Generator[Result]:
    """Like `map`, with one thread per core. It reads at most that many items ahead."""
    threads = thread_count()
    with TaskQueue[Result](threads) as tasks:
        for item in items:
            tasks.submit(function, item)
            yield from tasks.results(max_pending=threads)
        yield from tasks.results()


def prefetch(items: Iterable[Item]) -> Generator[Item]:
    """Yields the items, while a thread produces the next one. No item may be None."""
    iterator = iter(items)
    with TaskQueue[Item | None](1) as tasks:
        tasks.submit(next, iterator, None)
        while (item := next(tasks.results())) is not None:
            tasks.submit(next, iterator, None)
            yield item
