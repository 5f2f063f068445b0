"""Tests for patch replacement."""

import math

import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from tests.nst.helpers import stripes
from vidstyle.config.settings import Settings
from vidstyle.media.images.files import read_style
from vidstyle.ops.contours import contour_angles
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import resize, size_of
from vidstyle.synthesis.patches import PatchSearch, match_patches
from vidstyle.synthesis.scaled_style import ScaledStyle

UNIFORM_WEIGHTS = torch.ones(1, 1, 1, 1)


def match(image, style, style_weights, patch_size, **search):
    angles = contour_angles(image)
    scaled = ScaledStyle(style, size_of(image), Settings(), image.device)
    return match_patches(
        image,
        angles,
        UNIFORM_WEIGHTS,
        0 * image[:, :1],
        scaled,
        style_weights,
        patch_size,
        PatchSearch(**search),
    )


def test_restores_style_contrast_without_shifting_strokes():
    style = stripes(64)
    style[..., 32:, :] = 0.5  # the nearest patches to the input, but their weight is 0
    shifted = stripes(48).roll(3, dims=3)
    low_contrast = 0.5 + 0.3 * (shifted - 0.5)
    style_weights = torch.zeros(1, 1, 64, 64)
    style_weights[..., :24, :] = 1
    matched = match(low_contrast, style, style_weights, 8)
    assert (matched - shifted)[..., 4:-4].abs().mean() < 0.1


@pytest.mark.parametrize("degrees", [30, 90, 135])
def test_strokes_are_rotated_along_the_contours(degrees):
    y, x = torch.meshgrid(torch.arange(48), torch.arange(48), indexing="ij")
    angle = np.radians(degrees)
    wave = torch.sin(np.pi / 4 * (np.cos(angle) * x + np.sin(angle) * y)).expand(1, 3, -1, -1)
    matched = match(0.5 + 0.1 * wave, stripes(64), UNIFORM_WEIGHTS, 8)
    assert ((matched - 0.5) * wave.sign()).mean() > 0.3


def test_preserves_style_patch_distribution():
    """High-contrast patches are used although the flat ones are nearer to every input patch."""
    style = stripes(64)
    style[..., 32:, :] = 0.5
    contrast = torch.linspace(0, 0.4, 48).view(48, 1)
    low_contrast = 0.5 + contrast * (stripes(48) - 0.5)
    matched = match(low_contrast, style, UNIFORM_WEIGHTS, 8)
    assert matched[..., :8, :].std() < 0.05
    assert matched[..., -8:, :].std() > 0.4


@pytest.mark.parametrize("patch_size", [4, 6, 8])
@pytest.mark.parametrize("size", [(4, 5), (17, 30)])
def test_flat_style_covers_image_of_any_size(size, patch_size):
    gray = torch.full((1, 3, *size), 0.5)
    style = torch.full((1, 3, 16, 16), 0.5)
    assert torch.allclose(match(gray, style, UNIFORM_WEIGHTS, patch_size), gray)


@pytest.mark.slow
@pytest.mark.parametrize("patch_size", [4, 6, 8])
@pytest.mark.parametrize("name", ["great-wave.jpg", "auvers.jpg"])
def test_flat_color_gets_texture_without_a_lattice(name, patch_size):
    style = to_tensor(resize(read_style(SAMPLES / "styles" / name), (128, 192)))
    flat = style.mean(dim=(2, 3), keepdim=True).expand(1, 3, 96, 96).contiguous()
    texture = match(flat, style, UNIFORM_WEIGHTS, patch_size)[0, :, 12:84, 12:84].mean(dim=0)
    stride = math.ceil(patch_size / PatchSearch().overlaps[-1])
    cells = texture.unfold(0, stride, stride).unfold(1, stride, stride)
    periodic_part = cells.mean(dim=(0, 1))
    assert texture.std() > 0.003
    assert periodic_part.std(correction=0) < 0.2 * texture.std()


def test_sparse_pass_adds_no_contrast():
    style = to_tensor(resize(read_style(SAMPLES / "style.jpg"), (128, 192)))
    image = to_tensor(resize(read_style(SAMPLES / "photo.jpg"), (128, 192)))
    image = image.lerp(style.mean(dim=(2, 3), keepdim=True), 0.7)
    default, dense = (
        match(image, style, UNIFORM_WEIGHTS, 6, **search).diff().std()
        for search in ({}, {"overlaps": (3, 3)})
    )
    assert default / dense == pytest.approx(1, abs=0.02)
