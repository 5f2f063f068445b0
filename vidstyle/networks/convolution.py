"""A 3 × 3 convolution with frozen weights."""

import torch
from torch.nn import functional

from vidstyle.ops.layers import replicate_border, to_convolution_layout


class FrozenConvolution(torch.nn.Module):
    """A 3 × 3 convolution layer with replicate padding, whose weights get no gradient.

    `weight` is (C_out, C_in, 3, 3), and `bias` is (C_out,) on the same device.
    """

    weight: torch.Tensor
    bias: torch.Tensor

    def __init__(self, weight: torch.Tensor, bias: torch.Tensor) -> None:
        super().__init__()
        self.register_buffer("weight", to_convolution_layout(weight), persistent=False)
        self.register_buffer("bias", bias, persistent=False)

    def forward(self, image: torch.Tensor) -> torch.Tensor:
        """Convolves an image, (N, C_in, H, W), and returns (N, C_out, H, W)."""
        return functional.conv2d(replicate_border(image), self.weight, self.bias)
