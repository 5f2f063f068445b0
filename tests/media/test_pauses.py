"""Tests of `--fps` on videos with gaps in their timestamps."""

from fractions import Fraction

import pytest

from tests.clips import make_clip
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.source import open_source
from vidstyle.media.timeline import TimelineEntry, resample_timeline


@pytest.mark.parametrize("fps", [12, 60])
def test_huge_gap_is_refused_and_the_advice_works(fps, tmp_path):
    clip = make_clip(tmp_path / "gap.mkv", 3, pts=[0, 1, 25 * 20_000 + 1])
    with pytest.raises(UsageError, match="frame 1 lasts 20000 s; omit --fps"):
        open_source(clip, Settings.load(fps=fps))
    assert open_source(clip).info.frames == 3
    assert open_source(clip, Settings.load(fps=fps, end="2")).info.frames == 2 * fps


@pytest.mark.parametrize("fps", [1, 25, 50])
def test_pause_of_a_screen_recording_is_filled(fps, tmp_path):
    clip = make_clip(tmp_path / "screen.mkv", 4, pts=[0, 25, 25 * 121, 25 * 121 + 1])
    assert open_source(clip, Settings.load(fps=fps)).numbers.count(1) == 120 * fps


@pytest.mark.slow
def test_limit_is_an_hour_at_60_fps_and_ten_copies_of_each_frame():
    def resample(count):
        entries = [TimelineEntry(0, 1, 0), TimelineEntry(1, Fraction(count, 60), 1)]
        return resample_timeline(entries, Fraction(60))

    assert len(resample(216_020)) == 216_020
    with pytest.raises(UsageError):
        resample(216_021)
