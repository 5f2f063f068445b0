"""The inputs for whose sake a rule exists; see docs/rules.md."""

import cv2
import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from tests.costs import find_renewed_pixels
from tests.helpers import PANORAMA, make_bare_engine, make_engine, stack_images, to_frames
from tests.people import match_skin_hue
from tests.scenes import Scene
from vidstyle import Stylizer
from vidstyle.color.skin_tone import SkinLimits, restore_skin_tone
from vidstyle.color.transfer import _boost_detail
from vidstyle.media.images.files import read_style
from vidstyle.nst.levels import _remove_blotches
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.resize import resize
from vidstyle.temporal.canvas import Map
from vidstyle.types import People


@pytest.mark.slow
def test_strokes_survive_a_pan_with_rising_exposure():
    """Without relighting, the seam between old and new strokes stops matching the frames."""
    photo = resize(read_style(SAMPLES / "photo.jpg"), (96, 160))[:64]
    images = [np.uint8((0.7 + 0.02 * t) * photo[:, 4 * t :][:, :96]) for t in range(15)]
    engine = make_engine(keyframe_interval=6)
    _, renewed = find_renewed_pixels(engine.stylize_shot(to_frames(images)))
    assert sum(mask[:, :76].mean() for mask in renewed.values()) < 0.35


@pytest.mark.slow
def test_scenery_keeps_its_strokes_after_a_subject_has_crossed_a_pan():
    scene = Scene((64, 128), pan=(1, 0), zoom=1, turn=0, disc_start=(0, 0.6), disc_step=(9, 0))
    frames = to_frames([scene.frame(t) for t in range(12)])
    first, *_, last = stack_images(make_engine().stylize_shot(frames))
    assert np.abs(last[28:48, 20:60] - first[28:48, 31:71]).mean() < 10


@pytest.mark.slow
def test_isolated_specks_are_not_optimized():
    images = [cv2.GaussianBlur(PANORAMA[:, :96], (0, 0), 3) for _ in range(3)]
    images[1][16::32, 16::32] += 40
    _, renewed = find_renewed_pixels(make_engine().stylize_shot(to_frames(images)))
    assert 1 not in renewed


@pytest.mark.slow
def test_object_without_edges_gets_its_own_strokes():
    """Only the disocclusion mask finds it: the fine detail does not change."""
    images = [np.hstack([np.full((64, 64, 3), 128, np.uint8), PANORAMA[:, :32]]) for _ in range(3)]
    blob = cv2.GaussianBlur(cv2.circle(np.zeros((64, 96)), (16, 32), 16, 1, -1), (0, 0), 4)
    images[1] = np.uint8(images[1] + blob[..., None] * (-90, 30, 80))
    _, renewed = find_renewed_pixels(make_engine().stylize_shot(to_frames(images)))
    assert renewed[1][28:36, 12:20].mean() > 0.9


@pytest.mark.slow
def test_warps_wear_the_strokes_even_without_a_zoom():
    images = [PANORAMA[:, 2 * t :][:, :96] for t in range(9)]
    *_, last = make_bare_engine(keyframe_interval=2).stylize_shot(to_frames(images))
    canvas = last.checkpoint.state.keyframe.canvas
    assert np.median(view_array(canvas.get(Map.LOG_MAGNIFICATION))) > 0.01


def extract_fine_detail(image):
    luma = image.mean(axis=2)
    return (luma - cv2.GaussianBlur(luma, (0, 0), 1)).ravel()


@pytest.mark.slow
def test_smoothed_steps_leave_no_hatching():
    photo = resize(read_style(SAMPLES / "photo.jpg"), (64, 96))
    smoothed, plain = (
        extract_fine_detail(Stylizer(SAMPLES / "style.jpg", saliency=False, contours=x)(photo))
        for x in (True, False)
    )
    assert smoothed.std() < 0.95 * plain.std()


@pytest.mark.slow
def test_upsampled_face_keeps_its_fine_detail():
    face = resize(read_style(SAMPLES / "face.jpg"), (160, 160))
    result = Stylizer(SAMPLES / "style.jpg", working_size=64, iterations=2)(face)
    details = [extract_fine_detail(image[50:110, 50:110]) for image in (result, face)]
    assert np.corrcoef(details)[0, 1] > 0.62


@pytest.mark.slow
def test_thin_lettering_stays_far_above_the_working_size():
    """Grey letters are no caption, and the edge loss does not run at this size."""
    page = np.full((96, 256, 3), 60, np.uint8)
    cv2.putText(page, "thin grey words", (10, 55), 0, 0.8, (190, 190, 190), 1, cv2.LINE_AA)
    result = Stylizer(SAMPLES / "style.jpg", working_size=48, iterations=2)(page)
    details = [extract_fine_detail(image[35:60]) for image in (result, page)]
    assert np.corrcoef(details)[0, 1] > 0.7


def test_patches_leave_no_blotches_on_skin():
    image = torch.full((1, 3, 32, 64), 0.5)
    skin = (torch.arange(64) < 32).float().expand(1, 1, 32, 64)
    shift = _remove_blotches(image + 0.2, image, skin, patch_px=4) - image
    assert shift[..., :32].max() < 0.04
    assert shift[..., 32:].min() > 0.19


@pytest.mark.parametrize(("style_level", "darkens"), [(0.2, True), (0.7, False)])
def test_skin_does_not_glow_in_a_dark_style(style_level, darkens):
    skin = torch.tensor([0.8, 0.7, 0.6]).view(1, 3, 1, 1).expand(1, 3, 8, 8)
    ones = torch.ones(1, 1, 8, 8)
    limits = SkinLimits(skin, style_level)
    result = limits.apply(skin - 0.5, skin, People(ones, ones, 0 * ones))
    assert (result.mean() < 0.55) == darkens


def test_grey_highlight_on_dark_skin_has_the_hue_of_skin():
    face = np.full((200, 200, 3), (0.35, 0.22, 0.15), np.float32)
    face[97:104, 97:104] = 0.6
    assert match_skin_hue(face).min() > 0.9


def test_mottled_skin_keeps_a_part_of_its_chroma():
    content, ones = torch.full((1, 3, 128, 128), 0.5), torch.ones(1, 1, 128, 128)
    mottling = torch.tensor([0.1, -0.1, 0]).view(1, 3, 1, 1) * torch.tensor([1, -1]).repeat(64)
    restored = restore_skin_tone(content + mottling, content, People(ones, ones, 0 * ones))
    assert (restored - content).std() < 0.8 * mottling.std()


def test_grain_is_not_amplified():
    grain = 0.01 * torch.randn(1, 1, 216, 384, generator=torch.Generator().manual_seed(0))
    assert _boost_detail(0.5 + grain.expand(1, 3, -1, -1)).std() < 1.2 * grain.std()
