"""Tests of `benchmarks/metrics.py` on a synthetic video."""

from fractions import Fraction

import numpy as np
import pytest

from benchmarks.metrics import measure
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


def test_fidelity_detects_a_frozen_video():
    assert evaluate(VIDEO).fidelity > 0.99
    assert evaluate([VIDEO[0]] * len(VIDEO)).fidelity < 0.5


def test_evenness_detects_a_subject_that_turns_into_a_photograph():
    scene = Scene(size=(96, 144), pan=(0, 0), zoom=1, turn=0, disc_radius=0.25)
    frames = [Frame(t, Fraction(t, 24), scene.frame(t)) for t in range(5)]
    strokes = np.random.default_rng(0).normal(0, 20, (96, 144, 1))
    even = [(frame.rgb + strokes).clip(0, 255).astype(np.uint8) for frame in frames]
    uneven = [np.where(scene.on_disc(t)[..., None], frames[t].rgb, even[t]) for t in range(4)]
    assert measure(frames, even, keyframes={0, 4}).evenness == pytest.approx(1, abs=0.1)
    assert measure(frames, [*uneven, even[4]], keyframes={0, 4}).evenness < 0.6
