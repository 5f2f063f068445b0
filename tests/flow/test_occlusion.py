"""Tests for the warp confidence and the occlusion mask."""

import numpy as np

from tests.arrays import call_on_arrays
from vidstyle.flow.camera import is_camera_static
from vidstyle.flow.occlusion import non_occlusion_mask, select_flow, warp_confidence
from vidstyle.ops.convert import to_tensor


def test_stretched_region_has_low_confidence_despite_matching_colors() -> None:
    """Twenty columns all sample the same column of the reference."""
    descriptor = np.full((32, 64, 4), 128, np.float32)
    flow = np.zeros((32, 64, 2), np.float32)
    flow[..., 0] = -(np.arange(64) - 20).clip(0, 20)
    confidence = call_on_arrays(warp_confidence, descriptor, descriptor, flow)
    assert confidence[:, 24:36].max() < 0.1
    assert confidence[:, 46:].min() > 0.9


def test_occlusion_mask_excludes_disocclusions_and_motion_boundaries() -> None:
    """A square moves from columns 16 to 31 to columns 24 to 39, over a static background."""
    backward, forward = np.zeros((2, 48, 64, 2), np.float32)
    forward[16:32, 16:32, 0] = 8
    backward[16:32, 24:40, 0] = -8
    mask = non_occlusion_mask(to_tensor(backward), to_tensor(forward))[0, 0]
    assert not mask[16:32, 16:24].any()  # disoccluded
    assert not mask[16:32, 39:41].any()  # the leading motion boundary
    assert mask[17:31, 25:39].all()  # the square
    mask[15:33, 16:41] = 1
    assert mask.all()  # the background


def test_occlusion_mask_excludes_pixels_that_enter_the_view() -> None:
    backward = np.full((16, 32, 2), (3, 0), np.float32)
    mask = non_occlusion_mask(to_tensor(backward), to_tensor(-backward))[0, 0]
    assert mask[:, :-3].all()
    assert not mask[:, -3:].any()


def test_pan_under_a_large_flat_sky_is_no_static_camera():
    scene = np.full((96, 200, 3), 0.7, np.float32)
    scene[76:] = np.random.default_rng(0).random((20, 200, 1))
    scene *= 255
    assert is_camera_static(scene[:, :160], scene[:, :160])
    assert not is_camera_static(scene[:, 30:190], scene[:, :160])


def test_static_camera_does_not_tear_a_face_nor_move_the_beige_wall_between_two_faces():
    """The flow is distorted on a cheek, so zero flow matches better there, though not well."""
    reference = np.full((96, 200, 4), (0.8, 0.7, 0.6, 0.4), np.float32)
    for left in 10, 120:
        reference[10:86, left : left + 64, :3] = np.linspace(0, 0.35, 64)[:, None]
    reference *= 255
    flow = np.full((96, 200, 2), (-4, 0), np.float32)
    flow[38:58, 36:56, 1] = 3 * np.sin(np.arange(20))
    selected, _ = call_on_arrays(
        select_flow, np.roll(reference, 4, axis=1), reference, flow, camera=None
    )
    assert (selected[38:58, 36:56, 0] == -4).all()
    assert not selected[:, 92:106].any()
