"""Bounded, order-preserving background work. OpenCV, NumPy, PyAV and torch release the GIL."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import copy_context
from itertools import repeat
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

    As a context manager, the queue closes itself at the end of the `with` block.
    """

    def __init__(self, threads: int) -> None:
        self._executor = ThreadPoolExecutor(threads)
        self._futures: deque[Future[Result]] = deque()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Cancels the tasks that have not started, and waits for the running tasks."""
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


def map_ahead(
    scan: Callable[[Iterator[Item]], Iterator[Any]],
    function: Callable[[Any], Result],
    items: Iterable[Item],
    count: int,
) -> Generator[Result]:
    """Yields `map(function, scan(items))`, which threads compute `count` results ahead.

    The items are read on the calling thread, since they may be tensors on a GPU.

    Args:
        scan: yields one value for each item, without reading ahead. It runs on a single thread.
    """
    inbox: deque[Item] = deque()
    scanned = scan(inbox.popleft() for _ in repeat(None))
    with TaskQueue[Result](thread_count()) as pool, TaskQueue[Any](1) as scanner:
        for index, item in enumerate(items):
            inbox.append(item)
            pool.submit(lambda value: function(value.result()), scanner.submit(next, scanned))
            if index >= count:
                next(scanner.results())
                yield next(pool.results())
        yield from pool.results()


def prefetch(items: Iterable[Item]) -> Generator[Item]:
    """Yields the items, while a thread produces the next one. No item may be None."""
    iterator = iter(items)
    with TaskQueue[Item | None](1) as tasks:
        tasks.submit(next, iterator, None)
        while (item := next(tasks.results())) is not None:
            tasks.submit(next, iterator, None)
            yield item
