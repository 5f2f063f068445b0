"""Tests how paint is taken over from other frames."""

import numpy as np
import pytest

from vidstyle.video.reuse import Painted, Side, mixed

LOOK = np.full((48, 64, 4), 0.5, np.float32)


def side(seed: int, shift: float) -> Side:
    """Fine grey strokes, which move to the side by `shift` pixels."""
    strokes = np.random.default_rng(seed).normal(0.5, 0.05, (48, 64, 1)).astype(np.float32)
    flow = np.full((48, 64, 2), (shift, 0), np.float32)
    return Side(Painted(strokes.repeat(3, axis=2), LOOK), flow, 1)


@pytest.mark.parametrize("sides", [[side(0, 0.5)], [side(0, 0), side(1, 0)]])
def test_paint_stays_sharp_when_it_is_moved_or_mixed(sides: list[Side]) -> None:
    paint, _ = mixed(LOOK, sides)
    before = np.diff(sides[0].painted.picture, axis=1).std()
    after = np.diff(paint.picture[:, :-4], axis=1).std()
    assert after / before == pytest.approx(1, abs=0.07)
