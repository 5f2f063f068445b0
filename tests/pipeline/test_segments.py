"""Tests of split shots and of loops, which both blend into a frame that is stylized elsewhere."""

from unittest.mock import patch

import cv2
import numpy as np
import pytest

from tests.clips import make_clip, moving
from tests.pipeline.helpers import (
    CHEAP_KEYWORDS,
    FAST_KEYWORDS,
    Interrupted,
    Recorder,
    fast_settings,
    make_style,
    make_take,
    make_video,
    plan_only,
    read_files,
    read_stack,
    write_png,
)
from tests.scenes import Scene
from vidstyle import stylize
from vidstyle.config.settings import Settings
from vidstyle.pipeline.chunks.encoder import ChunkEncoder
from vidstyle.pipeline.chunks.store import ChunkStore
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.run import run_job
from vidstyle.pipeline.scheduler import plan_segments
from vidstyle.pipeline.segments import split_evenly, stylize_segment
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.shots.scan import scan_shot

LENGTH = 48
SEAM = 24


def make_keywords(settings=CHEAP_KEYWORDS, **keywords):
    """Starts from noise, so that frames which are stylized separately differ visibly."""
    return settings | {"keyframe_interval": 8, "init": "noise"} | keywords


def make_settings(settings=CHEAP_KEYWORDS, **keywords):
    return Settings.load(**make_keywords(settings, **keywords))


@pytest.fixture(scope="module")
def style(tmp_path_factory):
    return make_style(tmp_path_factory.mktemp("style") / "style.png")


@pytest.fixture(scope="module")
def take(tmp_path_factory):
    return make_take(tmp_path_factory.mktemp("take") / "take.mkv", LENGTH)


@pytest.fixture(scope="module")
def split_output(take, style, tmp_path_factory):
    """The second segment runs first, so the first one reads its end keyframe."""
    job = Job.create(take, style, tmp_path_factory.mktemp("split") / "out", make_settings())
    segments = plan(job, workers=2)
    assert [segment.frames for segment in segments] == [range(SEAM, LENGTH), range(SEAM)]
    run_segments(job, segments)
    assert run(job).steps == []
    return job.output


def plan(job, workers):
    scans, chunks, *_ = plan_only(job)
    frames_per_worker = scans[-1].frames.stop / workers
    return [*plan_segments(prepare_job(job), chunks.frames, scans, frames_per_worker)]


def run_segments(job, segments, stop_after=None):
    """Does what workers do."""
    for segment in segments:
        inputs = JobInputs(prepare_job(job))
        with ChunkEncoder(
            inputs, ChunkStore(inputs.job, FrameStore(job.workspace_directory))
        ) as encoder:
            stylize_segment(inputs, segment, encoder, Recorder(stop_after))
            encoder.finish()


def run(job, stop_after=None):
    progress = Recorder(stop_after)
    run_job(job, progress)
    return progress


def changes(frames):
    """Returns the mean absolute difference of each frame from the next one."""
    return np.abs(np.diff(frames, axis=0)).mean(axis=(1, 2, 3))


@pytest.mark.parametrize(
    ("length", "temporal", "starts"),
    [
        (400, {}, [110, 210, 310]),
        (150, {}, [85]),
        (143, {}, []),
        (72, {"keyframe_interval": 1}, [46]),
        (71, {"keyframe_interval": 1}, []),
        (400, {"keyframe_interval": 1, "refine": False}, []),
        (3, {"keyframe_interval": 1, "temporal_weight": 0}, [11, 12]),
    ],
)
def test_segments_are_equal_and_not_too_short(length, temporal, starts):
    assert split_evenly(range(10, 10 + length), 4, Settings.load(**temporal)) == starts


@pytest.mark.slow
def test_shot_is_split_without_a_jump_when_all_pixels_are_optimized(style, tmp_path):
    take = make_take(tmp_path / "take.mkv", 72)
    settings = make_settings(keyframe_interval=1)
    job = Job.create(take, style, tmp_path / "out", settings)
    segments = plan(job, workers=2)
    assert [segment.frames for segment in segments] == [range(36, 72), range(36)]
    run_segments(job, segments)
    assert run(job).steps == []
    steps = changes(read_stack(job.output))
    assert steps[35] <= np.delete(steps, 35).max()


@pytest.mark.slow
def test_change_at_seam_is_no_larger_than_elsewhere(
    split_output, take, style, tmp_path, monkeypatch
):
    blended = changes(read_stack(split_output))
    elsewhere = np.delete(blended, SEAM - 1).max()
    assert blended[SEAM - 1] <= elsewhere

    monkeypatch.setattr("vidstyle.pipeline.segments._end_keyframe", lambda *_: None)
    job = Job.create(take, style, tmp_path / "out", make_settings())
    run_segments(job, plan(job, workers=2))
    run(job)
    assert changes(read_stack(job.output))[SEAM - 1] > 1.5 * elsewhere


def extents(segments):
    return [(segment.scan.frames, segment.frames) for segment in segments]


@pytest.mark.slow
def test_split_survives_resuming_with_other_workers_or_none(split_output, take, style, tmp_path):
    """The first segment runs first, as after a failed worker, so it computes its end keyframe."""
    job = Job.create(take, style, tmp_path / "out", make_settings())
    segments = plan(job, workers=2)
    with pytest.raises(Interrupted):
        run_segments(job, segments[1:], stop_after=1)
    assert extents(plan(job, workers=1)) == extents(plan(job, workers=5)) == extents(segments)
    resumed = run(job)
    assert resumed.frames == list(range(1, LENGTH))
    assert 0 not in resumed.steps
    assert read_files(job.output) == read_files(split_output)


@pytest.mark.slow
def test_scans_are_saved_and_a_damaged_scan_is_repeated(style, tmp_path, caplog):
    job = Job.create(make_video(tmp_path / "video.mkv"), style, tmp_path / "out", make_settings())
    whole = stylize(job.source, style, tmp_path / "whole", **make_keywords())
    with pytest.raises(Interrupted):
        run(job, stop_after=1)
    _, second = sorted(job.workspace_directory.glob("scans/*"))
    with patch("vidstyle.pipeline.plan.scans.scan_shot", wraps=scan_shot) as scan:
        assert extents(plan(job, workers=1)) == extents(plan(job, workers=1))
        assert scan.call_count == 0
        second.write_bytes(b"damaged")
        run(job)
        assert scan.call_count == 1
    assert "0000003.npz is damaged; scanning the shot again" in caplog.text
    assert read_files(job.output) == read_files(whole)


@pytest.mark.slow
def test_workers_split_the_rest_of_a_sequential_job(style, tmp_path):
    take = make_take(tmp_path / "take.mkv", LENGTH + 1)
    job = Job.create(take, style, tmp_path / "out", make_settings())
    with pytest.raises(Interrupted):
        run(job, stop_after=1)
    assert [segment.frames.start for segment in plan(job, workers=2)] == [SEAM + 1, 0]


@pytest.mark.slow
@pytest.mark.parametrize("region", [np.s_[:], np.s_[10:20, 20:30]], ids=["whole", "small"])
def test_shot_with_painting_is_not_split(region, take, style, tmp_path):
    image = read_stack(take)[0].astype(np.uint8)
    image[region] = 255 - image[region]
    keyframes = [str(write_png(tmp_path / "frame_000000.png", image))]
    job = Job.create(take, style, tmp_path / "out", make_settings(keyframes=keyframes))
    assert len(plan(job, workers=2)) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ends_with_cut", "method"), [(False, FAST_KEYWORDS), (True, CHEAP_KEYWORDS)]
)
def test_loop_closes_only_last_shot_and_not_across_cut(ends_with_cut, method, style, tmp_path):
    scene = Scene(size=(32, 48))
    images = [scene.frame(t / 4) for t in (4, 5, 6, 7)] + [moving(t, 48, 32) for t in range(4)]
    if not ends_with_cut:
        images += [scene.frame(t / 4) for t in range(4)]
    video = make_clip(tmp_path / "video.mkv", images, codec="ffv1", pix_fmt="bgr0")
    plain = read_stack(stylize(video, style, tmp_path / "plain", **make_keywords(method)))
    looped = read_stack(
        stylize(video, style, tmp_path / "looped", **make_keywords(method, loop=True))
    )
    np.testing.assert_array_equal(looped[:8], plain[:8])
    if not ends_with_cut:
        assert changes(looped[[-1, 0]]) < changes(plain[[-1, 0]])
        job = Job.create(video, style, tmp_path / "reversed", make_settings(method, loop=True))
        run_segments(job, plan(job, workers=1)[::-1])  # the first frame must be computed
        run(job)
        np.testing.assert_array_equal(read_stack(job.output), looped)


@pytest.mark.slow
def test_loop_does_not_blend_into_black_first_frame(style, tmp_path):
    scene = Scene(size=(32, 48))
    images = [0 * scene.frame(0)] + [scene.frame(t / 4) for t in range(4)]
    video = make_clip(tmp_path / "video.mkv", images, codec="ffv1", pix_fmt="bgr0")
    plain = stylize(video, style, tmp_path / "plain", **make_keywords())
    looped = stylize(video, style, tmp_path / "looped", **make_keywords(loop=True))
    assert read_files(looped) == read_files(plain)


@pytest.mark.slow
def test_loop_with_flow_directory_resumes_with_identical_frames(style, tmp_path):
    take = make_take(tmp_path / "take.mkv", 16)
    scene = Scene(size=(32, 48))
    (tmp_path / "flow").mkdir()
    for t in range(1, 16):
        for name, a, b in (("backward", t, t - 1), ("forward", t - 1, t)):
            path = tmp_path / "flow" / f"{name}_{a + 1}_{b + 1}.flo"
            assert cv2.writeOpticalFlow(str(path), scene.flow(a / 4, b / 4))
    settings = make_keywords(loop=True, flow=str(tmp_path / "flow"))
    whole = stylize(take, style, tmp_path / "whole", **settings)
    job = Job.create(take, style, tmp_path / "out", fast_settings(**settings))
    for stop_after in (1, 4):
        with pytest.raises(Interrupted):
            run(job, stop_after)
    assert 0 not in run(job).steps
    assert read_files(job.output) == read_files(whole)
