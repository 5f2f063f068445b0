"""Shared fixtures and environment variables."""

import gc
import logging
import os
import platform
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from secrets import token_hex
from typing import TYPE_CHECKING

import pytest

from vidstyle.runtime import configure_allocators

pytest.register_assert_rewrite("tests.pipeline.workers.worker_cases")

if TYPE_CHECKING:
    from vidstyle.networks.vgg import VGG

# Set before torch is imported. Subprocesses inherit them.
os.environ.update(
    MKL_CBWR="AUTO",  # as in the CLI, so that workers give bit-identical results
    OMP_NUM_THREADS="1",
    OPENCV_FOR_THREADS_NUM="1",
    VIDSTYLE_DEVICE="cpu",  # results on a GPU are not bit-identical
)
configure_allocators()
os.environ.pop("RAY_ADDRESS", None)  # no test may reach a developer's cluster
if platform.machine() in ("x86_64", "AMD64"):
    # L-BFGS amplifies rounding errors, which differ between processors with and without AVX-512.
    # Without AVX-512 there is no bfloat16 either, so only tests that ask for it leave float32.
    os.environ.update(ATEN_CPU_CAPABILITY="avx2", MKL_CBWR="AVX2", ONEDNN_MAX_CPU_ISA="AVX2")


def pytest_itemcollected(item: pytest.Function) -> None:
    """Marks the tests that need Transformers as slow, since `make test` does not install it."""
    if {"sam", "detector"} & {*item.fixturenames}:
        item.add_marker(pytest.mark.slow)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Starts the longest files first, so that neither core waits for the other at the end."""
    longest = {"chunks", "cluster", "conform", "device", "experiments", "in_memory", "long_takes"}
    longest |= {"migration", "properties", "readme", "revisions", "shots", "studio", "workers"}
    items.sort(key=lambda item: item.path.stem.removeprefix("test_") not in longest)


def pytest_collection_finish() -> None:
    """Spares every garbage collection the many objects of torch and the other imports."""
    gc.freeze()


def configure_hub(patch: pytest.MonkeyPatch, cache: str, offline: bool) -> None:
    """Configures huggingface_hub in this process and in its subprocesses."""
    patch.setattr("huggingface_hub.constants.HF_HUB_CACHE", cache)
    patch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", offline)
    patch.setenv("HF_HUB_CACHE", cache)
    patch.setenv("HF_HUB_OFFLINE", str(int(offline)))


@pytest.fixture(scope="session", autouse=True)
def offline_hub(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, bool]]:
    """Goes offline, with a temporary cache that has only the default models, VGG-16 and DINOv2.

    Both come from the user's cache, into which they are downloaded once (0.6 GB).
    If that is impossible, only the tests that load a model fail.
    Yields the user's cache directory and offline mode.
    """
    from huggingface_hub import constants
    from safetensors.torch import save_file

    from vidstyle.errors import WeightsError
    from vidstyle.networks.weights import _read_state, download_dinov2, weights_file

    cache = tmp_path_factory.mktemp("hub")
    for download, prefix in (weights_file, "features."), (download_dinov2, ""):
        with suppress(WeightsError):
            source = download()
            target = cache.joinpath(*source.parts[-4:])
            target.parent.mkdir(parents=True)
            save_file(_read_state(source, prefix), target)
    user_configuration = constants.HF_HUB_CACHE, constants.HF_HUB_OFFLINE
    with pytest.MonkeyPatch.context() as patch:
        configure_hub(patch, str(cache), offline=True)
        yield user_configuration
    shutil.rmtree(cache, ignore_errors=True)


@pytest.fixture
def real_hub(offline_hub: tuple[str, bool], monkeypatch: pytest.MonkeyPatch) -> None:
    """Restores the user's cache and connection."""
    configure_hub(monkeypatch, *offline_hub)


@pytest.fixture
def sam(offline_hub: tuple[str, bool]) -> Iterator[None]:
    """Loads SAM 2 (0.2 GB) through the user's cache and connection, with a small input size.

    Only that size is cached, so a test that lacks this fixture fails in any order.
    """
    pytest.importorskip("transformers")
    from vidstyle.device import resolve_device
    from vidstyle.tracking import model

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(model, "INPUT_SIDE_PX", 256)
        with pytest.MonkeyPatch.context() as hub_patch:
            configure_hub(hub_patch, *offline_hub)
            model.load_model(resolve_device("auto"))
        yield


@pytest.fixture
def detector(offline_hub: tuple[str, bool]) -> None:
    """Loads the object detector (0.2 GB) through the user's cache and connection."""
    pytest.importorskip("transformers")
    from vidstyle.device import resolve_device
    from vidstyle.tracking.detect import _load_detector

    with pytest.MonkeyPatch.context() as hub_patch:
        configure_hub(hub_patch, *offline_hub)
        _load_detector(resolve_device("auto"))


@pytest.fixture(scope="session")
def network() -> VGG:
    """The default network, torchvision's VGG-16."""
    from vidstyle.networks.weights import load_vgg  # keeps torch out of the xdist controller

    return load_vgg()


@pytest.fixture(scope="session")
def vgg19_file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A randomly initialised VGG-19, with the first biases of the original Caffe weights."""
    import torch
    from safetensors.torch import save_file

    generator = torch.Generator().manual_seed(0)
    indices = (0, 2, 5, 7, 10, 12, 14, 16, 19, 21, 23, 25, 28, 30, 32, 34)
    widths = [3] + 2 * [64] + 2 * [128] + 4 * [256] + 8 * [512]
    state = {}
    for index, inputs, outputs in zip(indices, widths[:-1], widths[1:], strict=True):
        weight = torch.randn(outputs, inputs, 3, 3, generator=generator)
        state[f"features.{index}.weight"] = weight * (2 / (9 * inputs)) ** 0.5
        state[f"features.{index}.bias"] = torch.randn(outputs, generator=generator)
    state["features.0.bias"][:3] = torch.tensor([0.7302, 0.0649, 0.0343])
    path = tmp_path_factory.mktemp("weights") / "vgg19.safetensors"
    save_file(state, path)
    return path


@pytest.fixture(autouse=True)
def restore_logger() -> Iterator[None]:
    """Undoes the command's logging set-up, whose `--quiet` would hide warnings from other tests."""
    logger = logging.getLogger("vidstyle")
    level, handlers = logger.level, list(logger.handlers)
    yield
    logger.setLevel(level)
    logger.handlers[:] = handlers


@pytest.fixture(autouse=True)
def private_cache(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Keeps the records of batches out of the user's cache, and out of other tests."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.getbasetemp() / token_hex(8)))
