"""The setting `motifs` reproduces the shapes of a style, here a grid, on diagonal content."""

import cv2
import numpy as np
import pytest

from tests.helpers import NO_SUBJECTS, make_plain_engine, panning, random_blocks, stack_images
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.nst import schedule
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.temporal.driver import Checkpoint, SegmentBounds

GRID = 128 + random_blocks(2, (96, 160), 16) // 2
GRID[np.arange(96) % 16 < 2] = GRID[:, np.arange(160) % 16 < 2] = 0
TILTED = cv2.warpAffine(
    cv2.GaussianBlur(random_blocks(3, (400, 400), 20), (0, 0), 3),
    cv2.getRotationMatrix2D((200, 200), 45, 1),
    (400, 400),
)[150:246, 80:320]


def measure_squareness(image):
    """Returns 1 if all edges run along the axes, and -1 if all are diagonal."""
    dy, dx = np.gradient(cv2.GaussianBlur(image.mean(axis=2), (0, 0), 1))
    return np.average(np.cos(4 * np.arctan2(dy, dx)), weights=np.hypot(dx, dy))


@pytest.mark.slow
@pytest.mark.parametrize("preset", ["balanced", "draft"])
def test_first_frame_and_entering_ground_get_the_grid(preset):
    frames = [TILTED[:, 8 * t :][:, :160] for t in range(7)]
    scores = []
    for motifs in False, True:
        stylizer = Stylizer(GRID, preset=preset, style_weight=5, motifs=motifs, **NO_SUBJECTS)
        first, *_, last = stylizer.video(frames)
        scores.append([measure_squareness(first), measure_squareness(last[:, -40:])])
    assert np.diff(scores, axis=0).min() > 0.08


@pytest.mark.slow
def test_video_with_blended_motifs_resumes_exactly():
    frames = panning(7)
    engine, later = (
        make_plain_engine(GRID, TILTED, motifs=True, keyframe_interval=3) for _ in range(2)
    )
    results = [*engine.stylize_shot(frames)]
    arrays = {name: np.array(value) for name, value in to_arrays(results[3].checkpoint).items()}
    checkpoint = from_arrays(Checkpoint, arrays)
    resumed = later.stylize_shot(
        frames[4:], bounds=SegmentBounds(checkpoint=checkpoint, shot_frames=frames)
    )
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results[4:]))


@pytest.mark.parametrize("preset", ["balanced", "draft"])
def test_later_keyframes_draw_shapes_like_the_first_frame(preset):
    settings = Settings.load([preset, "motifs"])
    plans = schedule.plan_image, schedule.plan_keyframe
    levels = (plan(settings, (1080, 1920)).coarse[1:] for plan in plans)
    for first, later in zip(*levels, strict=True):
        assert later.steps > 0.8 * first.steps
        assert later.width == first.width == "half"


def test_frames_without_keyframes_keep_their_step_count():
    settings = Settings.load("motifs", keyframe_interval=1, keyframe_iterations=2)
    assert schedule.plan_frame(settings, (360, 640)).steps == 2


@pytest.mark.parametrize("plan", [schedule.plan_image, schedule.plan_published_frame])
@pytest.mark.parametrize("preset", ["gatys", "ruder"])
def test_published_methods_ignore_motifs(preset, plan):
    off, on = (plan(Settings.load(preset, motifs=motifs), (90, 160)) for motifs in (False, True))
    assert on == off
