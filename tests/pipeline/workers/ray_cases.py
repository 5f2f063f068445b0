"""The tests of `worker_cases` on a real Ray cluster. `test_cluster` runs this file in isolation."""

import logging

import pytest
import ray
from ray.cluster_utils import Cluster

from benchmarks.cluster import make_ray_home
from tests.pipeline.workers.worker_cases import *  # noqa: F403


@pytest.fixture(scope="module", autouse=True)
def cluster(tmp_path_factory):
    """Two nodes of one CPU each."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in make_ray_home(tmp_path_factory.mktemp("home")).items():
            patch.setenv(name, value)
        patch.setenv("RAY_worker_niceness", "0")  # niced workers starve on a busy machine
        patch.setenv("RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER", "1")
        patch.setenv("RAY_health_check_period_ms", "500")  # notice a dead node soon
        patch.delattr("vidstyle.pipeline.scheduler.LocalWorkers")
        nodes = Cluster()
        try:
            for _ in range(2):
                nodes.add_node(num_cpus=1, include_dashboard=False)
            with ray.init(nodes.address, log_to_driver=False, logging_level=logging.ERROR):
                yield nodes
        finally:
            nodes.shutdown()


@pytest.fixture
def kill_worker(cluster):
    return lambda: cluster.remove_node(next(iter(cluster.worker_nodes)), allow_graceful=False)
