"""Records which pixels the engine optimises, and what the optimisation costs."""

from collections import defaultdict
from unittest.mock import patch

import numpy as np

from vidstyle.networks.vgg import block_of
from vidstyle.nst.objective import Objective
from vidstyle.ops.dispatch import view_array
from vidstyle.temporal.frame_optimizer import FrameOptimizer


def find_renewed_pixels(results):
    """Consumes stylized frames, and returns them with the masks of new strokes by frame index."""
    renewed = defaultdict(float)
    optimize, initialize = FrameOptimizer.optimize, FrameOptimizer.fill_new_pixels

    def record(frame, mask):
        index = frame.analysis.source.index
        renewed[index] = np.maximum(renewed[index], view_array(mask))

    def record_optimize(self, frame, warped, start, plan, people):
        record(frame, start.reinitialize)
        return optimize(self, frame, warped, start, plan, people)

    def record_initialize(self, frame, warped, start, people):
        record(frame, start.update)
        return initialize(self, frame, warped, start, people)

    with patch.multiple(
        FrameOptimizer, optimize=record_optimize, fill_new_pixels=record_initialize
    ):
        return [*results], dict(renewed)


def count_multiplications(network, layers):
    """Returns those of one pass up to the deepest layer, per pixel."""
    return sum(
        convolution.weight.numel() / 4 ** (block_of(name) - 1)
        for name, convolution in network.convolutions.items()
        if name <= max(layers)
    )


def measure_cost(function, *arguments):
    """Returns the result of a call, and the multiplications of its optimiser steps."""
    evaluate = Objective.__call__
    costs = []

    def evaluate_and_count(self, image):
        costs.append(image[0, 0].numel() * count_multiplications(self._network, self._layers))
        return evaluate(self, image)

    with patch.object(Objective, "__call__", evaluate_and_count):
        return function(*arguments), sum(costs)


# Without frames ahead, the work belongs to its own frame.
@patch.multiple("vidstyle.temporal.driver", _RENDERED_AHEAD_FRAMES=0, _FINISHED_AHEAD_FRAMES=0)
def measure_costs(results):
    """Returns the items of an iterator, and the cost of each."""
    pairs = []
    while (pair := measure_cost(next, results, None))[0] is not None:
        pairs.append(pair)
    return zip(*pairs, strict=True)
