"""The fade in which strokes appear one after another."""

import numpy as np
import pytest

from vidstyle.ops.blending import reveal_mask
from vidstyle.ops.filters import gaussian_blur

SIZE = 216, 384
FOOTAGE = np.full((*SIZE, 3), 128, np.uint8)


def paint(contrast, noise=0):
    """Returns grey strokes with a standard deviation, plus noise that no other frame has."""
    strokes = gaussian_blur(np.random.default_rng(0).normal(size=SIZE), 1.5)
    image = (
        128 + contrast * strokes / strokes.std() + np.random.default_rng(1).normal(0, noise, SIZE)
    )
    return np.dstack(3 * [image.clip(0, 255).astype(np.uint8)])


def test_dark_strokes_appear_first_and_at_an_even_pace():
    painted = paint(40)
    masks = np.stack([reveal_mask(painted, FOOTAGE, t, SIZE) for t in np.linspace(0, 1, 5)])
    assert masks[0].max() == 0
    assert masks[-1].min() == pytest.approx(1)
    assert np.diff(masks, axis=0).min() >= 0
    np.testing.assert_allclose(masks.mean(axis=(1, 2)), np.linspace(0, 1, 5), atol=0.1)
    assert masks[2][painted[..., 0] < 90].mean() > 0.9
    assert masks[2][painted[..., 0] > 166].mean() < 0.1


def test_faint_strokes_dissolve():
    np.testing.assert_allclose(reveal_mask(paint(6), FOOTAGE, 0.3, (10, 20)), 0.3)


def test_flicker_of_the_strokes_does_not_sparkle():
    steady, noisy = (reveal_mask(paint(40, noise), FOOTAGE, 0.5, SIZE) for noise in (0, 5))
    assert (np.abs(steady - noisy) > 0.2).mean() < 0.01
