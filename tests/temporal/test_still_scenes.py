"""What does not change in the input must not change in the result."""

from functools import cache
from unittest.mock import Mock

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.helpers import (
    SHALLOW,
    changing_square,
    dissolve,
    make_bare_engine,
    make_engine,
    make_plain_engine,
    stack_images,
    to_frames,
)
from vidstyle import Stylizer
from vidstyle.media.images.files import read_style
from vidstyle.ops.resize import resize
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.shots.color_reference import ColorReference
from vidstyle.shots.noise import measure_noise
from vidstyle.temporal import driver
from vidstyle.temporal.driver import Checkpoint, SegmentBounds

PHOTO = resize(read_style(SAMPLES / "photo.jpg"), (72, 128))
STYLE = read_style(SAMPLES / "styles" / "starry-night.jpg")


@pytest.fixture(scope="module")
def stylize():
    @cache
    def get_stylizer(preset):
        return Stylizer(STYLE, preset=preset, iterations=2, keyframe_iterations=1, **SHALLOW)

    return lambda images, preset: np.stack([*get_stylizer(preset).video(images)]).astype(float)


def film_at_night(sigma):
    """Returns a dark, noisy shot from a tripod, through which a figure walks."""
    images = np.stack([0.16 * PHOTO + 4] * 14)
    for index, image in enumerate(images):
        image[40:68, 8 * index : 8 * index + 12] = 62, 60, 66
    images += np.random.default_rng(0).normal(0, sigma, (*images.shape[:3], 1))
    return images.clip(0, 255).astype(np.uint8)


def roll_credits():
    """Returns white text that rolls out of view. After some black frames, grey text follows."""
    roll = np.zeros((240, 128, 3), np.uint8)
    for y, grey_level in (24, 255), (48, 255), (150, 150), (174, 150):
        cv2.putText(roll, f"No {y}", (34, y), cv2.FONT_HERSHEY_SIMPLEX, 0.6, (grey_level,) * 3, 2)
    return [roll[top : top + 72] for top in range(0, 110, 5)]


@pytest.mark.slow
@pytest.mark.parametrize(("sigma", "preset"), [(3, "draft"), (6, "balanced")])
def test_sensor_noise_is_not_amplified(stylize, sigma, preset):
    images = film_at_night(sigma)
    video = stylize(images, preset)
    before, after = (np.abs(np.diff(one[:, :24], axis=0)).mean() for one in (1.0 * images, video))
    assert after < 0.5 * before
    first, last = np.diff(video[[0, -1], :24], axis=2).std(axis=(1, 2, 3))
    assert last > 0.9 * first
    change = np.abs(video[-1] - video[0])[40:68]
    assert change[:, 28:72].mean() < 3  # no trail
    assert change[:, 106:114].mean() > 40  # the figure


@pytest.mark.slow
@pytest.mark.parametrize("preset", ["balanced", "draft"])
def test_ground_of_rolling_credits_keeps_its_brightness(stylize, preset):
    ground = stylize(roll_credits(), preset)[:, :, :24].mean(axis=(1, 2, 3))
    assert np.ptp(ground) < 12


@pytest.mark.slow
@pytest.mark.parametrize(("top", "preset"), [(30, "balanced"), (66, "draft")])
def test_title_on_black_fades_with_its_ground(stylize, top, preset):
    title = np.zeros_like(PHOTO)
    title[top : top + 4, 40:90:2] = 255
    gains = [1, 0.75, 0.5, 0.25, 0]
    means = stylize([np.uint8(gain * title) for gain in gains], preset).mean(axis=(1, 2, 3))
    # The prevailing gain lies between the first two frames, so the first frame is compressed.
    assert means[1:] / means[1] == pytest.approx([1, 2 / 3, 1 / 3, 0], abs=0.05)
    assert 1.15 < means[0] / means[1] < 4 / 3


@pytest.mark.slow
@pytest.mark.parametrize(("pan_px", "preset"), [(0, "draft"), (1, "balanced")])
def test_large_object_leaves_the_colors_of_the_scenery(stylize, pan_px, preset):
    images = [PHOTO[:, pan_px * t :][:, :112].copy() for t in range(16)]
    for index, image in enumerate(images):
        image[:, : 4 * index] = 200, 30, 30
    first, *_, last = stylize(images, preset)
    change = np.roll(last, 15 * pan_px, axis=1)[:, 92:108] - first[:, 92:108]
    assert np.abs(change.mean(axis=(0, 1))).max() < 1


@pytest.mark.slow
@pytest.mark.parametrize("images", [film_at_night(6), roll_credits()], ids=["night", "credits"])
def test_still_scene_resumes_exactly(images):
    frames = to_frames(images)
    engine = make_engine(keyframe_interval=8)
    results = list(engine.stylize_shot(frames))
    arrays = {name: np.array(one) for name, one in to_arrays(results[8].checkpoint).items()}
    resumed = engine.stylize_shot(
        frames[9:],
        bounds=SegmentBounds(checkpoint=from_arrays(Checkpoint, arrays), shot_frames=frames),
    )
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results[9:]))


@pytest.mark.slow
@pytest.mark.parametrize("color_transfer", [True, False])
def test_segment_has_the_color_reference_of_a_sequential_run(color_transfer):
    """A black frame interrupts a walk into daylight."""
    photo = resize(PHOTO, (24, 32))
    frames = dissolve(0.4 * photo, photo, np.interp(range(78), (66, 70), (0, 1)))
    frames[73].image[:] = 0
    engine = make_bare_engine(color_transfer=color_transfer)
    *_, sequential = engine.stylize_shot(frames)
    *_, segment = engine.stylize_shot(frames[76:], bounds=SegmentBounds(shot_frames=frames))
    references = (one.checkpoint.shot.reference.image for one in (sequential, segment))
    np.testing.assert_array_equal(*references)


def test_black_doorway_does_not_stop_the_colors_from_following_the_light():
    lit = PHOTO / np.float32(255)
    lit[:, :36] = 0
    reference = ColorReference.start(0.2 * lit)
    for _ in range(40):
        reference = reference.follow(lit, seconds=1 / 20)
    assert reference.image.mean() > 0.9 * lit.mean()


def test_noise_is_measured_despite_a_held_first_frame():
    images = film_at_night(6)
    images[:3] = images[0]
    assert measure_noise(list(images), (72, 128)).coarse > 5


@pytest.mark.slow
@pytest.mark.parametrize("index", [100, 140])  # a painting reaches back 128 frames
def test_painting_of_another_shot_has_no_effect(index):
    frames = to_frames(changing_square(40))
    plain = make_plain_engine(iterations=1).stylize_shot(frames)
    painted = make_plain_engine(iterations=1).stylize_shot(
        frames, paintings={index: frames[0].image}
    )
    np.testing.assert_array_equal(stack_images(plain), stack_images(painted))


def test_repeated_frames_are_rendered_once_into_arrays_of_their_own(monkeypatch):
    monkeypatch.setattr(driver, "render", Mock(wraps=driver.render))
    frames = to_frames([PHOTO] * 10)
    images = [result.image for result in make_bare_engine().stylize_shot(frames)]
    assert driver.render.call_count <= 4  # one per interval, and threads can begin it at once
    assert not np.shares_memory(images[-1], images[-2])
