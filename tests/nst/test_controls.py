"""Tests that the style weight, the content weight, the style scale and the seed act."""

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.helpers import NO_SUBJECTS, SHALLOW, make_plain_engine, panning, stack_images
from tests.nst.helpers import smooth_noise
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.media.images.files import read_style
from vidstyle.nst.style_bank import StyleBank
from vidstyle.ops.convert import to_array
from vidstyle.ops.resize import resize

PHOTO = resize(read_style(SAMPLES / "photo.jpg"), (214, 320))
PORTRAIT = resize(read_style(SAMPLES / "face.jpg"), (288, 288))
FACE = np.s_[45:90, 105:148]


def stylize(image, **keywords):
    return Stylizer(SAMPLES / "style.jpg", preset="draft", **SHALLOW, **keywords)(image)


def band(image, fine, coarse):
    grey = image.mean(axis=2)
    return cv2.GaussianBlur(grey, (0, 0), fine) - cv2.GaussianBlur(grey, (0, 0), coarse)


def measure_likeness(image, result, region=np.s_[:]):
    """Returns the correlation of the contours of two images."""
    return np.corrcoef(*(band(x, 1, 4)[region].ravel() for x in (image, result)))[0, 1]


@pytest.mark.slow
def test_style_weight_runs_from_the_input_to_an_abstract_image():
    faint, *others = (stylize(PHOTO, style_weight=weight) for weight in (0.01, 1, 3, 10))
    assert np.abs(faint - PHOTO.astype(float)).mean() < 3
    assert np.diff([measure_likeness(PHOTO, result) for result in others]).max() < -0.05


@pytest.mark.slow
def test_face_outlasts_a_high_style_weight_but_not_a_low_content_weight():
    keywords = {}, {"style_weight": 10}, {"content_weight": 0.1}
    default, abstract, dissolved = (
        measure_likeness(PORTRAIT, stylize(PORTRAIT, **values), FACE) for values in keywords
    )
    assert abstract > default - 0.05
    assert dissolved < default - 0.1


@pytest.mark.slow
def test_strokes_grow_with_the_scale():
    results = (stylize(PHOTO, style_scale=scale, **NO_SUBJECTS) for scale in (1, 2, 4))
    coarseness = [band(x, 1.5, 8).std() / band(x, 0.3, 1.5).std() for x in results]
    assert np.diff(np.log(coarseness)).min() > np.log(1.15)


@pytest.mark.parametrize("side", [500, 1400])
def test_large_scaled_style_keeps_its_stroke_size_within_a_million_pixels(side, network):
    style = smooth_noise(0, (side, side), cell_size=20)
    slopes = []
    for scale in 0.25, 0.5, 1, 1.9:
        bank = StyleBank([style], Settings.load(style_scale=scale), network)
        (scaled,) = bank.scaled((1080, 1920))
        pixels = to_array(scaled.image, np.float32)
        assert pixels[..., 0].size < 1.06e6
        slopes.append(scale * np.median(np.abs(np.diff(pixels, axis=1))))
    assert slopes == pytest.approx([slopes[0]] * 4, rel=0.15)


@pytest.mark.slow
@pytest.mark.parametrize("width", ["auto", "pruned"])
def test_seed_changes_the_strokes_of_every_frame(width):
    engines = (make_plain_engine(seed=s, network_width=width) for s in (0, 1, 1))
    first, second, again = (stack_images(engine.stylize_shot(panning(3))) for engine in engines)
    assert np.abs(first - second).mean(axis=(1, 2, 3)).min() > 5
    np.testing.assert_array_equal(second, again)
