"""`none` in a style schedule or as a shot's style, and a schedule within a mask."""

import shutil
from contextlib import nullcontext
from pathlib import Path

import numpy as np
import pytest

from tests.pipeline.helpers import (
    CHEAP_KEYWORDS,
    FAST_KEYWORDS,
    FRAMES,
    Interrupted,
    Recorder,
    cheap_keywords,
    fast_toml,
    make_style,
    make_take,
    make_video,
    read_stack,
    write_png,
)
from vidstyle import Stylizer, UsageError, stylize
from vidstyle.cli.command import main

THERE_AND_BACK = "0f: none, 4f: style.png, 10f: none, 16f: other.png"
FILMED = [*range(5), *range(12, 17)]
"""The frames of `THERE_AND_BACK` without paint, if a fade takes two frames."""


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_take(tmp_path / "take.mkv", 20)
    make_video(tmp_path / "shots.mkv")
    make_style(tmp_path / "style.png")
    make_style(tmp_path / "other.png", seed=9)


def run(schedule=THERE_AND_BACK, settings=CHEAP_KEYWORDS, **keywords):
    keywords = settings | {"style_schedule": schedule, "style_fade": 0.08, "fps": 25} | keywords
    shutil.rmtree("out", ignore_errors=True)
    return read_stack(stylize("take.mkv", [], "out/", **keywords))


def measure_change(result):
    return np.abs(result - read_stack(Path("take.mkv"))).mean(axis=(1, 2, 3))


@pytest.mark.parametrize(
    "keywords",
    [
        pytest.param({"settings": FAST_KEYWORDS}, id="default method"),
        {"render_size": 24, "preserve_color": 0.5},
        pytest.param({"temporal_weight": 0}, marks=pytest.mark.slow),
        pytest.param({"loop": True}, marks=pytest.mark.slow),
        pytest.param({"workers": 2}, marks=pytest.mark.slow),
    ],
    ids=str,
)
def test_filmed_frames_are_the_input_and_are_not_stylized(keywords):
    progress = Recorder()
    change = measure_change(run(progress=progress, **keywords))
    assert np.flatnonzero(change == 0).tolist() == FILMED
    assert 0 < change[5] < change[6]
    assert change[10] > change[11] > 0
    assert set(FILMED).isdisjoint(progress.steps)


@pytest.mark.slow
def test_job_resumes_exactly_in_any_stretch(monkeypatch):
    """One job is interrupted in each of its four stretches."""
    monkeypatch.setattr("vidstyle.pipeline.saving._MAX_PENDING_FRAMES", 0)  # stops at once
    settings = cheap_keywords(keyframe_interval=2, frame_iterations=2)
    expected, done = run(settings=settings), 0
    for frame_count in 3, 8, 14, 18, None:
        progress = Recorder(frame_count and frame_count - done)
        with pytest.raises(Interrupted) if frame_count else nullcontext():
            result = run(settings=settings, progress=progress)
        assert min(progress.steps, default=done) >= done - 2
        done = frame_count
    np.testing.assert_array_equal(result, expected)


@pytest.mark.slow
def test_moving_a_fade_is_a_revision():
    run(end="13f", keep_workspace=True)
    moved = THERE_AND_BACK.replace("10f", "8f")
    revised = run(moved, end="13f", keep_workspace=True)
    np.testing.assert_array_equal(revised, run(moved, end="13f", fresh=True))


def test_schedule_stays_within_its_mask():
    mask = np.zeros((32, 48), np.uint8)
    mask[:, :24] = 255
    write_png(Path("mask.png"), mask)
    schedule = "0f: none, 2f: style.png, 6f: other.png"
    plain = read_stack(Path("take.mkv"))[:12]
    changing, steady = (
        run(text, mask="mask.png", end="12f") for text in (schedule, schedule.rpartition(",")[0])
    )
    np.testing.assert_array_equal(changing[:, :, 24:], plain[:, :, 24:])
    np.testing.assert_array_equal(changing[:3], plain[:3])
    assert np.abs(changing - plain)[4:, :, :24].mean(axis=(1, 2, 3)).min() > 5
    assert np.abs(changing - steady)[-1, :, :24].mean() > 5
    with pytest.raises(UsageError, match="--style-schedule takes one"):
        run(schedule, mask=["mask.png", "mask.png"])


@pytest.mark.parametrize("render_size", [24, 48])
def test_shot_without_a_style_is_the_input_in_a_job_and_in_memory(render_size):
    keywords = cheap_keywords(cuts=["3f"], render_size=render_size)
    painted = read_stack(stylize("shots.mkv", "style.png", "all/", end="3f", **keywords))
    frames = read_stack(Path("shots.mkv"))
    expected = np.concatenate([painted, frames[FRAMES:]])
    keywords["shots"] = [{"at": "4f", "style": "none"}]
    result = read_stack(stylize("shots.mkv", "style.png", "out/", **keywords))
    np.testing.assert_array_equal(result, expected)
    in_memory = Stylizer("style.png", **keywords).video(frames.astype(np.uint8))
    np.testing.assert_array_equal([*in_memory], expected)


def test_one_shot_of_filmed_footage_gets_a_style_from_a_settings_file():
    Path("looks").mkdir()
    Path("looks/a.toml").write_text(
        fast_toml(**CHEAP_KEYWORDS, style_schedule="0s: none")
        + '[[shots]]\nat = "4f"\nstyle = "../style.png"\n'
    )
    command = ["shots.mkv", "--preset", "looks/a.toml", "--cuts", "3f"]
    assert main([*command, "-o", "out/"]) == 0
    change = np.abs(read_stack(Path("out")) - read_stack(Path("shots.mkv"))).mean(axis=(1, 2, 3))
    assert (change > 0).tolist() == [False] * FRAMES + [True] * FRAMES
    assert main([*command, "--preview-shots"]) == 0


def test_none_cannot_be_blended():
    with pytest.raises(UsageError, match="none cannot be blended"):
        Stylizer("style.png", shots=[{"at": "0f", "style": ["none", "other.png"]}])


def test_entries_act_in_the_order_of_their_times():
    np.testing.assert_array_equal(
        run("0f: none, 0.4s: none, 4f: style.png", end="13f"),
        run("0f: none, 4f: style.png, 10f: none", end="13f"),
    )


def test_entry_after_the_end_gets_a_warning(caplog):
    assert not measure_change(run("0s: none, 5s: style.png")).any()
    assert caplog.messages == ["--style-schedule: take.mkv ends before style.png at 5"]
