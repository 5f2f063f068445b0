"""The interface of the workers that run a job's tasks, and the choice between the two kinds."""

import os
import sys
from collections.abc import Callable, Collection
from concurrent.futures import Future
from typing import Any, Protocol


class Workers(Protocol):
    """Runs tasks in other processes. If a worker dies, its task is started again."""

    count: int
    """Number of tasks that run at once."""
    threads: int
    """Number of threads that a task may use."""

    def submit(self, function: Callable[..., Any], *arguments: Any) -> Future[Any]:
        """Queues `function(*arguments)`, which must be picklable, and returns its future."""

    def stop(self, tasks: Collection[Future[Any]]) -> None:
        """Cancels queued tasks, and kills the workers of running tasks."""

    def can_run(self) -> bool:
        """Returns whether a machine remains on which a queued task can start."""


def uses_cluster() -> bool:
    """Returns whether the user has named a Ray cluster, or this program is connected to one."""
    ray = sys.modules.get("ray")
    # With the address "local", Ray would start a cluster, which opens ports and asks cloud hosts.
    is_named = os.environ.get("RAY_ADDRESS", "") not in ("", "local")
    return is_named or bool(ray and ray.is_initialized())
