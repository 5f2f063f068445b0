"""A 3 × 3 convolution with frozen weights, using Winograd's algorithm where it is faster."""

from functools import cache
from typing import Any

import torch
from torch.nn import functional

_WINOGRAD_MIN_CHANNELS = 64
"""Fewest input channels, and fewest output channels, for which Winograd's algorithm is used."""
_WINOGRAD_MIN_PIXELS = 500
"""Smallest input area, in pixels, for which Winograd's algorithm is used. For smaller inputs,
transforming the weights takes more time than the algorithm saves."""


class FrozenConvolution(torch.nn.Module):
    """A 3 × 3 convolution layer with replicate padding, whose weights get no gradient.

    On a CPU with AVX2 alone, float32 layers with many channels use NNPACK's Winograd algorithm.

    Args:
        weight: the kernels, (C_out, C_in, 3, 3).
        bias: the bias of each output channel, (C_out,), on the device of `weight`.
    """

    weight: torch.Tensor
    bias: torch.Tensor
    _transposed: torch.Tensor | None

    def __init__(self, weight: torch.Tensor, bias: torch.Tensor) -> None:
        super().__init__()
        transposed = None
        is_wide = min(weight.shape[:2]) >= _WINOGRAD_MIN_CHANNELS
        if weight.is_cpu and is_wide and _has_winograd():
            transposed = weight.flip(2, 3).transpose(0, 1).contiguous()
        elif weight.is_cpu and (len(weight) < _WINOGRAD_MIN_CHANNELS or not _has_winograd()):
            weight = weight.contiguous(memory_format=torch.channels_last)  # twice as fast
        for name, value in {"weight": weight, "bias": bias, "_transposed": transposed}.items():
            self.register_buffer(name, value, persistent=False)

    def forward(self, image: torch.Tensor) -> torch.Tensor:
        """Convolves an image, (N, C_in, H, W), and returns (N, C_out, H, W)."""
        padded = functional.pad(image, (1, 1, 1, 1), mode="replicate")
        is_supported = image.is_cpu and image.dtype == torch.float32
        is_small = image.shape[2] * image.shape[3] < _WINOGRAD_MIN_PIXELS
        if self._transposed is None or is_small or not is_supported:
            return functional.conv2d(padded, self.weight, self.bias)
        return _Winograd.apply(padded, self.weight, self.bias, self._transposed)  # type: ignore[no-untyped-call, unused-ignore]


class _Winograd(torch.autograd.Function):
    """NNPACK's Winograd convolution, with a backward pass that uses Winograd's algorithm too.

    PyTorch's backward pass for this operation would fall back to a direct convolution.
    """

    @staticmethod
    def forward(ctx: Any, *tensors: torch.Tensor) -> torch.Tensor:
        padded, weight, bias, ctx.transposed = tensors
        return torch._nnpack_spatial_convolution(padded, weight, bias, (0, 0))

    @staticmethod
    def backward(ctx: Any, *gradients: torch.Tensor) -> tuple[torch.Tensor, None, None, None]:
        gradient = torch._nnpack_spatial_convolution(gradients[0], ctx.transposed, None, (2, 2))
        return gradient, None, None, None


@cache
def _has_winograd() -> bool:
    """Returns whether NNPACK's Winograd convolution is available, and faster than a direct one.

    With AVX-512, which NNPACK does not use, a direct convolution is faster.
    AVX2 is checked first, since NNPACK prints a warning if it is probed on a CPU without AVX2.
    """
    if not hasattr(torch, "_nnpack_spatial_convolution"):  # private, so any release may drop it
        return False
    has_avx2 = torch.backends.cpu.get_cpu_capability() == "AVX2"
    return has_avx2 and bool(torch.backends.nnpack.is_available())  # type: ignore[no-untyped-call, unused-ignore]
