"""Tests for the propagation of stylized frames."""

import numpy as np
import pytest

from vidstyle.temporal.propagate import Reference, Stylization, blend_references

DESCRIPTOR = np.full((48, 64, 4), 0.5, np.float32)


def make_reference(seed: int, shift: float) -> Reference:
    """Returns fine grey noise with a horizontal flow of `shift` pixels."""
    texture = np.random.default_rng(seed).normal(0.5, 0.05, (48, 64, 1)).astype(np.float32)
    flow = np.full((48, 64, 2), (shift, 0), np.float32)
    return Reference(Stylization(texture.repeat(3, axis=2), DESCRIPTOR), flow, 1)


@pytest.mark.parametrize(
    "references", [[make_reference(0, 0.5)], [make_reference(0, 0), make_reference(1, 0)]]
)
def test_warping_and_blending_preserve_sharpness(references: list[Reference]) -> None:
    blended, _ = blend_references(DESCRIPTOR, references)
    before = np.diff(references[0].stylization.image, axis=1).std()
    after = np.diff(blended.image[:, :-4], axis=1).std()
    assert after / before == pytest.approx(1, abs=0.07)
