"""The canvas warps and blends all its channels alike, and keeps resting pixels exactly."""

from types import SimpleNamespace
from unittest.mock import Mock, patch

import numpy as np
import pytest

from tests.helpers import make_plain_engine, random_blocks, to_frames
from vidstyle.ops.dispatch import view_array, view_tensor
from vidstyle.temporal import detail, rendering
from vidstyle.temporal.canvas import Canvas, Map
from vidstyle.types import People

SIZE, WORKING_SIZE = (96, 128), (24, 32)
each_dtype = pytest.mark.parametrize("dtype", [np.uint8, np.float32])


def make_canvas(seed, dtype=np.uint8):
    """Returns a canvas with random values in every channel."""
    random = np.random.default_rng(seed)
    content = Mock()
    content.detail = view_tensor(random.integers(0, 256, SIZE, np.uint8))
    content.descriptor = view_tensor(255 * random.random((*WORKING_SIZE, 6), np.float32))
    people = People(*random.random((3, *WORKING_SIZE), np.float32)).transform(view_tensor)
    image = view_tensor(random.integers(0, 256, (*SIZE, 3)).astype(dtype))
    canvas = Canvas.create(image, content, people, is_painted=False)
    canvas = canvas.with_maps({name: view_tensor(random.random(WORKING_SIZE)) for name in Map})
    return canvas.correct(view_tensor(random.normal(0, 5, (*WORKING_SIZE, 3)).astype(np.float32)))


def read(canvas):
    """Returns the `pixels` and the `image`, (H, W, C), and the `maps`, (C, h, w), as arrays."""
    pixels, image = view_array(canvas.pixels), view_array(canvas.to_image())
    return SimpleNamespace(pixels=pixels, image=image, maps=canvas.maps[0].numpy())


@each_dtype
@pytest.mark.parametrize("is_oversampled", [False, True])
def test_warp_moves_every_channel_and_keeps_resting_pixels(dtype, is_oversampled):
    canvas = make_canvas(0, dtype)
    flow = np.zeros((*WORKING_SIZE, 2), np.float32)
    flow[:12, :, 0] = 2
    warped = canvas.warp(view_tensor(flow), canvas.oversample() if is_oversampled else None)
    canvas, warped = read(canvas), read(warped)
    np.testing.assert_allclose(warped.pixels[:40, :100], canvas.pixels[:40, 8:108], atol=0.01)
    np.testing.assert_allclose(warped.maps[:, :12, :30], canvas.maps[:, :12, 2:], atol=0.01)
    np.testing.assert_array_equal(warped.image[56:], canvas.image[56:])
    assert (warped.maps[Map.PADDING, :12, 30:] == 1).all()


@each_dtype
def test_blend_interpolates_every_channel(dtype):
    first, second = make_canvas(0, dtype), make_canvas(1, dtype)
    alpha = np.zeros(WORKING_SIZE, np.float32)
    alpha[:, 8:], alpha[:, 20:] = 0.2, 1
    first, second, blended = map(read, (first, second, first.blend(second, view_tensor(alpha))))
    np.testing.assert_allclose(
        blended.maps, (1 - alpha) * first.maps + alpha * second.maps, 0, 1e-3
    )
    np.testing.assert_array_equal(blended.pixels[:, :28], first.pixels[:, :28])
    mixed = 0.8 * first.pixels + 0.2 * second.pixels
    np.testing.assert_allclose(blended.pixels[:, 36:76], mixed[:, 36:76], atol=0.51)
    np.testing.assert_allclose(blended.pixels[:, 84:], second.pixels[:, 84:], atol=1e-3)


@each_dtype
def test_blend_of_equal_canvases_is_exact(dtype):
    alpha = np.random.default_rng(2).random(WORKING_SIZE, np.float32)
    blended = make_canvas(0, dtype).blend(make_canvas(0, dtype), view_tensor(alpha))
    for result, original in zip(blended, make_canvas(0, dtype), strict=True):
        np.testing.assert_array_equal(result, original)


def test_corrections_are_summed_before_the_image_saturates():
    canvas = make_canvas(0)
    flash = view_tensor(np.full((*WORKING_SIZE, 3), 200, np.float32))
    assert canvas.correct(flash).to_image().min() > 170
    restored = view_array(canvas.correct(flash).to_image(-flash)).astype(int)
    assert np.abs(restored - read(canvas).image).max() <= 1


def test_detail_of_a_frame_is_compared_once():
    scene = random_blocks(0, (64, 110))
    frames = to_frames([scene[:, 2 * t : 96 + 2 * t] for t in range(5)])
    compare = Mock(wraps=detail.detail_change_mask)
    with patch.object(rendering, "detail_change_mask", compare):
        results = [*make_plain_engine(keyframe_interval=4, iterations=1).stylize_shot(frames)]
    keyframes = sum(result.checkpoint is not None for result in results)
    assert compare.call_count == (len(frames) - 1) + (keyframes - 1)
