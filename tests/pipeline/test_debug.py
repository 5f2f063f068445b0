"""Tests of `--debug`."""

import numpy as np
import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import fast_settings, make_style, read_stack
from tests.scenes import Scene
from vidstyle import UsageError, stylize


def test_debug_images_show_flow_confidence_renewal_and_keyframes(tmp_path):
    scene = Scene(size=(48, 96), pan=(4, 0), zoom=1, turn=0, disc_radius=0)
    images = [scene.frame(t) for t in range(4)]
    video = make_clip(tmp_path / "pan.mkv", images, codec="ffv1", pix_fmt="bgr0")
    style = make_style(tmp_path / "style.png")
    stylize(video, style, tmp_path / "out.mp4", fast_settings(run={"debug": tmp_path / "debug"}))
    flow, confidence, renewed, keyframe = (
        read_stack(tmp_path / "debug" / "out.mp4" / kind)
        for kind in ("flow", "confidence", "renewed", "keyframe")
    )
    assert list(keyframe.mean(axis=(1, 2, 3))) == [255, 0, 0, 255]
    assert np.median(flow[1], axis=(0, 1)) == pytest.approx((255, 128, 128), abs=12)
    assert confidence[3, :, :70].mean() > 200 > 20 > confidence[3, :, 88:].mean()
    assert renewed[3, :, :70].mean() < 20 < 200 < renewed[3, :, 88:].mean()
    with pytest.raises(UsageError, match=r"--debug: cannot write to .*pan.mkv"):
        stylize(video, style, tmp_path / "other.mp4", fast_settings(run={"debug": video}))
