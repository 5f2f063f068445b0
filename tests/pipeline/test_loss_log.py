"""Tests for the CSV log of the loss terms."""

import csv
from pathlib import Path

import pytest

from tests.pipeline.helpers import Interrupted, Recorder, fast_settings, make_style, make_video
from vidstyle import cli, stylize
from vidstyle.pipeline.loss_log import LOSS_TERMS
from vidstyle.progress import Progress


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(cli, "log_to_terminal", lambda level: None)
    make_video(Path("clip.mkv"))
    make_style(Path("style.png"))
    Path("old.csv").write_text("old")


def read_rows(name):
    return list(csv.DictReader(Path(name).read_text().splitlines()))


@pytest.mark.slow
def test_log_has_every_step_and_every_term():
    steps = []
    progress = Progress()
    progress.step = steps.append
    settings = fast_settings(optimize={"first_iterations": 3}, temporal={"keyframe_interval": 1})
    stylize("clip.mkv", "style.png", "a.mkv", settings, progress=progress, loss_log="logs/a.csv")
    rows = read_rows("logs/a.csv")
    assert list(rows[0]) == ["frame", "step", *LOSS_TERMS, "total"]
    for row, step in zip(rows, steps, strict=True):
        assert int(row["frame"]) == step.frame
        terms = {name: float(row[name]) for name in LOSS_TERMS if row[name]}
        assert terms == pytest.approx(step.losses)
        assert float(row["total"]) == pytest.approx(sum(terms.values()), rel=1e-5)
    for frame in {row["frame"] for row in rows}:
        numbers = [int(row["step"]) for row in rows if row["frame"] == frame]
        assert numbers == list(range(1, len(numbers) + 1))
    assert not rows[0]["temporal"]
    assert any(row["temporal"] for row in rows)


def test_log_and_files_number_frames_like_start():
    settings = fast_settings(run={"start": "2f", "end": "3f"})
    stylize("clip.mkv", "style.png", "out/", settings, loss_log="a.csv")
    assert {row["frame"] for row in read_rows("a.csv")} == {"2"}
    assert [file.name for file in Path("out").iterdir()] == ["frame_000002.png"]


@pytest.mark.slow
def test_resumed_job_appends():
    job = "clip.mkv", "style.png", "a.mkv", fast_settings()
    with pytest.raises(Interrupted):
        stylize(*job, progress=Recorder(stop_after=2), loss_log="a.csv")
    before = read_rows("a.csv")
    stylize(*job, loss_log="a.csv")
    after = read_rows("a.csv")
    assert 0 < len(before) < len(after)
    assert after[: len(before)] == before
    assert all(row["frame"].isdigit() for row in after)


def test_command_replaces_the_log_with_overwrite():
    command = "style.png style.png -o a.png --first-iterations 2 --loss-log old.csv -y"
    assert cli.main(command.split()) == 0
    assert float(read_rows("old.csv")[0]["total"]) > 0


@pytest.mark.slow  # needs the extra `dev`
@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("a.csv --workers 2", "--loss-log: cannot be combined with --workers"),
        ("a.csv --batch", "--loss-log: cannot be combined with --batch"),
        ("a.csv --preview", "--loss-log: cannot be combined with --preview"),
        ("old.csv", "old.csv already exists; pass --overwrite"),
        ("old.csv/a.csv", "cannot write to"),
        (". -y", "is a directory"),
        ("clip.mkv -y", "is also an input"),
        ("style.png -y", "is also an input"),
        ("a.mkv -y", "is also the output"),
    ],
)
def test_invalid_log_is_refused_before_anything_is_written(flags, message, capsys):
    before = {path: path.read_bytes() for path in Path().iterdir()}
    assert cli.main(f"clip.mkv style.png -o a.mkv --loss-log {flags}".split()) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line
    assert {path: path.read_bytes() for path in Path().iterdir()} == before
