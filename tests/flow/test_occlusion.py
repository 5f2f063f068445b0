"""Tests for the warp confidence."""

import numpy as np

from vidstyle.flow.occlusion import match_reference


def test_stretched_region_has_low_confidence_despite_matching_colors() -> None:
    """Twenty columns all sample the same column of the reference."""
    descriptor = np.full((32, 64, 4), 0.5, np.float32)
    flow = np.zeros((32, 64, 2), np.float32)
    flow[..., 0] = -(np.arange(64) - 20).clip(0, 20)
    confidence = match_reference(descriptor, descriptor, flow).confidence
    assert confidence[:, 24:36].max() < 0.1
    assert confidence[:, 46:].min() > 0.9
