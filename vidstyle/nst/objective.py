"""The objective that the optimiser minimises: a weighted sum of losses, and its gradient."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

import torch

from vidstyle.nst.vgg import VGG19, Features

Loss = Callable[[Features], torch.Tensor]
"""(activations, with the image itself as "input") → scalar."""

_OUT_OF_RANGE_WEIGHT = 1000.0


class Objective:
    """Computes the sum of `terms`, (weight, loss), for an image, (1, 3, H, W), and its gradient.

    The losses get the image clamped to [0, 1], as it would be saved. A penalty pulls values
    outside back. Without it, 1 % of the values would end outside, and clipping them would raise
    the loss by a fifth.

    Attributes:
        mpx_steps: cost so far: megapixels times evaluations. One evaluation is a forward and
            backward pass of VGG-19 up to relu5_1.
    """

    def __init__(
        self, network: VGG19, layers: Collection[str], terms: Sequence[tuple[float, Loss]]
    ) -> None:
        self._network = network
        self._layers = set(layers)
        self._terms = terms
        self._cost = network.cost(layers)
        self.mpx_steps = 0.0

    def __call__(self, image: torch.Tensor) -> tuple[float, torch.Tensor]:
        """Returns loss and gradient."""
        variable = image.detach().requires_grad_()
        clamped = variable.clamp(0, 1)
        features = {**self._network(clamped, self._layers), "input": clamped}
        loss = _OUT_OF_RANGE_WEIGHT * (variable - clamped).square().mean()
        for weight, term in self._terms:
            loss = loss + weight * term(features)
        (gradient,) = torch.autograd.grad(loss, variable)
        height, width = image.shape[-2:]
        self.mpx_steps += self._cost * height * width / 1e6
        return float(loss.detach()), gradient
