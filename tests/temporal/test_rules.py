"""The inputs for whose sake a rule exists; see "Rules and their reasons" in how-it-works.md."""

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.costs import find_renewed_pixels
from tests.helpers import PANORAMA, make_engine, stack_images, to_frames
from tests.scenes import Scene
from vidstyle.media.images import read_style
from vidstyle.ops.resize import resize


@pytest.mark.slow
def test_strokes_survive_a_pan_with_rising_exposure():
    """Without relighting, the seam between old and new strokes stops matching the frames."""
    photo = resize(read_style(SAMPLES / "photo.jpg"), (96, 160))[:64]
    images = [np.uint8((0.7 + 0.02 * t) * photo[:, 4 * t :][:, :96]) for t in range(15)]
    engine = make_engine(keyframe_interval=6)
    _, renewed = find_renewed_pixels(engine.stylize_shot(to_frames(images)))
    assert sum(mask[:, :76].mean() for mask in renewed.values()) < 0.35


@pytest.mark.slow
def test_scenery_keeps_its_strokes_after_a_subject_has_crossed_a_pan():
    scene = Scene((64, 128), pan=(1, 0), zoom=1, turn=0, disc_start=(0, 0.6), disc_step=(9, 0))
    frames = to_frames([scene.frame(t) for t in range(12)])
    first, *_, last = stack_images(make_engine().stylize_shot(frames))
    assert np.abs(last[28:48, 20:60] - first[28:48, 31:71]).mean() < 10


@pytest.mark.slow
def test_isolated_specks_are_not_optimized():
    images = [cv2.GaussianBlur(PANORAMA[:, :96], (0, 0), 3) for _ in range(3)]
    images[1][16::32, 16::32] += 40
    _, renewed = find_renewed_pixels(make_engine().stylize_shot(to_frames(images)))
    assert 1 not in renewed


@pytest.mark.slow
def test_object_without_edges_gets_its_own_strokes():
    """Only the disocclusion mask finds it: the fine detail does not change."""
    images = [np.hstack([np.full((64, 64, 3), 128, np.uint8), PANORAMA[:, :32]]) for _ in range(3)]
    blob = cv2.GaussianBlur(cv2.circle(np.zeros((64, 96)), (16, 32), 16, 1, -1), (0, 0), 4)
    images[1] = np.uint8(images[1] + blob[..., None] * (-90, 30, 80))
    _, renewed = find_renewed_pixels(make_engine().stylize_shot(to_frames(images)))
    assert renewed[1][28:36, 12:20].mean() > 0.9
