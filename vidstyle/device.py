"""Selection of the torch device."""

from __future__ import annotations

import torch

from vidstyle.errors import UsageError


def resolve_device(name: str) -> torch.device:
    """Returns the named device. `auto` is the first available of CUDA, MPS and CPU.

    Raises:
        UsageError: the device is not available.
    """
    available = ["cpu"]
    if torch.backends.mps.is_available():
        available.insert(0, "mps")
    if torch.cuda.is_available():
        available.insert(0, "cuda")
    if name == "auto":
        name = available[0]
    try:
        return torch.empty(0, device=name).device
    except (RuntimeError, AssertionError) as error:
        raise UsageError(
            f"{name} is not available; this machine has {' and '.join(available)}",
            setting="run.device",
        ) from error
