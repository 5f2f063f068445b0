"""Tests of the side-by-side comparison."""

from fractions import Fraction

import av
import numpy as np
import pytest

from tests.clips import make_clip, read_frames, read_times
from tests.media.helpers import convert
from vidstyle.config.settings import Settings
from vidstyle.media.images import write_image
from vidstyle.pipeline.compare import compare
from vidstyle.progress import Progress

RED, BLUE = (np.full((32, 48, 3), color, np.uint8) for color in ((200, 30, 30), (30, 30, 200)))
DEFAULTS = Settings()


def write_comparison(source, result, output, settings=DEFAULTS):
    compare(source, result, output, settings, False, Progress())


def is_red(image):
    return bool(image[..., 0].mean() > image[..., 2].mean())


def test_comparison_has_selected_range_of_source_and_audio_of_result(tmp_path):
    """It ends at `run.end`, although the result is longer."""
    source = make_clip(tmp_path / "source.mp4", [RED, RED, BLUE, BLUE, BLUE])
    result = make_clip(tmp_path / "result.mp4", [RED] * 50, audio="aac")
    time_range = Settings.from_mapping({"run": {"start": "2f", "end": "5f"}})
    write_comparison(source, result, tmp_path / "comparison.mp4", settings=time_range)
    images = read_frames(tmp_path / "comparison.mp4")
    assert [image.shape for image in images] == [(32, 100, 3)] * 3
    for image in images:
        assert not is_red(image[:, :40])
        assert is_red(image[:, 60:])
    with av.open(tmp_path / "comparison.mp4") as container:
        assert container.duration / av.time_base == pytest.approx(3 / 25, abs=0.03)
        assert len(container.streams.audio) == 1


def test_other_frame_rates_and_frame_directories_stay_in_sync(tmp_path):
    source = make_clip(tmp_path / "source.mp4", [RED] * 4 + [BLUE] * 4)
    result = make_clip(tmp_path / "result.mp4", [RED, RED, BLUE, BLUE], rate=Fraction(25, 2))
    write_comparison(source, result, tmp_path / "comparison.mp4")
    images = read_frames(tmp_path / "comparison.mp4")
    assert [is_red(image[:, :40]) for image in images] == [True] * 4 + [False] * 4

    (tmp_path / "frames").mkdir()
    for number in range(8):
        write_image(tmp_path / "frames" / f"{number}.png", BLUE)
    write_comparison(source, tmp_path / "frames", tmp_path / "slow.mp4")
    assert read_times(tmp_path / "slow.mp4") == read_times(source)


@pytest.mark.parametrize("suffix", [".gif", ".webp"])
def test_animations_stay_in_sync(tmp_path, suffix):
    """GIF rounds timestamps, and WebP merges repeated frames."""
    source = make_clip(tmp_path / "video.mp4", [RED] * 9 + [BLUE] * 3, rate=24)
    write_comparison(
        source, convert(source, tmp_path / f"video{suffix}"), tmp_path / "comparison.mp4"
    )
    images = read_frames(tmp_path / "comparison.mp4")
    assert len(images) == 12
    for image in images:
        assert is_red(image[:, :40]) == is_red(image[:, 60:])
