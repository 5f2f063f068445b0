"""Selection of the torch device, and isolation from the caller's torch state."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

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
    """Returns the named device. `auto` is `VIDSTYLE_DEVICE`, or else the first available one.

    Raises:
        UsageError: the device is not available.
    """
    available = available_devices()
    if name == "auto":
        name = os.getenv("VIDSTYLE_DEVICE") or available[0]
    try:
        return torch.empty(0, device=name).device
    except (RuntimeError, AssertionError, ImportError) as error:
        raise UsageError(
            f"--device: {name} is not available; this machine has {' and '.join(available)}"
        ) from error


@contextmanager
def default_torch_state() -> Iterator[None]:
    """Enables gradients, disables autocast, and makes new tensors float32 on the CPU.

    Use it at every entry point, as a context manager or as a decorator.
    Background threads can outlast it, so their code must name its dtypes.
    """
    with torch.inference_mode(False), ExitStack() as stack:  # also enables gradients
        for device_type in ("cpu", "cuda", "mps"):
            stack.enter_context(torch.autocast(device_type, enabled=False))
        default = torch.empty(0)
        if not default.is_cpu:  # this context slows every operation down
            stack.enter_context(torch.device("cpu"))
        if default.dtype != torch.float32:  # all threads share this setting
            stack.callback(torch.set_default_dtype, default.dtype)
            torch.set_default_dtype(torch.float32)
        yield
