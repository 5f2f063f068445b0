"""Tests for the VGG feature extractor."""

import numpy as np
import torch


def test_padding_creates_no_edge_response(network):
    """With zero padding, narrow tiles would get coloured lines along their borders."""
    flat = torch.full((1, 3, 32, 32), 0.2)
    features = network(flat, ["relu3_1"])["relu3_1"]
    np.testing.assert_allclose(features[..., 0, 0], features[..., 4, 4], rtol=1e-3, atol=1e-2)
