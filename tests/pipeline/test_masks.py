"""Tests of mask tracking."""

from __future__ import annotations

from pathlib import Path

import cv2
import numpy as np
import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import fast_settings, make_style
from tests.scenes import Scene, procedural_image
from vidstyle.errors import UsageError
from vidstyle.media.source import open_source
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.masks import track_masks, tracked_masks_path
from vidstyle.progress import Progress

SCENE = Scene(size=(108, 192), disc_start=(0.2, 0.5), disc_step=(2.4, 0.4), pan=(-0.8, 0.6))
"""A disc moves over a panning background."""
SECOND_SCENE = Scene((108, 192), procedural_image(150, 240, 9), disc_start=(0.2, 0.5))
"""A second shot with the same disc on another background."""


def track(scenes: list[tuple[Scene, int]], directory: Path, mask: np.ndarray) -> np.ndarray:
    """Tracks `mask` through a video of (scene, frame count) pairs.

    Returns the boolean masks of all frames, (frames, H, W).
    """
    images = [scene.frame(t) for scene, frames in scenes for t in range(frames)]
    video = make_clip(directory / "video.mkv", images, codec="ffv1", pix_fmt="bgr0")
    cv2.imwrite(str(directory / "mask.png"), 255 * mask.astype(np.uint8))
    settings = fast_settings(mask={"paths": [str(directory / "mask.png")], "track": True})
    job = Job.create(video, make_style(directory / "style.png"), directory / "out.mp4", settings)
    track_masks(job, open_source(video, settings.run), Progress())
    masks = open_source(tracked_masks_path(job) / "0", settings.run)
    return np.stack([frame.rgb[..., 0] > 127 for frame in masks.frames()])


def iou(first: np.ndarray, second: np.ndarray) -> float:
    return float((first & second).sum() / (first | second).sum())


def test_mask_tracks_moving_object_and_restarts_in_each_shot(tmp_path: Path) -> None:
    masks = track([(SCENE, 50), (SECOND_SCENE, 4)], tmp_path, SCENE.on_disc(0))
    assert iou(masks[49], SCENE.on_disc(49)) > 0.9
    assert iou(masks[50], SECOND_SCENE.on_disc(0)) > 0.9
    assert iou(masks[53], SECOND_SCENE.on_disc(3)) > 0.9


def test_warning_names_frame_where_object_is_lost(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    scene = Scene((144, 256), disc_start=(0.5, 0.5), disc_step=(6, 0), disc_radius=0.25)
    masks = track([(scene, 30)], tmp_path, scene.on_disc(0))
    lost = masks.any(axis=(1, 2)).argmin()
    assert scene.on_disc(lost - 1).any()
    assert scene.on_disc(lost).sum() < 20
    (message,) = caplog.messages
    assert message.startswith(
        f"mask.track: lost the object of {tmp_path / 'mask.png'} at frame {lost + 1};"
    )


def test_black_mask_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=r"mask\.png is black in its first frame"):
        track([(SCENE, 2)], tmp_path, np.zeros(SCENE.size))
