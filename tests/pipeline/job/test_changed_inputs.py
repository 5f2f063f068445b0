"""Tests that a job never mixes two versions of a file."""

import os
import shutil
from contextlib import chdir
from functools import cache
from pathlib import Path

import cv2
import numpy as np
import pytest

from tests.clips import make_clip, moving
from tests.pipeline.helpers import CHEAP_KEYWORDS, make_style, write_png
from tests.tracking.helpers import draw, replace_models, write_video
from vidstyle import BatchError, MediaError, Progress, stylize, stylize_batch
from vidstyle.media.encoding import output as encode
from vidstyle.pipeline.workspace.frame_store import FrameStore

MASKED_KEYWORDS = {**CHEAP_KEYWORDS, "strength": 0.5, "mask": "masks"}


class Changer(Progress):
    """Calls a function once, when a stage begins."""

    def __init__(self, stage, change):
        self._changes = {stage: change}

    def stage(self, name, done=0, total=0):
        self._changes.pop(name, bool)()


def write_inputs():
    make_style(Path("style.png"))
    make_clip(Path("clip.mp4"), 3, audio="aac")
    make_clip(Path("other.mp4"), [255 - moving(index) for index in range(3)], audio="aac")
    write_png(Path("other.png"), 255 - moving(0))
    for directory in map(Path, ["frames", "masks"]):
        directory.mkdir()
        for index in range(3):
            write_png(directory / f"{index}.png", moving(index))


@pytest.fixture(scope="module")
def inputs(tmp_path_factory):
    with chdir(tmp_path_factory.mktemp("inputs")):
        write_inputs()
        return Path.cwd()


@pytest.fixture(autouse=True)
def files(inputs, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(inputs, tmp_path, dirs_exist_ok=True))


@cache
def stylize_undisturbed(source):
    """Returns the bytes of the output of a job whose inputs do not change."""
    return stylize(source, "style.png", "a.mp4", **MASKED_KEYWORDS).read_bytes()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "changed", "stage"),
    [
        ("clip.mp4", "clip.mp4", "scanning frame 0"),
        ("clip.mp4", "clip.mp4", "analysing the shot"),
        ("clip.mp4", "clip.mp4", "joining the chunks"),
        ("frames", "frames/2.png", "scanning frame 0"),
        ("frames", "frames/2.png", "encoding"),
        ("clip.mp4", "masks/2.png", "analysing the shot"),
        ("clip.mp4", "masks/2.png", "encoding"),
    ],
)
def test_job_stops_and_resumes_with_the_earlier_file(source, changed, stage):
    file = Path(changed)
    earlier = file.read_bytes()
    progress = Changer(stage, lambda: shutil.copy(f"other{file.suffix}", file))
    with pytest.raises(MediaError, match=f"{file.name} has changed during the job"):
        stylize(source, "style.png", "out.mp4", progress=progress, **MASKED_KEYWORDS)
    assert not Path("out.mp4").exists()
    file.write_bytes(earlier)
    resumed = stylize(source, "style.png", "out.mp4", **MASKED_KEYWORDS)
    assert resumed.read_bytes() == stylize_undisturbed(source)


def test_half_written_input_is_named_as_changed():
    progress = Changer("analysing the shot", lambda: Path("clip.mp4").write_bytes(b""))
    with pytest.raises(MediaError, match="has changed during the job"):
        stylize("clip.mp4", "style.png", "out.mp4", progress=progress, **CHEAP_KEYWORDS)


@pytest.mark.slow
def test_style_is_read_only_once_and_may_change():
    progress = Changer("analysing the shot", Path("style.png").unlink)
    assert stylize("clip.mp4", "style.png", "out.mp4", progress=progress, **CHEAP_KEYWORDS).exists()


@pytest.mark.slow
def test_change_while_the_audio_is_copied_leaves_the_earlier_output(monkeypatch):
    join = encode.join_video_chunks

    def change_and_join(*arguments):
        if Path("out.mp4.vidstyle").exists():  # not in the trial before the job
            shutil.copy("other.mp4", "clip.mp4")
        join(*arguments)

    monkeypatch.setattr(encode, "join_video_chunks", change_and_join)
    Path("out.mp4").write_bytes(b"earlier")
    with pytest.raises(MediaError, match=r"^clip.mp4 has changed during the job"):
        stylize("clip.mp4", "style.png", "out.mp4", overwrite=True, **CHEAP_KEYWORDS)
    assert Path("out.mp4").read_bytes() == b"earlier"


@pytest.mark.slow
def test_workers_of_a_batch_save_nothing_from_a_changed_input():
    Path("clips").mkdir()
    shutil.copy("clip.mp4", "clips")
    progress = Changer("analysing the shot", lambda: shutil.copy("other.mp4", "clips/clip.mp4"))
    with pytest.raises(BatchError):
        stylize_batch("clips", "style.png", "out", workers=1, progress=progress, **CHEAP_KEYWORDS)
    shutil.copy("clip.mp4", "clips")
    [resumed] = stylize_batch("clips", "style.png", "out", **CHEAP_KEYWORDS)
    expected = stylize("clip.mp4", "style.png", "a.mp4", **CHEAP_KEYWORDS)
    assert resumed.read_bytes() == expected.read_bytes()


@pytest.mark.parametrize("stage", ["analysing the shot", "joining the chunks"])
@pytest.mark.parametrize(("source", "file"), [("clip.mp4", "clip.mp4"), ("frames", "frames/2.png")])
def test_new_modification_time_alone_does_not_stop_the_job(source, file, stage):
    progress = Changer(stage, lambda: os.utime(file, (1e9, 1e9)))
    assert stylize(source, [], "out.mp4", progress=progress, style_weight=0).exists()


@pytest.mark.slow
@pytest.mark.parametrize("changed", ["frames/35.png", "flow/backward_36_35.flo"])
def test_file_of_a_directory_stops_the_job_before_its_frame_is_saved(changed):
    """The file changes after the scan and before its second reading. A flow file keeps its size."""
    Path("flow").mkdir()
    for index in range(36):  # 27 frames are read before the first result
        write_png(Path(f"frames/{index}.png"), moving(index))
        for name in f"backward_{index + 2}_{index + 1}", f"forward_{index + 1}_{index + 2}":
            cv2.writeOpticalFlow(f"flow/{name}.flo", np.zeros((48, 64, 2), np.float32))
    cv2.writeOpticalFlow("other.flo", np.ones((48, 64, 2), np.float32))
    file, progress = Path(changed), Progress()
    progress.frame = lambda index, _: index or shutil.copy(f"other{file.suffix}", file)
    keywords = {**CHEAP_KEYWORDS, "flow": "flow", "keyframe_interval": 2, "cuts": "none"}
    with pytest.raises(MediaError, match=f"{file.name} has changed"):
        stylize("frames", "style.png", "out.mp4", progress=progress, **keywords)
    saved = FrameStore(Path("out.mp4.vidstyle")).finished_frames()
    assert 0 in saved
    assert 35 not in saved


@pytest.mark.slow
def test_more_intervals_do_not_visit_a_frame_more_often(monkeypatch):
    for index in range(8):
        write_png(Path(f"frames/{index}.png"), moving(index))
    visits, stat = [], Path.stat
    monkeypatch.setattr(Path, "stat", lambda path, **kw: visits.append(path) or stat(path, **kw))

    def count_visits(interval):
        visits.clear()
        stylize(
            "frames", "style.png", f"{interval}.mp4", keyframe_interval=interval, **CHEAP_KEYWORDS
        )
        return visits.count(Path("frames/7.png"))

    assert count_visits(2) == count_visits(24) > 0


def test_masks_that_were_tracked_in_a_changing_video_are_deleted(monkeypatch):
    replace_models(monkeypatch)
    write_video(Path("ann.mkv"), [draw("ann")] * 3)
    write_video(Path("bob.mkv"), [draw("bob")] * 3)
    progress = Changer("tracking", lambda: shutil.copy("bob.mkv", "ann.mkv"))
    with pytest.raises(MediaError, match="has changed during the job"):
        stylize(
            "ann.mkv", "style.png", "out.mp4", select="person", progress=progress, **CHEAP_KEYWORDS
        )
    assert not Path("out.mp4.vidstyle/masks").exists()
