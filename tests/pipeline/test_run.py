"""Tests of running, interrupting and resuming a job."""

import gc
import logging
import subprocess
import sys
import weakref
from pathlib import Path
from typing import Any
from unittest.mock import patch

import av
import numpy as np
import pytest

from tests.clips import Extras, make_clip, read_packets, read_times
from tests.pipeline.helpers import (
    CHEAP_KEYWORDS,
    FAST_KEYWORDS,
    FRAMES,
    Interrupted,
    Recorder,
    cheap_keywords,
    fast_keywords,
    make_style,
    make_take,
    make_video,
    read_files,
    read_stack,
    write_png,
)
from tests.scenes import procedural_image
from vidstyle import Stylizer, stylize
from vidstyle.pipeline.workspace.frame_store import FrameStore


@pytest.fixture(scope="module")
def video(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A video of two shots."""
    return make_video(tmp_path_factory.mktemp("video") / "video.mkv")


@pytest.fixture(scope="module")
def style(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_style(tmp_path_factory.mktemp("style") / "style.png")


@pytest.fixture(scope="module")
def expected(video: Path, style: Path, tmp_path_factory: pytest.TempPathFactory) -> list[bytes]:
    """The output frames of an uninterrupted job."""
    output = tmp_path_factory.mktemp("uninterrupted") / "out"
    progress = Recorder()
    stylize(video, style, output, progress=progress, **CHEAP_KEYWORDS)
    assert progress.started == [(2 * FRAMES, 0)]
    assert progress.frames == list(range(2 * FRAMES))
    assert list(output.parent.iterdir()) == [output]
    return read_files(output)


KILL_WHILE_SAVING = """
import os, sys
from tests.pipeline.helpers import fast_keywords
from vidstyle import stylize
from vidstyle.paths import name_temporary_file
from vidstyle.pipeline.workspace import frame_store

write = frame_store._write_png

def write_or_exit(path, image):
    if path.stem.endswith("-0000006"):
        name_temporary_file(path).write_bytes(b"truncated")
        os._exit(9)  # skips all cleanup
    write(path, image)

frame_store._write_png = write_or_exit
os.environ["OMP_NUM_THREADS"] = "1"  # saves the frames in order
stylize(*sys.argv[1:], **fast_keywords(keyframe_interval=4))
"""


@pytest.mark.slow
def test_killed_job_resumes_from_checkpoint_with_identical_frames(
    style: Path, tmp_path: Path
) -> None:
    """The process is killed while it is saving frame 6, after the keyframes 0 and 4."""
    take = make_take(tmp_path / "take.mkv", 13)
    settings = fast_keywords(keyframe_interval=4)
    whole, resumed = Recorder(), Recorder()
    stylize(take, style, tmp_path / "whole", progress=whole, **settings)
    output = tmp_path / "job" / "out"
    killed = subprocess.run([sys.executable, "-c", KILL_WHILE_SAVING, take, style, output])
    assert killed.returncode == 9
    stylize(take, style, output, progress=resumed, **settings)
    assert resumed.started == [(13, 6)]
    assert resumed.frames == list(range(6, 13))
    assert whole.steps[0] == 0
    assert resumed.steps
    assert resumed.steps == [index for index in whole.steps if index > 4]
    assert read_files(output) == read_files(tmp_path / "whole")
    assert list(output.parent.iterdir()) == [output]


def test_checkpoint_of_another_layout_is_passed_over(style: Path, tmp_path: Path) -> None:
    take, output = make_take(tmp_path / "take.mkv", 9), tmp_path / "out"
    settings, save = cheap_keywords(keyframe_interval=4), FrameStore.save_frame

    def save_six(store, index, image):  # `stop_after` would leave open how many more are saved
        if index >= 6:
            raise Interrupted
        save(store, index, image)

    with patch.object(FrameStore, "save_frame", save_six), pytest.raises(Interrupted):
        stylize(take, style, output, **settings)
    (checkpoint,) = tmp_path.glob("*/checkpoints/*-0000004.npz")
    np.savez(checkpoint, record="[1, 2, 3]")
    resumed = Recorder()
    stylize(take, style, output, progress=resumed, **settings)
    assert resumed.started[0][1] >= 6
    assert len(read_files(output)) == 9


@pytest.mark.slow
def test_job_with_another_end_or_style_scale_loses_nothing(
    video: Path, style: Path, expected: list[bytes], tmp_path: Path
) -> None:
    output = tmp_path / "out"
    stopped = Recorder(stop_after=4)
    with pytest.raises(Interrupted):
        stylize(video, style, output, progress=stopped, **CHEAP_KEYWORDS)
    assert stopped.is_closed  # otherwise a notebook keeps a stale progress bar
    for typo in {"style_scale": 2.0}, {"end": "2f"}, {"end": "5f"}:
        with pytest.raises(Interrupted):
            stylize(video, style, output, progress=Recorder(stop_after=1), **cheap_keywords(**typo))
    progress = Recorder()
    stylize(video, style, output, progress=progress, **cheap_keywords(device="cpu"))
    assert read_files(output) == expected
    assert progress.frames == [4, 5]


@pytest.mark.parametrize("feature", ["schedule", "loop with tracked mask"])
@pytest.mark.usefixtures("sam")
def test_resuming_gives_identical_frames(
    feature: str, video: Path, style: Path, tmp_path: Path
) -> None:
    if feature == "schedule":
        other = make_style(tmp_path / "other.png", seed=8)
        schedule = f"0s: {style}, 0.04s: {other}"
        settings = cheap_keywords(style_schedule=schedule, style_fade=0.1)
        styles = []
    else:
        mask = np.zeros((32, 48), np.uint8)
        mask[8:24, 12:36] = 255
        masks = [str(write_png(tmp_path / "mask.png", mask))]
        settings = cheap_keywords(mask=masks, mask_track=True, loop=True, end=f"{FRAMES}f")
        styles = [style]
    stylize(video, styles, tmp_path / "uninterrupted", **settings)
    with pytest.raises(Interrupted):
        stylize(video, styles, tmp_path / "out", progress=Recorder(stop_after=2), **settings)
    stylize(video, styles, tmp_path / "out", **settings)
    assert read_files(tmp_path / "out") == read_files(tmp_path / "uninterrupted")


@pytest.mark.slow
def test_color_settings_reuse_frames_of_kept_workspace(
    video: Path, style: Path, tmp_path: Path
) -> None:
    output = tmp_path / "out"
    stylize(video, style, output, keep_workspace=True, **FAST_KEYWORDS)
    source = read_stack(video)
    stylized = read_stack(output)

    def recomposite(**color: object) -> Any:
        progress = Recorder()
        settings = fast_keywords(**color)
        stylize(
            video, style, output, overwrite=True, keep_workspace=True, progress=progress, **settings
        )
        assert progress.frames == []
        return read_stack(output)

    np.testing.assert_array_equal(recomposite(strength=0.0), source)
    assert np.abs(recomposite(strength=0.5) - (source + stylized) / 2).max() <= 1
    assert (
        np.abs(recomposite(preserve_brightness=1) - source).mean()
        < np.abs(stylized - source).mean()
    )
    preserved = recomposite(preserve_color=1.0)
    assert np.abs(preserved.mean(axis=(1, 2)) - source.mean(axis=(1, 2))).max() < 3
    assert (
        np.abs(recomposite(preserve_color=0.25) - (0.75 * stylized + 0.25 * preserved)).max() <= 1
    )


@pytest.mark.slow
def test_another_output_encodes_kept_frames_only_after_they_are_renamed(
    video: Path, style: Path, tmp_path: Path
) -> None:
    def is_optimised(name: str, **options: Any) -> bool:
        progress = Recorder()
        stylize(video, style, tmp_path / name, progress=progress, **CHEAP_KEYWORDS | options)
        return bool(progress.steps)

    assert is_optimised("a.mp4", end="2f", keep_workspace=True)
    assert is_optimised("b.mp4", end="2f")
    (tmp_path / "a.mp4.vidstyle").rename(tmp_path / "a.mov.vidstyle")
    assert not is_optimised("a.mov", end="2f", strength=0.5)
    assert [path.name for path in tmp_path.glob("*.vidstyle")] == ["a.mov.vidstyle"]


@pytest.mark.slow
def test_only_masked_region_is_stylized(video: Path, style: Path, tmp_path: Path) -> None:
    mask = np.zeros((32, 48), np.uint8)
    mask[:, 24:] = 255
    masks = [str(write_png(tmp_path / "mask.png", mask))]
    seams, settings = {}, fast_keywords(mask=masks, keep_workspace=True, overwrite=True)
    for blend in ("alpha", "poisson"):
        output = stylize(video, style, tmp_path / "out", mask_blend=blend, **settings)
        change = np.abs(read_stack(output) - read_stack(video))
        assert change[:, :, :24].max() == 0
        assert change[:, :, 24:].mean() > 2
        seams[blend] = change[:, :, 24].mean()
    assert seams["poisson"] < seams["alpha"] / 2


@pytest.mark.usefixtures("sam")
def test_shots_and_stage_times_are_logged(
    video: Path, style: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    mask = np.zeros((32, 48), np.uint8)
    mask[8:24, 12:36] = 255
    masks = [str(write_png(tmp_path / "mask.png", mask))]
    with caplog.at_level(logging.INFO, "vidstyle"):
        stylize(video, style, tmp_path / "out", **cheap_keywords(mask=masks, mask_track=True))
    assert "video.mkv: shot 1 starts at frame 0" in caplog.messages
    assert f"video.mkv: shot 2 starts at frame {FRAMES}, since " in caplog.text
    stages = {message.partition(":")[0].removeprefix("time for ") for message in caplog.messages}
    assert stages >= {"decoding", "mask tracking", "saving", "encoding"}


def test_timestamps_and_audio_are_preserved(style: Path, tmp_path: Path) -> None:
    clip = make_clip(tmp_path / "clip.mp4", 4, pts=[0, 1, 3, 4], audio="aac")
    stylize(clip, style, tmp_path / "out.mp4", **CHEAP_KEYWORDS)
    assert read_times(tmp_path / "out.mp4") == read_times(clip)
    assert read_packets(tmp_path / "out.mp4", "audio") == read_packets(clip, "audio")


def test_loop_lasts_as_long_as_its_frames(style: Path, tmp_path: Path) -> None:
    timing = {"rate": 10, "pts": [5, 6, 7], "audio": "aac", "extras": Extras(audio_seconds=2)}
    clip = make_clip(tmp_path / "clip.mov", 3, **timing)
    output = stylize(clip, style, tmp_path / "out.mp4", loop=True, **CHEAP_KEYWORDS)
    assert read_times(output)[0] == 0
    with av.open(output) as container:
        assert container.duration / av.time_base == pytest.approx(0.3, abs=0.05)


def test_image_file_matches_stylizer_and_leaves_no_reference_cycle(
    style: Path, tmp_path: Path
) -> None:
    photo = write_png(tmp_path / "photo.png", procedural_image(32, 48, seed=2))
    gc.disable()  # a reference cycle would keep the network in GPU memory
    try:
        progress = Recorder()
        reference = weakref.ref(progress)
        stylize(photo, style, tmp_path / "stylized.png", progress=progress, **FAST_KEYWORDS)
        del progress
        assert reference() is None
    finally:
        gc.enable()
    stylized = Stylizer(style, **FAST_KEYWORDS)(photo)
    np.testing.assert_array_equal(stylized, read_stack(tmp_path / "stylized.png")[0])
