"""Tests that the motion between two frames is found."""

from itertools import islice, pairwise

import numpy as np

from benchmarks.film import lamps
from vidstyle.flow.estimators import make_flows
from vidstyle.video.temporal import match, motion


def test_a_flash_is_not_taken_for_motion() -> None:
    """The camera moves by up to three pixels, and a lamp goes on and off.

    On the frames as they are, the flow is off by 19 pixels.
    """
    frames = [frame / np.float32(255) for frame in islice(lamps(), 5)]
    everywhere = np.ones(frames[0].shape[:2], np.bool_)
    for before, frame in pairwise(frames):
        back, _ = motion(make_flows("farneback"), 1, frame, before, everywhere)
        camera = np.median(back, axis=(0, 1))
        assert np.abs(back - camera).mean() < 3


def test_paint_that_the_flow_smears_does_not_fit_though_its_colour_does() -> None:
    """Twenty columns all take their paint from one."""
    look = np.full((32, 64, 4), 0.5, np.float32)
    flow = np.zeros((32, 64, 2), np.float32)
    flow[..., 0] = -(np.arange(64) - 20).clip(0, 20)
    fit = match(look, look, flow).fit
    assert fit[:, 24:36].max() < 0.1
    assert fit[:, 46:].min() > 0.9
