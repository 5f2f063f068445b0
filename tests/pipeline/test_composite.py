"""Tests for Poisson blending."""

import numpy as np
import torch

from tests.scenes import procedural_image
from vidstyle.ops.convert import to_tensor
from vidstyle.temporal.composite import blend_poisson


def test_poisson_blending_removes_brightness_offset_in_any_region():
    content = to_tensor(procedural_image(40, 48, seed=1)) / 2 + 0.1
    for region in (np.s_[10:30, 12:31], np.s_[20:, :], np.s_[-1:, -1:], np.s_[:, 7:8], np.s_[:0]):
        mask = torch.zeros(1, 1, *content.shape[2:])
        mask[0, 0][region] = 1
        blended = blend_poisson(content + 0.3, content, mask)
        assert blended.shape == content.shape
        assert float(((blended - content) * mask).abs().max()) < 3 / 255
