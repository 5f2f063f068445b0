"""Shared fixtures and environment variables."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from vidstyle.nst.vgg import VGG19

# Set before torch is imported. Subprocesses inherit them.
os.environ.update(
    HF_HUB_OFFLINE="1",  # selects the test weights; see `weights_file`
    HF_HUB_CACHE=os.devnull,
    MKL_CBWR="AUTO",  # as in the CLI, so that Ray workers give bit-identical results
    OMP_NUM_THREADS="1",
    OMP_WAIT_POLICY="PASSIVE",
)


@pytest.fixture(scope="session")
def network() -> VGG19:
    """VGG-19 with the test weights."""
    from vidstyle.nst.vgg import load_vgg19  # keeps torch out of the xdist controller

    return load_vgg19()
