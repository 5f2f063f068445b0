"""Tests for per-frame analysis."""

from fractions import Fraction
from itertools import islice

import numpy as np
import pytest

from benchmarks.video import lamps
from tests.engine import Engine
from tests.scenes import procedural_image
from vidstyle.config.settings import Settings
from vidstyle.flow.estimators import create_flow_estimator
from vidstyle.shots.scan import scan_shot
from vidstyle.shots.scene import extract_scenes
from vidstyle.shots.state import analyze_shot
from vidstyle.temporal.analysis import add_flow, describe_frames
from vidstyle.types import Frame


@pytest.mark.slow
def test_flash_is_not_mistaken_for_motion() -> None:
    """The camera moves by up to 3 pixels while a lamp switches on and off.

    Without high-pass filtering, the flow is off by 19 pixels.
    """
    frames = [Frame(t, Fraction(t, 24), image) for t, image in enumerate(islice(lamps(), 5))]
    context = Engine([procedural_image(40, 40)], Settings())._context
    scan = scan_shot(frames, context.settings)
    scenes = [*extract_scenes(frames, scan, {})]
    shot, _ = analyze_shot(iter(scenes[:1]), 0, context.settings, context.measure_faces)
    pairs = [(scenes[t : t + 3], context.blend_at(frame)) for t, frame in enumerate(frames)]
    described = describe_frames(pairs, shot, None, context)
    for pair in described:
        analysis = add_flow(create_flow_estimator("farneback"), False, pair)
        assert analysis.has_changed
        camera_motion = np.median(analysis.backward_flow, axis=(0, 1))
        assert np.abs(analysis.backward_flow - camera_motion).mean() < 3
