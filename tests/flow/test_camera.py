"""Tests of the detection of a static camera, and of the flow of flat regions."""

from itertools import pairwise

import cv2
import numpy as np
import pytest

from tests.flow import shots
from tests.flow.shots import SKY, TEXTURE, add_noise, film_head, film_landscape, film_pan
from vidstyle.flow.camera import is_camera_static, stabilize_flows
from vidstyle.flow.estimators import farneback

SHAKE = np.array([(4 * np.sin(t / 4), 2.5 * np.cos(t / 3)) for t in range(9)])


def add_snow(image, random):
    flakes = cv2.dilate(np.float32(random.random((96, 160)) < 0.003), np.ones((2, 2)))
    return np.where(flakes[..., None], 250, image)


DISTURBANCES = {
    "none": lambda image, _: image,
    "caption": lambda image, _: shots.add_caption(image),
    "logos": lambda image, _: shots.write_text(image, ("TV", 12, 16), ("HD", 132, 16)),
    "fog": lambda image, _: 150 + image / 4,
    "grain": lambda image, random: image + random.normal(0, 3, (96, 160, 1)),
    "border": lambda image, _: cv2.rectangle(image.copy(), (0, -20), (159, 120), (255,) * 3, 20),
    "snow": add_snow,
    "black edges": lambda image, _: np.pad(image[:, 2:-2], ((0, 0), (2, 2), (0, 0))),
}


def judge(images, noise=0.0):
    first, *_, last = np.float32(add_noise(images)) / 255
    return is_camera_static(last, first, noise)


@pytest.mark.parametrize("disturbance", DISTURBANCES)
@pytest.mark.parametrize(
    ("images", "is_static"),
    [
        pytest.param(film_head(), True, id="head"),
        pytest.param(film_pan(0), True, id="tripod"),
        pytest.param(film_pan(0.25), False, id="slow pan"),
        pytest.param(film_pan(5), False, id="fast pan"),
        pytest.param(film_pan(1, horizon=82), False, id="low horizon"),
    ],
)
def test_camera_is_judged_despite_disturbances(images, is_static, disturbance):
    random = np.random.default_rng(1)
    images = [DISTURBANCES[disturbance](image, random) for image in images]
    assert judge(images, noise=0.04 * (disturbance == "grain")) == is_static


def test_island_in_moving_water_shows_a_static_camera():
    images = film_pan(1, horizon=0)
    for image in images:
        image[15:80, 50:110] = TEXTURE[15:80, 200:260]
    assert judge(images)


def test_low_skyline_under_moving_clouds_shows_a_static_camera():
    images = film_pan(1, horizon=0)
    for image in images:
        image[56:] = TEXTURE[:40, 160:]
    assert judge(images)


def test_tilt_from_a_clear_sky_to_the_ground_is_no_static_camera():
    assert not judge(film_pan(0, 1, horizon=96) + film_pan(0, 1))


def stabilize(images, flows=None):
    """Returns the estimated and the stabilized flows of noisy frames."""
    frames = add_noise(images)
    flows = flows or [farneback(after, before) for before, after in pairwise(frames)]
    stabilized = stabilize_flows(np.float32(frames) / 255, flows, [0] * len(flows))
    return np.stack(flows), np.stack([*stabilized])


def measure_sky_errors(flows, path):
    """Returns the mean error of each flow in the sky, in pixels."""
    errors = flows[:, *SKY] + np.diff(path, axis=0)[:, None, None]
    return np.linalg.norm(errors, axis=3).mean(axis=(1, 2))


@pytest.mark.parametrize("speed", [0.3, 1, 4, None])
def test_sky_follows_the_camera_in_every_frame(speed):
    path = SHAKE if speed is None else [(-speed * t, 0) for t in range(9)]
    estimated, stabilized = stabilize(film_landscape(path))
    assert measure_sky_errors(estimated, path).mean() > 0.4
    assert measure_sky_errors(stabilized, path).max() < 0.15
    np.testing.assert_allclose(stabilized[:, 64:], estimated[:, 64:], atol=0.01)


def test_ball_does_not_drag_the_sky_along():
    images = film_landscape(SHAKE)
    for t, image in enumerate(images):
        cv2.circle(image, (60 + 3 * t, 41), 4, (60, 40, 30), -1)
    _, flows = stabilize(images)
    assert measure_sky_errors(flows, SHAKE).max() < 0.2
    assert flows[3, 41, 72] == pytest.approx((-3, 0), abs=0.5)


@pytest.mark.parametrize("speed", [0, 1, 3])
def test_plain_shirt_keeps_its_own_motion(speed):
    """The shirt is cut off by the frame's bottom. The given flow is exact."""
    images = film_pan(1, horizon=0)
    flows = list(np.full((9, 96, 160, 2), (1, 0), np.float32))
    for t, (image, flow) in enumerate(zip(images, flows, strict=True)):
        shirt = np.s_[30:, 40 + speed * t : 100 + speed * t]
        image[shirt], flow[shirt] = 240, (-speed, 0)
    _, stabilized = stabilize(images, flows[1:])
    assert np.abs(stabilized[:, 50:85, 70:90] - (-speed, 0)).mean() < 0.1


@pytest.mark.parametrize(
    ("is_rigid", "share", "follows"), [(False, 0.05, False), (False, 0.3, True), (True, 0, True)]
)
def test_wall_does_not_follow_shoulders_that_span_the_frame(is_rigid, share, follows):
    """Shoulders look like a ground, but deform, and leave no trace in the wall's flow."""
    flow = np.full((96, 160, 2), (1, 0), np.float32)
    flow[:46] *= share
    flow[46:, :, 1] = 0 if is_rigid else 0.5 * np.sin(np.arange(160) / 4)
    _, stabilized = stabilize(film_pan(1), [flow] * 8)
    assert stabilized[:, *SKY, 0] == pytest.approx(float(follows), abs=0.01)


@pytest.mark.parametrize("wall", [0, 180])
@pytest.mark.parametrize("is_mirrored", [False, True])
def test_wall_does_not_follow_a_rigid_subject_that_leaves(wall, is_mirrored):
    scene = np.full_like(TEXTURE, wall)
    scene[40:90, 105:150] = TEXTURE[40:90, 105:150]
    images = [shots.shift(scene, 3 * t) for t in range(9)]
    _, flows = stabilize([image[:, ::-1] for image in images] if is_mirrored else images)
    assert np.abs(flows[:, :15]).mean() < 0.05


@pytest.mark.parametrize("size", [(16, 16), (16, 160), (96, 16)])
@pytest.mark.parametrize("contrast", [0, 1])
def test_tiny_and_blank_frames_get_a_finite_flow(size, contrast):
    image = contrast * TEXTURE[: size[0], : size[1]] / 255
    assert is_camera_static(image, image)
    (flow,) = stabilize_flows([image, image], [np.zeros((*size, 2), np.float32)], [0])
    assert np.abs(flow).max() < 1e-3
