"""Tests of `--fps` on videos with gaps in their timestamps."""

import pytest

from tests.clips import make_clip
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import open_source
from vidstyle.media.decoding.timeline import TimelineEntry, resample_timeline


@pytest.mark.parametrize("fps", [12, 60])
def test_huge_gap_is_refused_and_the_advice_works(fps, tmp_path):
    clip = make_clip(tmp_path / "gap.mkv", 3, pts=[0, 1, 25 * 20_000 + 1])
    with pytest.raises(UsageError, match=r"pauses of up to 20000 s .* omit or lower --fps"):
        open_source(clip, Settings.load(fps=fps))
    assert open_source(clip).info.frames == 3
    assert open_source(clip, Settings.load(fps=fps, end="2")).info.frames == 2 * fps


@pytest.mark.parametrize("fps", [1, 25, 50])
def test_pause_of_a_screen_recording_is_filled(fps, tmp_path):
    clip = make_clip(tmp_path / "screen.mkv", 4, pts=[0, 25, 25 * 121, 25 * 121 + 1])
    assert open_source(clip, Settings.load(fps=fps)).numbers.count(1) == 120 * fps


@pytest.mark.slow
@pytest.mark.parametrize(("pauses", "copies"), [(1, 216_000), (1000, 1001)])
def test_limits_are_an_hour_at_60_fps_for_a_pause_and_a_million_frames_in_all(pauses, copies):
    def resample(seconds):
        entries = [TimelineEntry(n * seconds, (n + 1) * seconds, n) for n in range(pauses)]
        return resample_timeline(entries, 1)

    assert len(resample(copies)) == pauses * copies
    with pytest.raises(UsageError):
        resample(copies + 1)
