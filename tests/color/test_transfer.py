"""Tests for the colour transfer."""

import pytest
import torch

from tests.nst.helpers import CONTENT, STYLE, transfer_colors
from vidstyle.color.linear import match_colors
from vidstyle.color.transfer import ColorTransfer


def test_region_is_assigned_style_pixels_of_similar_color():
    """The whole frame uses the style uniformly, although the style is darker."""
    style = torch.full((1, 3, 32, 32), 0.2)
    style[..., :8, :] = 0.8
    frame = torch.linspace(1, 0, 32).view(32, 1).expand(1, 3, 32, 32)
    transfer = ColorTransfer(style, frame, preserve_skin=1)
    sky = torch.zeros(1, 1, 32, 32)
    sky[..., :4, :] = 1
    for region, bright_fraction in ((sky, 1.0), (torch.ones_like(sky), 0.25)):
        weights = transfer.style_weights(transfer_colors(style, frame), region)
        assert weights[..., :8, :].sum() / weights.sum() == pytest.approx(bright_fraction, abs=0.1)


def test_color_transfer_boosts_weak_detail_without_halos():
    style = torch.linspace(0, 1, 160).expand(1, 3, 80, 160)
    frame = torch.linspace(0.6, 0.7, 80).view(80, 1).repeat(1, 3, 1, 160)
    frame[..., :60] -= 0.5
    frame[..., 120:123] -= 0.03
    linear = match_colors(frame, style)[0, 0, 40]
    boosted = transfer_colors(style, frame)[0, 0, 40]
    assert boosted[100] - boosted[121] > 1.5 * (linear[100] - linear[121])
    halo = boosted[61:80].max() - boosted[100]
    assert halo < 0.1 * (boosted[100] - boosted[30])


def test_color_transfer_approaches_style_palette():
    palette = torch.tensor([[0.1, 0.1, 0.3], [0.9, 0.3, 0.1], [0.9, 0.9, 0.8]])
    style = palette.T.repeat_interleave(16, dim=1)[None, :, None].expand(1, 3, 32, 48)

    def distance(image):
        return torch.cdist(image[0].flatten(1).T, palette).amin(dim=1).mean()

    assert distance(transfer_colors(style, CONTENT)) < 0.7 * distance(match_colors(CONTENT, style))


def test_color_transfer_does_not_clip_midtones_of_bright_scene():
    """Two mid-tones and a shadow cover a tenth of a bright wall."""
    frame = torch.linspace(0.8, 0.95, 160).repeat(1, 3, 80, 1)
    for column, grey_level in ((20, 0.1), (70, 0.4), (120, 0.55)):
        frame[..., 30:50, column : column + 20] = grey_level
    style = torch.linspace(0, 0.8, 160).expand(1, 3, 80, 160)
    assert match_colors(frame, style)[0, 0, 40, 80] < 0.02  # matching the variance clips it
    shadow, darker, lighter = transfer_colors(style, frame)[0, 0, 40, [30, 80, 130]]
    assert darker > shadow + 0.05
    assert lighter > darker + 0.02


def test_color_transfer_is_finite_for_single_row():
    strip = CONTENT[..., :1, :]
    square = STYLE[..., :32, :32]
    assert transfer_colors(square, strip).isfinite().all()
