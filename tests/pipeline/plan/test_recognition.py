"""Shots are found through a grade or a title, and their frames only in the old order."""

import numpy as np
import pytest

from vidstyle.ops.filters import gaussian_blur
from vidstyle.pipeline.plan.recognition import Recognizer

COUNT = 24


def film(seed, speed=1.0):
    """Returns the cells of a scene that turns into another one, from frame -8 on."""
    noise = np.random.default_rng(seed).normal(0, 150, (2, 18, 32)).astype(np.float32)
    first, second = (gaussian_blur(grid, 1).ravel() for grid in noise)
    angles = 0.03 * speed * np.arange(-8, COUNT + 8)[:, None]
    return np.roll(128 + np.cos(angles) * first + np.sin(angles) * second, -8, axis=0)


def encode(cells, seed=0):
    noise = np.random.default_rng(seed).normal(0, 0.4, cells.shape)
    return np.uint8((cells + noise).round().clip(0, 255))


def search(old_shots, cells, is_same=lambda *_: True):
    shots = [range(COUNT * n, COUNT * (n + 1)) for n in range(len(old_shots))]
    stored = encode(np.concatenate([shot[:COUNT] for shot in old_shots]), 1)
    recognizer, cells = Recognizer(stored, shots, 18), encode(cells)
    owners = recognizer.find_shots(cells, [range(len(cells))], is_same)
    return {*owners.tolist()}, recognizer.find_frames(cells, owners).tolist()


@pytest.mark.parametrize("speed", [0.2, 1])
@pytest.mark.parametrize(
    ("indices", "expected"),
    [
        (np.r_[5:20], np.r_[5:20]),
        (np.r_[-4:28], np.r_[4 * [-1], 0:24, 4 * [-1]]),
        (np.r_[0:9, 14:24], np.r_[0:9, 14:24]),
        (np.r_[23:-1:-1], 24 * [-1]),
        (np.r_[0:24:2], 12 * [-1]),
        (np.r_[0:48] // 2, 48 * [-1]),
    ],
    ids=["trimmed", "longer", "jump cut", "reversed", "faster", "slower"],
)
def test_frames_are_found_only_forwards_at_their_speed(indices, expected, speed):
    shot = film(0, speed)
    assert search([shot, film(1)], shot[indices]) == ({0}, [*expected])


def test_shot_is_found_through_a_grade_and_a_title():
    graded = 255 * (film(1)[:COUNT].clip(0) / 255) ** 0.6
    graded[:, -160:] = np.tile([0, 255], 80)
    assert search([film(0), film(1)], graded) == ({1}, COUNT * [-1])


def test_letterbox_does_not_make_shots_alike():
    old, new = film(0), film(1)[:COUNT]
    for cells in old, new:
        cells[:, :128] = cells[:, -128:] = 0
    assert search([old], new)[0] == {-1}


def test_better_of_two_like_shots_wins():
    shot = film(0)
    assert search([shot + 2, shot], shot[:COUNT])[0] == {1}
    assert search([shot, shot], shot[:COUNT])[0] == {0}
    assert search([shot, shot], shot[:COUNT], lambda _, origin: origin >= COUNT)[0] == {1}


def test_takes_that_differ_in_one_spot_are_not_confused():
    takes = [
        film(0, 0)[:COUNT] + 30 * (np.arange(576) // 4 == np.arange(x, x + COUNT)[:, None])
        for x in (0, 30)
    ]
    assert search(takes, takes[1][2:]) == ({1}, [*range(COUNT + 2, 2 * COUNT)])
