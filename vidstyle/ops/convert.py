"""Conversion between (H, W, C) arrays and (1, C, H, W) tensors, and between devices."""

from collections.abc import Callable
from copy import copy
from typing import Any, Self

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.types import AnyArray, to_float


def to_tensor(array: AnyArray, device: torch.device | str = "cpu") -> torch.Tensor:
    """Converts an image array, (H, W) or (H, W, C), to a float32 tensor, (1, C, H, W).

    uint8 and uint16 values are scaled to [0, 1]. float32 values are not scaled.
    """
    channels_first = np.ascontiguousarray(np.atleast_3d(array).transpose(2, 0, 1))
    if array.dtype.kind == "u":
        channels_first = to_float(channels_first)
    return torch.from_numpy(channels_first)[None].to(device)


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


def map_tensors(function: Callable[[torch.Tensor], Any], value: Any) -> Any:
    """Returns a value with a function applied to each tensor in its tuples, lists and dicts."""
    if isinstance(value, torch.Tensor):
        return function(value)
    if isinstance(value, dict):
        return {key: map_tensors(function, item) for key, item in value.items()}
    if isinstance(value, tuple | list):
        items = [map_tensors(function, item) for item in value]
        return getattr(value, "_make", type(value))(items)
    return value


def move[ValueT](value: ValueT, device: torch.device | str) -> ValueT:
    """Returns a value with all tensors in its tuples, lists and dicts on a device."""
    return map_tensors(lambda tensor: tensor.to(device), value)


class Movable:
    """Base class of objects that are fitted on the CPU, and are then used on any device."""

    def to(self, device: torch.device) -> Self:
        """Returns a copy with the tensors and the `Movable` attributes on a device."""

        def move_attribute(value: Any) -> Any:
            if isinstance(value, list):
                return [*map(move_attribute, value)]
            return value.to(device) if isinstance(value, Movable) else move(value, device)

        moved = copy(self)
        vars(moved).update({name: move_attribute(value) for name, value in vars(self).items()})
        return moved
