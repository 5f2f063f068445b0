"""Tests masks that follow what they show in the first frame of a shot."""

from __future__ import annotations

from pathlib import Path

import cv2
import numpy as np
import pytest

from tests.clips import make_clip
from tests.job.helpers import make_style, quick
from tests.scenes import Scene, procedural_picture
from vidstyle.errors import UsageError
from vidstyle.job.job import Job
from vidstyle.job.masks import follow_masks, followed_masks
from vidstyle.job.progress import Progress
from vidstyle.media.reader import open_source

SCENE = Scene(size=(108, 192), disc_start=(0.2, 0.5), disc_step=(2.4, 0.4), pan=(-0.8, 0.6))
"""A disc flies over a picture."""
OTHER = Scene((108, 192), procedural_picture(150, 240, 9), disc_start=(0.2, 0.5))
"""The same, after a cut."""


def followed(scenes: list[tuple[Scene, int]], folder: Path, mask: np.ndarray) -> np.ndarray:
    """Returns the masks of all frames of a film, (frames, H, W) bool.

    It has so many frames of each scene. The mask shows the disc in the first one.
    """
    pictures = [scene.frame(t) for scene, frames in scenes for t in range(frames)]
    film = make_clip(folder / "film.mkv", pictures, codec="ffv1", pix_fmt="bgr0")
    cv2.imwrite(str(folder / "mask.png"), 255 * mask.astype(np.uint8))
    settings = quick(mask={"paths": [str(folder / "mask.png")], "follow": True})
    job = Job.of(film, make_style(folder / "style.png"), folder / "out.mp4", settings)
    follow_masks(job, open_source(film, settings.run), Progress())
    masks = open_source(followed_masks(job) / "0", settings.run)
    return np.stack([frame.rgb[..., 0] > 127 for frame in masks.frames()])


def overlap(one: np.ndarray, other: np.ndarray) -> float:
    return float((one & other).sum() / (one | other).sum())


def test_a_mask_stays_on_a_moving_thing_and_starts_again_in_each_shot(tmp_path: Path) -> None:
    masks = followed([(SCENE, 50), (OTHER, 4)], tmp_path, SCENE.on_disc(0))
    assert overlap(masks[49], SCENE.on_disc(49)) > 0.9
    assert overlap(masks[50], OTHER.on_disc(0)) > 0.9
    assert overlap(masks[53], OTHER.on_disc(3)) > 0.9


def test_a_warning_names_the_frame_in_which_a_followed_thing_is_lost(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    scene = Scene((144, 256), disc_start=(0.5, 0.5), disc_step=(6, 0), disc_radius=0.25)
    masks = followed([(scene, 30)], tmp_path, scene.on_disc(0))
    lost = masks.any(axis=(1, 2)).argmin()
    assert scene.on_disc(lost - 1).any()
    assert scene.on_disc(lost).sum() < 20
    (message,) = caplog.messages
    assert message.startswith(f"mask.follow: frame {lost + 1} does not show what ")


def test_a_black_mask_cannot_be_followed(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=r"mask\.png: begins black"):
        followed([(SCENE, 2)], tmp_path, np.zeros(SCENE.size))
