"""The new pixels of a frame between keyframes are initialised and optimised in their place."""

import numpy as np
import pytest

from tests.helpers import make_plain_engine, random_blocks, stack_images, to_frames
from vidstyle.ops.filters import list_edges


@pytest.mark.slow
@pytest.mark.parametrize("corner", [(0, 0), (110, 201), (227, 425)])
def test_small_change_is_stylized_in_its_place(corner):
    """The frame, the optimised pixels and the masks have three sizes without a common factor."""
    images = [random_blocks(0, (263, 461), 16) // 2 for _ in range(3)]
    top, left = corner
    square = np.s_[top : top + 36, left : left + 36]
    images[1][square] = 255
    steps = []
    engine = make_plain_engine(working_size=176, flow="none", iterations=1)
    first, second, _ = stack_images(engine.stylize_shot(to_frames(images), on_step=steps.append))

    terms = {name for step in steps if step.frame == 1 for name in step.losses}
    assert terms >= {"content", "style", "temporal"}
    change = (second - first).mean(axis=2)
    assert change[square].mean() > 50
    inside = second[square][1:-1, 1:-1]  # a shift would darken one edge of the white square
    assert min(edge.mean() for edge in list_edges(inside)) > 200
    change[max(top - 40, 0) : top + 76, max(left - 40, 0) : left + 76] = 0
    assert np.abs(change).max() < 2
