"""Tests that people keep their skin tone, on a portrait in the ten tones of the Monk scale."""

from fractions import Fraction
from functools import cache
from pathlib import Path

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.helpers import SHALLOW, stack_images, to_frames
from tests.people import find_people
from tests.pipeline.helpers import FAST_KEYWORDS, fast_settings
from tests.temporal.portraits import CALIBRATION_PORTRAIT, CHEEKS, HAIR, color_head
from vidstyle import Stylizer
from vidstyle.color.transfer import ShotColors
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import resize
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.types import Frame

MONK_TONES = "f6ede4 f3e7db f7ead0 eadaba d7bd96 a07e56 825c43 604134 3a312a 292420".split()  # noqa: SIM905
"""The Monk Skin Tone Scale (Monk 2019), from light to dark."""
COLORED_STYLES = "auvers", "composition", "great-wave", "stained-glass", "starry-night"
SIDE = 128
FACE = np.s_[44:70, 52:78]
MAX_SHIFT = 15
"""In CIE L*."""
MAX_CHROMA_SHIFT = 10
"""Distance in the plane of CIE a* and b*."""


@cache
def read_sample_style(style):
    return resize(read_style(SAMPLES / "styles" / f"{style}.jpg"), (128, 160))


def make_portrait(tone):
    """Returns a portrait whose face has its own shading, and `tone` as its median colour."""
    photo = resize(read_style(Path(__file__).parents[1] / "hopper.jpg"), (SIDE, SIDE))
    oval = cv2.ellipse(np.zeros((SIDE, SIDE)), (65, 54), (24, 28), 0, 0, 360, 1, -1)
    oval = cv2.GaussianBlur(oval, (0, 0), 1.5)[..., None]
    grey = photo.mean(axis=2, keepdims=True)
    shading = np.sqrt(grey / np.median(grey[FACE]))
    color = np.array([*bytes.fromhex(tone)])
    face = color * np.minimum(shading, 255 / color.max())
    return (photo + oval * (face - photo)).round().astype(np.uint8)


def measure_lab(image):
    """Returns the mean CIE L*, a* and b*."""
    return cv2.cvtColor(image / np.float32(255), cv2.COLOR_RGB2Lab).mean(axis=(0, 1))


def transfer_colors(style, image, people=None):
    reference = image / np.float32(255)
    people = (people or find_people(reference)).transform(to_tensor)
    colors = ShotColors([to_tensor(read_sample_style(style))], Settings(), to_tensor(reference))
    return to_array(colors.apply(to_tensor(image), StyleBlend((1.0,)), people))


def assert_tone_is_kept(source, result, face=FACE):
    shift = measure_lab(result[face])[0] - measure_lab(source[face])[0]
    frame_shift = measure_lab(result)[0] - measure_lab(source)[0]
    assert min(-MAX_SHIFT, frame_shift) <= shift <= MAX_SHIFT


@pytest.mark.slow
@pytest.mark.parametrize("tone", MONK_TONES)
def test_color_transfer_keeps_every_tone(tone):
    portrait = make_portrait(tone)
    people = find_people(portrait / np.float32(255))
    for style in COLORED_STYLES:
        result = transfer_colors(style, portrait, people)
        assert_tone_is_kept(portrait, result)
        before, after = (measure_lab(image[FACE])[1:] for image in (portrait, result))  # a* and b*
        allowed = np.linspace(0.9, 1.4)[:, None] * before  # a style may saturate skin in its hue
        assert np.linalg.norm(allowed - after, axis=1).min() < MAX_CHROMA_SHIFT, style


@pytest.mark.slow
@pytest.mark.parametrize(
    ("style", "tone", "preset"),
    [
        ("composition", MONK_TONES[7], "balanced"),
        ("great-wave", MONK_TONES[9], "draft"),
        ("starry-night", MONK_TONES[4], "balanced"),
    ],
)
def test_skin_has_one_tone_in_first_frames_new_pixels_and_keyframes(style, tone, preset):
    """The face is hidden in frame 1 and back, elsewhere, in frame 2. Frame 4 is a keyframe."""
    portrait = make_portrait(tone)
    hidden = portrait.copy()
    hidden[20:90, 36:94] = 60, 110, 200
    shifts = 0, 0, 30, -30, -30
    images = [np.roll(portrait, shift, axis=1) for shift in shifts]
    images[1] = hidden
    stylizer = Stylizer(read_sample_style(style), preset=preset, cuts="none", **SHALLOW)
    results = [*stylizer.video(images)]
    colors = []
    for index in (0, 2, 4):
        result = np.roll(results[index], -shifts[index], axis=1)
        assert_tone_is_kept(portrait, result)
        colors.append(measure_lab(result[FACE]))
    assert np.linalg.norm(np.ptp(colors, axis=0)) < 5


def make_black_haired_head(tone):
    return color_head((22, 20, 20), [*bytes.fromhex(tone)])


@pytest.mark.parametrize("tone", MONK_TONES[7:])
def test_black_hair_stays_darker_than_dark_skin(tone):
    result = transfer_colors("composition", make_black_haired_head(tone))
    assert measure_lab(result[HAIR])[0] < measure_lab(result[CHEEKS])[0]


def test_dark_face_beside_a_light_face_stays_lighter_than_black_hair():
    pair = np.hstack([make_black_haired_head(MONK_TONES[index]) for index in (7, 3)])
    result = transfer_colors("composition", pair)
    assert measure_lab(result[HAIR])[0] < measure_lab(result[CHEEKS])[0]


@pytest.mark.slow
@pytest.mark.parametrize("tone", MONK_TONES[3:])
def test_face_before_an_orange_wall_stays_warm_and_the_wall_takes_the_style(tone):
    portrait = make_portrait(tone)
    portrait[:, :38] = portrait[:, 92:] = 225, 125, 45
    result = transfer_colors("starry-night", portrait)
    assert_tone_is_kept(portrait, result)
    assert np.abs(measure_lab(result[FACE]) - measure_lab(portrait[FACE]))[1:].max() < 12
    assert measure_lab(result[:, :30])[1] < 5  # no redness is left


def test_grey_footage_keeps_its_tone_and_only_the_person_counts_as_skin():
    portrait = make_portrait(MONK_TONES[7]).mean(axis=2, keepdims=True).repeat(3, axis=2)
    portrait = portrait.astype(np.uint8)
    skin = find_people(portrait / np.float32(255)).skin
    assert skin[FACE].min() == 1
    assert not skin[:, :30].any()
    assert_tone_is_kept(portrait, transfer_colors("composition", portrait))


@pytest.mark.slow
@pytest.mark.parametrize("fps", [4, 12])
def test_resting_scenery_ignores_a_face_that_moves_into_shade(fps):
    scenery = np.uint8(0.6 * resize(read_style(SAMPLES / "photo.jpg"), (SIDE, 3 * SIDE)))
    head = resize(make_portrait(MONK_TONES[4])[16:96, 25:105], (64, 64))
    frames = []
    for index in range(2 * fps + 1):
        image = scenery.copy()
        image[-64:, -64:] = head * np.interp(index / fps, (0.25, 0.75), (1, 0.4))
        frames.append(Frame(index, Fraction(index, fps), image))
    engine = Engine([read_sample_style("composition")], fast_settings(working_size=3 * SIDE))
    video = stack_images(engine.stylize_shot(frames))
    assert np.abs(video[-1] - video[0])[:, :SIDE].mean() < 1


def stylize_slowly(style, images):
    """Stylizes images as one shot of four frames per second."""
    frames = [Frame(index, Fraction(index, 4), image) for index, image in enumerate(images)]
    return stack_images(Engine([read_sample_style(style)], fast_settings()).stylize_shot(frames))


@pytest.mark.slow
@pytest.mark.parametrize(
    "tone",
    [
        pytest.param(MONK_TONES[4], marks=pytest.mark.xfail(reason="turns grey", strict=True)),
        MONK_TONES[5],
        MONK_TONES[7],
    ],
)
def test_face_stays_warm_when_the_white_balance_turns_cooler(tone):
    portrait = 0.85 * make_portrait(tone)
    shifts = np.interp(range(24), (1, 5), (0, 1))
    images = [np.uint8(portrait * (1 + shift * np.array([-0.12, 0, 0.18]))) for shift in shifts]
    red, _, blue = stylize_slowly("starry-night", images)[-1][FACE].mean(axis=(0, 1))
    assert red >= blue


@pytest.mark.slow
def test_face_that_enters_is_protected():
    """The face has the colours of a wall that fills the frame, so its hue does not protect it."""
    portrait = make_portrait(MONK_TONES[7])
    portrait[:, :38] = portrait[:, 92:] = portrait[96:] = 225, 125, 45
    empty = portrait.copy()
    empty[30:84, 40:90] = 110, 60, 20
    result = stylize_slowly("composition", [empty] * 5 + [portrait] * 16)[-1]
    assert_tone_is_kept(portrait, result.astype(np.uint8))


@pytest.mark.slow
def test_shadow_that_passes_over_a_face_keeps_the_hue():
    portrait = resize(CALIBRATION_PORTRAIT, (SIDE, SIDE))
    shadow = np.exp(-np.square((np.arange(SIDE)[:, None] - 64) / 30))
    images = [np.uint8(portrait * (1 - depth * shadow)) for depth in (0, 0.1, 0.2, 0.3, 0.15, 0)]
    engine = Engine([read_sample_style("starry-night")], fast_settings(follow_light=False))
    colors = stack_images(engine.stylize_shot(to_frames(images)))[:, *FACE].mean(axis=(1, 2))
    assert colors[3].mean() < 0.9 * colors[0].mean()
    assert np.ptp(colors / colors.sum(axis=1, keepdims=True), axis=0).max() < 0.02


def test_close_up_stays_warm():
    close_up = resize(make_portrait(MONK_TONES[5])[30:82, 42:88], (SIDE, SIDE))
    red, green, blue = transfer_colors("starry-night", close_up)[32:96, 32:96].mean(axis=(0, 1))
    assert red > green > blue


def test_underexposed_skin_brightens():
    portrait = make_portrait(MONK_TONES[4]) // 5
    result = transfer_colors("composition", portrait)
    assert measure_lab(result[FACE])[0] > measure_lab(portrait[FACE])[0] + MAX_SHIFT


@pytest.mark.slow
@pytest.mark.parametrize("tone", [MONK_TONES[4], MONK_TONES[7]])
def test_unpreserved_skin_takes_the_colours_of_the_style_in_every_frame(tone):
    """The face enters the view, so it consists of new pixels and of later keyframes."""
    canvas = np.pad(make_portrait(tone), ((0, 0), (96, 0), (0, 0)), "edge")
    images = [canvas[:, offset : offset + SIDE] for offset in range(0, 97, 12)]

    def measure_warmth(amount):
        settings = fast_settings(preserve_skin=amount, keyframe_interval=4, frame_iterations=0)
        engine = Engine([read_sample_style("starry-night")], settings)
        video = stack_images(engine.stylize_shot(to_frames(images)))
        faces = np.stack([np.roll(video[n], 12 * n - 96, axis=1)[FACE] for n in range(4, 9)])
        return (faces[..., 0] - faces[..., 2]).mean(axis=(1, 2))

    own, half, painted = map(measure_warmth, (1, 0.5, 0))
    assert (own > half).all()
    assert (half > painted).all()
    assert (own - painted).min() > 20


@pytest.mark.slow
def test_unpreserved_skin_does_not_get_its_tone_back_after_optimisation(monkeypatch):
    portrait, style = make_portrait(MONK_TONES[5]), read_sample_style("starry-night")

    def stylize(amount):
        return Stylizer(style, preserve_skin=amount, **FAST_KEYWORDS)(portrait)

    preserved, painted = stylize(1), stylize(0)
    monkeypatch.setattr("vidstyle.nst.image_stylizer.restore_skin_tone", lambda image, *_: image)
    assert (stylize(1) != preserved).any()
    np.testing.assert_array_equal(stylize(0), painted)
