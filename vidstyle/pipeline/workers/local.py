"""Workers that are processes of this machine. They get their tasks through pipes, not ports.

`multiprocessing` would run the caller's script again, unless the script has a `__main__` guard.
"""

import logging
import os
import pickle
import signal
import subprocess
import sys
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass
from queue import LifoQueue
from threading import Lock
from typing import Any

import torch

from vidstyle.concurrency import count_cores
from vidstyle.device import resolve_device
from vidstyle.runtime import count_machine_cores, measure_free_memory

logger = logging.getLogger(__name__)

_MAX_ATTEMPTS = 4
"""Most times that a task is started. A task that runs out of memory would be killed each time."""


@dataclass
class _Task:
    """A call, and the state by which another thread stops the call."""

    call: tuple[Callable[..., Any], tuple[Any, ...]]
    is_stopped: bool = False
    process: subprocess.Popen[bytes] | None = None
    """The process that is running the call, if any."""


class _Worker:
    """One process of `vidstyle.worker`, which is started on demand, and again after its death."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> subprocess.Popen[bytes]:
        """Returns the running process. The process ignores Ctrl-C, which is the job's to handle."""
        if self._process is None:
            flags = 0
            if sys.platform == "win32":
                flags = subprocess.CREATE_NEW_PROCESS_GROUP
            else:  # the process inherits this thread's mask
                signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", "vidstyle.worker"],  # -P: no code from the directory
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env=self._environment,
                creationflags=flags,
            )
        return self._process

    def close(self) -> None:
        """Kills the process, if there is one, and waits for its end."""
        process, self._process = self._process, None
        if process is not None:
            with suppress(OSError), process:  # closing a pipe fails if the pipe has unsent data
                process.kill()


class LocalWorkers:
    """Runs tasks in processes of this machine. If a worker dies, its task is started again.

    With several GPUs, each worker gets the next GPU in turn.

    Args:
        count: the number of workers that the user wants. With too few cores or too little memory,
            the number is lowered, with a warning.
        device: the setting `device`.
        worker_bytes: the memory that one worker needs, in main memory and on a CUDA device.

    Raises:
        UsageError: the device is not available.
    """

    def __init__(self, count: int, device: str, worker_bytes: float) -> None:
        gpus = _list_gpus(device)
        self.count = _limit_count(count, worker_bytes, _measure_gpus(device))
        self.threads = min(count_machine_cores() // self.count, count_cores())
        self._idle: LifoQueue[_Worker] = LifoQueue()  # the latest worker has its networks loaded
        for number in reversed(range(self.count)):
            environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, sys.path))}
            if gpus:
                environment["CUDA_VISIBLE_DEVICES"] = gpus[number % len(gpus)]
            self._idle.put(_Worker(environment))
        self._threads = ThreadPoolExecutor(self.count)
        self._tasks: dict[Future[Any], _Task] = {}
        self._lock = Lock()

    def submit(self, function: Callable[..., Any], *arguments: Any) -> Future[Any]:
        """Queues `function(*arguments)`, which must be picklable, and returns its future."""
        task = _Task((function, arguments))
        future = self._threads.submit(self._run, task)
        self._tasks[future] = task
        future.add_done_callback(self._tasks.pop)
        return future

    def stop(self, tasks: Collection[Future[Any]]) -> None:
        """Cancels queued tasks, and kills the workers of running tasks."""
        with self._lock:
            for task in filter(None, map(self._tasks.get, tasks)):
                task.is_stopped = True
                if task.process is not None:
                    task.process.kill()
        wait([future for future in tasks if not future.cancel()])

    def can_run(self) -> bool:
        """Returns True, since a local worker can always be started again."""
        return True

    def close(self) -> None:
        """Stops all tasks, and ends all processes."""
        self.stop([*self._tasks])
        self._threads.shutdown()
        while not self._idle.empty():
            self._idle.get().close()

    def _run(self, task: _Task) -> Any:
        """Has an idle worker run a task, and returns the result or raises the task's error."""
        call = pickle.dumps(task.call)  # only now, since every task holds the job's paintings
        worker = self._idle.get()
        try:
            for _ in range(_MAX_ATTEMPTS):
                with self._lock:
                    if task.is_stopped:
                        raise CancelledError
                    process: Any = worker.start()
                    task.process = process
                try:
                    pickle.dump(call, process.stdin)
                    process.stdin.flush()
                    result, error = pickle.load(process.stdout)
                except OSError, EOFError, pickle.UnpicklingError:
                    worker.close()
                    continue
                if error is not None:
                    raise RuntimeError(error)
                return result
            raise RuntimeError(f"it was killed {_MAX_ATTEMPTS} times, perhaps for lack of memory")
        finally:
            with self._lock:
                task.process = None
            self._idle.put(worker)


def _limit_count(count: int, worker_bytes: float, free_gpu_bytes: list[int]) -> int:
    """Returns how many of `count` workers this machine can run. Logs a warning if fewer."""
    cores, free_bytes = count_machine_cores(), measure_free_memory()
    need = f"each needs about {worker_bytes / 1e9:.1f} GB"
    limits = [
        (cores, f"this machine offers {cores} core{'s' * (cores > 1)}"),
        (int(free_bytes / worker_bytes), f"{need}, and {free_bytes / 1e9:.1f} GB are free"),
    ]
    for number, free in enumerate(free_gpu_bytes):  # the GPUs get their workers in turn
        limit = int(free / worker_bytes) * len(free_gpu_bytes) + number
        limits.append((limit, f"{need} on its GPU, and {free / 1e9:.1f} GB are free"))
    limit, reason = min(limits, key=lambda pair: pair[0])
    limit = max(limit, 1)
    if limit < count:
        logger.warning("--workers: using %d instead of %d, since %s", limit, count, reason)
    return min(limit, count)


def _measure_gpus(device: str) -> list[int]:
    """Returns the free memory, in bytes, of each CUDA device that the workers use."""
    resolved = resolve_device(device)
    if resolved.type != "cuda":
        return []
    indices = range(len(_list_gpus(device))) or [resolved.index]
    with suppress(RuntimeError):  # a full GPU cannot even be asked
        return [torch.cuda.mem_get_info(index)[0] for index in indices]
    return [0]


def _list_gpus(device: str) -> list[str]:
    """Returns the identifiers of the CUDA devices, or none if `device` leaves no choice of them."""
    is_named = "cuda:0" in (device, os.getenv("VIDSTYLE_DEVICE"))
    if is_named or str(resolve_device(device)) != "cuda:0":
        return []
    count = torch.cuda.device_count()
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    return visible.split(",")[:count] if visible else [*map(str, range(count))]
