"""Tests the gradient of the objective at the ends of the pixels' range."""

import pytest
import torch

from vidstyle.nst.objective import Objective


@pytest.mark.parametrize("grey_level", [0.0, 0.5, 1.0])
def test_black_and_white_pixels_have_a_gradient(grey_level, network):
    objective = Objective(network, [], {"sum": (1.0, lambda features: features["input"].sum())})
    _, gradient = objective(torch.full((1, 3, 4, 4), grey_level))
    assert (gradient == 1).all()
