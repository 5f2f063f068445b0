"""Selection of the torch device."""

from __future__ import annotations

import torch

from vidstyle.errors import UsageError


def available_devices() -> list[str]:
    """Returns the names of the devices, in order of preference."""
    names = []
    if torch.cuda.is_available():
        names += ["cuda", *(f"cuda:{index}" for index in range(1, torch.cuda.device_count()))]
    if torch.backends.mps.is_available():
        names.append("mps")
    return [*names, "cpu"]


def resolve_device(name: str) -> torch.device:
    """Returns the named device. `auto` is the first available of CUDA, MPS and CPU.

    Raises:
        UsageError: the device is not available.
    """
    available = available_devices()
    if name == "auto":
        name = available[0]
    try:
        return torch.empty(0, device=name).device
    except (RuntimeError, AssertionError, ImportError) as error:
        raise UsageError(
            f"{name} is not available; this machine has {' and '.join(available)}",
            setting="run.device",
        ) from error
