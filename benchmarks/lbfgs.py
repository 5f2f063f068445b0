"""Compares vidstyle's L-BFGS with `torch.optim.LBFGS`: `python -m benchmarks.lbfgs`.

Prints the lowest loss after equal numbers of evaluations, relative to that of the photo.
"""

from functools import partial
from pathlib import Path

import torch

from vidstyle.media.images.files import read_style
from vidstyle.networks.vgg import Features
from vidstyle.networks.weights import load_vgg
from vidstyle.nst.losses import content_loss, gram, gram_loss, sum_losses
from vidstyle.nst.objective import Objective
from vidstyle.nst.optimizers import lbfgs
from vidstyle.ops.convert import to_tensor

MEDIA = Path(__file__).parents[1] / "sample_media"
LAYERS = ("relu1_1", "relu2_1", "relu3_1", "relu4_1")
EVALUATIONS = (3, 5, 10, 20, 40)
PIXELS = 96 * 96


class RecordedObjective(Objective):
    """A content loss plus Gram losses. `history` has the value of each evaluation."""

    def __init__(self, photo: torch.Tensor, style: torch.Tensor) -> None:
        network = load_vgg()
        content = network(photo, LAYERS)["relu4_1"]
        grams = {name: gram(values) for name, values in network(style, LAYERS).items()}

        def loss(features: Features) -> torch.Tensor:
            errors = [gram_loss(gram(features[name]), grams[name]) for name in LAYERS]
            return sum_losses(errors) + content_loss(features["relu4_1"], content)

        super().__init__(network, LAYERS, {"total": (1.0, loss)})
        self.history: list[float] = []

    def __call__(self, image: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """Returns the loss and its gradient."""
        loss, gradient = super().__call__(image)
        self.history.append(float(loss))
        return loss, gradient


def torch_lbfgs(objective: Objective, start: torch.Tensor, steps: int, search: str | None) -> None:
    """Runs `torch.optim.LBFGS` with the same history size as vidstyle's."""
    image = start.contiguous().clone()
    optimizer = torch.optim.LBFGS([image], max_iter=steps, history_size=10, line_search_fn=search)

    def evaluate() -> float:
        loss, gradient = objective(image)
        image.grad = gradient.contiguous()
        return float(loss)

    optimizer.step(evaluate)  # type: ignore[no-untyped-call, unused-ignore]


def main() -> None:
    """Prints a row of a Markdown table for each optimiser."""
    photo = to_tensor(read_style(MEDIA / "photo.jpg", PIXELS))
    style = to_tensor(read_style(MEDIA / "styles" / "starry-night.jpg", PIXELS))
    optimizers: dict[str, partial[object]] = {
        "vidstyle, blur of 3 px": partial(lbfgs, on_step=lambda _: None, blur_sigma=3.0),
        "vidstyle, blur of 0.65 px": partial(lbfgs, on_step=lambda _: None, blur_sigma=0.65),
        "`torch.optim.LBFGS`": partial(torch_lbfgs, search=None),
        "`torch.optim.LBFGS`, strong Wolfe": partial(torch_lbfgs, search="strong_wolfe"),
    }
    for name, optimize in optimizers.items():
        objective = RecordedObjective(photo, style)
        optimize(objective, photo, max(EVALUATIONS))
        losses = objective.history
        cells = [f"{min(losses[:count]) / losses[0]:.2f}" for count in EVALUATIONS]
        print(f"| {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
