"""Tests of object selection by brush strokes, and of mask tracking."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import cv2
import numpy as np
import numpy.typing as npt
import pytest
from huggingface_hub import constants, hf_hub_download

from tests.scenes import Scene
from vidstyle.config.settings import RunSettings
from vidstyle.media.images import read_style
from vidstyle.media.source import open_source
from vidstyle.tracking import segment
from vidstyle.tracking.brush import brush
from vidstyle.tracking.follow import Follower

MEDIA = Path(__file__).parents[2] / "sample_media"
SCENE = Scene(size=(144, 256), disc_start=(0.5, 0.5), disc_step=(6, 0), disc_radius=0.25)


def iou(mask: npt.NDArray[np.float32], truth: npt.NDArray[np.bool_]) -> float:
    return float(((mask > 0.5) & truth).sum() / ((mask > 0.5) | truth).sum())


def test_first_stroke_selects_object_and_second_stroke_extends_it() -> None:
    video = open_source(MEDIA / "clip.mp4", RunSettings())
    image = next(video.frames(24)).rgb
    rabbit = read_style(MEDIA / "masks" / "rabbit.png")[..., 0] > 127
    on_body = np.zeros(rabbit.shape, np.bool_)
    on_body[132:228, 220:228] = True
    on_arm = np.zeros(rabbit.shape, np.bool_)
    on_arm[160:200, 318:326] = True
    empty = np.zeros(rabbit.shape, np.float32)
    body = brush(image, empty, on_body)
    both = brush(image, body, on_arm)
    assert iou(body, rabbit) > 0.7
    assert iou(both, rabbit) > iou(body, rabbit) + 0.02


@pytest.fixture
def segment_anything(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Downloads the SAM 2 weights (156 MB), or skips the test."""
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
def test_one_stroke_selects_object_with_segment_anything() -> None:
    video = open_source(MEDIA / "clip.mp4", RunSettings())
    rabbit = read_style(MEDIA / "masks" / "rabbit.png")[..., 0] > 127
    across_body = np.zeros(rabbit.shape, np.bool_)
    across_body[180:216, 166:256] = np.eye(36, 90, dtype=np.bool_)
    selected = brush(next(video.frames(24)).rgb, np.zeros(rabbit.shape, np.float32), across_body)
    assert iou(selected, rabbit) > 0.8


def test_stroke_adds_or_removes_a_part() -> None:
    image = np.full((120, 200, 3), 90, np.uint8)
    image[40:80, 40:100] = (200, 60, 40)
    image[40:80, 100:160] = (40, 60, 200)
    red = np.zeros((120, 200), np.bool_)
    red[40:80, 40:100] = True
    both = np.zeros((120, 200), np.bool_)
    both[40:80, 40:160] = True
    stroke = np.zeros((120, 200), np.bool_)
    stroke[50:70, 105:155] = True
    assert iou(brush(image, red.astype(np.float32), stroke), both) > 0.95
    assert iou(brush(image, both.astype(np.float32), stroke), red) > 0.95


def test_rough_mask_is_refined() -> None:
    rough = cv2.dilate(SCENE.on_disc(0).astype(np.float32), np.ones((7, 7)))
    assert iou(rough, SCENE.on_disc(0)) < 0.85
    assert iou(Follower(SCENE.frame(0), rough).mask, SCENE.on_disc(0)) > 0.95


def test_fast_moving_part_stays_in_mask() -> None:
    first, *others = open_source(MEDIA / "clip.mp4", RunSettings()).frames(24)
    rabbit = read_style(MEDIA / "masks" / "rabbit.png")[..., 0] / np.float32(255)
    tracker = Follower(first.rgb, rabbit)
    for frame in others:
        mask = tracker.follow(frame.rgb)
    ear = mask[46:52, 175:190]
    moss_below_it = mask[58:64, 160:175]
    assert ear.mean() > 0.8
    assert moss_below_it.mean() < 0.2


def test_tracking_is_robust_to_exposure_and_white_balance() -> None:
    tracker = Follower(SCENE.frame(0), SCENE.on_disc(0).astype(np.float32))
    mask = tracker.follow((SCENE.frame(1) * [0.7, 0.6, 0.5]).astype(np.uint8))
    assert iou(mask, SCENE.on_disc(1)) > 0.9


def test_object_is_reacquired_after_leaving_the_frame() -> None:
    tracker = Follower(SCENE.frame(0), SCENE.on_disc(0).astype(np.float32))
    lost = []
    for t in [*range(1, 32), *range(32, 0, -1)]:
        mask = tracker.follow(SCENE.frame(t))
        lost.append(tracker.lost)
    assert not lost[0]
    assert lost[31]
    assert not lost[-1]
    assert iou(mask, SCENE.on_disc(1)) > 0.9


def test_object_is_reacquired_after_occlusion() -> None:
    occluder = 255 - SCENE.frame(0)[:, :90]
    truth = SCENE.on_disc(0)
    tracker = Follower(SCENE.frame(0), truth.astype(np.float32))
    for left in range(0, 240, 30):
        image = SCENE.frame(0)
        occluded = image[:, left : left + 90]
        occluded[:] = occluder[:, : occluded.shape[1]]
        mask = tracker.follow(image)
        if left == 90:
            assert tracker.lost
    assert iou(mask, truth) > 0.9


def test_tiny_object_is_reported_as_lost() -> None:
    speck = np.zeros(SCENE.size, np.float32)
    speck[70:73, 120:123] = 1
    tracker = Follower(SCENE.frame(0), speck)
    tracker.follow(SCENE.frame(0))
    assert tracker.lost


def test_thin_rotating_part_stays_in_mask() -> None:
    background = SCENE.frame(0)
    texture = np.ascontiguousarray(255 - background)
    body = cv2.rectangle(np.zeros(SCENE.size, np.uint8), (80, 60), (150, 143), 1, -1)
    arm = cv2.line(np.zeros(SCENE.size, np.uint8), (140, 80), (210, 80), 1, 10)
    masks = []
    for t in range(5):
        rotation = cv2.getRotationMatrix2D((140, 80), 2 * t, 1)
        on_arm = cv2.warpAffine(arm, rotation, (256, 144)) > 0
        image = np.where(body[..., None] > 0, texture, background)
        image[on_arm] = cv2.warpAffine(texture, rotation, (256, 144))[on_arm]
        if t == 0:
            tracker = Follower(image, (on_arm | (body > 0)).astype(np.float32))
        masks.append(tracker.follow(image) > 0.5)
    assert masks[-1][on_arm].mean() > 0.9
