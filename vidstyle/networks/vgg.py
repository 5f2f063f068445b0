"""VGG-16 and VGG-19 as frozen feature extractors (Simonyan & Zisserman, arXiv 1409.1556)."""

from collections.abc import Collection
from copy import deepcopy
from functools import lru_cache

import torch
from torch import Tensor
from torch.nn import functional

from vidstyle.concurrency import stop_if_abandoned
from vidstyle.errors import UsageError
from vidstyle.ops.layers import replicate_border, to_convolution_layout
from vidstyle.ops.resize import divide_size
from vidstyle.types import NetworkWidth, Size

type Features = dict[str, Tensor]
"""A tensor for each layer name: usually the layer's activations, (N, C, H, W)."""
type Convolutions = dict[str, tuple[Tensor, Tensor]]
"""The weight, (out, in, 3, 3), and bias, (out,), for each layer name, from shallow to deep."""

_AVERAGE_POOLING_GAIN = 2.0
"""Factor on average pooling: the next layers were trained on maxima, about twice as large."""
_MAX_CACHED_COPIES = 4
"""Most bfloat16 copies of networks that `copy_to_bfloat16` keeps in its cache. Every job prunes
networks of its own, so without a limit the cache would grow with each job in a process."""


class FrozenConvolution(torch.nn.Module):
    """A 3 × 3 convolution layer with replicate padding, whose weights get no gradient.

    `weight` is (C_out, C_in, 3, 3), and `bias` is (C_out,) on the same device.
    """

    weight: Tensor
    bias: Tensor

    def __init__(self, weight: Tensor, bias: Tensor) -> None:
        super().__init__()
        self.register_buffer("weight", to_convolution_layout(weight), persistent=False)
        self.register_buffer("bias", bias, persistent=False)

    def forward(self, image: Tensor) -> Tensor:
        """Convolves an image, (N, C_in, H, W), and returns (N, C_out, H, W)."""
        return functional.conv2d(replicate_border(image), self.weight, self.bias)


class VGG(torch.nn.Module):
    """The convolutional part of a VGG network (Simonyan & Zisserman 2014, arXiv 1409.1556).

    Create the network with `pretrained_vgg`. Each layer computes `relu(W * x + b)`. The weights are
    frozen, and are not part of the state dict; only the image gets a gradient.

    Average pooling gives larger and smoother strokes (Gatys et al. 2015). The first pooling layer
    takes maxima, which keeps fine strokes crisp. Convolutions replicate the border. Zero padding
    would look like an edge, and the optimiser would create coloured lines along the border.

    Example:
        >>> network = blocks.pretrained_vgg()
        >>> network(torch.rand(2, 3, 32, 32), ["relu1_1", "relu3_1"])["relu3_1"].shape
        torch.Size([2, 256, 8, 8])
    """

    def __init__(
        self, convolutions: Convolutions, device: torch.device, width: NetworkWidth = "full"
    ) -> None:
        super().__init__()
        self.width = width
        self.convolutions = {
            name: FrozenConvolution(weight.to(device).contiguous(), bias.to(device))
            for name, (weight, bias) in convolutions.items()
        }
        for name, convolution in self.convolutions.items():
            self.add_module(name, convolution)

    @property
    def device(self) -> torch.device:
        """The device of the weights."""
        return self.convolutions["relu1_1"].weight.device

    def forward(self, image: Tensor, layers: Collection[str]) -> Features:
        """Returns the activations, (N, C, h, w), of each of the `layers`.

        Args:
            image: (N, 3, H, W) RGB in [0, 1], not normalised, with sides of at least 16 pixels.
            layers: names such as "relu4_2": block 4, convolution 2.

        Returns:
            Activations in the dtype of the image. A network in bfloat16 converts the image, and
            returns bfloat16 if the image needs a gradient.

        Raises:
            UsageError: the network lacks one of the layers.
        """
        if not self.convolutions.keys() >= set(layers):
            raise UsageError(f"layers must be among {[*self.convolutions]}, but are {layers!r}")
        x = image.contiguous()  # on MPS, channels-last breaks the backward pass of pooling
        if self.convolutions["relu1_1"].weight.dtype == torch.bfloat16:
            x = x.bfloat16()
        features: Features = {}
        for name, convolution in self.convolutions.items():
            if len(features) == len(layers):
                break
            stop_if_abandoned()
            x = convolution(pool_before(name, x)).relu_()
            if name in layers:
                # In an optimiser step, bfloat16 activations speed up the losses too.
                features[name] = x if x.requires_grad else x.to(image.dtype)
        return features

    def measure_energies(self, image: Tensor, layers: Collection[str]) -> Features:
        """Returns each layer's energy: the mean of its squared activations, a scalar."""
        features = self(image, layers)
        return {name: values.square().mean() for name, values in features.items()}


@lru_cache(maxsize=_MAX_CACHED_COPIES)  # the studio keeps the network of every preview
def copy_to_bfloat16(network: VGG) -> VGG:
    """Returns a bfloat16 copy of a network. The copy is cached, so callers must not modify it."""
    return deepcopy(network).to(torch.bfloat16, memory_format=torch.channels_last)  # type: ignore[call-overload, no-any-return, unused-ignore]


def pool_before(layer: str, values: Tensor) -> Tensor:
    """Applies the 2×2 pooling that precedes a layer to the layer's input, (N, C, H, W).

    Only the first layers of blocks 2 to 5 follow a pooling. Other inputs are returned unchanged.
    """
    if layer == "relu2_1":
        return functional.max_pool2d(values, 2)
    if layer in ("relu3_1", "relu4_1", "relu5_1"):
        return _AVERAGE_POOLING_GAIN * functional.avg_pool2d(values, 2)
    return values


def block_of(layer: str) -> int:
    """Returns a layer's block, 1 to 5: 4 for "relu4_2". Each later block halves the resolution."""
    return int(layer[4])


def layer_size(size: Size, layer: str) -> Size:
    """Returns the size of a layer's activations for an image of `size`."""
    stride = 2 ** (block_of(layer) - 1)
    return divide_size(size, stride)
