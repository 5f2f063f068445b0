"""Tests that hair keeps one colour through a shot, and gets the style's strokes."""

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.helpers import SHALLOW, stack_images, to_frames
from tests.pipeline.helpers import FAST_KEYWORDS
from tests.temporal.portraits import HAIR, color_head
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.ops.filters import high_pass
from vidstyle.ops.resize import resize
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.subjects.people import find_people
from vidstyle.temporal.driver import Checkpoint, SegmentBounds

pytestmark = pytest.mark.slow

STYLE = read_style(SAMPLES / "style.jpg")
"""The Starry Night, which has no red or brown."""
RED, BROWN, BLACK = (150, 70, 35), (110, 80, 50), (22, 20, 20)


def film(hair_color, shifts):
    """Returns frames in which a head stands at these columns, before a resting scene."""
    frames = np.stack([resize(read_style(SAMPLES / "photo.jpg"), (128, 288))] * len(shifts))
    for frame, shift in zip(frames, shifts, strict=True):
        frame[:, shift + 16 : shift + 116] = color_head(hair_color)[:, 16:116]
    return frames


def measure_warm_fraction(frame, shift=0):
    """Returns the fraction of the hair that is more red than blue, without the single strokes."""
    red, _, blue = cv2.split(cv2.GaussianBlur(np.float32(frame[:, shift:]), (0, 0), 1)[HAIR])
    return (red > blue + 10).mean()


@pytest.fixture(scope="module")
def draft():
    return Stylizer(STYLE, preset="draft")


@pytest.mark.parametrize(
    ("color", "preset"), [(RED, "balanced"), (BROWN, "draft")], ids=["red", "brown"]
)
def test_hair_keeps_its_colour_in_first_frames_new_pixels_and_keyframes(color, preset):
    """The head jumps too far for the flow."""
    shifts = 0, 40, 150, 80, 84
    video = Stylizer(STYLE, preset=preset, cuts="none", **SHALLOW).video(film(color, shifts))
    assert min(map(measure_warm_fraction, video, shifts, strict=True)) > 0.95


def test_unpreserved_hair_takes_the_colours_of_the_style(draft):
    shifts = 0, 150, 80
    stylizer = Stylizer(STYLE, preset="draft", preserve_skin=0, cuts="none")
    for frame, shift in zip(stylizer.video(film(BLACK, shifts)), shifts, strict=True):
        assert measure_warm_fraction(frame, shift) < 0.05
    red_hair = color_head(RED)
    own, painted = draft(red_hair), stylizer(red_hair)
    own_redness, painted_redness = (x[HAIR].mean(axis=(0, 1)) @ (1, -1, 0) for x in (own, painted))
    assert painted_redness < own_redness / 3


def test_black_hair_takes_the_hue_of_the_style():
    style = read_style(SAMPLES / "styles" / "great-wave.jpg")
    red, _, blue = Stylizer(style, preset="draft")(color_head(BLACK))[HAIR].mean(axis=(0, 1))
    assert blue > red + 20


def test_black_hair_in_a_saturated_style_has_no_clipped_channel(draft):
    hair = draft(color_head(BLACK))[HAIR]
    assert (hair.min(axis=2) == 0).mean() < 0.1


def test_red_hair_in_a_dim_shot_does_not_count_as_black(draft):
    assert measure_warm_fraction(draft(color_head(RED) // 4)) > 0.8


def test_hair_in_a_hue_that_the_style_lacks_gets_strokes_everywhere():
    head = cv2.GaussianBlur(resize(color_head(RED), (384, 384)), (0, 0), 3)
    luma = Stylizer(STYLE)(head).mean(axis=2).astype(np.float32)
    contrast = np.sqrt(cv2.blur(np.square(high_pass(luma, 2)), (15, 15)))
    hair = resize(contrast, (128, 128))[HAIR]
    assert np.quantile(hair, 0.1) > 5


def test_resting_hair_that_the_first_search_has_missed_gets_its_colour(monkeypatch):
    searches = []

    def miss_first_hair(*arguments):
        people = find_people(*arguments)
        searches.append(people)
        return people._replace(hair=people.hair * (len(searches) > 1))

    monkeypatch.setattr("vidstyle.engine.find_people", miss_first_hair)
    frames = film(BROWN, [0] * 3)
    for index, frame in enumerate(frames):
        frame[100:, 200 + 20 * index :] = 0  # a repeated frame would be copied
    first, _, last = Stylizer(STYLE, preset="draft", keyframe_interval=2).video(frames)
    assert measure_warm_fraction(first) < 0.5
    assert measure_warm_fraction(last) > 0.95


def test_job_with_hair_resumes_exactly():
    frames = to_frames(film(RED, [0, 3, 6, 30, 60]))
    engine = Engine([STYLE], Settings.load("draft", keyframe_interval=2, **FAST_KEYWORDS))
    results = [*engine.stylize_shot(frames)]
    arrays = {key: np.array(value) for key, value in to_arrays(results[2].checkpoint).items()}
    checkpoint = from_arrays(Checkpoint, arrays)
    assert checkpoint.state.previous.people.hair.max() > 0.9
    resumed = engine.stylize_shot(frames[3:], bounds=SegmentBounds(checkpoint=checkpoint))
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results[3:]))
