"""What a painted keyframe shows keeps its paint, even where the flow loses track.

The painter swaps two colour channels and inks dark lines, so the right picture is always known.
"""

import cv2
import numpy as np
import pytest

from tests.helpers import (
    NO_SUBJECTS,
    PANORAMA,
    make_bare_engine,
    make_engine,
    random_blocks,
    stack_images,
    to_frames,
)
from tests.pipeline.helpers import FAST_KEYWORDS
from tests.temporal.portraits import FACE, OTHER_PORTRAIT, film_portrait
from vidstyle import Stylizer, UsageError
from vidstyle.ops.filters import band_pass, gaussian_blur, high_pass
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.synthesis.analogy import Analogy
from vidstyle.temporal.driver import Checkpoint, SegmentBounds
from vidstyle.types import to_float

GREEN, BLUE = [1, 0, 2], [2, 1, 0]
SHIFTS = [0, 75, 5, 70, 200, 80, 10]
"""Jumps of a head that no flow can follow. At 200, the head is out of view."""
JUMPS = [film_portrait(OTHER_PORTRAIT, shift, width=192) for shift in SHIFTS]


def paint(image, channels=GREEN):
    ink = (-band_pass(image.mean(axis=2), 0.8, 1.6) / 2 - 1).clip(0, 1)
    return np.uint8(image[..., channels] * (1 - ink[..., None]))


def measure_face_error(video, index, channels=GREEN, gain=1):
    """Returns the mean error of a frame's face, in grey levels, which forgives single strokes."""
    error = gaussian_blur(np.float32(video[index]) - gain * paint(JUMPS[index], channels), 1.5)
    return np.abs(np.roll(error, -SHIFTS[index], axis=1)[FACE]).mean()


def propagate(images, keyframes, styles=(PANORAMA,), mask=(), **settings):
    settings = (
        {"preset": "draft", "cuts": "none", "keyframe_interval": 3} | FAST_KEYWORDS | settings
    )
    return [*Stylizer([*styles], **settings).video(images, keyframes=keyframes, mask=mask)]


@pytest.mark.parametrize("index", [0, pytest.param(6, marks=pytest.mark.slow)])
def test_face_keeps_its_paint_on_and_between_keyframes_and_when_it_returns(index):
    video = propagate(JUMPS, {index: paint(JUMPS[index])})
    assert max(measure_face_error(video, t) for t in (0, 1, 2, 3, 5, 6)) < 7.5


@pytest.mark.slow
def test_warped_paint_steadies_a_talking_mouth(monkeypatch):
    images = [film_portrait(OTHER_PORTRAIT, 0, t % 2, width=192) for t in range(6)]

    def measure_change():
        video = np.float32(propagate(images, {0: paint(images[0])}, keyframe_interval=6))
        return np.abs(np.diff(video, axis=0)).mean()

    blended = measure_change()
    monkeypatch.setattr("vidstyle.temporal.new_paint._WARPED_WEIGHT", 0)
    assert blended < 0.96 * measure_change()


@pytest.mark.slow
def test_face_stays_green_if_all_pixels_are_optimized():
    video = propagate(JUMPS[:3], {0: paint(JUMPS[0])}, keyframe_interval=1, keyframe_iterations=2)
    red, green, _ = np.roll(video[2], -SHIFTS[2], axis=1)[FACE].T
    painted_red, painted_green, _ = paint(JUMPS[0])[FACE].T  # a third of the face is black ink
    assert (green > red)[painted_green > painted_red].mean() > 0.9
    assert measure_face_error(video, 2) < 3


@pytest.mark.slow
def test_paint_blends_from_one_painting_into_the_next():
    """Frames 1 and 5 have the head where neither painting has it, so no warp brings any paint."""
    video = propagate([*JUMPS, JUMPS[1]], {0: paint(JUMPS[0]), 6: paint(JUMPS[6], BLUE)})
    assert measure_face_error(video, 1) < measure_face_error(video, 1, BLUE)
    assert measure_face_error(video, 5) > measure_face_error(video, 5, BLUE)
    assert measure_face_error(video[6:], 1, BLUE) < 7.5


@pytest.mark.slow
def test_earlier_painting_gives_what_the_latest_painting_lacks():
    video = propagate(JUMPS, {t: paint(JUMPS[t]) for t in (0, 4)})
    assert measure_face_error(video, 6) < 7.5


@pytest.mark.slow
def test_paint_dims_with_the_light():
    images = [*JUMPS[:3], JUMPS[3] // 2]
    assert measure_face_error(propagate(images, {0: paint(JUMPS[0])}), 3, gain=0.5) < 7.5


@pytest.mark.slow
def test_paint_stays_within_a_mask():
    mask = np.indices((128, 192))[0] < 100
    video = propagate(JUMPS[:4], {0: paint(JUMPS[0])}, mask=mask)
    assert measure_face_error(video, 3) < 7.5
    np.testing.assert_array_equal(video[3][116:], JUMPS[3][116:])


@pytest.mark.slow
@pytest.mark.parametrize("cause", ["cut", "mask"])
def test_paint_ends_at_a_cut_and_where_another_style_begins(cause):
    styles = [random_blocks(seed)[..., [0, 0, 0]] for seed in (0, 1)]
    settings = {"cuts": "2f"} if cause == "cut" else {"mask": [np.indices((4, 128, 192))[0] < 2]}
    video = propagate(JUMPS[:4], {0: paint(JUMPS[0])}, styles, **settings)
    assert measure_face_error(video, 1) < 7.5
    assert np.ptp(video[3], axis=2).mean() < 3


@pytest.mark.slow
def test_object_that_no_painting_shows_gets_the_strokes_of_the_style(monkeypatch):
    images = [JUMPS[0].copy() for _ in range(3)]
    images[1][20:90, 120:180] = 20, 60, 240
    _, result, _ = propagate(images, {0: paint(images[0])})
    monkeypatch.setattr("vidstyle.temporal.propagation.copy_paint", lambda *args: args[1:3])
    _, expected, _ = propagate(images, {0: paint(images[0])})
    assert np.abs(np.float32(result) - expected)[28:82, 128:172].mean() < 3


def repaint(painting, frame, later, is_camera_static=False):
    """Returns a later frame that is painted as a whole by analogy, in [0, 255]."""
    ones = np.ones((128, 192), np.float32)
    analogy = Analogy(painting, frame, to_float(frame), faces=0 * ones)
    image, *_ = analogy.paint(later, to_float(later), ones, is_camera_static)
    return image


def test_drawing_returns_before_a_static_camera_and_tints_nothing_else():
    painting = JUMPS[0].copy()
    painting[4:22, 50:80] = 255, 0, 0
    later = JUMPS[0].copy()
    later[70:80, 55:75] = 200, 60, 90
    image = repaint(painting, JUMPS[0], later, is_camera_static=True)
    assert np.abs(image - painting)[:40].max() < 2
    assert np.abs(image - later)[40:].max() < 2


@pytest.mark.slow
@pytest.mark.parametrize(("painter", "grain"), [(np.copy, 3), (paint, 0)])
def test_drawing_on_a_plain_wall_is_not_copied(painter, grain):
    noise = np.random.default_rng(0).normal(0, grain, (2, 128, 192, 1))
    first, later = np.uint8(np.add(noise, [JUMPS[1], JUMPS[4]]).clip(0, 255))
    painting = painter(first)
    painting[30:50, 70:100] = 255, 0, 0  # beside the head, which then uncovers more of the wall
    image = repaint(painting, first, later) / 255
    assert (image[..., 0] - image[..., 2])[:, 102:].max() < 0.1


@pytest.mark.slow
def test_checkpoints_hold_two_paintings_and_resume_exactly():
    frames = to_frames(JUMPS)
    options = {"paintings": {t: paint(JUMPS[t]) for t in (0, 2, 4)}}
    engine = make_engine(keyframe_interval=2)
    results = [*engine.stylize_shot(frames, **options, runs_ahead=True)]
    assert [len(result.checkpoint.shot.paintings) for result in results[::2]] == [1, 2, 2, 2]
    assert {painting.image.itemsize for painting in results[4].checkpoint.shot.paintings} == {1}
    arrays = {name: np.array(value) for name, value in to_arrays(results[2].checkpoint).items()}
    bounds = SegmentBounds(from_arrays(Checkpoint, arrays), frames)
    resumed = engine.stylize_shot(frames[3:], **options, bounds=bounds)
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results[3:]))


def film_fur(seed):
    """Returns a brown and a green field, whose fine texture no flow can follow between seeds."""
    fields = np.full((96, 192, 3), (150, 110, 80))
    fields[:, 96:] = 70, 130, 90
    is_hair = np.random.default_rng(seed).random((96, 192, 1)) < 0.04
    return np.uint8(fields + 45 * is_hair)


@pytest.mark.slow
@pytest.mark.parametrize("ground", [[0, 1, 2], BLUE], ids=["bare", "graded"])
def test_fine_detail_shows_only_where_the_painting_shows_it(ground):
    images = [film_fur(seed) for seed in (0, 0, 0, 0, 1, 1, 1, 1)]
    painting = images[0][..., ground]
    painting[:, :96] = (170, 110, 60) + 12 * np.sin(np.arange(96))[:, None]
    last = propagate(images, {0: painting}, styles=[], working_size=64)[-1]
    details = np.stack([high_pass(image.mean(axis=2), 0.7) for image in (last, images[-1])])
    brushed, other = details[..., :50], details[..., 140:]
    assert np.corrcoef(brushed.reshape(2, -1))[0, 1] < 0.3
    assert np.corrcoef(other.reshape(2, -1))[0, 1] > 0.7


@pytest.mark.slow
def test_subtitle_comes_and_goes_over_brushwork():
    plain = film_fur(0)
    painting = np.uint8(cv2.medianBlur(plain, 5) + 12 * np.sin(np.arange(192))[:, None])
    is_text = np.zeros((96, 192), bool)
    is_text[60:72, 30:160:5] = True
    titled = np.where(is_text[..., None], np.uint8(255), plain)
    images = [plain, *[titled] * 3, *[plain] * 3]
    video = np.float32(propagate(images, {0: painting}, styles=[], working_size=96))
    contrasts = (video - np.roll(video, 2, axis=2))[:, is_text].mean(axis=(1, 2))
    assert contrasts[1:4].min() > 70
    assert np.abs(contrasts[4:]).max() < 15


def test_unpainted_thing_keeps_its_colour():
    first = np.full((128, 192, 3), 128, np.uint8)
    first[:, :60], first[:, 130:] = (220, 30, 30), (200, 150, 120)
    painting, later = first.copy(), first.copy()
    painting[:, :60] = 30, 220, 30
    later[:, 130:] = 215, 135, 110
    image = repaint(painting, first, later)
    assert np.abs(image - painting)[:, :50].max() < 2
    assert np.abs(image - later)[:, 140:].max() < 2


def test_small_recoloured_thing_is_no_drawing():
    first = np.full((128, 192, 3), (110, 100, 100), np.uint8)
    first[40:70, 50:70] = 130, 100, 80
    painting = first.copy()
    painting[40:70, 50:70] = 30, 200, 30
    image = repaint(painting, first, np.roll(first, 24, axis=1))
    assert np.abs(image[44:66, 78:90] - (30, 200, 30)).mean() < 5


def test_random_generator_of_the_caller_is_left_alone():
    cv2.setRNGSeed(7)
    expected = cv2.randu(np.zeros(4), 0, 1)
    cv2.setRNGSeed(7)
    repaint(paint(JUMPS[0]), JUMPS[0], JUMPS[1])
    np.testing.assert_array_equal(cv2.randu(np.zeros(4), 0, 1), expected)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("painted", "keyframes", "warns"),
    [([128], [128], 0), ([129], [0, 129], 1), ([0, 129], [0, 129], 0), ([0, 135], [0, 6, 135], 0)],
)
def test_painting_reaches_back_128_frames(painted, keyframes, warns, caplog):
    image = PANORAMA[:24, :32]
    frames = to_frames([image] * (painted[-1] + 1))
    paintings = dict.fromkeys(painted, paint(image))
    results = [*make_bare_engine().stylize_shot(frames, paintings=paintings)]
    assert [result.frame.index for result in results if result.checkpoint] == keyframes
    assert caplog.text.count("not to the start of its shot; paint an earlier frame") == warns
    assert (np.abs(stack_images(results)[0] - paint(image)).mean() > 1) == warns


@pytest.mark.slow
def test_shot_without_a_painting_takes_the_style_of_the_nearest():
    image = PANORAMA[:48, :64]
    red, blue = (np.uint8(image * gains) for gains in ((1, 0.2, 0.2), (0.2, 0.2, 1)))
    video = propagate([image] * 4, {0: red, 3: blue}, styles=[], cuts=["1f", "2f", "3f"])
    np.testing.assert_allclose(
        np.mean(video, axis=(1, 2)), np.mean([red, red, blue, blue], axis=(1, 2)), atol=20
    )


@pytest.mark.slow
def test_stylizer_obeys_any_number_of_paintings_however_faint():
    image = PANORAMA[:24, :32] // 2
    paintings = [image + index % 2 for index in range(130)]
    video = propagate([image] * 130, dict(enumerate(paintings)), styles=[], **NO_SUBJECTS)
    np.testing.assert_array_equal(video, paintings)


def test_too_many_styles_get_one_line():
    Stylizer([PANORAMA] * 124)
    with pytest.raises(UsageError, match="got 125 styles; give at most 124, or none if painted"):
        Stylizer([PANORAMA] * 125)
