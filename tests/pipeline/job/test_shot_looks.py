"""The setting `shots`, and the sheet of `--preview-shots`."""

import re
import shutil
from pathlib import Path

import numpy as np
import pytest

from tests.pipeline.helpers import (
    CHEAP_KEYWORDS,
    FAST_KEYWORDS,
    FRAMES,
    cheap_keywords,
    fast_flags,
    fast_settings,
    make_style,
    make_take,
    make_video,
    read_stack,
)
from vidstyle import Stylizer, UsageError, stylize
from vidstyle.cli.command import main
from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import open_source
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.looks import find_look
from vidstyle.pipeline.preview import previews as preview


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_video(tmp_path / "in.mkv")
    make_style(tmp_path / "style.png")
    make_style(tmp_path / "other.png", seed=9)


def run(style="style.png", workers=None, settings=CHEAP_KEYWORDS, **keywords):
    keywords = settings | {"cuts": ["3f"]} | keywords
    shutil.rmtree("out", ignore_errors=True)
    return read_stack(stylize("in.mkv", style, "out/", workers=workers, **keywords))


@pytest.mark.parametrize(
    ("workers", "settings"),
    [(None, FAST_KEYWORDS), pytest.param(2, CHEAP_KEYWORDS, marks=pytest.mark.slow)],
)
def test_shot_looks_as_in_a_job_with_its_settings(workers, settings):
    shots = [{"at": "4f", "style": "other.png", "strength": 0.5}]
    mixed = run(workers=workers, settings=settings, shots=shots)
    np.testing.assert_array_equal(mixed[:FRAMES], run(settings=settings, end="3f"))
    second = run("other.png", settings=settings, strength=0.5, start="3f")
    np.testing.assert_array_equal(mixed[FRAMES:], second)


def test_stylizer_gives_the_frames_of_a_job(tmp_path):
    shots = [{"at": "4f", "style": ["other.png"], "style_weight": 2}]
    stylizer = Stylizer("style.png", **cheap_keywords(cuts=["3f"], shots=shots))
    frames = read_stack(tmp_path / "in.mkv").astype(np.uint8)
    np.testing.assert_array_equal([*stylizer.video(frames)], run(shots=shots))


def test_paths_of_an_entry_are_relative_to_the_settings_file(tmp_path):
    (tmp_path / "looks").mkdir()
    file = tmp_path / "looks/film.toml"
    file.write_text('[[shots]]\nat = "0:12"\nstyle = "own.png"\npreset = "draft"\n')
    plain, look = Settings.load(file).list_looks([tmp_path / "style.png"])
    assert look.styles == (tmp_path / "looks/own.png",)
    assert plain.settings == Settings()
    assert look.settings.working_size == Settings.load("draft").working_size
    assert look.settings.render_size == Settings().render_size  # a setting of the whole file


@pytest.mark.parametrize(
    ("shots", "message"),
    [
        ([{"at": "1f", "size": 32}], "size"),
        ([{"at": "1f", "codec": "hevc"}], "codec"),
        ([{"at": "1f", "style_wieght": 2}], "style_wieght"),
        ([{"style_weight": 2}], r"\bat\b"),
        ([{"at": "3f"}, {"at": "5f"}], "same shot"),
        ([{"at": "6f"}], "6f"),
        ([{"at": "1f", "style": "missing.png"}], "missing.png"),
    ],
)
def test_invalid_entry_is_refused(shots, message, tmp_path):
    with pytest.raises(UsageError, match=message):
        run(shots=shots)
    assert not [*tmp_path.glob("out*")]


def test_entry_outside_a_trial_is_ignored():
    np.testing.assert_array_equal(
        run(end="3f", shots=[{"at": "4f", "style": "other.png"}]), run(end="3f")
    )


@pytest.fixture
def sheets(monkeypatch):
    """The cells of each sheet that is drawn."""
    drawn, draw = [], preview.draw_contact_sheet
    monkeypatch.setattr(
        preview, "draw_contact_sheet", lambda cells, size: drawn.append(cells) or draw(cells, size)
    )
    return drawn


def test_sheet_shows_each_shot_in_its_look_at_a_position_for_at(sheets, tmp_path):
    command = ["in.mkv", "style.png", "--preview-shots", "-y", *fast_flags(cuts="3f", size=36)]
    assert main(command) == 0
    assert (tmp_path / "in.shots.png").is_file()
    position = re.match('at = "[^"]+"', sheets[0][1][1])[0]
    (tmp_path / "looks.toml").write_text(f'[[shots]]\n{position}\nstyle = "other.png"\n')
    assert main([*command, "--preset", "looks.toml"]) == 0
    before, after = ([image for image, _ in cells] for cells in sheets)
    assert [image.shape for image in after] == 2 * [(24, 36, 3)]
    assert [*map(np.array_equal, before, after, strict=True)] == [True, False]
    assert [caption.splitlines()[1:] for _, caption in sheets[1]] == [
        ["0f to 2f, style.png", "shot 1 of in.mkv"],
        ["3f to 5f, other.png", "shot 2 of in.mkv"],
    ]


def test_sheet_of_a_batch_covers_all_clips(sheets, tmp_path):
    (tmp_path / "clips").mkdir()
    for name in "first.mkv", "second.mkv":
        shutil.copy("in.mkv", tmp_path / "clips" / name)
    flags = ["--batch", "--preview-shots", "-o", "all.png", *fast_flags(cuts="3f")]
    assert main(["clips", "style.png", *flags]) == 0
    names = [caption.split()[-1] for _, caption in sheets[0]]
    assert names == ["first.mkv", "first.mkv", "second.mkv", "second.mkv"]


@pytest.mark.parametrize(("start", "at", "changed"), [(0, 3, 1), (1, 2, 0)])
def test_frame_that_fps_drops_still_names_its_shot(start, at, changed):
    """The cut lies before frame 3, and every other frame from `start` on is shown."""
    keywords = {"start": f"{start}f", "fps": open_source(Path("in.mkv")).info.rate / 2}
    entry = {"at": f"{at}f", "style": "other.png"}
    is_changed = (run(shots=[entry], **keywords) != run(**keywords)).any(axis=(1, 2, 3))
    assert is_changed[[0, -1]].tolist() == [changed == 0, changed == 1]


def test_preview_finds_the_cuts_of_a_changed_input():
    def find_first_look():
        settings = fast_settings(shots=[{"at": "5f", "style": "other.png"}])
        job = Job.create("in.mkv", "style.png", "sheet.png", settings)
        return find_look(job, job.open_source().downscale(48), 0)

    assert find_first_look() == 0
    make_take(Path("in.mkv"), 2 * FRAMES)
    assert find_first_look() == 1
