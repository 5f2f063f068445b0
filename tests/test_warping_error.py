"""Tests of `benchmarks/warping_error.py` on a synthetic video."""

from fractions import Fraction

import numpy as np
import pytest

from benchmarks.warping_error import measure
from tests.scenes import Scene
from vidstyle.types import Frame

VIDEO = [Scene(size=(64, 96)).frame(t) for t in range(12)]


def evaluate(stylized):
    frames = [Frame(index, Fraction(index, 24), rgb) for index, rgb in enumerate(VIDEO)]
    return measure(frames, stylized)


def test_unchanged_video_scores_1():
    metrics = evaluate(VIDEO)
    assert metrics.errors == {1: pytest.approx(1), 10: pytest.approx(1)}
    assert metrics.sharpness == pytest.approx(1)


def test_normalized_error_detects_flicker_and_ignores_contrast():
    flickering = [frame // 2 + 30 * (index % 2) for index, frame in enumerate(VIDEO)]
    assert evaluate(flickering).normalized_error(1) > 10
    flat = [frame // 2 + 60 for frame in VIDEO]
    assert evaluate(flat).normalized_error(1) == pytest.approx(1, rel=0.2)


def test_long_term_error_detects_slow_drift():
    fading = [(frame * (1 - 0.04 * index)).astype(np.uint8) for index, frame in enumerate(VIDEO)]
    metrics = evaluate(fading)
    assert metrics.normalized_error(10) > 2 * metrics.normalized_error(1)
