"""Conversion between (H, W, C) arrays and (1, C, H, W) tensors, and between devices."""

from collections.abc import Callable
from copy import copy
from functools import partial
from typing import Any, Self

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.types import AnyArray, to_float

CUDA_DEVICE_TYPES = {"cuda"}
"""The types of the devices that have pinned memory, events and graphs."""


def is_cuda(device: torch.device | str) -> bool:
    """Returns whether a device has pinned memory, events and graphs."""
    return torch.device(device).type in CUDA_DEVICE_TYPES


def to_tensor(array: AnyArray, device: torch.device | str = "cpu") -> torch.Tensor:
    """Converts an image array, (H, W) or (H, W, C), to a float32 tensor, (1, C, H, W).

    uint8 and uint16 values are scaled to [0, 1]. float32 values are not scaled.
    """
    channels_first = np.ascontiguousarray(np.atleast_3d(array).transpose(2, 0, 1))
    if array.dtype.kind == "u":
        channels_first = to_float(channels_first)
    return move(torch.from_numpy(channels_first)[None], device)


def to_array(image: torch.Tensor, dtype: npt.DTypeLike = np.uint8) -> AnyArray:
    """Converts an image tensor, (1, C, H, W), on any device, to an array of `dtype`, (H, W, C).

    For uint8 and uint16, values are clamped to [0, 1] and scaled to the full range of the type.
    """
    target = np.dtype(dtype)
    values = image.detach()
    if target.kind == "u":
        values = values.clamp(0, 1).mul_(256**target.itemsize - 1).round_()
    planes = values[0].cpu().numpy().astype(target, copy=False)
    return np.atleast_3d(cv2.merge([*planes]))  # several times faster than a transposed copy


def map_tensors(function: Callable[[Any], Any], value: Any, kind: Any = torch.Tensor) -> Any:
    """Applies a function to each tensor in a value's tuples, lists, dicts and `Movable` objects.

    Args:
        kind: the type of the items to which `function` is applied, if they are not tensors.
    """
    if isinstance(value, kind):
        return function(value)
    if isinstance(value, Movable):
        value = copy(value)
        vars(value).update(map_tensors(function, vars(value), kind))
    elif isinstance(value, dict):
        return {key: map_tensors(function, item, kind) for key, item in value.items()}
    elif isinstance(value, tuple | list):
        items = [map_tensors(function, item, kind) for item in value]
        return getattr(value, "_make", type(value))(items)
    return value


def move[ValueT](value: ValueT, device: torch.device | str) -> ValueT:
    """Returns a value with all its tensors on a device. An upload to CUDA does not wait."""

    def move_tensor(tensor: torch.Tensor) -> torch.Tensor:
        if tensor.is_cpu and is_cuda(device):
            if torch.cuda.is_current_stream_capturing():  # a replay would read freed memory
                raise RuntimeError("an upload cannot be recorded")
            return tensor.pin_memory().to(device, non_blocking=True)
        return tensor.to(device)

    return map_tensors(move_tensor, value)


class Download[ValueT]:
    """A value whose tensors are on their way to the CPU. On CUDA, only `wait` waits for them."""

    def __init__(self, value: ValueT) -> None:
        devices = set()

        def start(tensor: torch.Tensor) -> torch.Tensor:
            devices.add(tensor.device)
            return tensor.to("cpu", non_blocking=is_cuda(tensor.device))

        self._value: ValueT = map_tensors(start, value)
        self._events = [torch.cuda.current_stream(x).record_event() for x in devices if is_cuda(x)]

    def wait(self) -> ValueT:
        """Returns the value on the CPU. Must be called on the thread that uses the GPU."""
        if self._events:
            self._events.pop().synchronize()
            # Pinned memory is scarce, and freeing it on another thread would use the GPU.
            self._value = map_tensors(torch.clone, self._value)
        return self._value


class Fitted(float):
    """A number of a `Movable` that varies from fit to fit.

    On a GPU, the number becomes a tensor, so that all fits can share their graphs.
    """


class Movable:
    """Base class of objects that are fitted on the CPU, and are then used on any device."""

    def to(self, device: torch.device) -> Self:
        """Returns a copy with all tensors on a device."""
        if device.type == "cpu":
            return move(self, device)
        to_scalar = partial(torch.tensor, dtype=torch.float32, device="cpu")
        return move(map_tensors(to_scalar, self, Fitted), device)


def add_scaled(image: torch.Tensor, other: torch.Tensor, factor: float) -> torch.Tensor:
    """Adds `factor * other` to an image in place, even if the factor has become a tensor."""
    if isinstance(factor, torch.Tensor):
        return image.addcmul_(other, factor)
    return image.add_(other, alpha=factor)
