"""Tests that a thing is found under the brush, and followed."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import cv2
import numpy as np
import numpy.typing as npt
import pytest
from huggingface_hub import constants, hf_hub_download

from tests.scenes import Scene
from vidstyle.media.images import read_style
from vidstyle.media.reader import open_source
from vidstyle.settings import RunSettings
from vidstyle.video import segment
from vidstyle.video.brush import brush
from vidstyle.video.follow import Follower

MEDIA = Path(__file__).parents[2] / "sample_media"
SCENE = Scene(size=(144, 256), disc_start=(0.5, 0.5), disc_step=(6, 0), disc_radius=0.25)


def overlap(mask: npt.NDArray[np.float32], truth: npt.NDArray[np.bool_]) -> float:
    return float(((mask > 0.5) & truth).sum() / ((mask > 0.5) | truth).sum())


def test_one_stroke_selects_the_rabbit_and_a_second_one_adds_his_arm() -> None:
    film = open_source(MEDIA / "clip.mp4", RunSettings())
    picture = next(film.frames(24)).rgb
    rabbit = read_style(MEDIA / "masks" / "rabbit.png")[..., 0] > 127
    on_body = np.zeros(rabbit.shape, np.bool_)
    on_body[132:228, 220:228] = True
    on_arm = np.zeros(rabbit.shape, np.bool_)
    on_arm[160:200, 318:326] = True
    nothing = np.zeros(rabbit.shape, np.float32)
    body = brush(picture, nothing, on_body)
    both = brush(picture, body, on_arm)
    assert overlap(body, rabbit) > 0.7
    assert overlap(both, rabbit) > overlap(body, rabbit) + 0.02


@pytest.fixture
def segment_anything(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Downloads the network (156 MB). There is no copy of it for tests."""
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
    monkeypatch.setattr(constants, "HF_HUB_CACHE", f"{constants.HF_HOME}/hub")
    try:
        for file in ("config.json", "model.safetensors"):
            hf_hub_download(segment.MODEL, file)
    except OSError as error:
        pytest.skip(str(error))
    segment.load_network.cache_clear()
    yield
    segment.load_network.cache_clear()


@pytest.mark.usefixtures("segment_anything")
def test_with_segment_anything_one_stroke_selects_the_rabbit() -> None:
    film = open_source(MEDIA / "clip.mp4", RunSettings())
    rabbit = read_style(MEDIA / "masks" / "rabbit.png")[..., 0] > 127
    across_body = np.zeros(rabbit.shape, np.bool_)
    across_body[180:216, 166:256] = np.eye(36, 90, dtype=np.bool_)
    selected = brush(next(film.frames(24)).rgb, np.zeros(rabbit.shape, np.float32), across_body)
    assert overlap(selected, rabbit) > 0.8


def test_another_stroke_adds_a_part_or_takes_it_away() -> None:
    picture = np.full((120, 200, 3), 90, np.uint8)
    picture[40:80, 40:100] = (200, 60, 40)
    picture[40:80, 100:160] = (40, 60, 200)
    red = np.zeros((120, 200), np.bool_)
    red[40:80, 40:100] = True
    both = np.zeros((120, 200), np.bool_)
    both[40:80, 40:160] = True
    stroke = np.zeros((120, 200), np.bool_)
    stroke[50:70, 105:155] = True
    assert overlap(brush(picture, red.astype(np.float32), stroke), both) > 0.95
    assert overlap(brush(picture, both.astype(np.float32), stroke), red) > 0.95


def test_a_rough_mask_gets_a_clean_edge() -> None:
    rough = cv2.dilate(SCENE.on_disc(0).astype(np.float32), np.ones((7, 7)))
    assert overlap(rough, SCENE.on_disc(0)) < 0.85
    assert overlap(Follower(SCENE.frame(0), rough).mask, SCENE.on_disc(0)) > 0.95


def test_the_rabbit_keeps_the_ear_that_he_throws_back() -> None:
    first, *others = open_source(MEDIA / "clip.mp4", RunSettings()).frames(24)
    rabbit = read_style(MEDIA / "masks" / "rabbit.png")[..., 0] / np.float32(255)
    follower = Follower(first.rgb, rabbit)
    for frame in others:
        mask = follower.follow(frame.rgb)
    ear = mask[46:52, 175:190]
    moss_below_it = mask[58:64, 160:175]
    assert ear.mean() > 0.8
    assert moss_below_it.mean() < 0.2


def test_a_change_of_exposure_and_white_balance_does_not_move_the_mask() -> None:
    follower = Follower(SCENE.frame(0), SCENE.on_disc(0).astype(np.float32))
    mask = follower.follow((SCENE.frame(1) * [0.7, 0.6, 0.5]).astype(np.uint8))
    assert overlap(mask, SCENE.on_disc(1)) > 0.9


def test_what_leaves_is_lost_and_found_again() -> None:
    follower = Follower(SCENE.frame(0), SCENE.on_disc(0).astype(np.float32))
    lost = []
    for t in [*range(1, 32), *range(32, 0, -1)]:
        mask = follower.follow(SCENE.frame(t))
        lost.append(follower.lost)
    assert not lost[0]
    assert lost[31]
    assert not lost[-1]
    assert overlap(mask, SCENE.on_disc(1)) > 0.9


def test_what_was_hidden_by_something_that_passes_is_found_again() -> None:
    wall = 255 - SCENE.frame(0)[:, :90]
    truth = SCENE.on_disc(0)
    follower = Follower(SCENE.frame(0), truth.astype(np.float32))
    for left in range(0, 240, 30):
        picture = SCENE.frame(0)
        hidden = picture[:, left : left + 90]
        hidden[:] = wall[:, : hidden.shape[1]]
        mask = follower.follow(picture)
        if left == 90:
            assert follower.lost
    assert overlap(mask, truth) > 0.9


def test_a_thing_of_a_few_pixels_is_lost() -> None:
    speck = np.zeros(SCENE.size, np.float32)
    speck[70:73, 120:123] = 1
    follower = Follower(SCENE.frame(0), speck)
    follower.follow(SCENE.frame(0))
    assert follower.lost


def test_a_thin_arm_is_not_cut_off_when_it_turns() -> None:
    ground = SCENE.frame(0)
    texture = np.ascontiguousarray(255 - ground)
    body = cv2.rectangle(np.zeros(SCENE.size, np.uint8), (80, 60), (150, 143), 1, -1)
    arm = cv2.line(np.zeros(SCENE.size, np.uint8), (140, 80), (210, 80), 1, 10)
    masks = []
    for t in range(5):
        turned = cv2.getRotationMatrix2D((140, 80), 2 * t, 1)
        there = cv2.warpAffine(arm, turned, (256, 144)) > 0
        picture = np.where(body[..., None] > 0, texture, ground)
        picture[there] = cv2.warpAffine(texture, turned, (256, 144))[there]
        if t == 0:
            follower = Follower(picture, (there | (body > 0)).astype(np.float32))
        masks.append(follower.follow(picture) > 0.5)
    assert masks[-1][there].mean() > 0.9
