"""Prunes VGG to the channels that matter for a style, without training.

Each layer keeps the channels that explain most of its variance on a few images. The next layer is
refitted to them by least squares (He et al. 2017, "Channel Pruning for Accelerating Very Deep
Neural Networks", arXiv 1707.06168).
"""

from __future__ import annotations

from collections.abc import Sequence

import torch
from torch import Tensor

from vidstyle.nst.vgg import VGG, Convolutions, pool_before
from vidstyle.ops.convolution import FrozenConvolution

_KEPT_FRACTION = 0.25
"""Fraction of each layer's channels that the pruned network keeps."""
_RIDGE = 2e-3
"""Ridge regularisation of the channel selection and of the least-squares fit, relative to the mean
variance of the channels."""
_MAX_SAMPLES = 8192
"""Approximate number of positions per image and layer from which covariances are estimated."""


def prune(network: VGG, images: Sequence[Tensor], last_layer: str) -> VGG:
    """Returns a smaller network that ends at `last_layer` and has a quarter of the channels.

    Args:
        images: the calibration images, whose activations decide which channels are kept. Each is
            (1, 3, H, W) in [0, 1], on the network's device, with sides of at least 16 pixels.
    """
    convolutions: Convolutions = {}
    wide = narrow = list(images)
    for name, convolution in network.convolutions.items():
        wide = [pool_before(name, values) for values in wide]
        narrow = [pool_before(name, values) for values in narrow]
        weight, bias = convolution.weight, convolution.bias
        if convolutions:
            matrix, offset = (part.to(weight) for part in _regress(_sample(narrow), _sample(wide)))
            bias = bias + weight.sum(dim=(2, 3)) @ offset
        wide = [convolution(values).relu_() for values in wide]
        kept = _select_channels(torch.cov(_sample(wide))).to(weight.device)
        weight = weight[kept]
        if convolutions:
            weight = torch.einsum("oiyx,ik->okyx", weight, matrix)
        convolutions[name] = weight, bias[kept]
        if name == last_layer:
            break
        pruned = FrozenConvolution(*convolutions[name])
        narrow = [pruned(values).relu_() for values in narrow]
    return VGG(convolutions, network.device, is_pruned=True)


def _sample(activations: Sequence[Tensor]) -> Tensor:
    """Returns the activations at evenly spaced positions of all images, (C, N), on the CPU."""
    columns = [values[0].flatten(1) for values in activations]
    return torch.cat(
        [flat[:, :: flat.shape[1] // _MAX_SAMPLES | 1] for flat in columns], dim=1
    ).cpu()


def _ridge(covariance: Tensor) -> Tensor:
    """Returns the regularisation term for the diagonal of a covariance matrix."""
    return _RIDGE * covariance.diagonal().mean() + 1e-6  # a flat style has no variance


def _regress(inputs: Tensor, targets: Tensor) -> tuple[Tensor, Tensor]:
    """Returns the matrix and offset that best predict `targets`, (C, N), from `inputs`, (K, N)."""
    centered = inputs - inputs.mean(dim=1, keepdim=True)
    covariance = torch.cov(inputs, correction=0)
    covariance += _ridge(covariance) * torch.eye(len(inputs), dtype=covariance.dtype)
    matrix = torch.linalg.solve(covariance, centered @ targets.T / inputs.shape[1]).T
    return matrix, targets.mean(dim=1) - matrix @ inputs.mean(dim=1)


def _select_channels(covariance: Tensor) -> Tensor:
    """Returns the indices of the channels to keep, given their covariance, (C, C).

    The selection is greedy: each round picks the channel that explains most of the variance that is
    left.
    """
    ridge = _ridge(covariance)
    is_kept = torch.zeros(len(covariance), dtype=torch.bool)
    for _ in range(round(_KEPT_FRACTION * len(covariance))):
        variances = covariance.diagonal().clamp_min(0) + ridge
        gains = torch.linalg.vector_norm(covariance, dim=1).square() / variances
        best = int(gains.masked_fill(is_kept, -1).argmax())
        is_kept[best] = True
        row = covariance[best].clone()
        covariance.addr_(row, row / variances[best], alpha=-1)
    return is_kept.nonzero()[:, 0]
