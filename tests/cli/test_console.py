"""Tests of the progress bar and of log output."""

import logging
import re
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from tqdm.utils import disp_len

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


class Recording(console.ProgressMeter):
    """Plays the events of a job on a fake clock, and records what the meter shows."""

    def __init__(self, clock):
        super().__init__()
        self.clock = clock
        self.shown = []

    def _show(self, fraction, text):
        self.fraction, self.text = fraction, text
        self.shown.append((self.clock.now, fraction, text))

    def after(self, seconds, event, *arguments):
        self.clock.now += seconds
        event(*arguments)

    def play(self, count, keyframe_seconds, frame_seconds, tracking_seconds=0):
        """Loading takes 10 s, and the first frame 25 s. Each interval has up to 24 frames."""
        self.stage("starting")
        for index in range(count if tracking_seconds else 0):
            seconds = tracking_seconds + 15 * (index == 1)  # the models are loaded
            self.after(seconds, self.stage, "tracking", index, count)
        self.after(3, self.start, Path("clip.mp4"), count, 0)
        for index in range(count):
            self.after(0.01, self.stage, f"scanning frame {index}")
        self.clock.now += 7
        for step in range(1, 26):
            self.after(1, self.step, Step(0, step / 25, None))
        self.frame(0, None)
        for index in range(1, count):
            if index % 24 == 1 and keyframe_seconds:
                self.after(keyframe_seconds, self.step, Step(min(index + 23, count - 1), 1, None))
            self.after(frame_seconds, self.step, Step(index, 1, None))
            self.frame(index, None)
        for index in range(count):
            self.after(1 / count, self.stage, "encoding", index, count)
        self.stage("joining the chunks")
        return self.shown


JOBS = [(25, 8, 0.3), (97, 8, 0.3), (97, 0, 10), (961, 8, 1), (49, 8, 0.3, 2)]
"""The arguments of `Recording.play`."""


@pytest.mark.parametrize("job", JOBS, ids=str)
def test_one_bar_moves_from_the_start_to_the_end_without_a_jump(job, clock):
    times, fractions, _ = zip(*Recording(clock).play(*job), strict=True)
    assert 0 <= np.diff(fractions).min() <= np.diff(fractions).max() < 0.03
    # Without keyframes, the later frames take ten times as long as the weights assume.
    assert np.abs(fractions - np.divide(times, times[-1])).max() < (0.25 if job[1] else 0.5)
    assert 0.95 < fractions[-1] <= 1


def test_bar_counts_work_and_not_time(clock):
    fast, slow = (Recording(clock).play(97, 8 * pace, pace) for pace in (0.3, 30))
    assert [fraction for _, fraction, _ in fast] == [fraction for _, fraction, _ in slow]


def test_bar_moves_during_the_first_frame(clock):
    shown = Recording(clock).play(97, 8, 0.3)
    assert len({fraction for _, fraction, text in shown if ": 0 of 97" in text}) > 25


@pytest.mark.parametrize("job", [(97, 0, 10), (961, 8, 1), (200, 0, 0.3)], ids=str)
def test_time_is_shown_only_once_it_is_about_right(job, clock, monkeypatch):
    monkeypatch.setattr(console, "format_duration", lambda seconds: f"{seconds:.1f}")
    shown = Recording(clock).play(*job)
    counts = []
    for now, _, text in shown:
        if match := re.fullmatch(r"clip.mp4: (\d+) of .* about (.*) left", text):
            counts.append(int(match[1]))
            # A pace knows nothing of the phase of the keyframes, so one keyframe may be off.
            # Before the second keyframe, the pace lacks the keyframes altogether.
            tolerance = 0.3 if job[1] and counts[-1] < 26 else 0.25
            expected = pytest.approx(shown[-1][0] - now, rel=tolerance, abs=job[1] + job[2] + 2)
            assert float(match[2]) == expected
    assert 5 < counts[0] < 10


def test_time_follows_the_recent_pace(clock):
    meter = Recording(clock)
    meter.start(Path("clip.mp4"), 300, 0)
    for index in range(200):
        meter.after(10 if index < 100 else 1, meter.frame, index, None)
    assert meter.text == "clip.mp4: 200 of 300 frames, about 100 s left"


def test_tracking_shows_its_frames_and_its_own_time(clock):
    texts = [text for *_, text in Recording(clock).play(49, 8, 0.3, tracking_seconds=2)]
    assert "tracking: 3 of 49 frames" in texts
    assert "tracking: 20 of 49 frames, about 58 s left" in texts


def test_black_leader_gives_no_estimate(clock):
    meter = Recording(clock)
    meter.start(Path("clip.mp4"), 100, 0)
    for index in range(20):
        meter.after(0.01, meter.frame, index, None)
    for step in range(1, 26):
        meter.after(1, meter.step, Step(20, step / 25, None))
    meter.frame(20, None)
    assert not any("left" in text for *_, text in meter.shown)
    assert meter.fraction < 0.5


@pytest.mark.parametrize("skipped", [[0, 200, 500], range(600)], ids=["resumed", "second object"])
def test_time_of_tracking_is_measured_on_the_frames_that_are_being_tracked(skipped, clock):
    meter = Recording(clock)
    for index in skipped:
        meter.after(0.1, meter.stage, "tracking", index, 600)
    for index in range(500, 521):
        meter.after(2, meter.stage, "tracking", index, 600)
    assert meter.text == "tracking: 520 of 600 frames, about 160 s left"


def test_overdue_frame_after_a_cut_raises_the_time(clock):
    meter = Recording(clock)
    meter.start(Path("clip.mp4"), 24, 0)
    meter.step(Step(0, 1, None))
    for index in range(18):
        meter.after(0.5, meter.frame, index, None)
    assert meter.text.endswith("about 3 s left")
    for step in range(1, 21):
        meter.after(1, meter.step, Step(18, step / 25, None))
    assert meter.text.endswith("about 10 s left")


def test_bar_reaches_the_end_if_only_encoding_is_left(clock):
    meter = Recording(clock)
    for index in range(50):
        meter.stage("encoding", index, 50)
    assert [fraction for _, fraction, _ in meter.shown] == pytest.approx(np.arange(50) / 50)


def test_bar_starts_anew_for_the_next_job(clock):
    meter = Recording(clock)
    meter.play(25, 8, 0.3)
    meter.close()
    meter.stage("starting")
    assert meter.fraction == 0


def test_bar_and_remaining_time_ignore_reused_frames(terminal, capsys, clock):
    bar = console.ProgressBar()
    bar.start(Path("clip.mp4"), 100, 60)
    output = capsys.readouterr().err
    assert " 0% " in output
    for index in range(60, 70):
        clock.now += 2
        bar.frame(index, None)
    assert "10 of 40 frames, about 60 s left" in capsys.readouterr().err


def test_single_image_shows_progress_and_remaining_time(clock):
    meter = Recording(clock)
    meter.start(Path("photo.jpg"), 1, 0)
    meter.after(5, meter.step, Step(0, 0.05, None))
    assert "left" not in meter.text
    for step in range(2, 11):
        meter.after(1, meter.step, Step(0, step / 20, None))
    assert 0.3 < meter.fraction < 0.6
    assert meter.text == "stylizing photo.jpg, about 10 s left"


@pytest.mark.parametrize("name", ["holiday " * 12, "映" * 40])
def test_long_name_leaves_room_for_the_total_and_the_time(name, clock):
    meter = Recording(clock)
    meter.start(Path(f"{name}.mp4"), 10000, 0)
    for index in range(10):
        meter.after(4, meter.frame, index, None)
    assert meter.text.endswith("…: 10 of 10000 frames, about 11 h 6 min left")
    assert disp_len(f"100% # {meter.text}") < 80


def test_redirected_progress_is_plain_lines_at_intervals(capsys, clock):
    bar = console.ProgressBar()
    for clock.now in (0, 10, 30, 40):
        bar.stage("stylizing bold", clock.now, 40)
    console.print_message("warning: late")
    bar.close()
    assert capsys.readouterr().err == "  0% stylizing bold\n 75% stylizing bold\nwarning: late\n"
