"""Tests of overlay extraction and tracking."""

from fractions import Fraction
from pathlib import Path

import cv2
import numpy as np

from vidstyle.flow.estimators import create_flow_estimator
from vidstyle.media.images import read_style
from vidstyle.temporal.overlays import draw_layers, extract_layers, track_layers
from vidstyle.types import Frame

MEDIA = Path(__file__).parents[2] / "sample_media"
PHOTO = cv2.resize(read_style(MEDIA / "photo.jpg"), (480, 320), interpolation=cv2.INTER_AREA)
PINK = 250, 10, 250


def to_frames(images):
    return [Frame(index, Fraction(index, 24), image) for index, image in enumerate(images)]


def moving_ball(speed, count=8):
    """Returns frames of a textured ball that moves right over a static background."""
    face = cv2.resize(read_style(MEDIA / "face.jpg"), (80, 80), interpolation=cv2.INTER_AREA)
    ball = cv2.circle(np.zeros((80, 80, 1), np.uint8), (40, 40), 38, 1, -1) > 0
    images = []
    for index in range(count):
        left = 40 + speed * index
        image = PHOTO[:200, :320].copy()
        image[80:160, left : left + 80] = np.where(ball, face, image[80:160, left : left + 80])
        images.append(image)
    return to_frames(images)


def draw_rectangle(frame, x, y, width=24, height=24):
    image = frame.image.copy()
    image[y : y + height, x : x + width] = PINK
    return image


def tracked_boxes(frames, keyframes):
    """Returns the overlay's bounding box in each frame as (left, top, width, height)."""
    overlays = {
        index: extract_layers(image, frames[index].rgb) for index, image in keyframes.items()
    }
    layers = track_layers(overlays, frames, create_flow_estimator("farneback"))
    boxes = []
    for frame in frames:
        composite = draw_layers(frame.image, layers[frame.index]).astype(int)
        is_pink = np.abs(composite - PINK).max(axis=2) < 60
        boxes.append(cv2.boundingRect(is_pink.astype(np.uint8)))
    return np.array(boxes)


def test_overlay_on_background_follows_the_camera():
    """Tracking works in both directions and across a flash."""
    images = [PHOTO[:200, 5 * index : 5 * index + 320] * 0.6 for index in range(8)]
    images[5] /= 0.6
    frames = to_frames([image.astype(np.uint8) for image in images])
    boxes = tracked_boxes(frames, {3: draw_rectangle(frames[3], 150, 90)})
    np.testing.assert_allclose(boxes[:, 0], 165 - 5 * np.arange(8), atol=2)
    np.testing.assert_allclose(boxes[:, 1:], [(90, 24, 24)] * 8, atol=2)


def test_overlay_follows_object_that_it_only_partly_covers():
    frames = moving_ball(speed=5)
    boxes = tracked_boxes(frames, {0: draw_rectangle(frames[0], 60, 56, 40, 34)})
    np.testing.assert_allclose(boxes[:, 0], 60 + 5 * np.arange(8), atol=4)


def test_passing_occluder_does_not_move_overlay():
    frames = moving_ball(speed=12, count=12)
    boxes = tracked_boxes(frames, {0: draw_rectangle(frames[0], 150, 110)})
    np.testing.assert_allclose(boxes[:, :2], [(150, 110)] * 12, atol=1)


def test_frames_use_the_overlay_of_the_nearest_keyframe():
    frames = to_frames([PHOTO[:200, :320]] * 6)
    boxes = tracked_boxes(
        frames, {0: draw_rectangle(frames[0], 50, 60), 5: draw_rectangle(frames[5], 200, 60)}
    )
    assert list(boxes[:, 0]) == [50] * 3 + [200] * 3


def test_overlay_reproduces_its_keyframe():
    """An edit that covers much of the frame is not an overlay."""
    (frame,) = to_frames([PHOTO])
    image = draw_rectangle(frame, 20, 20)
    (layer,) = extract_layers(image, frame.rgb)
    np.testing.assert_allclose(draw_layers(frame.image, [(layer, np.eye(2, 3))]), image, atol=1)
    assert extract_layers(draw_rectangle(frame, 20, 20, 240, 240), frame.rgb) == []
