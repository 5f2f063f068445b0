"""Workers on a Ray cluster that exists already, and whose machines share a file system."""

import logging
import math
import signal
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any
from weakref import WeakKeyDictionary

from vidstyle.device import resolve_device
from vidstyle.errors import UsageError

type Resources = Mapping[str, float]
"""Amounts of "CPU" and "GPU", which a node has or a task reserves."""

_MAX_TASK_RETRIES = 20
"""Largest number of times that Ray restarts a task whose worker has died."""


class RayWorkers:
    """Runs tasks on the nodes of a Ray cluster. If a worker dies, its task is started again.

    Args:
        ray: the result of `connect_ray`.
        count: the number of workers that the user wants.
        device: the setting `device`.

    Raises:
        UsageError: the cluster has no CPUs, or neither it nor this machine has the device.
    """

    def __init__(self, ray: Any, count: int, device: str) -> None:
        self._ray = ray
        self._resources = task_resources(_live_nodes(ray), count, device)
        if not self._resources["GPU"]:
            resolve_device(device)  # raises, rather than let every worker fall back to its CPU
        self._references: WeakKeyDictionary[Future[Any], Any] = WeakKeyDictionary()
        self.count = count
        self.threads = max(int(self._resources["CPU"]), 1)

    def submit(self, function: Callable[..., Any], *arguments: Any) -> Future[Any]:
        """Queues `function(*arguments)`, which must be picklable, and returns its future."""
        remote_function = self._ray.remote(function).options(
            num_cpus=self._resources["CPU"],
            num_gpus=self._resources["GPU"],
            scheduling_strategy="SPREAD",
            max_retries=_MAX_TASK_RETRIES,
        )
        reference = remote_function.remote(*arguments)
        future: Future[Any] = reference.future()
        self._references[future] = reference
        return future

    def stop(self, tasks: Collection[Future[Any]]) -> None:
        """Cancels queued tasks, and kills the workers of running tasks."""
        for task in tasks:
            self._ray.cancel(self._references[task], force=True)

    def can_run(self) -> bool:
        """Returns whether a live node is large enough for a task, which would else wait forever."""
        return any(_fits(self._resources, node) for node in _live_nodes(self._ray))


def task_resources(nodes: Sequence[Resources], workers: int, device: str) -> Resources:
    """Returns the most CPUs and GPUs per task with which `workers` tasks fit on the nodes at once.

    A task cannot span nodes or GPUs. If the nodes have room for more such tasks, Ray runs more.

    Raises:
        UsageError: no node has a CPU.
    """
    nodes = [node for node in nodes if node.get("CPU")]
    if not nodes:
        raise UsageError("the Ray cluster has no CPUs; add a node, or check RAY_ADDRESS")
    gpu_count = sum(node.get("GPU", 0) for node in nodes)
    if gpu_count and device.startswith(("auto", "cuda")):
        tasks_per_gpu = math.ceil(workers / gpu_count)
        gpus = 1 / tasks_per_gpu
        capacities = [int(node.get("GPU", 0) * tasks_per_gpu) for node in nodes]
    else:
        gpus = 0
        capacities = [workers] * len(nodes)
    # Each task in turn goes to the node on which it gets the most CPUs.
    cpus_per_task = [
        node["CPU"] / count
        for node, capacity in zip(nodes, capacities, strict=True)
        for count in range(1, capacity + 1)
    ]
    cpus = sorted(cpus_per_task)[-workers]
    # Round down: Ray rounds up, which would leave one worker without resources.
    return {"CPU": int(1000 * cpus) / 1000, "GPU": int(1000 * gpus) / 1000}


def _live_nodes(ray: Any) -> list[Resources]:
    """Returns the resources of each node of the cluster that is alive."""
    return [node["Resources"] for node in ray.nodes() if node["Alive"]]


def _fits(resources: Resources, node: Resources) -> bool:
    """Returns whether a node has all the resources that one task reserves."""
    return all(node.get(name, 0) >= amount for name, amount in resources.items())


@contextmanager
def connect_ray() -> Iterator[Any]:
    """Yields the `ray` module, connected to the cluster that `uses_cluster` has found.

    Raises:
        UsageError: the cluster cannot be reached, or rejects this machine's token.
    """
    import ray

    connection: AbstractContextManager[Any] = nullcontext()
    if not ray.is_initialized():
        handler = signal.getsignal(signal.SIGTERM)
        try:  # with `RAY_ADDRESS` set, Ray starts no cluster
            connection = ray.init(log_to_driver=False, logging_level=logging.ERROR)
        except (ConnectionError, ValueError, ray.exceptions.AuthenticationError) as error:
            reason = " ".join(str(error).split()).rstrip(".")
            raise UsageError(
                f"cannot connect to the Ray cluster: {reason}; check RAY_ADDRESS"
            ) from None
        if callable(handler) and handler is not signal.getsignal(signal.SIGTERM):
            signal.signal(signal.SIGTERM, handler)  # Ray has replaced it
    with connection:
        yield ray
