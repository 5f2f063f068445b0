"""The tests that both kinds of workers must pass: local processes, and a Ray cluster.

The module that imports these tests provides the fixture `kill_worker`.
"""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.clips import make_clip, read_frames
from tests.pipeline.helpers import (
    FAST_KEYWORDS,
    Interrupted,
    Recorder,
    cheap_keywords,
    fast_keywords,
    fast_settings,
    make_style,
    make_take,
    make_video,
    make_wooden_take,
    read_files,
    write_png,
)
from tests.scenes import procedural_image
from vidstyle import stylize, stylize_batch
from vidstyle.errors import BatchError, WorkspaceError
from vidstyle.pipeline.chunks.records import CHUNK_FRAMES
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.frame_store import FrameStore


class Killer(Recorder):
    """Kills a worker after the first frame, and checks that the workspace is locked."""

    def __init__(self, kill_worker: Callable[[], None], workspace: Path) -> None:
        super().__init__()
        self._kill_worker, self._workspace = kill_worker, workspace
        self.has_killed = False

    def frame(self, index: int, image: object) -> None:
        if not self.has_killed:
            self.has_killed = True
            self._kill_worker()
            with pytest.raises(WorkspaceError, match="in use"):
                Workspace(self._workspace).clear()


@pytest.mark.slow
def test_failed_submission_is_raised(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vidstyle.pipeline.scheduler.plan_segments", lambda *_: 1 / 0)
    style = make_style(tmp_path / "style.png")
    with pytest.raises(ZeroDivisionError):
        stylize(style, style, tmp_path / "out.png", workers=2, **FAST_KEYWORDS)
    assert list(tmp_path.iterdir()) == [style]


@pytest.mark.slow
def test_workers_keep_the_render_size_and_follow_a_head_without_dinov2(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    inputs = make_wooden_take(tmp_path / "take.mkv", 2), make_style(tmp_path / "style.png")
    settings, progress = fast_keywords(render_size=24, strength=0.8), Recorder()
    with_model = read_files(stylize(*inputs, tmp_path / "model", **settings))
    monkeypatch.setattr("vidstyle.subjects.people._prefer_dinov2", lambda: "hue")
    with_hue = read_files(stylize(*inputs, tmp_path / "hue", **settings))
    output = stylize(*inputs, tmp_path / "out", workers=2, progress=progress, **settings)
    assert read_files(output) == with_hue != with_model
    assert progress.steps == []  # nothing was left to this process
    assert "a worker failed" not in caplog.text


@pytest.mark.slow
def test_workers_share_one_long_take(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    take, style = make_take(tmp_path / "take.mkv", 48), make_style(tmp_path / "style.png")
    job = take, style, tmp_path / "out"
    settings = cheap_keywords(keyframe_interval=8)
    progress = Recorder()
    stylize(*job, **settings, progress=progress, workers=2, keep_workspace=True)
    assert FrameStore(Job.create(*job, fast_settings(**settings)).workspace_directory).load_split(
        0
    ) == [24]
    assert sorted(progress.frames) == list(range(48))
    assert progress.steps == []  # nothing was left to this process
    assert "a worker failed" not in caplog.text


@pytest.mark.slow
def test_workers_encode_all_chunks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Two segments share the first chunk.

    The second job only encodes. The third finds a damaged frame, which a worker reports.
    """
    clip = make_clip(tmp_path / "clip.mp4", CHUNK_FRAMES + 20, audio="aac")
    job = clip, [], tmp_path / "out.mp4"
    settings = fast_keywords(style_weight=0)
    options: dict[str, Any] = {"workers": 2, "keep_workspace": True, "overwrite": True}
    expected = {
        crf: stylize(*job, **settings, crf=crf, overwrite=True).read_bytes() for crf in (20, 30)
    }
    with monkeypatch.context() as patch:
        patch.delattr("vidstyle.pipeline.chunks.encoder.write_chunk")  # only in this process
        for crf in (20, 30):
            assert stylize(*job, **settings, crf=crf, **options).read_bytes() == expected[crf]
    assert not caplog.messages
    file = FrameStore(tmp_path / "out.mp4.vidstyle").frame_file(CHUNK_FRAMES + 10)
    file.write_bytes(b"damaged")
    assert stylize(*job, **settings, crf=20, **options).read_bytes() == expected[20]
    assert f"{file.name} is damaged" in caplog.text


@pytest.mark.slow
def test_only_frames_of_an_earlier_run_count_as_resumed(tmp_path: Path) -> None:
    """The workers finish the batch's later jobs while the progress still shows the first."""
    (tmp_path / "in").mkdir()
    *_, last = (make_take(tmp_path / "in" / f"{name}.mkv", 8) for name in "abc")
    output = tmp_path / "out"

    def count_frames(name: str) -> int:
        return len(FrameStore(output / f"{name}.mkv.vidstyle").finished_frames())

    with pytest.raises(Interrupted):
        stylize(last, [], output / "c.mkv", style_weight=0, progress=Recorder(stop_after=1))
    earlier_count = count_frames("c")
    assert earlier_count

    class SlowRecorder(Recorder):
        def frame(self, index: int, image: Any) -> None:
            super().frame(index, image)
            while len(self.started) == 1 and min(map(count_frames, "bc")) < 8:
                time.sleep(0.1)

    progress = SlowRecorder()
    stylize_batch(tmp_path / "in", [], output, style_weight=0, progress=progress, workers=2)
    assert progress.started == [(8, 0), (8, 0), (8, earlier_count)]
    assert len(progress.frames) == 24 - earlier_count


@pytest.mark.slow
def test_parallel_batch_survives_killed_worker_and_corrupt_input(
    kill_worker: Callable[[], None], tmp_path: Path
) -> None:
    """The frames are identical to those of a sequential run, since no shot is split."""
    style = make_style(tmp_path / "style.png")
    inputs = tmp_path / "in"
    (inputs / "frames").mkdir(parents=True)
    for index, image in enumerate(read_frames(make_video(tmp_path / "video.mkv"))):
        write_png(inputs / "frames" / f"{index}.png", image)
    write_png(inputs / "photo.png", procedural_image(32, 48, seed=1))
    (inputs / "broken.mp4").write_bytes(b"not a video")

    killer = Killer(kill_worker, tmp_path / "out" / "frames.vidstyle")
    with pytest.raises(BatchError, match="1 of 3 failed"):
        stylize_batch(inputs, style, tmp_path / "out", progress=killer, workers=2, **FAST_KEYWORDS)
    assert killer.has_killed
    assert killer.steps == []  # another worker took over
    stylize(inputs / "frames", style, tmp_path / "sequential", **FAST_KEYWORDS)
    assert sorted(path.name for path in (tmp_path / "out").iterdir()) == ["frames", "photo.png"]
    assert read_files(tmp_path / "out" / "frames") == read_files(tmp_path / "sequential")
