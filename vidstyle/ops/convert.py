"""Conversion between (H, W, C) arrays and (1, C, H, W) tensors."""

from __future__ import annotations

from typing import Any

import numpy as np
import numpy.typing as npt
import torch


def to_tensor(array: npt.NDArray[Any], device: torch.device | str = "cpu") -> torch.Tensor:
    """Converts (H, W) or (H, W, C) to (1, C, H, W) float32.

    uint8 and uint16 are scaled to [0, 1]. float32 is kept as it is.
    """
    if array.dtype.kind == "u":
        array = array.astype(np.float32) / float(np.iinfo(array.dtype).max)
    channels_first = np.ascontiguousarray(np.atleast_3d(array).transpose(2, 0, 1))
    return torch.from_numpy(channels_first)[None].to(device)


def to_array(image: torch.Tensor, dtype: npt.DTypeLike = np.uint8) -> npt.NDArray[Any]:
    """Converts (1, C, H, W) to (H, W, C).

    For uint8 and uint16, values are clamped to [0, 1] and scaled to the full range.
    """
    target = np.dtype(dtype)
    values = image.detach()
    if target.kind == "u":
        values = values.clamp(0, 1).mul(256**target.itemsize - 1).round()
    return np.ascontiguousarray(values[0].permute(1, 2, 0).cpu().numpy(), target)
