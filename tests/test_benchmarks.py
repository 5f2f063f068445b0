"""The commands of the benchmarks run, and write their sheets."""

import sys
import threading
from functools import partial

import numpy as np
import pytest
from PIL import Image

from benchmarks import ageing, cost, features, methods, occlusion
from benchmarks.styles import SAMPLES
from tests.clips import make_clip
from tests.helpers import PANORAMA, panning
from tests.pipeline.helpers import FAST_KEYWORDS, SKIPPED_STAGES, fast_keywords, fast_toml
from vidstyle import Stylizer
from vidstyle.cli import main as run_vidstyle
from vidstyle.config.loading import is_built_in, preset_values

pytestmark = pytest.mark.slow


def test_ageing_measures_the_last_keyframes_and_the_frames_between(tmp_path, monkeypatch, capsys):
    clip = make_clip(tmp_path / "clip.mp4", [PANORAMA[:64, t : t + 64] for t in range(8)])
    preset, sheet = tmp_path / "short.toml", tmp_path / "sheet.png"
    preset.write_text(fast_toml(keyframe_interval=2, frame_iterations=0, saliency=False))
    arguments = "ageing", clip, SAMPLES / "style.jpg", "--preset", preset, "-o", sheet
    monkeypatch.setattr("sys.argv", [*map(str, arguments)])
    ageing.main()
    rows = [" ".join(line.split()[:2]) for line in capsys.readouterr().out.splitlines()[-5:]]
    assert rows == ["0 keyframe", "3 between", "4 keyframe", "5 between", "6 keyframe"]
    assert sheet.stat().st_size


def test_occlusion_has_a_row_with_and_a_row_without_the_loss(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(occlusion, "FRAME_COUNT", 3)
    brief = partial(Stylizer, **FAST_KEYWORDS)
    monkeypatch.setattr(occlusion, "Stylizer", brief)
    monkeypatch.setattr("sys.argv", ["occlusion", str(tmp_path / "sheet.jpg")])
    occlusion.main()
    assert capsys.readouterr().out.count("levels") == 2
    with Image.open(tmp_path / "sheet.jpg") as sheet:
        assert sheet.height == 2 * 128


def test_occlusion_measures_the_background_behind_the_card_along_the_pan(
    tmp_path, monkeypatch, capsys
):
    class Brightener:
        """Brightens the card's rows in the last frame: by 12, or by 3 with four distances."""

        def __init__(self, _, long_term_frames, **__):
            self.offset = 12 // len(long_term_frames)

        def video(self, frames):
            video = np.stack(frames) // 2
            video[-1, 32:96] += self.offset
            return video

    monkeypatch.setattr(occlusion, "Stylizer", Brightener)
    monkeypatch.setattr("sys.argv", ["occlusion", str(tmp_path / "sheet.jpg")])
    occlusion.main()
    lines = capsys.readouterr().out.splitlines()
    assert [float(line.split(": ")[1].split()[0]) for line in lines] == [12, 3]


def test_card_of_the_occlusion_benchmark_hides_each_measured_column_once():
    aligned = np.stack(
        [f[32:96, 12 - t : 192 - t] for t, f in enumerate(occlusion.film_occlusion())]
    )
    assert (aligned != aligned[0]).any(axis=(0, 1, 3)).all()


def test_methods_counts_all_pixels_as_optimised_without_keyframes(monkeypatch):
    keywords = fast_keywords(keyframe_interval=1)
    monkeypatch.setitem(methods.METHODS, "all-pixels", keywords)
    *_, fraction = methods.run_method(panning(2), "all-pixels")
    assert fraction == 1


def test_features_has_a_ratio_for_each_interface_that_offers_a_feature(monkeypatch, capsys):
    def run_here(arguments):
        assert run_vidstyle(arguments[2:]) == 0
        return cost.Cost(9, 3, 1)

    draft = FAST_KEYWORDS | SKIPPED_STAGES | {"patches": False}
    monkeypatch.setattr(
        "vidstyle.config.parsing.preset_values",
        lambda file: draft if is_built_in(file) else preset_values(file),
    )
    monkeypatch.setattr(features, "measure_python", run_here)
    monkeypatch.setattr(features, "SIZES_PX", {"small": (36, 64)})
    monkeypatch.setattr("sys.argv", ["features", "painting", "revise-shot"])
    features.main()
    header, _, *rows = (line.split("|")[1:-1] for line in capsys.readouterr().out.splitlines())
    assert header[1:] == [f" {interface}, small " for interface in features.INTERFACES]
    assert [row[0].strip() for row in rows] == ["plain", "painting", "revise-shot"]
    assert [row[1] for row in rows] == [" 3.0 s, 1.00 "] * 3
    assert [" s, " in row[3] for row in rows] == [True, True, False]


@pytest.mark.skipif(sys.platform != "linux", reason="needs sched_setaffinity")
def test_cost_runs_both_versions_at_once_on_one_core(monkeypatch, capsys):
    both_run, outputs, cores = threading.Barrier(2, timeout=30), set(), []

    def measure(command, checkout):
        outputs.add(command[command.index("-o") + 1])
        both_run.wait()
        return cost.Cost(9, 3, 1) if checkout == cost.ROOT else cost.Cost(9, 4, 2)

    monkeypatch.setattr(cost, "measure_python", measure)
    monkeypatch.setattr(cost, "extract_revision", lambda *_: None)
    monkeypatch.setattr("os.sched_setaffinity", lambda _, chosen: cores.extend(chosen))
    monkeypatch.setattr("sys.argv", ["cost", "--against=v1", "--one-core", "a.mp4", "-o", "b.mp4"])
    cost.main()
    assert (len(cores), outputs) == (1, {"b.mp4", "old-b.mp4"})
    assert "ratios: CPU time 0.75, memory 0.50" in capsys.readouterr().out
