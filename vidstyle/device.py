"""Selection of the torch device, and isolation from the caller's torch state."""

import logging
import os
import shutil
import subprocess
import warnings
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from operator import attrgetter
from threading import Lock

import torch
from threadpoolctl import ThreadpoolController

from vidstyle.errors import UsageError

logger = logging.getLogger(__name__)

BACKEND_FLAGS = {
    "cudnn.benchmark": False,  # would choose kernels by their speed at the time
    "cudnn.deterministic": True,
    "cudnn.conv.fp32_precision": "tf32",
    "cudnn.rnn.fp32_precision": "tf32",  # or else `cudnn.allow_tf32` cannot be read
    "cuda.matmul.fp32_precision": "ieee",  # the positions of patches need all of float32
    "mkldnn.matmul.fp32_precision": "ieee",
    "mkldnn.conv.fp32_precision": "ieee",
}
"""The attributes of `torch.backends` with which jobs run, whatever the caller has chosen.
The caller decides on `cudnn.enabled`, which ComfyUI turns off for AMD cards with a slow MIOpen."""
_MIN_CURRENT_CAPABILITY = 7.5
"""Lowest compute capability of an NVIDIA card that torch's builds for CUDA 13 support."""

_flag_lock, _flag_users, _flag_restorers = Lock(), set[object](), ExitStack()


def available_devices() -> list[str]:
    """Returns the names of the usable torch devices, in order of preference: CUDA, MPS, CPU."""
    names = []
    if torch.cuda.is_available():
        names += ["cuda", *(f"cuda:{index}" for index in range(1, torch.cuda.device_count()))]
    if torch.backends.mps.is_available():
        names.append("mps")
    return [*names, "cpu"]


def resolve_device(name: str) -> torch.device:
    """Returns the torch device for a value of `--device`, such as `cpu` or `cuda:1`.

    `auto` selects the device that the environment variable `VIDSTYLE_DEVICE` names, or else the
    first of `available_devices`. If that GPU cannot compute, `auto` is the CPU, with a warning.

    Raises:
        UsageError: the device is not available.
    """
    available = available_devices()
    if name == "auto":
        name = os.getenv("VIDSTYLE_DEVICE") or _choose_working_device(available[0])
    try:
        return torch.empty(0, device=name).device
    except (RuntimeError, AssertionError, ImportError) as error:
        reason = f"this machine has {' and '.join(available)}"
        if name.startswith("cuda") and not torch.backends.cuda.is_built():  # type: ignore[no-untyped-call, unused-ignore]
            reason += ", and this build of torch has no CUDA (see pytorch.org/get-started)"
        raise UsageError(f"--device: {name} is not available; {reason}") from error


@cache  # warns once, and keeps the choice
def _choose_working_device(name: str) -> str:
    """Returns the name of a device if a convolution runs there, or else "cpu", with a warning.

    torch lists a card as available even if its build has no kernels for that card.
    """
    is_hidden = os.getenv("CUDA_VISIBLE_DEVICES") in ("", "-1")
    if name == "cpu" and not is_hidden and (capability := _find_nvidia_capability()):
        advice = _advise_build(capability)
        logger.warning("using the CPU, since torch cannot use the NVIDIA card; %s", advice)
    try:
        with warnings.catch_warnings(action="ignore"):  # torch explains such a card at length
            ones = torch.ones(1, 1, 3, 3, device=name)
            torch.nn.functional.conv2d(ones, ones).cpu()  # the copy waits for the result
    except (RuntimeError, AssertionError) as error:
        reason = str(error).partition("\n")[0]
        advice = (
            f"; {_advise_build(_find_nvidia_capability())}" if "no kernel image" in reason else ""
        )
        logger.warning("--device auto: using the CPU, since %s fails: %s%s", name, reason, advice)
        return "cpu"
    return name


def _find_nvidia_capability() -> float | None:
    """Returns the compute capability of the first card that NVIDIA's driver lists, if any."""
    if command := shutil.which("nvidia-smi"):
        with suppress(OSError, subprocess.SubprocessError, ValueError, IndexError):
            query = [command, "--query-gpu=compute_cap", "--format=csv,noheader"]
            return float(subprocess.run(query, capture_output=True, timeout=10).stdout.split()[0])
    return None


def _advise_build(capability: float | None) -> str:
    """Returns how to install a build of torch for a card with this compute capability."""
    is_old = capability is not None and capability < _MIN_CURRENT_CAPABILITY
    step, backend = ("", "cu126") if is_old else ("update the card's driver, and ", "auto")
    command = f"uv tool install --reinstall --python 3.14 --torch-backend {backend} ."
    return f"{step}run this in vidstyle's repository: {command}"


@contextmanager
def suggest_cpu(device: torch.device) -> Iterator[None]:
    """Adds a note to an exception of the block that names `--device cpu`, if `device` is a GPU."""
    try:
        yield
    except Exception as error:
        if device.type != "cpu":
            error.add_note(f"vidstyle ran on {device}. If that is the cause, use --device cpu.")
        raise


def has_native_bfloat16(device: torch.device) -> bool:
    """Returns whether the device is a CPU with AVX-512 instructions for bfloat16.

    Other CPUs emulate bfloat16, which is slower than float32. bfloat16 is untested on GPUs.
    """
    # The variable `ATEN_CPU_CAPABILITY` can turn AVX-512 off.
    uses_avx512 = device.type == "cpu" and torch.backends.cpu.get_cpu_capability() == "AVX512"
    return uses_avx512 and bool(torch.cpu.get_capabilities().get("avx512_bf16"))


@contextmanager
def default_torch_state() -> Iterator[None]:
    """Enables gradients, disables autocast, sets `BACKEND_FLAGS`, and makes new tensors CPU floats.

    Wrap every entry point in this context manager or decorator, so that the caller's torch state
    does not affect the result. The caller's state is restored on exit. Background threads can
    outlast the context, so code that runs in the background must specify dtypes explicitly.
    """
    with torch.inference_mode(False), ExitStack() as stack:  # also enables gradients
        for device_type in ("cpu", "cuda", "mps"):
            stack.enter_context(torch.autocast(device_type, enabled=False))
        stack.enter_context(_set_shared_flags())
        if torch.cuda.is_initialized():  # type: ignore[no-untyped-call, unused-ignore]
            stack.enter_context(_use_default_stream())
        default = torch.empty(0)
        if not default.is_cpu:  # only if needed: a device context slows every operation down
            stack.enter_context(torch.device("cpu"))
        if default.dtype != torch.float32:  # all threads share the default dtype
            stack.callback(torch.set_default_dtype, default.dtype)
            torch.set_default_dtype(torch.float32)
        yield


@contextmanager
def _set_shared_flags() -> Iterator[None]:
    """Sets `BACKEND_FLAGS` and the threads of BLAS, until the last job of any thread has ended."""
    user = object()
    with _flag_lock:
        if not _flag_users:
            # NumPy's matrices are small here, and OpenBLAS spins on all cores after each call.
            _flag_restorers.enter_context(_find_blas().limit(limits=1))
            _set_backend_flags(_flag_restorers)
        _flag_users.add(user)
    try:
        yield
    finally:
        with _flag_lock:
            _flag_users.remove(user)
            if not _flag_users:
                _flag_restorers.close()


def _set_backend_flags(restorers: ExitStack) -> None:
    """Sets `BACKEND_FLAGS`, and adds the steps that undo this to a stack."""
    flags = []
    for path, value in BACKEND_FLAGS.items():
        owner, _, name = path.rpartition(".")
        backend = attrgetter(owner)(torch.backends)
        restorers.callback(_restore_flag, backend, name, getattr(backend, name))
        flags.append((backend, name, value))
    # torch's old interface of TF32 cannot be read unless it agrees with the new one. If it
    # disagrees already, the caller does not use it.
    with suppress(RuntimeError):
        restorers.callback(torch.set_float32_matmul_precision, torch.get_float32_matmul_precision())
        torch.set_float32_matmul_precision("highest")
    with suppress(RuntimeError):
        restorers.callback(
            setattr, torch.backends.cudnn, "allow_tf32", torch.backends.cudnn.allow_tf32
        )
        torch.backends.cudnn.allow_tf32 = True
    for flag in flags:
        setattr(*flag)


@cache  # the search takes milliseconds, and a stream enters the state for each frame
def _find_blas() -> ThreadpoolController:
    """Returns the BLAS libraries of NumPy and OpenCV."""
    import cv2  # noqa: F401  # only loaded libraries are found

    return ThreadpoolController().select(user_api="blas")


def _restore_flag(backend: object, name: str, value: object) -> None:
    if name == "fp32_precision":  # "none" lets a backend inherit the global precision again
        setattr(backend, name, "none")
    if getattr(backend, name) != value:
        setattr(backend, name, value)


@contextmanager
def _use_default_stream() -> Iterator[None]:
    """Puts the calling thread on the default CUDA stream, which all jobs share."""
    current, default = torch.cuda.current_stream(), torch.cuda.default_stream()
    default.wait_stream(current)
    with torch.cuda.stream(default):
        yield
    current.wait_stream(default)
