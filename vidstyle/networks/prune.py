"""Prunes VGG to the channels that matter for a style, without training.

Each layer keeps the channels that explain most of its variance on a few images. The next layer is
refitted to them by least squares (He et al. 2017, "Channel Pruning for Accelerating Very Deep
Neural Networks", arXiv 1707.06168).

Such a fit follows the strong activations of edges, and leaves hardly any gradient in flat regions,
where strokes must emerge. The fit of the half network is therefore weighted: positions by the
inverse of their local variance, and channels by what the next layer reads. With these weights, the
quarter network would draw wrinkles on faces.
"""

from collections.abc import Sequence
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch import Tensor

from vidstyle.networks.vgg import VGG, Convolutions, Features, FrozenConvolution, pool_before
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import blur, resize, shrink, size_of
from vidstyle.types import NetworkWidth

_PORTRAIT_FILE = Path(__file__).with_name("face.jpg")
"""A crop of NASA's portrait of Eileen Collins, on which every pruned network is calibrated."""
_KEPT_FRACTIONS = {"half": 0.5, "quarter": 0.25}
"""Fraction of each layer's channels that a pruned network keeps, by the network's width."""
_RIDGE = 2e-3
"""Ridge regularisation of the channel selection and of the least-squares fit, relative to the mean
variance of the channels."""
_MAX_SAMPLES = 8192
"""Approximate number of positions per image and layer from which covariances are estimated."""
_CALIBRATION_SIDE_PX = 192
"""Longer side, in pixels, of the images whose activations decide how the network is pruned."""
_FAINT_CONTRAST = 0.15
"""Contrast of the strokes in a style's faint copy, relative to the style. In the calibration, the
copy stands for a flat region in which strokes begin to emerge."""
_FAINT_STROKE_PX = 12
"""Size, in pixels, up to which the detail of a calibration image is weakened in its faint copy."""
_FAINT_SIDE_PX = 128
"""Longer side, in pixels, of a style's faint copy."""
_DETAIL_PX = 4
"""Size, in pixels, of the detail whose local variance sets the weight of a position."""
_VARIANCE_WINDOW_PX = 6
"""Size, in pixels, of the window over which the local variance of a calibration image is taken."""
_FLAT_VARIANCE = 3e-4
"""Offset on the local variance, in squared RGB units, which bounds the weight of flat regions."""


def calibrate(network: VGG, styles: Sequence[Tensor], last_layer: str) -> list[Features]:
    """Returns the activations by which `prune` chooses channels: of a face photo and each style.

    Each result has all layers up to `last_layer`, and the image itself under the key "input".

    Args:
        styles: the style images, each (1, 3, H, W) in [0, 1], on the CPU.
    """
    small = [shrink(style, _CALIBRATION_SIDE_PX, min_side=32) for style in styles]
    with Image.open(_PORTRAIT_FILE, formats=["JPEG"]) as file:
        portrait = shrink(to_tensor(np.asarray(file.convert("RGB"))), _CALIBRATION_SIDE_PX)
    return [_trace(network, image, last_layer) for image in (portrait, *small)]


def prune(network: VGG, traces: Sequence[Features], width: NetworkWidth) -> VGG:
    """Returns a network with half or a quarter of the channels, given the result of `calibrate`."""
    last_layer = max(traces[0])
    is_weighted = width == "half"
    if is_weighted:
        faint = (_make_faint_copy(style["input"]) for style in traces[1:])
        traces = [*traces, *(_trace(network, image, last_layer) for image in faint)]
    images = [trace["input"] for trace in traces]
    weight_maps = [
        _weight_positions(x) if is_weighted else torch.ones_like(x[:, :1]) for x in images
    ]
    wide = narrow = [image.to(network.device) for image in images]
    layers = [*network.convolutions.values()]
    convolutions: Convolutions = {}
    for name, layer, reader in zip(network.convolutions, layers, [*layers[1:], None], strict=True):
        wide = [pool_before(name, values) for values in wide]
        narrow = [pool_before(name, values) for values in narrow]
        pairs = zip(weight_maps, map(size_of, wide), strict=True)
        (weights,) = _sample([resize(plane, size, "bilinear") for plane, size in pairs])
        weights /= weights.sum()

        # Keep the channels that best explain the layer's output in the full network.
        outputs = [trace[name] for trace in traces]
        count = round(_KEPT_FRACTIONS[width] * len(layer.weight))
        covariance = torch.cov(_sample(outputs), aweights=weights)
        kept = _select_channels(covariance, reader if is_weighted else None, count)
        kernels, bias = layer.weight[kept], layer.bias[kept]

        # Predict the layer's full input from the kept channels, and fold that into the kernels.
        if convolutions:
            matrix, offset = _regress(_sample(narrow), _sample(wide), weights)
            bias = bias + kernels.sum(dim=(2, 3)) @ offset.to(kernels)
            kernels = torch.einsum("oiyx,ik->okyx", kernels, matrix.to(kernels))
        convolutions[name] = kernels, bias
        if name == last_layer:
            break
        pruned = FrozenConvolution(kernels, bias)
        wide, narrow = outputs, [pruned(values).relu_() for values in narrow]
    return VGG(convolutions, network.device, width)


def _trace(network: VGG, image: Tensor, last_layer: str) -> Features:
    """Returns an image, (1, 3, H, W) on the CPU, as "input", and its activations up to a layer."""
    layers = [name for name in network.convolutions if name <= last_layer]
    return {"input": image, **network(image.to(network.device), layers)}


def _make_faint_copy(style: Tensor) -> Tensor:
    """Returns a smaller copy of a style, (1, 3, H, W), whose strokes have little contrast."""
    faint = torch.lerp(blur(style, _FAINT_STROKE_PX), style, _FAINT_CONTRAST)
    return shrink(faint, _FAINT_SIDE_PX, min_side=32)


def _weight_positions(image: Tensor) -> Tensor:
    """Returns the weight in the fit, (1, 1, H, W), of each pixel of an image, (1, 3, H, W)."""
    detail = image - blur(image, _DETAIL_PX)
    variance = blur(detail.square().mean(dim=1, keepdim=True), _VARIANCE_WINDOW_PX)
    return 1 / (variance.clamp_min(0) + _FLAT_VARIANCE)


def _sample(activations: Sequence[Tensor]) -> Tensor:
    """Returns the activations at evenly spaced positions of all images, (C, N), on the CPU."""
    rows = [values[0].flatten(1).T for values in activations]
    return torch.cat([flat[:: len(flat) // _MAX_SAMPLES | 1] for flat in rows]).cpu().T


def _ridge(covariance: Tensor) -> Tensor:
    """Returns the regularisation term for the diagonal of a covariance matrix."""
    return _RIDGE * covariance.diagonal().mean() + 1e-6  # a flat style has no variance


def _regress(inputs: Tensor, targets: Tensor, weights: Tensor) -> tuple[Tensor, Tensor]:
    """Returns the matrix and offset that best predict `targets`, (C, N), from `inputs`, (K, N).

    The `weights` of the samples, (N,), must sum to 1.
    """
    mean = inputs @ weights
    centered = inputs - mean[:, None]
    weighted = centered * weights
    covariance = weighted @ centered.T
    covariance += _ridge(covariance) * torch.eye(len(inputs), dtype=covariance.dtype)
    matrix = torch.linalg.solve(covariance, weighted @ targets.T).T
    return matrix, targets @ weights - matrix @ mean


def _select_channels(covariance: Tensor, reader: FrozenConvolution | None, count: int) -> list[int]:
    """Returns the ascending indices of `count` channels, given the channels' covariance, (C, C).

    The selection is greedy: each round picks the channel that explains most of the variance that is
    left in the response of the next layer, `reader`. Without a reader, the channels explain their
    own variance.
    """
    ridge = _ridge(covariance)
    responses = covariance.clone()  # row c: the covariance of channel c with what is read
    if reader is not None:
        kernels = reader.weight.transpose(0, 1).flatten(1).cpu()
        metric = kernels @ kernels.T
        metric += _ridge(metric) * torch.eye(len(metric), dtype=metric.dtype)
        responses = covariance @ torch.linalg.cholesky(metric)
    kept: list[int] = []
    for _ in range(count):
        variances = covariance.diagonal().clamp_min(0) + ridge
        gains = torch.linalg.vector_norm(responses, dim=1).square() / variances
        gains[kept] = -1
        best = int(gains.argmax())
        kept.append(best)
        slopes = covariance[best, :, None] / variances[best]
        for residual in responses, covariance:
            residual.addmm_(slopes, residual[[best]], alpha=-1)
    return sorted(kept)
