"""The padding and the memory layout with which convolutions are fast and reproducible."""

import torch
from torch import Tensor
from torch.nn import functional

from vidstyle.ops.dispatch import primitive


@primitive
def replicate_border(image: Tensor) -> Tensor:
    """Repeats the outermost pixels of an image, (N, C, H, W), once on each side."""
    return functional.pad(image, (1, 1, 1, 1), mode="replicate")


@primitive
def to_convolution_layout(values: Tensor) -> Tensor:
    """Returns images or kernels, (N, C, H, W), in the memory layout that suits their device."""
    return values.contiguous(memory_format=torch.channels_last)  # two or three times as fast
