"""Conversion between (H, W, C) arrays and (1, C, H, W) tensors."""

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
