"""Chooses between the two kernels of a primitive: OpenCV's on the CPU, and torch's elsewhere.

On a CPU, OpenCV's spatial filters are 3 to 300 times as fast as torch's. All code above the
primitives is written once, for tensors on any device. Most primitives take arrays too.
"""

from collections.abc import Callable
from functools import wraps
from importlib import import_module
from itertools import chain
from typing import TYPE_CHECKING, Any, cast

import cv2
import numpy as np

from vidstyle.types import AnyArray, Size

if TYPE_CHECKING:
    from torch import Tensor

# torch is imported late, so that validation and shot detection do not load it.

TORCH_KERNELS = "vidstyle.ops.torch_kernels"
"""The module that has the second kernel of each primitive, under the primitive's name."""


def primitive[FunctionT: Callable[..., Any]](cpu_kernel: FunctionT) -> FunctionT:
    """Returns a function that runs a torch kernel instead if its first argument is on a GPU."""

    @wraps(cpu_kernel)
    def dispatch(image: Any, *arguments: Any, **keywords: Any) -> Any:
        if isinstance(image, np.ndarray) or uses_cpu_kernels(image):
            return cpu_kernel(image, *arguments, **keywords)
        torch_kernel = getattr(import_module(TORCH_KERNELS), cpu_kernel.__name__)
        return torch_kernel(image, *arguments, **keywords)

    return cast(FunctionT, dispatch)


def uses_cpu_kernels(tensor: Tensor) -> bool:
    """Returns whether the primitives process a tensor with their CPU kernels."""
    return tensor.is_cpu


def is_cheap_to_read(tensor: Tensor) -> bool:
    """Returns whether a decision may depend on a tensor. Reading from a GPU means waiting."""
    return uses_cpu_kernels(tensor)


def view_array(image: Tensor) -> AnyArray:
    """Returns a tensor, (1, C, H, W), as an array of the same values, (H, W) or (H, W, C).

    A CPU tensor with a single channel or with interleaved channels is not copied.
    """
    planes = image.detach().cpu().numpy()[0]
    if len(planes) == 1:
        return planes[0]
    return planes.transpose(1, 2, 0) if is_interleaved(image) else cv2.merge([*planes])


def view_tensor(array: AnyArray) -> Tensor:
    """Returns an array, (H, W) or (H, W, C), as a CPU tensor of the same values, (1, C, H, W).

    A contiguous array is not copied, so the tensor's channels are interleaved.
    """
    import torch

    array = np.require(array, requirements=["C", "W"])
    batch = array[None, None] if array.ndim == 2 else array[None].transpose(0, 3, 1, 2)
    return torch.from_numpy(batch)


def is_interleaved(image: Tensor) -> bool:
    """Returns whether the channels of each pixel of a tensor, (1, C, H, W), are adjacent."""
    batch_size, channels, *_ = image.shape
    return batch_size == 1 < channels <= 4 and image.stride()[1::2] == (1, channels)


def map_pixels(kernel: Callable[..., Any], *images: Any) -> Any:
    """Applies a function of arrays, (H, W[, C]), to arrays, or to CPU tensors, (1, C, H, W)."""
    if isinstance(images[0], np.ndarray):
        return kernel(*images)
    return view_tensor(kernel(*map(view_array, images)))


def map_channels(
    kernel: Callable[..., Any], image: Any, size: Size | None = None, samples: bool = False
) -> Any:
    """Applies a function of OpenCV to an array, or to each channel of a CPU tensor, (N, C, H, W).

    A tensor keeps its memory layout and its dtype.

    Args:
        kernel: a function of an array that takes the array to write to as `dst`.
        size: the size of the result, if it is not the size of `image`.
        samples: whether `kernel` interpolates, and maps zeros to zeros. Up to four channels are
            then processed at once, with shared weights, and channels of zeros are skipped.
    """
    if isinstance(image, np.ndarray) or is_interleaved(image):
        return map_pixels(kernel, image)
    import torch

    planes = image.numpy()
    result = np.empty((*planes.shape[:2], *(size or planes.shape[2:])), planes.dtype)
    pairs = [*zip(chain(*planes), chain(*result), strict=True)]
    if samples and len(pairs) > 2:
        result.fill(0)
        pairs = [pair for pair in pairs if cv2.hasNonZero(pair[0])]
    while samples and len(pairs) > 2:
        sources, targets = zip(*pairs[:4], strict=True)
        cv2.split(kernel(cv2.merge(sources)), targets)
        del pairs[:4]
    for source, target in pairs:
        kernel(source, dst=target)
    return torch.from_numpy(result)
