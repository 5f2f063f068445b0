"""Optimisers for the pixels of an image.

Each takes an objective, an initial image, (1, 3, H, W), the number of steps, a callback and a blur
sigma in pixels, and returns an image. L-BFGS uses the blur as a preconditioner, so that low
frequencies converge first. Adam ignores it.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Sequence

import torch
from torch.nn import functional

from vidstyle.nst.objective import Objective

OnStep = Callable[[torch.Tensor], object]
"""Called with the image after every step."""
Preconditioner = Callable[[torch.Tensor], torch.Tensor]
"""Smooths a step, (1, 3, H, W)."""
CurvaturePair = tuple[torch.Tensor, torch.Tensor]
"""A step and the resulting change of the gradient: (s, y)."""

_LBFGS_HISTORY_SIZE = 10
_ADAM_LEARNING_RATE = 0.03
_MAX_FIRST_STEP = 0.01
"""Limit on the mean absolute pixel change in the first step of L-BFGS."""
_MAX_STEP = 0.02
"""The same for later steps. Early curvature estimates are poor, and can give steps a hundred times
too long."""
_UNBLURRED_STEP_WEIGHT = 0.1
_BLUR_RADIUS_SIGMAS = 4.5
_MAX_FIRST_LEARNING_RATE = 10.0
"""Keeps an image with a small gradient nearly unchanged."""


def lbfgs(
    objective: Objective,
    start: torch.Tensor,
    steps: int,
    on_step: OnStep,
    blur_sigma: float,
    max_pixel_step: float = math.inf,
) -> torch.Tensor:
    """L-BFGS without a line search (Nocedal & Wright, Numerical Optimization, algorithm 7.5).

    A step that raises the loss is undone, but still used for the curvature. The last step is not
    checked, since that would cost as much as another step.
    """
    precondition = _build_preconditioner(start, blur_sigma)
    max_step = _MAX_STEP
    history: deque[CurvaturePair] = deque(maxlen=_LBFGS_HISTORY_SIZE)

    image = start
    best = start
    best_loss = math.inf
    best_gradient = torch.zeros_like(start)
    step = torch.zeros_like(start)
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
    objective: Objective, start: torch.Tensor, steps: int, on_step: OnStep, *_lbfgs_options: float
) -> torch.Tensor:
    """Adam (Kingma & Ba, arXiv 1412.6980) with a rate that falls to a tenth.

    The image is clamped to [0, 1] after every step.
    """
    image = start.detach().clone()
    optimizer = torch.optim.Adam([image], betas=(0.9, 0.99), eps=1e-12)
    for step in range(1, steps + 1):
        _, image.grad = objective(image)
        optimizer.param_groups[0]["lr"] = _ADAM_LEARNING_RATE * 0.1 ** (step / steps)
        optimizer.step()
        image.clamp_(0, 1)
        on_step(image.clone())  # the next step works in place
    return image


OPTIMIZERS: dict[str, Callable[..., torch.Tensor]] = {"lbfgs": lbfgs, "adam": adam}
"""Value of `--optimizer` → function."""


def _quasi_newton_step(
    gradient: torch.Tensor, history: Sequence[CurvaturePair], precondition: Preconditioner
) -> torch.Tensor:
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


def _mean_change(step: torch.Tensor) -> torch.Tensor:
    return step.abs().mean().clamp_min(1e-12)


def _build_preconditioner(image: torch.Tensor, blur_sigma: float) -> Preconditioner:
    """Returns a symmetric Gaussian blur. `blur_sigma` is its standard deviation in pixels."""
    radius = math.ceil(_BLUR_RADIUS_SIGMAS * blur_sigma)
    distances = torch.arange(-radius, radius + 1, device=image.device) / blur_sigma
    taps = (-distances.square() / 2).softmax(dim=0).repeat(3, 1, 1, 1)

    def blur(values: torch.Tensor) -> torch.Tensor:
        values = functional.conv2d(values, taps, padding=(0, radius), groups=3)
        return functional.conv2d(values, taps.view(3, 1, -1, 1), padding=(radius, 0), groups=3)

    scale = blur(torch.ones_like(image)).rsqrt()  # makes up for the padding
    return lambda step: scale * blur(scale * step) + _UNBLURRED_STEP_WEIGHT * step
