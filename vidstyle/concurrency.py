"""The threads of vidstyle, and maps that keep their order and limit how far they run ahead.

There are two pools, which all work of the process shares while any of it runs. *Workers* take short
tasks that never wait, and number as many as the cores. *Lanes* take long or waiting tasks, such as
a decoder, and are started as needed. OpenCV, NumPy, PyAV and torch release the GIL.
"""

import os
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager, suppress
from contextvars import Context, ContextVar, copy_context
from itertools import islice, repeat
from threading import RLock, get_ident
from typing import Any, Self

from vidstyle.runtime import count_machine_cores

_MAX_MAP_THREADS = 8
"""Most items that one map works on at once. Each is a whole frame, which takes memory."""
_MAX_WORKERS, _MAX_LANES = 16, 256
"""Most threads of each pool."""

stop_conditions: ContextVar[tuple[Callable[[], bool], ...]] = ContextVar("stop", default=())
"""Functions that each return True once the current work is abandoned. The task of a `TaskQueue`
inherits the conditions of its caller, and is also abandoned once the queue is closed."""
_job_queues: ContextVar[ExitStack | None] = ContextVar("job_queues", default=None)
"""The queues that the current job has opened, which `keep_threads` closes."""


def stop_if_abandoned() -> None:
    """Raises CancelledError if any of the `stop_conditions` holds, so that Ctrl-C need not wait."""
    if any(is_met() for is_met in stop_conditions.get()):
        raise CancelledError


def thread_count() -> int:
    """Returns the number of items that a map works on at once: one per usable core, up to eight."""
    return min(count_cores(), _MAX_MAP_THREADS)


def count_cores() -> int:
    """Returns the number of cores that this process may use, limited by `OMP_NUM_THREADS`."""
    cores = count_machine_cores()
    limit = os.environ.get("OMP_NUM_THREADS", "")
    if limit.isdigit():
        cores = min(cores, int(limit))
    return max(cores, 1)


class _Pools:
    """The workers and the lanes, which last as long as any `TaskQueue` is open."""

    def __init__(self) -> None:
        self._lock = RLock()  # the garbage collector may close a queue at any point
        self._users = 0

    def acquire(self, is_lane: bool) -> ThreadPoolExecutor:
        with self._lock:
            self._users += 1
            if self._users == 1:
                self._workers = ThreadPoolExecutor(min(count_cores(), _MAX_WORKERS), "worker")
                self._lanes = ThreadPoolExecutor(_MAX_LANES, "lane")
            return self._lanes if is_lane else self._workers

    def release(self) -> None:
        with self._lock:
            self._users -= 1
            pools = () if self._users else (self._workers, self._lanes)
        for pool in pools:
            with suppress(RuntimeError):  # a thread of the pool cannot wait for itself
                pool.shutdown()


_pools = _Pools()
if hasattr(os, "register_at_fork"):  # a child has none of the threads
    os.register_at_fork(after_in_child=lambda: _Pools.__init__(_pools))


class _Task(Future[Any]):
    """A call that enters a pool once the futures among its arguments are done."""

    def __init__(self, pool: ThreadPoolExecutor, context: Context, *call: Any) -> None:
        super().__init__()
        self._pool, self._context, self._call = pool, context, call
        self.thread = 0

    def start(self) -> None:
        if awaited := [x for x in self._call if isinstance(x, Future) and not x.done()]:
            waiting = [self]  # a future keeps its callbacks, so this one must drop the task
            return awaited[0].add_done_callback(lambda _: waiting.pop().start())
        try:
            self._pool.submit(self._run)
        except RuntimeError as error:  # the pool is shut down, or cannot start a thread
            if not self.done():
                self.set_exception(error)

    def _run(self) -> None:
        call, self._call, self.thread = self._call, (), get_ident()
        if self.set_running_or_notify_cancel():
            try:
                _, *resolved = (x.result() if isinstance(x, Future) else x for x in call)
                self.set_result(self._context.run(*resolved))
            except BaseException as error:
                self.set_exception(error)


class TaskQueue:
    """Runs tasks on the workers, or on lanes, until it is closed. A context manager."""

    def __init__(self, is_lane: bool = False) -> None:
        self._pool = _pools.acquire(is_lane)
        self._futures: set[_Task] = set()
        self._is_closed = False
        self._process = os.getpid()
        if queues := _job_queues.get():
            queues.push(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Cancels pending tasks, and waits until running tasks end or call `stop_if_abandoned`."""
        if not self._is_closed and self._process == os.getpid():  # a fork inherits no threads
            self._is_closed = True
            try:
                running = [task for task in self._futures.copy() if not task.cancel()]
                wait(task for task in running if task.thread != get_ident())
            finally:
                _pools.release()

    def join(self) -> None:
        """Waits until all tasks have ended."""
        wait(self._futures.copy())

    def submit[Result](
        self, function: Callable[..., Result], *arguments: Any, after: Future[Any] | None = None
    ) -> Future[Result]:
        """Queues `function(*arguments)`, and returns the future of the result.

        The task starts once `after` and all futures among the arguments have succeeded, and gets
        their results in their place. It sees the caller's context variables.
        """
        context = copy_context()
        context.run(stop_conditions.set, (*stop_conditions.get(), lambda: self._is_closed))
        task = _Task(self._pool, context, after, function, *arguments)
        task.start()  # first, so that an interrupt leaves no task that is awaited but never runs
        self._futures.add(task)
        task.add_done_callback(self._futures.discard)
        return task

    def map[Result](
        self, function: Callable[[Any], Result], items: Iterable[Any], in_order: bool = False
    ) -> Iterator[Future[Result]]:
        """Lazily submits a task for each item, which may be a future of another map.

        Args:
            in_order: whether the tasks run one after the other, so that they may share state.
        """
        future = None
        for item in items:
            yield (future := self.submit(function, item, after=future if in_order else None))


@contextmanager
def keep_threads() -> Iterator[None]:
    """Keeps the pools between the maps of a job, and closes the maps that the job leaves open.

    A traceback would otherwise keep suspended maps, and so their threads, after the job has failed.
    """
    with TaskQueue(), ExitStack() as queues:
        queues.callback(_job_queues.reset, _job_queues.set(queues))
        yield


def take_ahead[Result](futures: Iterable[Future[Result]], count: int) -> Iterator[Result]:
    """Yields the results of lazily submitted tasks, of which `count` further ones are under way."""
    futures = iter(futures)
    pending = deque(islice(futures, count + 1))
    while pending:
        yield pending.popleft().result()
        pending.extend(islice(futures, 1))


def parallel_map[Item, Result](
    function: Callable[[Item], Result],
    items: Iterable[Item],
    count: int | None = None,
    is_lane: bool = False,
    in_order: bool = False,
) -> Generator[Result]:
    """Yields `function(item)` for each item, in order, computed ahead on other threads.

    Args:
        items: the inputs, which are read on the calling thread, since they may be tensors on a GPU.
        count: the number of results that are computed ahead, by default `thread_count()`.
        is_lane, in_order: see `TaskQueue` and `TaskQueue.map`.
    """
    with TaskQueue(is_lane) as tasks:
        futures = tasks.map(function, items, in_order)
        yield from take_ahead(futures, thread_count() if count is None else count)


def read_ahead[Item](items: Iterator[Item]) -> Generator[Item]:
    """Yields items other than None, which a lane reads a few items ahead."""
    count = thread_count() // 2 or 1
    read = parallel_map(lambda _: next(items, None), repeat(None), count, True, in_order=True)
    try:
        while (item := next(read)) is not None:
            yield item
    finally:
        read.close()
        # A lane may still hold a finished task, which must not keep the source and its threads.
        items = iter(())
