"""Tests for backward warping and operations on flow fields."""

import cv2
import numpy as np
import pytest

from tests.arrays import call_on_arrays
from tests.scenes import Scene, procedural_image
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.warp import (
    compose_flows,
    out_of_view_mask,
    oversample,
    sample,
    warp,
    warp_oversampled,
    warp_pixels,
)
from vidstyle.types import Flow


def constant_flow(dx: float, dy: float, size: tuple[int, int]) -> Flow:
    return np.full((*size, 2), (dx, dy), np.float32)


def noise(*shape: int) -> np.ndarray:
    return np.random.default_rng(0).random(shape, np.float32)


def warp_as_tensor(image: np.ndarray, flow: Flow) -> np.ndarray:
    return to_array(warp(to_tensor(image), to_tensor(flow)), np.float32).reshape(image.shape)


def warp_array(image: np.ndarray, flow: Flow) -> np.ndarray:
    return call_on_arrays(warp_pixels, image, flow)


def oversample_and_warp(image: np.ndarray, flow: Flow) -> np.ndarray:
    return call_on_arrays(warp_oversampled, call_on_arrays(oversample, image), flow)


arrays_and_tensors = pytest.mark.parametrize("warp", [warp_array, warp_as_tensor])


@arrays_and_tensors
def test_warp_follows_flow_and_replicates_border(warp) -> None:
    for shape in ((20, 30), (20, 30, 3), (1, 9, 3), (1, 1, 3)):
        image = noise(*shape)
        height, width = shape[:2]
        warped = warp(image, constant_flow(3, -2, (height, width)))
        rows = np.arange(height) - 2
        columns = np.arange(width) + 3
        expected = image[rows.clip(0)][:, columns.clip(max=width - 1)]
        np.testing.assert_allclose(warped, expected, atol=1e-5)  # `grid_sample` rounds positions


def test_pixels_with_zero_flow_are_bit_identical() -> None:
    image = noise(60, 80, 3)
    flow = np.zeros((60, 80, 2), np.float32)
    flow[5:10, 5:10] = 0.4, 0.3
    flow[20:30, 50:60] = 4, -3
    warped = warp_array(image, flow)
    np.testing.assert_allclose(warped[20:30, 50:60], image[17:27, 54:64], atol=1e-6)
    is_static = ~flow.any(axis=2)
    np.testing.assert_array_equal(warped[is_static], image[is_static])


@pytest.mark.parametrize("dtype", [np.uint8, np.float32])
def test_oversampled_image_is_exact_at_whole_pixels(dtype) -> None:
    image = (255 * noise(60, 80, 4)).astype(dtype)
    flow = np.zeros((30, 40, 2), np.float32)
    flow[10:20, 10:20] = 2, -1.5
    warped = oversample_and_warp(image, flow)
    np.testing.assert_array_equal(warped[22:38, 22:38], image[19:35, 26:42])
    np.testing.assert_array_equal(warped[42:], image[42:])


@pytest.mark.parametrize("shift", [-0.25, 0.1, 0.5, 0.75])
@pytest.mark.parametrize("direction", [(1, 0), (0, 1)])
def test_oversampled_image_keeps_fine_stripes_between_pixels(shift, direction) -> None:
    """Plain bilinear interpolation would lose up to 29 % of these stripes, four pixels apart."""
    positions = np.dstack([np.indices((24, 24), np.float32)[direction[0]]] * 4)
    flow = shift * constant_flow(*direction, (24, 24))
    warped = oversample_and_warp(np.sin(np.pi / 2 * positions), flow)
    errors = warped - np.sin(np.pi / 2 * (positions + shift))
    assert np.abs(errors[4:-4, 4:-4]).max() < 0.08


def test_repeated_lanczos_warping_preserves_detail() -> None:
    """With a keyframe interval of 1, each frame is warped from the one before."""
    texture = procedural_image(120, 160).astype(np.float32) / 255
    image = cv2.GaussianBlur(texture, (0, 0), 0.6)  # band-limit it
    warped = image
    for dx, dy in np.random.default_rng(0).uniform(-1, 1, (10, 2)):
        warped = warp_array(warped, constant_flow(dx, dy, (120, 160)))
        warped = warp_array(warped, constant_flow(-dx, -dy, (120, 160)))

    def detail_std(array: np.ndarray) -> float:
        return float((array - cv2.GaussianBlur(array, (0, 0), 1))[24:-24, 24:-24].std())

    assert detail_std(warped) == pytest.approx(detail_std(image), rel=0.1)


@arrays_and_tensors
def test_low_resolution_flow_is_scaled_to_image(warp) -> None:
    image = noise(40, 60, 3)
    warped = warp(image, constant_flow(1, 0, (20, 30)))
    np.testing.assert_allclose(warped[:, :-2], image[:, 2:], atol=1e-5)


def test_tensors_and_arrays_are_warped_alike() -> None:
    image = noise(20, 30, 3)
    flow = np.round(256 * noise(20, 30, 2) - 128) / 32  # OpenCV rounds to 1/32 pixel
    np.testing.assert_allclose(warp_as_tensor(image, flow), sample(image, flow), atol=1e-5)


def test_composed_flow_matches_direct_flow() -> None:
    scene = Scene()
    composed = compose_flows(scene.flow(5, 4), scene.flow(4, 3))
    visible = scene.visible(5, 4) & scene.visible(5, 3)
    assert np.quantile(np.abs(composed - scene.flow(5, 3))[visible], 0.98) < 0.05


def test_out_of_view_mask_respects_tolerance() -> None:
    mask = out_of_view_mask(constant_flow(3, 0, (10, 20)), tolerance=1)
    np.testing.assert_array_equal(mask, np.broadcast_to(np.arange(20) > 17, (10, 20)))
