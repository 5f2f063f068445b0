"""A painting that is rebuilt from the patches of a style."""

import pytest
import torch

from vidstyle.nst.patches import match_patches

EVERYWHERE = torch.ones(1, 1, 1, 1)


def stripes(size):
    """Black and white columns, four pixels wide."""
    columns = torch.arange(size) // 4 % 2
    return columns.float().repeat(1, 3, size, 1)


def test_pale_strokes_get_the_contrast_of_the_style_and_stay_in_place():
    style = stripes(64)
    style[..., 32:, :] = 0.5  # the nearest patches to a pale painting, if all could take them
    shifted = stripes(48).roll(3, dims=3)
    pale = 0.5 + 0.3 * (shifted - 0.5)
    bold_part = torch.zeros(1, 1, 64, 64)
    bold_part[..., :24, :] = 1
    matched = match_patches(pale, EVERYWHERE, style, bold_part, 8)
    assert (matched - shifted)[..., 4:-4].abs().mean() < 0.1


def test_bold_patches_are_used_though_plain_ones_are_nearer():
    style = stripes(64)
    style[..., 32:, :] = 0.5
    strength = torch.linspace(0, 0.4, 48).view(48, 1)
    pale = 0.5 + strength * (stripes(48) - 0.5)
    matched = match_patches(pale, EVERYWHERE, style, EVERYWHERE, 8)
    assert matched[..., :8, :].std() < 0.05
    assert matched[..., -8:, :].std() > 0.4


@pytest.mark.parametrize("side", [4, 6, 8])
@pytest.mark.parametrize("size", [(4, 5), (17, 30)])
def test_a_style_of_one_colour_fills_a_picture_of_any_size(size, side):
    grey = torch.full((1, 3, *size), 0.5)
    style = torch.full((1, 3, 16, 16), 0.5)
    assert torch.allclose(match_patches(grey, EVERYWHERE, style, EVERYWHERE, side), grey)
