"""Tests of `benchmarks/metrics.py` on a synthetic video."""

from fractions import Fraction
from pathlib import Path

import cv2
import numpy as np
import pytest

from benchmarks.metrics import GroundTruth, main, measure
from tests.scenes import Scene
from vidstyle.media.images.files import write_image
from vidstyle.types import Frame

VIDEO = [Scene(size=(64, 96)).frame(t) for t in range(12)]


def evaluate(stylized):
    frames = [Frame(index, Fraction(index, 24), rgb) for index, rgb in enumerate(VIDEO)]
    return measure(frames, stylized)


@pytest.mark.slow
def test_unchanged_video_scores_1():
    metrics = evaluate(VIDEO)
    assert metrics.rms_errors == metrics.source_rms_errors
    assert metrics.sharpness == pytest.approx(1)
    assert metrics.fidelity > 0.99


@pytest.mark.slow
def test_normalized_error_detects_flicker_and_ignores_contrast():
    flickering = [frame // 2 + 30 * (index % 2) for index, frame in enumerate(VIDEO[:4])]
    assert evaluate(flickering).normalized_error(1) > 10
    flat = [frame // 2 + 60 for frame in VIDEO[:4]]
    assert evaluate(flat).normalized_error(1) == pytest.approx(1, rel=0.2)


@pytest.mark.slow
def test_long_term_error_detects_slow_drift():
    fading = [(frame * (1 - 0.04 * index)).astype(np.uint8) for index, frame in enumerate(VIDEO)]
    metrics = evaluate(fading)
    assert metrics.normalized_error(10) > 2 * metrics.normalized_error(1)


@pytest.mark.slow
def test_fidelity_detects_a_frozen_video():
    assert evaluate([VIDEO[0]] * 6).fidelity < 0.5


@pytest.mark.slow
def test_evenness_detects_a_subject_that_turns_into_a_photograph():
    scene = Scene(size=(96, 144), pan=(0, 0), zoom=1, turn=0, disc_radius=0.25)
    frames = [Frame(t, Fraction(t, 24), scene.frame(t)) for t in range(5)]
    strokes = np.random.default_rng(0).normal(0, 20, (96, 144, 1))
    even = [(frame.rgb + strokes).clip(0, 255).astype(np.uint8) for frame in frames]
    uneven = [np.where(scene.on_disc(t)[..., None], frames[t].rgb, even[t]) for t in range(4)]
    assert measure(frames, even, keyframes={0, 4}).evenness == pytest.approx(1, abs=0.1)
    assert measure(frames, [*uneven, even[4]], keyframes={0, 4}).evenness < 0.6


@pytest.mark.slow
def test_detail_left_compares_the_end_with_the_first_frame():
    assert evaluate(2 * VIDEO[:1] + [VIDEO[0] // 2]).detail_left == pytest.approx(0.25, abs=0.01)


@pytest.fixture
def sintel(tmp_path, monkeypatch):
    """Renders a square that crosses an unsteady pan, with its exact flow. Returns the frames."""
    monkeypatch.chdir(tmp_path)
    Path("flow").mkdir()
    ground, square = np.random.default_rng(0).integers(0, 200, (2, 48, 160, 3), np.uint8)
    frames = []
    offset = 0
    for index in range(12):
        left, pan = 4 * index, 2 * (index % 3)
        image = ground[:, offset : offset + 96].copy()
        image[16:32, left : left + 16] = square[:16, :16]
        flow = np.full((48, 96, 2), (-pan, 0), np.float32)
        flow[16:32, left : left + 16] = 4, 0
        occluded = np.zeros((48, 96), np.uint8)
        occluded[16:32, left + 16 : left + 20 + pan] = 255
        stem = f"frame_{index + 1:04}"
        write_image(Path(f"clean/{stem}.png"), image)
        write_image(Path(f"stylized/{stem}.png"), image + 3 * index)
        if index < 11:
            cv2.writeOpticalFlow(f"flow/{stem}.flo", flow)
            write_image(Path(f"occlusions/{stem}.png"), occluded)
        frames.append(Frame(index, Fraction(index, 24), image))
        offset += pan
    command = "metrics clean stylized --flow flow --occlusions occlusions"
    monkeypatch.setattr("sys.argv", command.split())
    return frames


@pytest.mark.parametrize("has_first_frame", [True, False])
def test_true_flow_gives_the_exact_error_in_grey_levels(sintel, capsys, has_first_frame):
    if not has_first_frame:
        Path("clean/frame_0001.png").unlink()
        Path("stylized/frame_0001.png").unlink()
    main()
    assert " 3.00 at gap 1 (source 0.00), 30.00 at gap 10 (source 0.00)" in capsys.readouterr().out


def test_only_pairs_with_a_flow_file_are_measured(sintel, capsys):
    for path in [*Path("flow").iterdir(), *Path("occlusions").iterdir()]:
        if path.stem != "frame_0002":
            path.unlink()
    write_image(Path("stylized/frame_0003.png"), sintel[2].rgb + 10)  # frame 2 has 3 added
    main()
    expected = "1 of 11 pairs: warping error 7.00 at gap 1 (source 0.00), nan at gap 10"
    assert expected in capsys.readouterr().out


def test_long_gap_uses_only_complete_chains_of_flow_files(sintel, capsys):
    Path("flow/frame_0001.flo").unlink()
    main()
    expected = "10 of 11 pairs: warping error 3.00 at gap 1 (source 0.00), 30.00 at gap 10"
    assert expected in capsys.readouterr().out


@pytest.mark.parametrize(
    ("pattern", "name"),
    [("flow/*", "frame_0001.flo"), ("occlusions/frame_0003.png", "frame_0003.png")],
)
def test_missing_ground_truth_is_named_in_one_line(sintel, pattern, name):
    for path in [*Path().glob(pattern)]:
        path.unlink()
    with pytest.raises(SystemExit, match=rf"^error: .*{name}.*$"):
        main()


def test_true_flow_is_scaled_to_a_smaller_result(sintel):
    halves = [frame.rgb[::2, ::2] for frame in sintel]
    truth = GroundTruth(Path("flow"), Path("occlusions"))
    assert measure(sintel, halves, truth=truth).rms_errors == {1: 0, 10: 0}


@pytest.mark.parametrize("name", ["flow/frame_0003.flo", "occlusions/frame_0003.png"])
@pytest.mark.parametrize("fault", ["truncated", "signature", "size"])
def test_bad_ground_truth_is_named_in_one_line(sintel, name, fault):
    path = Path(name)
    data = path.read_bytes()
    if fault == "size":
        write = cv2.writeOpticalFlow if path.suffix == ".flo" else cv2.imwrite
        write(name, np.zeros((8, 8, 2), np.float32) if path.suffix == ".flo" else VIDEO[0])
    else:
        path.write_bytes(data[:50] if fault == "truncated" else b"JUNK" + data[4:])
    with pytest.raises(SystemExit, match=rf"^error: .*{path.name}.*$"):
        main()


def test_unknown_flow_and_misaligned_frames_are_refused(sintel):
    cv2.writeOpticalFlow("flow/frame_0002.flo", np.full((48, 96, 2), np.nan, np.float32))
    with pytest.raises(SystemExit, match=r"frame_0002\.flo .* no pixel"):
        main()
    Path("stylized/frame_0001.png").unlink()
    with pytest.raises(SystemExit, match="starts at frame 2"):
        main()
    for path in [*Path("stylized").iterdir()]:
        write_image(path, sintel[0].rgb[:, :50])
    with pytest.raises(SystemExit, match="shape"):
        main()


def test_true_flow_is_chained_under_a_subpixel_zoom(sintel):
    grid = np.dstack(np.meshgrid(np.arange(96), np.arange(48))).astype(np.float32)
    frames = []
    for index in range(12):
        waves = 128 + 50 * np.sin(grid / 1.02**index / 5).sum(axis=2)
        frames.append(Frame(index, Fraction(index), np.dstack([waves] * 3).astype(np.uint8)))
        cv2.writeOpticalFlow(f"flow/frame_{index + 1:04}.flo", 0.02 * grid)
    truth = GroundTruth(Path("flow"), Path("occlusions"))
    errors = measure(frames, [frame.rgb for frame in frames], truth=truth).rms_errors
    assert errors == pytest.approx({1: 0, 10: 0}, abs=0.5)


def test_still_change_measures_a_flickering_wall_but_not_the_subject(tmp_path, monkeypatch, capsys):
    """A subject changes in the first 30 of 100 columns, and 10 more columns are too near."""
    monkeypatch.chdir(tmp_path)
    for index in range(4):
        source = np.full((48, 100, 3), 100 + index % 2, np.uint8)
        result = np.full((48, 100, 3), 100 + 7 * (index % 2), np.uint8)
        source[:, :30] = result[:, :30] = 40 + 5 * index
        write_image(Path(f"source/{index}.png"), source)
        write_image(Path(f"result/{index}.png"), result)
    monkeypatch.setattr("sys.argv", ["metrics", "source", "result", "--change-map", "map.png"])
    main()
    assert "still change 7.00 (source 1.00) on 60% of the pixels" in capsys.readouterr().out
    assert cv2.imread("map.png")[24, [10, 90], 0].tolist() == [40, 56]
