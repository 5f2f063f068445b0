"""Optimisers for the pixels of an image.

Each optimiser takes an objective, an initial image, (1, 3, H, W), the number of steps, a callback,
a blur sigma in pixels and a limit on the step of a pixel, and returns an image. L-BFGS uses the
blur as a preconditioner, so that low frequencies converge first. Adam ignores the blur and the
limit.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Sequence

import torch
from torch import Tensor
from torch.nn import functional

from vidstyle.nst.objective import Objective

OnStep = Callable[[Tensor], object]
"""A callback that gets the current image after every optimiser step."""
Preconditioner = Callable[[Tensor], Tensor]
"""A function that smooths an optimiser step, (1, 3, H, W)."""
CurvaturePair = tuple[Tensor, Tensor]
"""An L-BFGS step and the resulting change of the gradient: (s, y) in Nocedal & Wright."""

_LBFGS_HISTORY_SIZE = 10
"""Number of recent curvature pairs from which L-BFGS estimates the inverse Hessian."""
_ADAM_LEARNING_RATE = 0.03
"""Adam's learning rate before its decay, in RGB units."""
_MAX_FIRST_STEP = 0.01
"""Limit on the mean absolute pixel change of an L-BFGS step while no curvature is known, as in the
first step. In RGB units."""
_MAX_STEP = 0.02
"""Limit on the mean absolute pixel change of later L-BFGS steps, in RGB units. Early curvature
estimates are poor, and can give steps a hundred times too long."""
_UNBLURRED_STEP_WEIGHT = 0.1
"""Weight of the unblurred step that the preconditioner adds, so that fine detail can change too."""
_BLUR_RADIUS_SIGMAS = 4.5
"""Radius of the preconditioner's Gaussian kernel, in standard deviations."""
_MAX_FIRST_LEARNING_RATE = 10.0
"""Largest factor on the gradient in the first L-BFGS step. The limit keeps an image with a small
gradient nearly unchanged."""


def lbfgs(
    objective: Objective,
    start: Tensor,
    steps: int,
    on_step: OnStep,
    blur_sigma: float,
    max_pixel_step: float = math.inf,
) -> Tensor:
    """Minimises an objective by L-BFGS without a line search.

    The method is algorithm 7.5 of Nocedal & Wright, Numerical Optimization. A step that raises the
    loss is undone, but still used for the curvature. The last step is not checked, since that would
    cost as much as another step.

    Args:
        start: the initial image, (1, 3, H, W), on the device of the objective's network.
        steps: the number of steps. Each step evaluates the objective once.
        blur_sigma: the standard deviation, in pixels, of the Gaussian blur that preconditions the
            steps, so that low frequencies converge first.
        max_pixel_step: the largest change of any pixel value in one step, in RGB units.

    Returns:
        The image after the last step, (1, 3, H, W), not clamped.
    """
    precondition = _build_preconditioner(start, blur_sigma)
    max_step = _MAX_STEP
    history: deque[CurvaturePair] = deque(maxlen=_LBFGS_HISTORY_SIZE)

    image = start
    best = start
    best_loss = math.inf
    best_gradient = step = torch.zeros_like(start)
    for index in range(steps):
        loss, gradient = objective(image)
        change = gradient - best_gradient
        if index and (step * change).sum() > 1e-10 * change.square().sum():
            history.append((step, change))
        if loss < best_loss:
            best_loss = loss
            best = image
            best_gradient = gradient
            max_step = min(2 * max_step, _MAX_STEP)
        else:
            max_step /= 4
        if history:
            step = _quasi_newton_step(best_gradient, history, precondition)
            step = step * (max_step / _mean_change(step)).clamp(max=1)
        else:
            step = -precondition(best_gradient)
            step = step * (_MAX_FIRST_STEP / _mean_change(step)).clamp(max=_MAX_FIRST_LEARNING_RATE)
        step = step.clamp(-max_pixel_step, max_pixel_step)
        image = best + step
        on_step(image)
    return image


def adam(
    objective: Objective, start: Tensor, steps: int, on_step: OnStep, *_lbfgs_options: float
) -> Tensor:
    """Minimises an objective by Adam (Kingma & Ba, arXiv 1412.6980), and returns the image.

    The learning rate falls exponentially to a tenth over the steps. The image, (1, 3, H, W), is
    clamped to [0, 1] after every step. The further options of `lbfgs` are accepted and ignored.
    """
    image = start.detach().clone()
    optimizer = torch.optim.Adam([image], betas=(0.9, 0.99), eps=1e-12)
    for step in range(1, steps + 1):
        _, image.grad = objective(image)
        optimizer.param_groups[0]["lr"] = _ADAM_LEARNING_RATE * 0.1 ** (step / steps)
        optimizer.step()
        image.clamp_(0, 1)
        on_step(image.clone())  # a copy, since the next step changes the image in place
    return image


OPTIMIZERS: dict[str, Callable[..., Tensor]] = {"lbfgs": lbfgs, "adam": adam}
"""The optimiser function for each value of `--optimizer`."""


def _quasi_newton_step(
    gradient: Tensor, history: Sequence[CurvaturePair], precondition: Preconditioner
) -> Tensor:
    """Returns the step to the estimated minimum, by the two-loop recursion (algorithm 7.4).

    The initial inverse Hessian is a blur, scaled to fit the last step.
    """
    direction = -gradient
    alphas = []
    for step, change in reversed(history):
        alpha = (step * direction).sum() / (step * change).sum()
        direction = direction - alpha * change
        alphas.append(alpha)
    step, change = history[-1]
    direction = precondition(direction) * (
        (step * change).sum() / (change * precondition(change)).sum()
    )
    for (step, change), alpha in zip(history, reversed(alphas), strict=True):
        correction = alpha - (change * direction).sum() / (step * change).sum()
        direction = direction + correction * step
    return direction


def _mean_change(step: Tensor) -> Tensor:
    """Returns the mean absolute value of a step, kept above 0 so that it can be a divisor."""
    return step.abs().mean().clamp_min(1e-12)


def _build_preconditioner(image: Tensor, blur_sigma: float) -> Preconditioner:
    """Returns a symmetric operator for steps shaped like `image`: mostly a Gaussian blur.

    `blur_sigma` is the standard deviation of the blur, in pixels.
    """
    radius = math.ceil(_BLUR_RADIUS_SIGMAS * blur_sigma)
    distances = torch.arange(-radius, radius + 1, device=image.device) / blur_sigma
    taps = (-distances.square() / 2).softmax(dim=0).repeat(3, 1, 1, 1)

    def blur(values: Tensor) -> Tensor:
        # On a CPU, a depthwise convolution is three times as fast in the channels-last layout.
        if values.is_cpu:  # on MPS, that layout breaks some kernels
            values = values.contiguous(memory_format=torch.channels_last)
        values = functional.conv2d(values, taps, padding=(0, radius), groups=3)
        return functional.conv2d(values, taps.mT, padding=(radius, 0), groups=3).contiguous()

    scale = blur(torch.ones_like(image)).rsqrt()  # makes up for the zero padding at the border
    return lambda step: scale * blur(scale * step) + _UNBLURRED_STEP_WEIGHT * step
