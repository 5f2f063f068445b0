"""Tests of mask tracking."""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import (
    cheap_keywords,
    fast_settings,
    list_masks,
    make_style,
    read_masks,
    read_stack,
    track_only,
    write_png,
)
from tests.scenes import Scene, procedural_image
from vidstyle import stylize
from vidstyle.errors import UsageError
from vidstyle.media.images.sequences import format_frames
from vidstyle.pipeline.job.description import Job
from vidstyle.progress import Progress, Step
from vidstyle.tracking.segment import iou

pytestmark = pytest.mark.usefixtures("sam")

SCENE = Scene(size=(108, 192), disc_start=(0.2, 0.5), disc_step=(2.4, 0.4), pan=(-0.8, 0.6))
"""A disc moves over a panning background."""
SECOND_SCENE = Scene((108, 192), procedural_image(150, 240, 9), disc_start=(0.2, 0.5))
"""A second shot with the same disc on another background."""
MOVED_SCENE = replace(SECOND_SCENE, disc_start=(0.7, 0.5))


def make_video(directory: Path, *shots: tuple[Scene, Iterable[int]]) -> Path:
    """Writes a video of (scene, times) pairs."""
    images = [scene.frame(t) for scene, times in shots for t in times]
    return make_clip(directory / "video.mkv", images, codec="ffv1", pix_fmt="bgr0")


def mask_settings(path: Path, mask: np.ndarray) -> dict[str, Any]:
    return {"mask": [str(write_png(path, 255 * mask.astype(np.uint8)))], "mask_track": True}


def track(video: Path, **keywords: object) -> np.ndarray:
    """Returns the tracked boolean masks of all frames, (frames, H, W)."""
    settings = fast_settings(**keywords)
    job = Job(video, (), video.with_name("out.mp4"), settings)
    track_only(job)
    return read_masks(list_masks(job))


@pytest.mark.slow
def test_mask_tracks_moving_object_and_restarts_in_each_shot(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    video = make_video(tmp_path, (SCENE, range(0, 15, 3)), (SECOND_SCENE, range(4)))
    masks = track(video, **mask_settings(tmp_path / "mask.png", SCENE.on_disc(0)))
    assert iou(masks[3], SCENE.on_disc(9)) > 0.9  # a frame that the model skips
    assert iou(masks[4], SCENE.on_disc(12)) > 0.9
    assert iou(masks[5], SECOND_SCENE.on_disc(0)) > 0.9
    assert iou(masks[8], SECOND_SCENE.on_disc(3)) > 0.9
    (message,) = caplog.messages
    assert "mask.png was applied anew after a cut, at frame 5," in message


@pytest.mark.slow
def test_each_shot_starts_from_its_own_frame_of_a_mask_video(tmp_path: Path) -> None:
    video = make_video(tmp_path, (SCENE, range(3)), (MOVED_SCENE, range(3)))
    (tmp_path / "masks").mkdir()
    for index, scene in enumerate([SCENE] * 3 + [MOVED_SCENE] * 3):
        write_png(tmp_path / "masks" / f"{index}.png", scene.on_disc(0) * np.uint8(255))
    masks = track(video, mask=[str(tmp_path / "masks")], mask_track=True)
    assert iou(masks[5], MOVED_SCENE.on_disc(2)) > 0.9


@pytest.mark.slow
def test_point_in_input_pixels_selects_object_up_to_the_cut(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    video = make_video(tmp_path, (SCENE, range(3)), (MOVED_SCENE, range(3)))
    masks = track(video, select=["38,54"], size=48)
    assert masks.shape[1:] == SCENE.size  # tracked at the size of the input
    assert iou(masks[2], SCENE.on_disc(2)) > 0.85
    assert not masks[3:].any()
    (message,) = caplog.messages
    assert message.startswith("--select: the object of 38,54 is absent from frames 3-5;")


@pytest.mark.slow
def test_warning_names_frames_from_which_object_is_absent(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    scene = Scene((144, 256), disc_start=(0.5, 0.5), disc_step=(6, 0), disc_radius=0.25)
    video = make_video(tmp_path, (scene, [12, 15, 18, 29, 30, 31, 18]))
    masks = track(video, **mask_settings(tmp_path / "mask.png", scene.on_disc(12)))
    assert iou(masks[6], scene.on_disc(18)) > 0.9
    (message,) = caplog.messages
    assert message.startswith(f"--mask-track: the object of {tmp_path / 'mask.png'} is absent from")


def test_black_mask_is_rejected(tmp_path: Path) -> None:
    mask = mask_settings(tmp_path / "mask.png", np.zeros(SCENE.size))
    with pytest.raises(UsageError, match=r"mask\.png is black in its first frame"):
        track(make_video(tmp_path, (SCENE, range(2))), **mask)


@pytest.mark.slow
def test_job_interrupted_before_its_first_frame_does_not_track_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Interrupt(Progress):
        def step(self, step: Step) -> None:
            raise KeyboardInterrupt

    video = make_video(tmp_path, (SCENE, range(2)))
    arguments = video, make_style(tmp_path / "style.png"), tmp_path / "out"
    for point in ("150,10", "38,54"):  # the masks of other settings are not reused
        settings = cheap_keywords(select=[point], mask_invert=True)
        with pytest.raises(KeyboardInterrupt):
            stylize(*arguments, progress=Interrupt(), **settings)
    monkeypatch.delattr("vidstyle.tracking.named.track")
    change = np.abs(read_stack(stylize(*arguments, **settings)) - read_stack(video))[1].mean(axis=2)
    assert np.median(change[SCENE.on_disc(1)]) == 0
    assert np.median(change[~SCENE.on_disc(1)]) > 2


@pytest.mark.slow
def test_interrupted_tracking_keeps_its_masks(tmp_path: Path) -> None:
    class Interrupt(Progress):
        def stage(self, name: str, done: int = 0, total: int = 0) -> None:
            if done / total >= 0.4:
                raise KeyboardInterrupt

    video = make_video(tmp_path, (SCENE, range(0, 15, 3)))
    settings = fast_settings(select=["38,54"])
    job = Job(video, (), tmp_path / "out.mp4", settings)
    with pytest.raises(KeyboardInterrupt):
        track_only(job, Interrupt())
    saved = {file: file.stat().st_mtime_ns for file in job.workspace_directory.glob("masks/*/*")}
    assert len(saved) == 3
    track_only(job)
    assert all(file.stat().st_mtime_ns == time for file, time in saved.items())
    masks = read_masks(list_masks(job))
    assert all(iou(masks[index], SCENE.on_disc(3 * index)) > 0.85 for index in (3, 4))


def test_frames_are_formatted_as_ranges() -> None:
    assert format_frames([3]) == "frame 3"
    assert format_frames([9, 3, 4, 5]) == "frames 3-5, 9"
