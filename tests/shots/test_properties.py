"""Tests the properties of `vidstyle.shots` on generated shots.

Most tests skip the strokes, which have no mean colour, and inspect the colour-transferred frames as
the output would show them. A few stylize the frames, to check that the output follows.
"""

import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from tests.helpers import NO_SUBJECTS, SHALLOW, to_frames
from tests.shots.generated import (
    BACKGROUNDS,
    CAMERAS,
    CHANGE_END,
    CORNER,
    LENGTH,
    LIGHTS,
    SUBJECTS,
    WIDTH,
    GeneratedShot,
)
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.resize import resize
from vidstyle.shots.cuts import split_shots
from vidstyle.temporal import driver
from vidstyle.temporal.driver import StylizedFrame

pytestmark = pytest.mark.slow

STYLE = resize(read_style(SAMPLES / "styles" / "starry-night.jpg"), (64, 80))
MAX_STEP_GREY_LEVELS = 8
FINAL_GAINS = {
    "steady": 1,
    "dims": 0.4 / 0.454,
    "switched off": 0.35 / 0.5,
    "switched on": 1,
    "tinted": (1, 0.7, 0.4),
}
"""The illumination gain of a generated shot's last frame, over the shot's prevailing gain."""


@pytest.fixture(scope="module")
def engine():
    return Engine([STYLE], Settings.load(flow="none", **NO_SUBJECTS))


@pytest.fixture
def transfer_colors(engine, monkeypatch):
    """Returns a function that runs the whole analysis, but replaces strokes by colour transfer."""

    def render(intervals, *_):
        for frame in (frame for interval in intervals for frame in interval.frames):
            content = to_tensor(view_array(frame.content.image))
            image = frame.stylizer.colors.apply(content, frame.blend, use_palette=False)
            yield StylizedFrame(frame.source.original, frame.source.restore(to_array(image)))

    def run(images):
        shots = split_shots(to_frames(images))
        results = [result.image for shot in shots for result in engine.stylize_shot(shot.frames)]
        return np.stack(results).astype(float)

    monkeypatch.setattr(driver, "_add_keyframes", lambda intervals, *_, **__: intervals)
    monkeypatch.setattr(driver, "_render_intervals", render)
    # The palette takes most of the time, and is not shown.
    grey = torch.full((1, 3, 2, 2, 2), 0.5)
    monkeypatch.setattr("vidstyle.color.transfer._fit_palette", lambda *_: grey)
    return run


@pytest.fixture(scope="module")
def stylize():
    stylizer = Stylizer(STYLE, preset="draft", iterations=2, keyframe_iterations=1, **SHALLOW)
    return lambda images: np.stack([*stylizer.video(images)]).astype(float)


def measure_steps(video):
    """Returns the change of the mean grey level from each frame to the next."""
    return np.abs(np.diff(video.mean(axis=(1, 2, 3))))


def assert_no_jump(images, video):
    """The result's corner may jump only in frames in which the input's corner changes."""
    is_calm = measure_steps(images[CORNER]) < 1
    assert measure_steps(video[CORNER])[is_calm].max() <= MAX_STEP_GREY_LEVELS


def assert_like_fresh_shot(last, fresh):
    assert 0.75 < last.std(axis=(0, 1)).mean() / fresh.std(axis=(0, 1)).mean() < 1.33
    assert np.abs((last - fresh).mean(axis=(0, 1))).max() < 15


@pytest.mark.parametrize("seed", [2, 3, 4, 6, 9, 11, 14, 19, 23])
def test_background_does_not_jump(transfer_colors, seed):
    """The seeds cover every background, subject and light."""
    lights = LIGHTS if seed % 2 else ("steady",)
    shot = GeneratedShot.draw(seed, background=BACKGROUNDS, subject=SUBJECTS, light=lights)
    images = shot.render()
    assert_no_jump(images, transfer_colors(images))


@pytest.mark.parametrize("seed", [100, 102, 103, 105, 109, 112])
def test_colors_two_seconds_after_a_change_are_those_of_a_fresh_shot(transfer_colors, seed):
    """The seeds cover every subject, light and camera."""
    subjects = "none", "enters", "walks"
    shot = GeneratedShot.draw(seed, subject=subjects, light=LIGHTS, camera=CAMERAS)
    images = shot.render()
    last, fresh = transfer_colors(images)[-1], transfer_colors(images[-1:])[0]
    assert_like_fresh_shot(last / FINAL_GAINS[shot.light], fresh)


@pytest.mark.parametrize("seed", range(200, 203))
def test_scenery_keeps_its_colors_while_an_object_passes(transfer_colors, seed):
    """The object covers up to 45 % of the frame, and takes the whole shot to cross it."""
    random = np.random.default_rng(seed)
    images = GeneratedShot(seed).render()
    color, length = random.integers(0, 256, 3), random.integers(WIDTH // 3, 2 * WIDTH // 3)
    for image, front in zip(images, np.linspace(0, WIDTH + length, LENGTH, dtype=int), strict=True):
        image[16:, max(front - length, 0) : front] = color
    video = transfer_colors(images)[CORNER]
    assert np.abs((video - video[0]).mean(axis=(1, 2))).max() < 1


@pytest.mark.parametrize("seed", [300, 301, 304, 309])
def test_fades_start_and_end_in_black(transfer_colors, seed):
    """The seeds cover every background and subject."""
    random = np.random.default_rng(seed)
    subjects = "walks", "glint", "title changes"
    shot = GeneratedShot.draw(seed, background=("black", "night", "lit"), subject=subjects)
    images = shot.render()[CHANGE_END:]
    fade_in, fade_out = random.integers(3, 20, 2)
    knots = 0, fade_in, len(images) - 2 - fade_out, len(images) - 2
    gains = np.interp(range(len(images)), knots, (0, 1, 1, 0))
    video = transfer_colors((gains[:, None, None, None] * images).round().astype(np.uint8))
    assert not video[[0, -2, -1]].any()
    brightness = video.mean(axis=(1, 2, 3)) / transfer_colors(images).mean(axis=(1, 2, 3))
    assert brightness[gains == 1].min() > 0.85
    assert np.all(brightness < gains + 0.1)


@pytest.mark.parametrize("grey_level", [2, 8, 16])
def test_noise_on_an_empty_stage_is_no_fade(transfer_colors, grey_level):
    """A codec makes the noise and the grey level of the background pulse."""
    random = np.random.default_rng(grey_level)
    images = GeneratedShot(grey_level, "black", "leaves").render().astype(float)
    for index, image in enumerate(images):
        sigma = 1 + np.sin(index / 3) / 2
        image += grey_level + random.integers(2) + random.normal(0, sigma, (*image.shape[:2], 1))
    video = transfer_colors(images.clip(0, 255).astype(np.uint8))
    assert measure_steps(video[CORNER]).max() <= MAX_STEP_GREY_LEVELS


@pytest.mark.parametrize("kind", ["subtracted", "title on fives"])
def test_unusual_fades_end_in_black(transfer_colors, kind):
    gains = np.linspace(1, 0, 8)[:, None, None, None]
    if kind == "subtracted":
        images = (GeneratedShot(0).render()[0] - 255 * (1 - gains)).clip(0).repeat(2, axis=0)
    else:
        images = (gains * GeneratedShot(0, "black", "title pulses").render()[0]).repeat(5, axis=0)
    video = transfer_colors(images.astype(np.uint8))
    assert video[0].mean() > 40
    assert not video[-1].any()


@pytest.mark.parametrize("subject", ["leaves", "enters", "title changes", "glint"])
def test_stylized_black_background_does_not_jump(stylize, subject):
    images = GeneratedShot(0, "black", subject).render()[:30]
    video = stylize(images)
    assert_no_jump(images, video)
    assert video[-1].mean() > 40


@pytest.mark.parametrize("change", [{"light": "switched off"}, {"camera": "wipe beside a panel"}])
def test_stylized_frames_catch_up_gradually(stylize, change):
    shot = GeneratedShot(1, **change)
    images = shot.render()
    video = stylize(images)
    assert_like_fresh_shot(video[-1] / FINAL_GAINS[shot.light], stylize(images[-1:])[0])
    assert measure_steps(video)[measure_steps(images) < 1].max() <= MAX_STEP_GREY_LEVELS


@pytest.mark.parametrize("onset", [10, 27])
def test_noise_that_sets_in_is_not_amplified(stylize, onset):
    images = GeneratedShot(onset, "night", "walks").render()[: onset + 36].astype(float)
    images[onset:] += np.random.default_rng(onset).normal(0, 5, (*images[onset:].shape[:3], 1))
    images = images.clip(0, 255).round()
    video = stylize(images.astype(np.uint8))
    before, after = (np.abs(np.diff(frames[-8:, :10], axis=0)).mean() for frames in (images, video))
    assert after < before
