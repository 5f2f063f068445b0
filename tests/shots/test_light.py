"""Tests that changes of the light pass through, whatever their length and the frame rate.

Most tests need no network: a linear colour map stands in for the stylization.
"""

from fractions import Fraction
from functools import cache
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.clips import make_clip, read_frames
from tests.pipeline.helpers import fast_settings, read_stack
from tests.scenes import Scene
from tests.shots.generated import GeneratedShot
from tests.temporal.test_stylizer import make_stylizer, stack_images
from vidstyle import Settings, Stylizer, UsageError, stylize
from vidstyle.nst.skin import FaceTone
from vidstyle.ops.resize import resize
from vidstyle.pipeline.checkpoints import from_arrays, to_arrays
from vidstyle.shots.light import Levels
from vidstyle.shots.state import analyze_shot, look_ahead
from vidstyle.temporal.driver import Checkpoint, EndKeyframe
from vidstyle.types import Frame

SIZE = 36, 64
RATES = 12, 24, 60
STYLE_MEAN, STYLE_STD = 0.45, 0.22
CHANGES = {
    "dip": ((0, 0.5, 0.5, 1), (1, 0.4, 0.4, 1)),
    "fade-out": ((0, 1), (1, 0)),
    "lamp": ((0, 1), (0.4, 1)),
}
"""Points in time, as fractions of a change's duration, and the gain of the light at each point."""


@cache
def read_footage(name):
    """Returns a few seconds of footage at 24 frames per second, played forwards and backwards."""
    if name == "generated pan":
        images = [Scene(SIZE, pan=(0.5, 0.1), disc_step=(0.6, 0)).frame(t) for t in range(48)]
    elif name == "title on black":
        images = GeneratedShot(0, "black", "title pulses").render()[:1]
    else:
        images = read_frames(SAMPLES / name)
    images = [resize(image, SIZE, "area") for image in images]
    return [*images, *reversed(images)]


def film(name, fps, times, gains):
    """Returns frames of footage whose light has `gains` at `times`, and the gain of each frame."""
    footage = read_footage(name)
    gains = np.interp(np.arange(round(times[-1] * fps) + 1) / fps, times, gains)
    images = (gain * footage[i * 24 // fps % len(footage)] for i, gain in enumerate(gains))
    return [
        Frame(index, Fraction(index, fps), image.round().astype(np.uint8))
        for index, image in enumerate(images)
    ], gains


class Course(NamedTuple):
    brightness: np.ndarray
    """The mean of each frame of the result."""
    fits: int
    searches: int


def follow_light(frames):
    """Runs the analysis of a shot, and maps each frame to the mean and contrast of a style."""
    searches = []

    def measure_faces(image):
        searches.append(image)
        return FaceTone()

    black_count = next(i for i, frame in enumerate(frames) if Levels.measure(frame.rgb).opacity)
    means = [frame.rgb.mean() / 255 for frame in frames[:black_count]]
    leader = frames[black_count - 1] if black_count else None
    shot, rest = analyze_shot(iter(frames[black_count:]), 64, False, measure_faces, leader)
    fits, settings = 1, Settings()
    for outlook in look_ahead(rest, shot.active_area):
        earlier, shot = shot, shot.follow(outlook, settings, measure_faces)
        light, reference = shot.light, shot.reference.image
        fits += reference is not earlier.reference.image
        scene = (shot.image / light.brightness - reference.mean()) / reference.std()
        stylized = min(light.brightness, 1) * (STYLE_MEAN + STYLE_STD * scene).clip(0, 1).mean()
        means.append(light.opacity * stylized + (1 - light.opacity) * shot.image.mean())
    return Course(np.array(means), fits, len(searches))


@cache
def follow_steady_light(name, fps):
    return follow_light(film(name, fps, (0, 12), (1, 1))[0])


@cache
def measure_levels(name, fps, times, gains):
    """Returns each frame's brightness relative to steady light, and each frame's true gain."""
    frames, true_gains = film(name, fps, times, gains)
    steady = follow_steady_light(name, fps).brightness[: len(frames)]
    return follow_light(frames).brightness / steady, true_gains


def plan_change(change, seconds):
    """Returns the times and gains of a shot that has steady light before and after a change."""
    fractions, gains = CHANGES[change]
    start = 1.25
    times = (start + seconds * fraction for fraction in fractions)
    return (0, *times, start + seconds + 0.5), (gains[0], *gains, gains[-1])


def list_durations(fps):
    return [2 / fps, 1, 10]


CASES = [
    pytest.param(
        name,
        fps,
        seconds,
        marks=[pytest.mark.slow] * (seconds > 1 or fps > 24),
        id=f"{name}-{fps}fps-{seconds:.2f}s",
    )
    for name in ("clip.mp4", "generated pan")
    for fps in RATES
    for seconds in list_durations(fps)
]


@pytest.mark.parametrize("change", ["dip", "fade-out"])
@pytest.mark.parametrize(("name", "fps", "seconds"), CASES)
def test_gain_below_one_multiplies_the_result(name, fps, seconds, change):
    levels, gains = measure_levels(name, fps, *plan_change(change, seconds))
    assert levels == pytest.approx(gains, abs=0.08)


@pytest.mark.parametrize(("name", "fps", "seconds"), CASES)
def test_lamp_does_not_overshoot(name, fps, seconds):
    brightness = follow_light(film(name, fps, *plan_change("lamp", seconds))[0]).brightness
    steady = follow_steady_light(name, fps).brightness
    assert 0.95 * steady.min() < brightness.min() < brightness.max() < 1.15 * steady.max()


@pytest.mark.parametrize("fps", RATES)
@pytest.mark.parametrize("seconds", [0.25, 3, pytest.param(10, marks=pytest.mark.slow)])
def test_fade_in_follows_for_three_seconds_and_does_not_overshoot(fps, seconds):
    levels, gains = measure_levels("clip.mp4", fps, (0, seconds, seconds + 1), (0, 1, 1))
    assert levels[0] == 0
    assert levels.max() < 1.08
    if seconds <= 3:
        assert levels == pytest.approx(gains, abs=0.08)
    else:  # a known limit: the fade-in ends early
        assert levels[: 3 * fps].max() < 0.85
        assert levels[5 * fps :].min() > 0.95


@pytest.mark.slow
@pytest.mark.parametrize(
    "light", [((0, 10, 11), (0, 1, 1)), *(plan_change(change, 10) for change in CHANGES)]
)
def test_frame_rate_does_not_change_the_course(light):
    courses = [measure_levels("clip.mp4", fps, *light)[0][:: fps // 12] for fps in RATES]
    assert np.ptp(courses, axis=0).max() < 0.06


@pytest.mark.parametrize("fps", [12, 60])
@pytest.mark.parametrize("seconds", [0.5, 4])
def test_title_on_black_fades_out_at_any_pace(fps, seconds):
    levels, gains = measure_levels("title on black", fps, *plan_change("fade-out", seconds))
    assert levels == pytest.approx(gains, abs=0.12)
    assert levels[-1] == 0


@pytest.mark.parametrize("fps", RATES)
@pytest.mark.parametrize(("seconds", "is_flash"), [(1 / 6, True), (1 / 2, False)])
def test_more_light_is_shown_only_in_a_flash(fps, seconds, is_flash):
    times = 0, 1.49, 1.495, 1.49 + seconds, 1.495 + seconds, 2.5
    frames, _ = film("clip.mp4", fps, times, (0.5, 0.5, 1, 1, 0.5, 0.5))
    brightness = follow_light(frames).brightness
    assert (brightness.max() > 1.5 * brightness[0]) == is_flash
    assert brightness[-1] / brightness[0] == pytest.approx(1 if is_flash else 0.5, abs=0.07)


@pytest.mark.parametrize("fps", RATES)
@pytest.mark.parametrize("start", [0, 0.5, 0.9])
def test_flash_at_the_start_of_a_shot_is_not_the_full_light(fps, start):
    times = start - 0.002, start - 0.001, start + 0.15, start + 0.151, 2
    frames, _ = film("clip.mp4", fps, times, (0.45, 1, 1, 0.45, 0.45))
    assert follow_light(frames).brightness[-1] == pytest.approx(STYLE_MEAN, rel=0.1)


@pytest.mark.parametrize("fade_seconds", [0.01, 0.3])
def test_short_picture_before_black_is_no_flash(fade_seconds):
    frames, _ = film("clip.mp4", 24, (0, 0.1, 0.1 + fade_seconds, 2), (1, 1, 0, 0))
    assert follow_light(frames).brightness[0] == pytest.approx(STYLE_MEAN, rel=0.1)


@pytest.mark.slow
def test_dip_after_a_dimmed_user_keyframe_is_shown():
    frames, _ = film("clip.mp4", 12, (0, 0.5, 1, 1.5, 2, 3, 3.5), (1, 1, 0.4, 0.4, 1, 1, 0.5))
    video = stack_images(make_stylizer().video(frames, user_keyframes={15: frames[15].image}))
    assert video[-1].mean() / video[30].mean() == pytest.approx(0.5, abs=0.1)


@pytest.mark.slow
def test_user_keyframe_in_dimmed_light_is_shown_as_painted_without_a_jump():
    frames, _ = film("clip.mp4", 12, (0, 1.25, 1.5, 7), (1, 1, 0.4, 0.4))
    painted = np.uint8(frames[78].image * 1.5)
    video = stack_images(make_stylizer().video(frames, user_keyframes={78: painted}))
    np.testing.assert_array_equal(video[78], painted)
    assert np.abs(np.diff(video[24:].mean(axis=(1, 2, 3)))).max() < 4


@pytest.mark.parametrize(("change", "max_fits"), [("dip", 1), ("fade-out", 1), ("lamp", 13)])
def test_light_alone_causes_no_search_for_faces_and_few_fits(change, max_fits):
    course = follow_light(film("clip.mp4", 60, *plan_change(change, 2))[0])
    assert course.fits <= max_fits
    assert course.searches <= 4  # one per second


def test_automatic_exposure_is_no_change_of_light():
    """The camera pans to a place that is three times as bright, and keeps the frame's mean."""
    panorama = np.tile(read_footage("clip.mp4")[0], (1, 3, 1)) * np.geomspace(1, 3, 192)[:, None]
    views = (panorama[:, min(2 * index, 128) :][:, :64] for index in range(80))
    images = ((90 * view / view.mean()).clip(0, 255).astype(np.uint8) for view in views)
    frames = [Frame(index, Fraction(index, 24), image) for index, image in enumerate(images)]
    brightness = follow_light(frames).brightness
    assert brightness[-1] == pytest.approx(brightness[0], rel=0.1)


def test_fade_through_white_gets_bright_and_comes_back():
    frames, _ = film("generated pan", 24, (0, 4), (1, 1))
    whiteness = np.interp(range(len(frames)), (36, 42, 48), (0, 1, 0))
    for frame, weight in zip(frames, whiteness, strict=True):
        frame.image[:] = frame.image + weight * (255 - frame.image)
    levels = follow_light(frames).brightness / follow_steady_light("generated pan", 24)[0][:97]
    assert levels[42] > 1.8
    assert levels[-1] == pytest.approx(1, abs=0.1)


def test_fade_from_white_is_no_dimming():
    frames, _ = film("clip.mp4", 24, (0, 4), (0.6, 0.6))
    for frame, weight in zip(frames, np.linspace(0.98, 0, 36), strict=False):
        frame.image[:] = frame.image + weight * (255 - frame.image)
    assert follow_light(frames).brightness[-1] == pytest.approx(STYLE_MEAN, rel=0.08)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["dip", "lamp"])
def test_job_resumes_exactly_and_segments_meet_while_the_light_changes(change):
    frames, _ = film("clip.mp4", 12, *plan_change(change, 2))
    stylizer = make_stylizer(temporal={"keyframe_interval": 10})
    results = [*stylizer.video(frames)]
    whole = stack_images(results)
    arrays = {name: np.array(value) for name, value in to_arrays(results[20].checkpoint).items()}
    resumed = stylizer.video(frames[21:], from_arrays(Checkpoint, arrays))
    np.testing.assert_array_equal(stack_images(resumed), whole[21:])

    seam = 24
    second = [*stylizer.video(frames[seam:], shot_frames=frames)]
    end = EndKeyframe(frames[seam], lambda: second[0].image, frames[seam + 1 :])
    joined = stack_images([*stylizer.video(frames[:seam], end=end), *second])
    assert second[-1].checkpoint.shot.light == results[-1].checkpoint.shot.light
    steps, expected = (np.diff(video.mean(axis=(1, 2, 3))) for video in (joined, whole))
    assert steps[seam - 1] == pytest.approx(expected[seam - 1], abs=2)


@pytest.mark.slow
@pytest.mark.parametrize("fps", [12, 60])
def test_api_equals_the_command(fps, tmp_path):
    """A light of five frames is a lamp at 12 frames per second, and a flash at 60."""
    gains = np.where(np.isin(range(24), range(14, 19)), 1, 0.5)
    images = [np.uint8(gain * read_footage("clip.mp4")[0]) for gain in gains]
    source = make_clip(tmp_path / "in.avi", images, rate=fps, codec="ffv1", pix_fmt="bgr0")
    style, settings = Path(SAMPLES, "style.jpg"), fast_settings()
    expected = read_stack(stylize(source, style, f"{tmp_path}/out/", settings))
    np.testing.assert_array_equal([*Stylizer(style, settings).video(images, fps=fps)], expected)


@pytest.mark.parametrize("fps", [0, -24, float("nan"), float("inf"), "24", None])
def test_invalid_frame_rate_is_refused(fps):
    with pytest.raises(UsageError, match="fps: expected a positive number"):
        Stylizer(SAMPLES / "style.jpg").video([], fps=fps)
