"""The commands of the benchmarks run, and write their sheets."""

from functools import partial

import pytest
from PIL import Image

from benchmarks import ageing, occlusion
from benchmarks.styles import SAMPLES
from tests.clips import make_clip
from tests.helpers import PANORAMA
from vidstyle import Stylizer

pytestmark = pytest.mark.slow


def test_ageing_measures_the_last_keyframes_and_the_frames_between(tmp_path, monkeypatch, capsys):
    clip = make_clip(tmp_path / "clip.mp4", [PANORAMA[:64, t : t + 64] for t in range(8)])
    preset, sheet = tmp_path / "short.toml", tmp_path / "sheet.png"
    preset.write_text("keyframe_interval = 2\nkeyframe_iterations = 1\niterations = 1\n")
    arguments = "ageing", clip, SAMPLES / "style.jpg", "--preset", preset, "-o", sheet
    monkeypatch.setattr("sys.argv", [*map(str, arguments)])
    ageing.main()
    rows = [" ".join(line.split()[:2]) for line in capsys.readouterr().out.splitlines()[-5:]]
    assert rows == ["0 keyframe", "3 between", "4 keyframe", "5 between", "6 keyframe"]
    assert sheet.stat().st_size


def test_occlusion_has_a_row_with_and_a_row_without_the_loss(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(occlusion, "FRAME_COUNT", 3)
    brief = partial(Stylizer, iterations=1, keyframe_iterations=1)
    monkeypatch.setattr(occlusion, "Stylizer", brief)
    monkeypatch.setattr("sys.argv", ["occlusion", str(tmp_path / "sheet.jpg")])
    occlusion.main()
    assert capsys.readouterr().out.count("levels") == 2
    with Image.open(tmp_path / "sheet.jpg") as sheet:
        assert sheet.height == 2 * 128
