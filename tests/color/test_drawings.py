"""A style that is mostly bare paper, or mostly black, loses nothing of the image."""

import pytest
import torch

from vidstyle.color.preservation import transfer_luminance
from vidstyle.color.transfer import ShotColors
from vidstyle.config.settings import Settings
from vidstyle.ops.style_blend import StyleBlend

LINES = (torch.arange(384) % 13 < 2).float().repeat(1, 3, 384, 1)


@pytest.mark.parametrize("is_black", [True, False])
def test_black_style_outlines_in_light_ink_and_paper_in_dark_ink(is_black):
    image = torch.full((1, 3, 8, 8), 0.5)
    colors = ShotColors([LINES if is_black else 1 - LINES], Settings(), image)
    outlined = colors.draw_outlines(image, torch.ones(1, 1, 8, 8), StyleBlend((1.0,)))
    assert float(outlined.mean()) == pytest.approx(0.9 if is_black else 0.1)


def test_bare_paper_stays_white_on_a_white_sky():
    content, drawing = torch.full((1, 3, 384, 384), 0.95), 1 - LINES
    content[..., 192:, :], drawing[..., :192, :] = 0.2, 1
    result = transfer_luminance(drawing, content)
    assert result[..., :160, :].min() > 0.9
    assert result[..., 230:, :].std() > 0.1  # the lines stay
