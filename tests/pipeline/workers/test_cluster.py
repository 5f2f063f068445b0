"""Tests of workers on a Ray cluster."""

import shutil
import subprocess
import sys
from concurrent.futures import Future
from contextlib import nullcontext
from importlib.util import find_spec
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.pipeline.helpers import Recorder, cheap_keywords, make_style
from vidstyle import stylize
from vidstyle.errors import UsageError
from vidstyle.pipeline.job.validation import uses_cluster
from vidstyle.pipeline.workers.cluster import task_resources

WITHOUT_NETWORK = [
    *("unshare", "--map-root-user", "--net"),
    *("sh", "-c", 'ip link set lo up && exec "$@"', "sh"),
]
"""Runs a command in a new network namespace, which has only the loopback interface."""


@pytest.mark.slow
@pytest.mark.skipif(not find_spec("ray"), reason="needs Ray")
def test_real_cluster(tmp_path: Path) -> None:
    can_isolate = shutil.which("unshare") and not subprocess.call([*WITHOUT_NETWORK, "true"])
    cases = Path(__file__).with_name("ray_cases.py")
    command = [sys.executable, "-m", "pytest", cases, "-m", "slow", f"--basetemp={tmp_path}/run"]
    assert subprocess.call([*(WITHOUT_NETWORK if can_isolate else []), *command]) == 0


@pytest.mark.parametrize(
    ("address", "expected"), [("", False), ("local", False), ("auto", True), ("head:6379", True)]
)
def test_only_an_existing_cluster_is_used(address, expected, monkeypatch) -> None:
    monkeypatch.setenv("RAY_ADDRESS", address)
    assert uses_cluster() == expected


def test_cluster_needs_ray(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_ADDRESS", "auto")
    monkeypatch.setitem(sys.modules, "ray", None)
    style = make_style(tmp_path / "style.png")
    with pytest.raises(UsageError, match=r"pip install 'ray>=2\.61'"):
        stylize(style, style, tmp_path / "out.png", workers=1)


@pytest.mark.parametrize(
    ("nodes", "workers", "device", "expected"),
    [
        ([(8, 0)], 3, "auto", (2.666, 0)),
        ([(4, 0), (4, 0), (4, 0)], 2, "auto", (4, 0)),
        ([(4, 0), (4, 0)], 3, "auto", (2, 0)),
        ([(0, 0), (16, 0), (2, 0)], 2, "cuda", (8, 0)),
        ([(8, 2)], 2, "cpu", (4, 0)),
        ([(6, 2)], 3, "auto", (2, 0.5)),
        ([(64, 0), (32, 1), (4, 1)], 2, "cuda", (4, 1)),
    ],
)
def test_tasks_fit_on_the_nodes(
    nodes: list[tuple[int, int]], workers: int, device: str, expected: tuple[float, float]
) -> None:
    resources = task_resources(
        [{"CPU": cpus, "GPU": gpus} for cpus, gpus in nodes], workers, device
    )
    assert (resources["CPU"], resources["GPU"]) == expected


@pytest.fixture
def resources(monkeypatch: pytest.MonkeyPatch) -> dict[str, int]:
    """The resources of a simulated cluster, which runs its tasks in this process."""

    def remote(function):
        def run(*arguments):
            future = Future()
            future.set_result(function(*arguments))
            return Mock(future=lambda: future)

        return Mock(options=lambda **_: Mock(remote=run))

    resources = {"CPU": 1}
    ray = Mock(nodes=lambda: [{"Alive": True, "Resources": resources}], remote=remote)
    monkeypatch.setattr("vidstyle.pipeline.scheduler.uses_cluster", lambda: True)
    monkeypatch.setattr("vidstyle.pipeline.scheduler.connect_ray", lambda: nullcontext(ray))
    return resources


@pytest.mark.usefixtures("resources")
def test_worker_reads_an_edited_style_again(tmp_path: Path) -> None:
    photo, style = make_style(tmp_path / "photo.png"), tmp_path / "style.png"
    job = photo, style, tmp_path / "out.png"
    settings = cheap_keywords()
    for seed in (1, 2):
        make_style(style, seed)
        result = stylize(*job, **settings, workers=1, overwrite=True).read_bytes()
    assert result == stylize(*job, **settings, overwrite=True).read_bytes()


def test_head_and_workers_resolve_their_own_device(
    tmp_path: Path, resources: dict[str, int]
) -> None:
    """This process lacks the named GPU."""
    style = make_style(tmp_path / "style.png")
    job = style, style, tmp_path / "out.png"
    settings = cheap_keywords(device="cuda:99")
    with pytest.raises(UsageError, match="cuda:99 is not available"):
        stylize(*job, **settings, workers=1)
    resources["GPU"] = 1
    progress = Recorder()
    assert stylize(*job, **settings, workers=1, progress=progress).exists()
    assert progress.steps == []
