"""Thread pools that keep the order of their results and limit how far they run ahead.

Threads give real parallelism here, because OpenCV, NumPy, PyAV and torch release the GIL.
"""

import os
from collections import deque
from collections.abc import Callable, Generator, Iterable, Sequence
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor
from contextlib import ExitStack
from contextvars import ContextVar, copy_context
from threading import Event
from typing import Any, Self

from vidstyle.runtime import count_machine_cores

_MAX_POOL_THREADS = 8
"""Most threads in a pool. Each thread holds whole frames, so memory would grow with the cores."""

stop_conditions: ContextVar[tuple[Callable[[], bool], ...]] = ContextVar("stop", default=())
"""Functions that each return True once the current work is abandoned. The task of a `TaskQueue`
inherits the conditions of its caller, and is also abandoned once the queue is closed."""


def stop_if_abandoned() -> None:
    """Raises CancelledError if any of the `stop_conditions` holds, so that Ctrl-C need not wait."""
    if any(is_met() for is_met in stop_conditions.get()):
        raise CancelledError


def thread_count() -> int:
    """Returns the number of threads in a pool: one per usable core, up to `_MAX_POOL_THREADS`."""
    return min(count_cores(), _MAX_POOL_THREADS)


def count_cores() -> int:
    """Returns the number of cores that this process may use, limited by `OMP_NUM_THREADS`."""
    cores = count_machine_cores()
    limit = os.environ.get("OMP_NUM_THREADS", "")
    if limit.isdigit():
        cores = min(cores, int(limit))
    return max(cores, 1)


class TaskQueue[Result]:
    """Runs tasks in threads and returns their results in the order of submission.

    As a context manager, the queue closes itself at the end of the `with` block.
    """

    def __init__(self, threads: int) -> None:
        self._executor = ThreadPoolExecutor(threads)
        self._futures: deque[Future[Result]] = deque()
        self._is_closed = Event()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Cancels pending tasks, and waits until running tasks end or call `stop_if_abandoned`."""
        self._is_closed.set()
        self._executor.shutdown(cancel_futures=True)

    def submit(self, function: Callable[..., Result], *arguments: Any) -> Future[Result]:
        """Queues `function(*arguments)` and returns the future of the result.

        The function sees the caller's context variables, such as the timers of `progress.timed`.
        """
        context = copy_context()
        context.run(stop_conditions.set, (*stop_conditions.get(), self._is_closed.is_set))
        future = self._executor.submit(context.run, function, *arguments)
        self._futures.append(future)
        return future

    def results(self, max_pending: int = 0) -> Generator[Result]:
        """Yields finished results in order, waiting until at most `max_pending` tasks remain.

        The exception of a failed task is raised in place of the task's result.
        """
        while self._futures and (len(self._futures) > max_pending or self._futures[0].done()):
            yield self._futures.popleft().result()


def parallel_map[Item, Result](
    function: Callable[[Item], Result],
    items: Iterable[Item],
    count: int | None = None,
    threads: int | None = None,
) -> Generator[Result]:
    """Yields `function(item)` for each item, in order, computed ahead in a pool of threads.

    Args:
        items: the inputs, which are read on the calling thread, since they may be tensors on a GPU.
        count: the number of results that are computed ahead, by default one per thread.
        threads: the size of the pool, by default `thread_count()`. With one thread, the calls run
            in order, so `function` may keep state between them.
    """
    threads = threads or thread_count()
    return run_stages([(function, threads)], items, threads if count is None else count)


def run_stages(
    stages: Sequence[tuple[Callable[[Any], Any], int]], items: Iterable[Any], count: int
) -> Generator[Any]:
    """Passes each item through several functions, and yields the results as `parallel_map` does.

    Args:
        stages: each function, with the size of its own pool. A function gets the result of the
            function before.
        count: the number of results that are computed ahead.
    """

    def run_after(function: Callable[[Any], Any], earlier: Future[Any]) -> Any:
        return function(earlier.result())

    def submit(item: Any) -> None:
        future = pools[0].submit(stages[0][0], item)
        for pool, (function, _) in zip(pools[1:], stages[1:], strict=True):
            future = pool.submit(run_after, function, future)

    def take_result() -> Any:
        return [next(pool.results()) for pool in pools][-1]

    with ExitStack() as stack:
        # The first pool is closed first, so that the others stop waiting for it.
        pools = [stack.enter_context(TaskQueue[Any](threads)) for _, threads in stages[::-1]][::-1]
        pending = 0
        for item in items:
            submit(item)
            if pending < count:
                pending += 1
            else:
                yield take_result()
        for _ in range(pending):
            yield take_result()
