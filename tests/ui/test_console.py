"""Tests of the progress bar and of log output."""

import logging
from pathlib import Path
from types import SimpleNamespace

import pytest

from vidstyle import console
from vidstyle.progress import Step


def test_format_duration():
    assert console.format_duration(0.2) == "1 s"
    assert console.format_duration(85) == "85 s"
    assert console.format_duration(150) == "150 s"
    assert console.format_duration(200) == "3 min"
    assert console.format_duration(3599) == "1 h 0 min"
    assert console.format_duration(7500) == "2 h 5 min"


def test_repeated_warning_is_printed_once(capsys):
    console.log_to_terminal()
    for _ in range(6):
        logging.getLogger("vidstyle.media").warning("clip.mov: HDR is tone mapped to SDR")
    assert capsys.readouterr().err == "warning: clip.mov: HDR is tone mapped to SDR\n"


def test_repeated_info_is_printed_every_time(capsys):
    console.log_to_terminal(logging.INFO)
    for _ in range(2):
        logging.getLogger("vidstyle.pipeline").info("encoding: %.1f s", 0.5)
    assert capsys.readouterr().err == "info: encoding: 0.5 s\n" * 2


@pytest.fixture
def terminal(monkeypatch):
    monkeypatch.setattr(console, "_can_redraw", lambda: True)


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(console.time, "monotonic", lambda: clock.now)
    return clock


def test_remaining_time_is_extrapolated_from_the_first_frame(terminal, capsys, clock):
    bar = console.ProgressBar()
    bar.start(Path("clip.mp4"), 101, 0)
    clock.now = 30.0
    bar.step(Step(0, 0.5, None))  # 60 s for this frame, and a fraction of that for each later one
    remaining = console.format_duration(30 + 100 * 60 * console._LATER_FRAME_COST)
    assert f"0 of 101 frames, about {remaining} left" in capsys.readouterr().err


@pytest.mark.parametrize(("keyframe_seconds", "frame_seconds"), [(8, 0.3), (0, 10)])
def test_remaining_time_is_right_soon_after_the_first_frame(
    terminal, clock, monkeypatch, keyframe_seconds, frame_seconds
):
    """The second frame waits for the keyframe of its interval, unless there are no keyframes."""
    estimates = []
    monkeypatch.setattr(console, "format_duration", estimates.append)
    durations = [25] + 4 * ([keyframe_seconds + frame_seconds] + 23 * [frame_seconds])
    bar = console.ProgressBar()
    bar.start(Path("clip.mp4"), len(durations), 0)
    for index in range(4):
        clock.now += durations[index]
        bar.frame(index, Path(f"{index}.png"))
    bar.close()
    assert 1 / 1.5 < estimates[-1] / sum(durations[4:]) < 1.5


def test_bar_advances_while_a_keyframe_is_optimized_and_never_goes_back(terminal, capsys):
    bar = console.ProgressBar()
    bar.start(Path("clip.mp4"), 101, 0)
    bar.step(Step(0, 1.0, None))
    bar.frame(0, Path("0.png"))
    bar.step(Step(20, 0.5, None))
    bar.step(Step(1, 0.1, None))
    bar.close()
    assert bar.stylized_fraction == console.video_cost(1.5) / console.video_cost(101)


def test_remaining_time_of_a_resumed_job_ignores_earlier_frames(terminal, capsys, clock):
    bar = console.ProgressBar()
    bar.start(Path("clip.mp4"), 100, 60)
    assert "Resuming: 60 of 100 frames are already stylized." in capsys.readouterr().err
    clock.now = 20.0
    for index in range(60, 70):
        bar.frame(index, Path(f"{index}.png"))
    assert "70 of 100 frames, about 60 s left" in capsys.readouterr().err


def test_single_image_shows_progress_and_remaining_time(terminal, capsys, clock):
    bar = console.ProgressBar()
    bar.start(Path("photo.jpg"), 1, 0)
    clock.now = 10.0
    bar.step(Step(0, 0.5, None))
    output = capsys.readouterr().err
    assert "50%" in output
    assert "stylizing photo.jpg, about 10 s left" in output


def test_redirected_progress_is_plain_lines_at_intervals(capsys, clock):
    bar = console.ProgressBar()
    for clock.now in (0, 10, 30, 40):
        bar.stage("encoding", clock.now / 100)
    console.print_message("warning: late")
    bar.close()
    assert capsys.readouterr().err == "  0% encoding\n 30% encoding\nwarning: late\n"
