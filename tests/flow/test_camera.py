"""Tests of the detection of a static camera, and of the flow of flat regions."""

from itertools import pairwise

import cv2
import numpy as np
import pytest

from tests.arrays import call_on_arrays
from tests.flow import shots
from tests.flow.shots import SKY, TEXTURE, add_noise, film_head, film_landscape, film_pan
from vidstyle.flow.camera import fill_outlines, is_camera_static, stabilize_flows
from vidstyle.flow.estimators import farneback
from vidstyle.shots.noise import measure_noise

Y, X = np.mgrid[-48:48, -80:80]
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
    first, *_, last = np.float32(add_noise(images))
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
    assert judge(images, noise=10.2 * (disturbance == "grain")) == is_static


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


@pytest.mark.parametrize("has_bank", [False, True])
def test_narrow_still_subject_is_followed_by_a_pan_unless_a_side_stands_still(has_bank):
    images = film_pan(1, horizon=30)
    for image in images:
        image[15:, 62:98] = TEXTURE[15:, 200:236]
        if has_bank:
            image[24:40, :40] = TEXTURE[24:40, 260:300]
    assert judge(images) == has_bank


@pytest.mark.parametrize("sigma", [4, 5])
@pytest.mark.parametrize(
    ("images", "is_static"),
    [(film_head(), True), (film_pan(0, horizon=0), True), (film_pan(1), False)],
)
def test_camera_is_judged_in_heavy_grain(images, is_static, sigma):
    images = add_noise(images, sigma)
    assert judge(images, measure_noise(images[:3], (96, 160)).margin) == is_static


def test_pan_is_found_in_dense_fog():
    assert not judge([120 + image / 20 for image in film_pan(1, horizon=70)])


def test_faint_skyline_in_grain_shows_a_static_camera():
    """Grain changes the skyline and makes its flow tremble, but neither is motion."""
    images = film_pan(1, horizon=0)
    for image in images:
        image[56:] = 60 + TEXTURE[:40, 160:] / 2
    first, *_, last = np.float32(add_noise(images, sigma=8))
    assert is_camera_static(last, first, noise=26.8)


def test_scenery_between_lanes_of_traffic_shows_a_static_camera():
    images = film_pan(2, horizon=0)
    is_scenery = np.arange(96) % 48 < 24
    for image in images:
        image[is_scenery] = TEXTURE[is_scenery, 160:]
    assert judge(images)


def test_pan_is_found_inside_a_border_with_a_soft_edge():
    opacity = np.pad(np.ones(118), 1, constant_values=0.07)
    opacity = np.pad(opacity, 20)[:, None]
    assert not judge([255 + opacity * (image - 255) for image in film_pan(1)])


def test_pan_along_a_level_fence_is_no_static_camera():
    images = film_pan(1, horizon=70)
    for image in images:
        image[:60][np.arange(60) % 12 < 6] = 40
    assert not judge(images)


def test_straight_door_beside_a_head_is_no_border():
    """Without the scenery left of the door, the head would reach the frame's edge."""
    images = film_head()
    for image in images:
        image[:10, :10], image[80:, 10:20] = 180, 60
    assert judge(images)


def test_tilt_from_a_clear_sky_to_the_ground_is_no_static_camera():
    assert not judge(film_pan(0, 1, horizon=96) + film_pan(0, 1))


def stabilize(images, flows=None):
    """Returns the estimated and the stabilized flows of noisy frames."""
    frames = add_noise(images)
    flows = flows or [farneback(after, before) for before, after in pairwise(frames)]
    stabilized = stabilize_flows(np.float32(frames), flows, [0] * len(flows))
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


def stabilize_sky(ground, share=0.0):
    """Returns the sky's flows, given the ground's eight flows, of which the sky shows a share."""
    flows = np.broadcast_to(ground, (8, 96, 160, 2)).astype(np.float32)
    flows[:, :44] *= share
    return stabilize(film_pan(0), [*flows])[1][:, *SKY]


@pytest.mark.parametrize(("zoom", "roll"), [(0.01, 0), (0, 0.01)])
def test_sky_follows_a_zoom_and_a_roll(zoom, roll):
    flow = np.dstack([zoom * X - roll * Y, zoom * Y + roll * X])
    assert np.abs(stabilize_sky(flow) - flow[SKY]).max() < 0.01


def test_sky_does_not_outrun_the_ground_when_a_wide_lens_turns():
    focal_px = 100
    flow = np.dstack([1 + (X / focal_px) ** 2, X * Y / focal_px**2])
    assert np.abs(stabilize_sky(flow) - flow[SKY]).max() < 0.02


def test_wall_rests_behind_a_turntable():
    """Seen from the side, a turning plate has an affine flow that no camera causes."""
    assert not stabilize_sky(np.dstack([-0.12 * (Y - 20), 0.01 * X])).any()


def test_sky_does_not_zoom_with_a_road_that_drags_its_flow_along():
    nearness = np.abs(Y[..., None]) / 1000
    sky = stabilize_sky(nearness * np.dstack([X, Y]), share=0.5)
    assert np.abs(sky[..., 0]).max() < 0.2


@pytest.mark.parametrize(("rows", "speed"), [(10, 1), (22, 0)])
def test_sky_ignores_a_small_foreground_and_rests_behind_a_large_one(rows, speed):
    flow = np.full((96, 160, 2), (1, 0))
    flow[-rows:] = -3, 0
    assert np.abs(stabilize_sky(flow) - (speed, 0)).max() < 0.01


@pytest.mark.parametrize("is_rigid", [False, True])
def test_sky_follows_a_ground_that_misses_one_side_only_if_rigid(is_rigid):
    image = film_pan(0)[0]
    image[:, :44] = image[0, 0]
    flow = np.float32(np.dstack([np.ones_like(X), 0 * Y if is_rigid else np.sin(Y)]))
    _, flows = stabilize([image] * 2, [flow])
    assert flows[:, *SKY, 0] == pytest.approx(float(is_rigid), abs=0.01)


def test_sky_does_not_follow_one_side_of_a_road():
    flow = np.dstack([np.where(X < 0, -2 - np.abs(Y) / 16, 2), 0 * Y])
    assert np.abs(stabilize_sky(flow, share=0.3)[..., 0]).max() < 1


def test_sky_follows_a_pan_past_a_subject_on_one_side():
    flow = np.full((96, 160, 2), (1, 0))
    flow[66:, :40] = -2, 0
    assert np.abs(stabilize_sky(flow) - (1, 0)).max() < 0.01


def test_sky_does_not_follow_the_head_in_a_selfie():
    flow = np.full((96, 160, 2), (1, 0))
    flow[:, 24:136] = -1, 1
    assert np.abs(stabilize_sky(flow) - (1, 0)).max() < 0.01


def test_sky_follows_a_slow_pan_whose_flow_trembles():
    tremble = np.random.default_rng(0).normal(0, 0.1, (9, 96, 160, 2))
    sky = stabilize_sky(np.diff(tremble, axis=0) + np.array([0.4, 0]))
    assert np.abs(sky - (0.4, 0)).mean() < 0.05


def test_wall_does_not_follow_a_large_subject_if_the_other_side_stands_still():
    image = np.full((96, 160, 3), 180.0)
    image[:, 110:], image[42:54, :12] = TEXTURE[:, :50], TEXTURE[:12, :12]
    flow = np.zeros((96, 160, 2), np.float32)
    flow[:, 100:] = np.dstack([-Y, X + 40])[:, 100:] / 60
    _, flows = stabilize([image] * 9, [flow] * 8)
    assert np.abs(flows[:, :20, :80]).max() < 0.01


def test_flat_cheeks_do_not_confirm_a_motion_for_the_wall():
    flow = np.dstack([np.ones_like(X), np.sin(X / 4)]).astype(np.float32)
    flow[:46, :30] = flow[:46, 130:] = 0
    _, flows = stabilize(film_pan(0), [flow] * 8)
    assert not flows[:, :30, :20].any()


def test_sky_with_unmeasured_noise_follows_the_camera():
    flow = np.float32(np.dstack([Y > -4, 0 * Y]))
    _, flows = stabilize(add_noise(film_pan(1), sigma=2), [flow] * 8)
    assert flows[:, *SKY, 0].mean() > 0.9


def test_frozen_codec_noise_is_no_subject():
    """The sky has the same faint noise in each frame, so the sky's flow is zero."""
    images = np.float32(film_pan(2)) / 4
    images[:, :40] += np.random.default_rng(0).normal(0, 1, (40, 160, 1))
    flow = np.full((96, 160, 2), (2, 0), np.float32)
    flow[:44] = 0
    flows = np.stack([*stabilize_flows(images, [flow] * 8, [0] * 8)])
    assert np.abs(flows[:, *SKY] - (2, 0)).max() < 0.01


def test_grainy_sky_follows_the_camera():
    frames = add_noise(film_landscape(SHAKE), sigma=6)
    estimated = [farneback(after, before) for before, after in pairwise(frames)]
    flows = np.stack([*stabilize_flows(np.float32(frames), estimated, [20.4] * 8)])
    assert measure_sky_errors(flows, SHAKE).max() < 0.2


def test_flow_does_not_tear_between_texture_and_a_resting_wall():
    image = np.full((96, 160, 3), 180.0)
    image[30:70, 60:100] = TEXTURE[:40, :40]
    _, (flow,) = stabilize([image] * 2, [np.ones((96, 160, 2), np.float32)])
    assert flow[50, [10, 80], 0] == pytest.approx((0, 1))
    assert np.abs(np.diff(flow, axis=1)).max() < 0.2


def test_outlines_are_filled_but_not_up_to_the_frame_edge():
    mask = np.zeros((96, 160), bool)
    mask[20:80, [20, 70]] = True
    assert call_on_arrays(fill_outlines, mask)[50, [5, 45, 100]].tolist() == [0, 1, 0]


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
    image = contrast * TEXTURE[: size[0], : size[1]]
    assert is_camera_static(image, image)
    (flow,) = stabilize_flows([image, image], [np.zeros((*size, 2), np.float32)], [0])
    assert np.abs(flow).max() < 1e-3
