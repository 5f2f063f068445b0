"""Tests that the presets of the papers give the papers' pictures, at a small size."""

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.images.files import read_style
from vidstyle.ops.resize import resize

SIZE = 48, 72
PHOTO = resize(read_style(SAMPLES / "photo.jpg"), SIZE, "area")
STARRY_NIGHT = resize(read_style(SAMPLES / "style.jpg"), SIZE, "area")
RED_NIGHT = STARRY_NIGHT[..., ::-1] // 2
"""A dark red painting, which shares no colour with the photo's white sky."""


def optimize(style, preset="gatys", **settings):
    return Stylizer(style, preset=preset, model="vgg16", iterations=45, **settings)(PHOTO)


def measure_foreign_colors(image, style):
    """Returns the fraction of pixels that are over 25 levels from each of the style's colours."""
    differences = image.reshape(-1, 1, 3).astype(np.float32) - style[::2, ::2].reshape(-1, 3)
    return (np.linalg.norm(differences, axis=2).min(axis=1) > 25).mean()


def correlate_contours(image):
    """Returns the correlation of an image's luminance detail with the photo's."""
    greys = image.mean(axis=2), PHOTO.mean(axis=2)
    bands = [cv2.GaussianBlur(x, (0, 0), 1) - cv2.GaussianBlur(x, (0, 0), 4) for x in greys]
    return np.corrcoef(bands[0].ravel(), bands[1].ravel())[0, 1]


def measure_grain(image):
    """Returns the finest detail where the photo has a plain sky, in grey levels."""
    sky = image[:16, 44:].astype(np.float32)
    return (sky - cv2.blur(sky, (3, 3))).std()


@pytest.mark.slow
def test_gatys_takes_the_colors_of_the_painting():
    result = optimize(RED_NIGHT)
    assert measure_foreign_colors(result, RED_NIGHT) < 0.1
    assert correlate_contours(result) > 0.4


@pytest.mark.slow
def test_adam_darkens_a_white_sky_without_grain():
    result = optimize(RED_NIGHT, optimizer="adam")
    assert result[:16].mean() < PHOTO[:16].mean() - 15
    assert measure_grain(result) < 10


@pytest.mark.slow
def test_style_weight_leads_from_the_photo_to_a_texture():
    results = [optimize(STARRY_NIGHT, init="noise", style_weight=x) for x in (0.1, 10, 10_000)]
    weak, medium, strong = map(correlate_contours, results)
    assert weak > 0.7
    assert weak > medium > 0.45
    assert strong < 0.25


@pytest.mark.slow
def test_texture_has_the_colors_but_not_the_layout_of_its_sample():
    result = optimize(PHOTO, "texture")
    assert measure_foreign_colors(result, PHOTO) < 0.2
    assert correlate_contours(result) < 0.3


@pytest.mark.slow
@pytest.mark.parametrize("layer", ["relu2_2", "relu4_2"])
def test_reconstruction_of_a_plain_sky_has_no_confetti(layer):
    assert measure_grain(optimize(RED_NIGHT, "reconstruction", content_layers=[layer])) < 10


@pytest.mark.slow
def test_sky_that_enters_a_pan_gets_the_colors_of_the_first_frame():
    frames = [PHOTO[:32, left : left + 48].copy() for left in (12, 16, 20, 24)]
    stylizer = Stylizer(RED_NIGHT, preset="ruder", model="vgg16", iterations=45)
    *_, last = stylizer.video(frames)
    assert measure_foreign_colors(last[:16, -10:], RED_NIGHT) < 0.1


def test_layers_can_be_named_as_in_the_papers():
    settings = Settings.load(content_layers=["conv4_2"], style_layers=["conv1_1", "relu2_1"])
    assert settings.content_layers == ("relu4_2",)
    assert settings.style_layers == ("relu1_1", "relu2_1")
    with pytest.raises(UsageError, match=r"'relu5_4', not 'conv6_1'"):
        Settings.load(content_layers=["conv6_1"])
