"""Tests for Poisson blending and `--preserve-brightness`."""

from fractions import Fraction
from unittest.mock import patch

import cv2
import numpy as np
import pytest
import torch

from tests.pipeline.helpers import FAST_KEYWORDS
from tests.scenes import procedural_image
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.finisher import FrameFinisher
from vidstyle.media.decoding.source import RenderFormat
from vidstyle.ops import blending
from vidstyle.ops.blending import blend_poisson, transfer_brightness
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.filters import gaussian_blur
from vidstyle.shots.style_schedule import StyleSchedule
from vidstyle.types import Frame

NO_MASK = torch.ones(())


def select_near_outline(mask):
    """Returns the part of a binary mask within a twelfth of the longer side of the outline."""
    distance = cv2.distanceTransform(mask[0, 0].byte().numpy(), cv2.DIST_L2, 5)
    return mask * torch.from_numpy(distance <= max(distance.shape) / 12)


def test_poisson_blending_removes_brightness_offset_in_any_region():
    content = to_tensor(procedural_image(40, 48, seed=1)) / 2 + 0.1
    for region in (np.s_[10:30, 12:31], np.s_[20:, :], np.s_[-1:, -1:], np.s_[:, 7:8], np.s_[:0]):
        mask = torch.zeros(1, 1, *content.shape[2:])
        mask[0, 0][region] = 1
        blended = blend_poisson(content + 0.3, content, mask)
        assert blended.shape == content.shape
        assert float(((blended - content) * select_near_outline(mask)).abs().max()) < 3 / 255


def draw_ring(size, center_x=0.5):
    """Returns the mask of a disc with a hole, (1, 1, H, W), and a ramp from 0 to 1 along x."""
    y, x = torch.meshgrid(*(torch.linspace(0, 1, side) for side in size), indexing="ij")
    radius = torch.hypot(y - 0.5, x - center_x)
    return ((radius > 0.12) & (radius < 0.35)).float()[None, None], x


@pytest.mark.parametrize("size", [(151, 203), (720, 1280)])
@pytest.mark.parametrize("is_inverted", [False, True])
def test_poisson_blending_follows_the_outline_and_the_holes(size, is_inverted):
    """As in a stylized image, the colour cast fades out around the mask's outline."""
    content = to_tensor(procedural_image(*size, seed=1)) / 2 + 0.1
    mask, ramp = draw_ring(size)
    mask = 1 - mask if is_inverted else mask
    cast = (0.25 + 0.05 * ramp) * to_tensor(gaussian_blur(mask[0, 0].numpy(), size[1] / 200))
    blended = blend_poisson(content + cast, content, mask)
    checked = select_near_outline(mask) if is_inverted else mask
    assert float(((blended - content) * checked).abs().max()) < 0.2 * float(cast.max())


@pytest.mark.parametrize("width", [3, 6, 40])
def test_poisson_blending_keeps_the_strokes_of_a_thin_part(width):
    content = torch.full((1, 3, 96, 192), 0.3)
    mask = torch.zeros(1, 1, 96, 192)
    mask[..., 20 : 20 + width, :] = 1
    strokes = torch.tensor([0.1, 0.1, -0.1, -0.1]).repeat(48)
    blended = blend_poisson(content + (0.4 + strokes) * mask, content, mask)
    middle = blended[..., 20 + width // 2, :]
    assert float(middle.mean()) == pytest.approx(0.3, abs=0.01)
    assert float(middle.std()) > 0.04


@pytest.mark.parametrize("size", [(32, 1024), (576, 1024)])
def test_poisson_blending_converges_if_the_outline_halves_the_frame(size):
    mask = torch.zeros(1, 1, *size)
    mask[..., 512:] = 1
    content = torch.full((1, 3, *size), 0.6)
    blended = blend_poisson(content - 0.3, content, mask)
    assert float((blended - content)[..., :600].abs().max()) < 1 / 255
    assert float((blended - (content - 0.3))[..., 900:].abs().max()) < 1 / 255


@pytest.mark.parametrize("hole_px", [0, 1])
def test_speck_in_a_mask_does_not_recolor_the_frame(hole_px):
    mask = torch.ones(1, 1, 180, 320)
    mask[..., 90 : 90 + hole_px, 160 : 160 + hole_px] = 0
    content = torch.full((1, 3, 180, 320), 0.6)
    blended = blend_poisson(content - 0.3, content, mask)
    assert float(blended.mean()) == pytest.approx(0.3, abs=0.01)


@pytest.mark.parametrize("speed_px", [1, 5])
def test_poisson_blending_lets_go_gradually_as_a_subject_leaves(speed_px):
    rows, columns = torch.meshgrid(torch.arange(90.0), torch.arange(160.0), indexing="ij")
    content = torch.full((1, 3, 90, 160), 0.6)
    centers = range(130, 186, speed_px)
    masks = [(torch.hypot(rows - 45, columns - x) > 20).float()[None, None] for x in centers]
    video = torch.cat([blend_poisson(content - 0.2, content, mask) for mask in masks])
    assert video[0, 0, 45, 108] == pytest.approx(0.6, abs=0.01)  # no seam beside the subject
    assert (video[-1] == content - 0.2).all()
    changes = 255 * video.diff(dim=0).abs()
    assert changes[..., :70].mean(dim=(1, 2, 3)).max() < 1
    assert changes.mean(dim=(1, 2, 3)).max() < speed_px + 0.5  # of a cast of 51 grey levels


@pytest.mark.parametrize("radius_px", [6, 12, 40])
def test_poisson_blending_leaves_no_seam_around_a_small_subject(radius_px):
    rows, columns = torch.meshgrid(torch.arange(180.0), torch.arange(320.0), indexing="ij")
    distance = torch.hypot(rows - 90, columns - 160) - radius_px
    content = torch.full((1, 3, 180, 320), 0.6)
    blended = blend_poisson(content - 0.25, content, (distance > 0).float()[None, None])
    assert (blended - content)[..., distance < 1].abs().max() < 2 / 255


def test_poisson_blending_solves_only_around_small_regions():
    mask = torch.zeros(1, 1, 270, 480)
    mask[..., 10:40, 20:60] = mask[..., 230:260, 420:460] = 1
    content = torch.full((1, 3, 270, 480), 0.6)
    with patch.object(blending, "_fit_membrane", wraps=blending._fit_membrane) as fit:
        blend_poisson(content - 0.3, content, mask)
    assert max(call.args[0].size for call in fit.call_args_list) < 2 * 30 * 40


def test_poisson_blending_does_not_flicker_under_a_moving_mask():
    """The mask and the strokes move by one pixel per frame, so the result must only move too."""
    content = torch.full((1, 3, 91, 161), 0.4)
    mask, _ = draw_ring((91, 161), center_x=0.4)
    image = content + mask * to_tensor(procedural_image(91, 161, seed=2)) / 2
    results = [
        blend_poisson(image.roll(shift, 3), content, mask.roll(shift, 3)).roll(-shift, 3)
        for shift in range(8)
    ]
    assert float(torch.stack(results).diff(dim=0).abs().max()) < 2 / 255


def draw_strokes(grey_level):
    """Returns stripes that are a tenth above and below a grey level, (1, 3, 96, 192)."""
    return (grey_level * torch.tensor([0.9, 1.1])).repeat(1, 3, 96, 96)


@pytest.mark.parametrize(("stylized", "content"), [(0.7, 0.15), (0.2, 0.8)])
def test_brightness_follows_the_amount_and_keeps_the_strokes(stylized, content):
    image = draw_strokes(stylized)
    flat = 0 * image + content
    none, half, full = (transfer_brightness(image, flat, a, NO_MASK) for a in (0, 0.5, 1))
    torch.testing.assert_close(none, image)
    assert float(half.mean()) == pytest.approx((stylized + content) / 2, abs=0.05)
    assert float(full.mean()) == pytest.approx(content, abs=0.03)
    assert (full[..., 1::2] - full[..., ::2]).min() > 0.02


def test_bright_subject_gets_no_halo():
    content = torch.full((1, 3, 96, 192), 0.1)
    content[..., 96:] = 0.9
    result = transfer_brightness(0 * content + 0.5, content, 1, NO_MASK)
    assert (result - content).abs().max() < 0.08  # a plain blur would be off by 0.4


@pytest.mark.parametrize("size", [(1, 1), (2, 900), (40, 48)])
def test_brightness_stays_in_range_between_black_and_white(size):
    image = torch.rand(1, 3, *size, generator=torch.Generator().manual_seed(0)).round()
    for content in 0 * image, 1 - image, 0 * image + 1:
        result = transfer_brightness(image, content, 1, NO_MASK)
        assert 0 <= result.min() <= result.max() <= 1 + 1e-6


@pytest.mark.slow
def test_night_stays_dark_with_a_mask_transparency_and_16_bits():
    alpha = np.tile(np.linspace(0, 65535, 48, dtype=np.uint16), (40, 1))
    night = np.dstack([procedural_image(40, 48).astype(np.uint16) * 50, alpha])
    mask = np.tile(np.arange(48) >= 16, (40, 1))
    style = 128 + procedural_image(40, 40, seed=2) // 2
    plain, kept = (
        Stylizer(style, preserve_brightness=amount, **FAST_KEYWORDS)(night, mask=mask)
        for amount in (0, 1)
    )
    grey_level = night[mask, :3].mean()
    assert plain[mask, :3].mean() > 3 * grey_level
    assert kept[mask, :3].mean() == pytest.approx(grey_level, abs=0.06 * 65535)
    assert (kept[mask, :3] % 257).any()
    np.testing.assert_array_equal(kept[:, 1:16], night[:, 1:16])
    np.testing.assert_array_equal(kept[..., 3], alpha)


@pytest.mark.parametrize(("stylized", "content"), [(180, 30), (60, 200)])
@pytest.mark.parametrize("border", ["letterbox", "mask"])
def test_brightness_is_even_up_to_a_letterbox_and_to_the_edge_of_a_mask(border, stylized, content):
    inside = np.s_[24:72]
    frame = np.full((96, 192, 3), content if border == "mask" else 2, np.uint8)
    frame[inside] = content
    image, masks = frame.copy(), []
    image[inside] = stylized
    if border == "mask":
        image[:24] += 9  # the image outside a mask need not equal the input
        mask = np.zeros((96, 192), np.float32)
        mask[inside] = 1
        masks = [lambda _: mask]
    settings = Settings.load(preserve_brightness=1)
    schedule = StyleSchedule(settings, 1, masks)
    finisher = FrameFinisher(settings, RenderFormat((96, 192), (96, 192)), schedule)
    result = finisher.finish(image, *[Frame(0, Fraction(0), frame)] * 2).image
    assert np.ptp(result[inside]) <= 3
    assert np.abs(result.astype(int) - frame).max() <= 8


def test_pixel_that_equals_the_input_by_chance_is_darkened_like_its_neighbours():
    image = draw_strokes(0.7)
    image[..., 48, 95:98] = torch.tensor([39, 40, 41]) / 255
    content = 0 * image + image[0, 0, 48, 96]
    below, equal, above = transfer_brightness(image, content, 1, NO_MASK)[0, 0, 48, 95:98]
    assert below < equal < above


def test_light_paint_over_a_dusk_darkens_in_its_own_colour():
    image = draw_strokes(0.7)
    image[0, :, 48, 96] = cream = torch.tensor([1, 0.95, 0.8])
    film, above_film, full = (
        transfer_brightness(image, 0 * image + 0.2, amount, NO_MASK)[0, :, 48, 96]
        for amount in (0.6, 0.61, 1)
    )
    assert film[0] == 1
    assert 0.95 < above_film[0] < 1
    assert full[0] < 0.35
    torch.testing.assert_close(full / full[0], cream)


def test_small_lamp_stays_bright_in_a_dusk():
    image = draw_strokes(0.7)
    dusk = 0 * image + 0.1
    image[..., 48, 96], dusk[..., 48, 96] = 1, 0.9
    assert transfer_brightness(image, dusk, 1, NO_MASK)[..., 48, 96].min() > 0.89
