"""Tests for per-frame analysis."""

from fractions import Fraction
from itertools import islice

import numpy as np
import pytest

from benchmarks.video import lamps
from tests.helpers import analyze_frames
from tests.scenes import procedural_image
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.types import Frame


@pytest.mark.slow
def test_flash_is_not_mistaken_for_motion() -> None:
    """The camera moves by up to 3 pixels while a lamp switches on and off.

    Without high-pass filtering, the flow is off by 19 pixels.
    """
    frames = [Frame(t, Fraction(t, 24), image) for t, image in enumerate(islice(lamps(), 5))]
    engine = Engine([procedural_image(40, 40)], Settings())
    analyses = analyze_frames(engine, frames, lambda analysis: analysis)
    assert len(analyses) == len(frames)
    for analysis in analyses:
        assert analysis.has_changed
        camera_motion = np.median(analysis.backward_flow, axis=(0, 1))
        assert np.abs(analysis.backward_flow - camera_motion).mean() < 3
