"""Tests for the smoothing along contours."""

import numpy as np

from tests.arrays import call_on_arrays
from vidstyle.ops import contours


def test_smoothing_does_not_depend_on_where_its_buffers_lie():
    """`cv2.magnitude` rounds the values near a zero by the alignment of its output."""
    random = np.random.default_rng(0)
    image, content = random.random((2, 96, 71, 3), np.float32)
    content[:, :30] = 0
    results, padding = set(), []
    for _ in range(50):
        padding.append(np.empty(96 * 71 + random.integers(999), np.float32))  # shifts the buffers
        results.add(call_on_arrays(contours.smooth_along_contours, image, content).tobytes())
    assert len(results) == 1
