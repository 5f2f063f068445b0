"""Tests that lines of text are kept whole and legible, and that nothing else is copied."""

from pathlib import Path

import cv2
import numpy as np
import pytest
from PIL import Image, ImageDraw, ImageFont

from benchmarks.styles import SAMPLES
from tests.helpers import analyze_frames, to_frames
from tests.pipeline.helpers import FAST_KEYWORDS, fast_settings
from vidstyle import Stylizer
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.ops.resize import resize
from vidstyle.subjects import captions
from vidstyle.types import to_float

PHOTO = read_style(SAMPLES / "photo.jpg")
"""A pagoda behind foliage."""
COLORS = {"white": (255, 255, 255), "yellow": (255, 230, 0), "black": (15, 15, 15)}


def find_captions(image, *others):
    """Returns the mask of an image's captions, given other frames of its shot."""
    history = captions.CaptionHistory()
    for frame in others or [image]:
        history = history.follow(0, frame)
    mask = captions.find_captions(image, history.lines)
    return to_float(resize(mask, image.shape[:2], "bilinear"))


def make_ground(size):
    return resize(PHOTO, size) // 6 + 110


def add_caption(image, color, text="Add 380 g to it", height_fraction=0.08):
    """Returns an image with a caption, and the mask of the letters."""
    height, width = image.shape[:2]
    layer, font = Image.new("L", (width, height)), ImageFont.load_default(height_fraction * height)
    stroke_px = max(round(font.size / 30), 1)
    ImageDraw.Draw(layer).text(
        (width / 2, height * 0.8), text, 255, font, "mm", stroke_width=stroke_px
    )
    opacity = np.asarray(layer)[..., None] / 255
    return np.uint8(image + opacity * (np.array(color) - image)), opacity[..., 0] > 0.5


@pytest.mark.parametrize(
    ("name", "size"),
    [
        *((name, (360, 640)) for name in COLORS),
        pytest.param("yellow", (1280, 720), marks=pytest.mark.slow),
        pytest.param("black", (1280, 720), marks=pytest.mark.slow),
        pytest.param("white", (2160, 3840), marks=pytest.mark.slow),
    ],
    ids=str,
)
def test_finds_the_letters_and_nothing_else(name, size):
    image, letters = add_caption(make_ground(size), COLORS[name], height_fraction=0.06)
    mask = find_captions(image)
    assert mask[letters].mean() > 0.97
    assert not mask[: round(0.7 * size[0])].any()


@pytest.mark.parametrize(
    ("text", "is_found"),
    [("2 5", False), ("2 5 8 0", True), ("I I 8 0", True), ("I I I I I", False)],
)
def test_line_needs_several_letters_that_are_not_all_bars(text, is_found):
    image, _ = add_caption(make_ground((360, 640)), COLORS["white"], text)
    assert find_captions(image).any() == is_found


@pytest.mark.parametrize("radii_px", [(4, 4), (9, 9), (9, 5), (3, 12)], ids=str)
@pytest.mark.parametrize("name", COLORS)
def test_polka_dots_and_slanted_slots_are_no_captions(name, radii_px):
    image = make_ground((360, 640))
    for left in range(100, 500, 22):
        cv2.ellipse(image, (left, 200), radii_px, 25, 0, 360, COLORS[name], cv2.FILLED, cv2.LINE_AA)
    assert not find_captions(image).any()


@pytest.mark.parametrize("text", ["Summer Holiday", "Alaska 2024 trip"])
def test_title_is_kept_or_painted_as_a_whole(text):
    """From the first size to the last, the tall letters outgrow a caption before the short ones."""
    ground, kept_fractions = make_ground((360, 640)), []
    for height_fraction in np.arange(0.12, 0.24, 0.01):
        image, letters = add_caption(ground, COLORS["white"], text, height_fraction)
        kept_fractions.append(round(find_captions(image)[letters].mean(), 1))
    assert kept_fractions[0] == 1
    assert set(kept_fractions) == {0, 1}


def test_large_caption_that_something_touches_does_not_become_a_title():
    plain, letters = add_caption(make_ground((180, 320)), COLORS["white"], "Summer Holiday", 0.125)
    rows, columns = np.nonzero(letters)
    row, column = rows.max(), columns[rows.argmax()]
    touched = cv2.line(plain.copy(), (column, row), (column, row + 6), COLORS["white"], 2)
    assert not find_captions(touched).any()
    assert find_captions(touched, plain, touched)[letters].mean() > 0.97
    assert not find_captions(touched, plain, *[touched] * 6).any()


def test_caption_below_a_title_is_kept():
    ground = make_ground((180, 640))
    title, _ = add_caption(ground, COLORS["white"], "Summer Holiday", height_fraction=0.38)
    caption, letters = add_caption(ground, COLORS["white"], height_fraction=0.12)
    above, below = np.split(find_captions(np.vstack([title, caption])), 2)
    assert not above.any()
    assert below[letters].mean() > 0.97


def test_caption_beside_a_large_logo_is_kept():
    logo, _ = add_caption(make_ground((180, 320)), COLORS["white"], "NEWS", height_fraction=0.4)
    caption, letters = add_caption(make_ground((180, 320)), COLORS["white"], height_fraction=0.12)
    left, right = np.hsplit(find_captions(np.hstack([logo, caption])), 2)
    assert not left.any()
    assert right[letters].mean() > 0.97


def test_tall_object_beside_a_caption_is_painted():
    image, letters = add_caption(make_ground((360, 640)), COLORS["white"])
    right = np.flatnonzero(letters.any(axis=0))[-1]
    door = np.s_[250:315, right + 15 : right + 45]
    image[door] = 255
    assert not find_captions(image)[door].any()


def test_foliage_and_noise_are_no_captions():
    assert find_captions(resize(PHOTO, (720, 1080))).mean() < 0.002
    noise = cv2.GaussianBlur(np.random.default_rng(0).normal(128, 400, (240, 320)), (0, 0), 1.5)
    assert find_captions(np.uint8(noise.clip(0, 255))[..., None].repeat(3, axis=2)).mean() < 0.002


def test_gaps_between_roof_tiles_are_no_caption():
    assert not find_captions(PHOTO).any()


def test_long_line_of_tiny_letters_is_a_caption():
    image, letters = add_caption(make_ground((360, 640)), COLORS["white"], height_fraction=0.03)
    assert find_captions(image)[letters].mean() > 0.9


def test_search_in_the_rows_of_another_frame_finds_the_same_caption():
    ground = make_ground((360, 640))
    texts = "Tue 12:58:07", "Tue 12:59:46"
    first, second = (add_caption(ground, COLORS["white"], text)[0] for text in texts)
    assert find_captions(second).any()
    np.testing.assert_array_equal(find_captions(second, ground, first), find_captions(second))


@pytest.mark.parametrize(("name", "degrees"), [("white", -8), ("yellow", 0), ("black", 0)])
def test_line_is_whole_in_any_script_and_weight(name, degrees):
    """The rows are Arabic, Chinese, Hindi and Thai, in Noto Sans, first bold and then regular."""
    layers = np.split(np.asarray(Image.open(Path(__file__).with_name("scripts.png"))), 8)
    for row, layer in enumerate(layers):
        turn = cv2.getRotationMatrix2D((320, 30), degrees, 1)
        turn[1, 2] += 60
        opacity = cv2.warpAffine(layer, turn, (640, 180))[..., None] / 255
        ground = make_ground((180, 640)) - 20 * (name != "black")
        image = np.uint8(ground + opacity * (np.array(COLORS[name]) - ground))
        kept = find_captions(image)[opacity[..., 0] > 0.5]
        may_be_painted = degrees and row >= 4  # turning blurs thin strokes
        assert kept.min() > 0.9 or (may_be_painted and not kept.any())


def test_short_line_is_kept_with_the_line_above_and_for_as_long_as_it_stays():
    ground = make_ground((80, 640))
    long, _ = add_caption(ground, COLORS["white"], "Where have you been", 0.35)
    short, letters = add_caption(ground, COLORS["white"], "No", 0.35)
    both, alone = (np.vstack([x[20:], short[48:], ground]) for x in (long, ground))
    is_letter = np.pad(letters[48:], ((60, 80), (0, 0)))
    assert not find_captions(alone).any()
    assert find_captions(both)[is_letter].min() > 0.9
    assert find_captions(alone, both, *[alone] * 10)[is_letter].min() > 0.9


def test_highlighted_word_belongs_to_its_line():
    image, letters = add_caption(make_ground((360, 640)), COLORS["white"], "Boil the water now")
    word = image[:, 385:]
    word[..., 1:] = np.where(word[..., 1:] > 200, 40, word[..., 1:])
    assert find_captions(image)[letters].mean() > 0.97


@pytest.mark.parametrize("marker", [cv2.MARKER_STAR, cv2.MARKER_SQUARE, cv2.MARKER_TRIANGLE_UP])
def test_row_of_equal_shapes_is_no_caption(marker):
    image = make_ground((360, 640))
    for left in range(100, 500, 35):
        cv2.drawMarker(image, (left, 200), COLORS["white"], marker, 22, 3)
    assert not find_captions(image).any()


def test_white_dress_that_touches_a_subtitle_is_not_copied():
    ground = make_ground((360, 640))
    dress = cv2.fillPoly(
        np.zeros((360, 640), np.uint8), [np.int32([(300, 262), (280, 300), (330, 300)])], 1
    )
    ground[dress > 0] = 255
    image, letters = add_caption(ground, COLORS["white"], "Boil the water for a while")
    mask, is_near = find_captions(image), cv2.dilate(np.uint8(letters), np.ones((11, 11))) > 0
    assert mask[letters & (cv2.dilate(dress, np.ones((21, 21))) == 0)].mean() > 0.97
    assert mask[~is_near].sum() < 0.1 * dress.sum()


@pytest.mark.parametrize("position", [0, pytest.param(9, marks=pytest.mark.slow)])
def test_short_word_is_copied_like_the_words_around_it(position):
    ground = make_ground((108, 384))
    words = ["Remembering"] * 10
    words[position] = "it"
    frames, masks = zip(*(add_caption(ground, COLORS["white"], x, 0.2) for x in words), strict=True)
    keywords = FAST_KEYWORDS | {"frame_iterations": 0, "patches": False}
    stylizer = Stylizer(SAMPLES / "style.jpg", working_size=128, **keywords)
    for frame, letters, result in zip(frames, masks, stylizer.video(frames), strict=True):
        near = cv2.dilate(np.uint8(letters), np.ones((5, 5))) > 0
        assert np.abs(result[near] - frame[near].astype(int)).mean() < 12


@pytest.mark.parametrize("kind", ["city lights", "subtitle", "caption that fades too"])
def test_dim_light_neither_makes_nor_hides_a_caption(kind):
    """The lights have the shapes of letters, but are uneven unless they are clipped."""
    scene = resize(PHOTO, (144, 256)) // 3 + 40
    letters = add_caption(scene, COLORS["white"], "Boil the water now", 0.11)[1][..., None]
    uneven = np.random.default_rng(0).integers(110, 256, letters.shape)
    frames = []
    for position, gain in enumerate(np.linspace(1, 0.3, 9)):
        level = {"city lights": uneven, "subtitle": 255, "caption that fades too": 255 * gain}[kind]
        frames.append(np.uint8(np.where(letters, level, gain * np.roll(scene, position, axis=1))))
    engine = Engine([read_style(SAMPLES / "style.jpg")], fast_settings(flow="none"), "none")
    copied = analyze_frames(engine, to_frames(frames), lambda x: x.read_caption_mask() is not None)
    assert copied[0] == copied[8] == (kind != "city lights")


@pytest.mark.slow
@pytest.mark.parametrize("name", COLORS)
def test_caption_is_legible_in_the_first_frame_and_in_the_frame_in_which_it_changes(name):
    ground = make_ground((216, 384))
    texts = ["Add 380 g to it"] * 2 + ["Boil for 25 min"] * 2 + ["Serve when hot"]
    frames, masks = zip(*(add_caption(ground, COLORS[name], text) for text in texts), strict=True)
    stylizer = Stylizer(SAMPLES / "styles" / "auvers.jpg", working_size=96, **FAST_KEYWORDS)
    for frame, letters, result in zip(frames, masks, stylizer.video(frames), strict=True):
        near = cv2.dilate(np.uint8(letters), np.ones((5, 5))) > 0
        greens = frame[near][:, 1], result[near][:, 1]
        assert np.corrcoef(*greens)[0, 1] > 0.9


@pytest.mark.slow
def test_coloured_caption_between_keyframes_keeps_its_contrast():
    """The detector misses cyan, so the letters are new pixels like any others."""
    ground, color = make_ground((216, 384)), (0, 220, 220)
    titled, letters = add_caption(ground, color, height_fraction=0.1)
    assert not find_captions(titled).any()
    stylizer = Stylizer(SAMPLES / "style.jpg", iterations=2, keyframe_iterations=1)
    _, result, _ = stylizer.video([ground, titled, ground])
    is_rim = (cv2.dilate(np.uint8(letters), np.ones((5, 5))) > 0) & ~letters
    filmed, stylized = (
        np.linalg.norm(image[letters].mean(axis=0) - image[is_rim].mean(axis=0))
        for image in (titled, result)
    )
    assert stylized > filmed
