"""The strokes on walls and skies must move with the camera, and with nothing else."""

from unittest.mock import patch

import cv2
import numpy as np
import pytest

from tests.flow.shots import SKY, add_caption, add_noise, film_head, film_pan
from tests.helpers import make_bare_engine, make_plain_engine, stack_images, to_frames
from vidstyle.flow.estimators import ESTIMATORS, FlowEstimator
from vidstyle.ops.dispatch import view_array
from vidstyle.temporal.warm_start import warp_reference

NOISY_PAN = to_frames(add_noise(film_pan(2, 2)))


def stylize(images, paintings=None, **settings):
    engine = make_plain_engine(**settings)
    frames = to_frames(add_noise(images))
    return stack_images(engine.stylize_shot(frames, paintings=paintings))


@pytest.mark.slow
@pytest.mark.parametrize("interval", [3, 24])
def test_wall_behind_a_head_stands_still(interval):
    wall = stylize(film_head(), keyframe_interval=interval)[:, :, :20]
    assert np.abs(np.diff(wall, axis=0)).mean() < 1


@pytest.mark.slow
def test_wall_stands_still_before_the_first_painted_keyframe():
    painting = add_noise(film_head(), sigma=30)[8]
    wall = stylize(film_head(), {8: painting})[:, :, :20]
    assert np.abs(np.diff(wall, axis=0)).mean() < 1


@pytest.mark.slow
@pytest.mark.parametrize(("has_caption", "interval"), [(False, 24), (True, 5)])
def test_sky_moves_evenly_with_a_pan(has_caption, interval):
    images = [add_caption(image) if has_caption else image for image in film_pan(1, 11, 40)]
    sky = stylize(images, keyframe_interval=interval, saliency=has_caption)[:, *SKY]
    errors = np.abs(sky[1:, :, :-1] - sky[:-1, :, 1:]).mean(axis=(1, 2, 3))
    frozen = np.abs(np.diff(sky[0], axis=1)).mean()
    assert errors.max() < 0.25 * frozen


@pytest.mark.slow
def test_flow_files_are_not_stabilized(tmp_path):
    flow = np.full((96, 160, 2), (2, 0), np.float32)
    flow[:40] = 0, 1
    cv2.writeOpticalFlow(str(tmp_path / "backward_2_1.flo"), flow)
    with patch("vidstyle.temporal.propagation.warp_reference", wraps=warp_reference) as warp:
        [*make_bare_engine(flow=str(tmp_path)).stylize_shot(NOISY_PAN)]
    np.testing.assert_array_equal(view_array(warp.call_args.args[2].flow), flow)


@pytest.mark.slow
@pytest.mark.parametrize(("is_noisy", "sky_flow"), [(True, (2, 0)), (False, (0, 1))])
def test_estimator_decides_whether_its_flow_is_stabilized(is_noisy, sky_flow, monkeypatch):
    flow = np.full((96, 160, 2), (2, 0), np.float32)
    flow[:40] = 0, 1
    monkeypatch.setitem(ESTIMATORS, "none", FlowEstimator(lambda *_: flow, is_noisy))
    with patch("vidstyle.temporal.propagation.warp_reference", wraps=warp_reference) as warp:
        [*make_bare_engine(flow="none").stylize_shot(NOISY_PAN)]
    assert np.abs(view_array(warp.call_args.args[2].flow)[SKY] - sky_flow).max() < 0.01
