"""Tests of the studio's strip of shots, their looks, and the settings file that holds the looks."""

import re
import shlex
import shutil
import tomllib
from pathlib import Path

import cv2
import numpy as np
import pytest

pytest.importorskip("gradio")

from tests.clips import make_clip, moving, read_frames
from tests.studio.helpers import (
    make_film,
    open_video,
    properties_of,
    run_job,
    settle,
    shut_down,
    wait_for_command,
    wait_until,
)
from vidstyle.cli.arguments import parse, settings_of
from vidstyle.errors import UsageError
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.studio import bundled_styles
from vidstyle.studio.session import Studio
from vidstyle.studio.survey import Survey

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("fast_settings"),
    pytest.mark.filterwarnings("ignore"),  # from Gradio
]


@pytest.fixture
def film(tmp_path):
    """A studio with three shots of four frames each."""
    studio = Studio(bundled_styles())
    studio.open(str(make_film(tmp_path / "film.mp4", 3)))
    settle(studio)
    yield studio
    shut_down(studio)


def list_labels(studio):
    return re.findall(r'aria-label="(Shot \d.*?)"', properties_of(studio, "shots")["value"])


def list_thumbnails(studio):
    return [*map(studio.survey.find_thumbnail, studio.parameters.shots)]


def load(studio, directory, text):
    (directory / "looks.toml").write_text(text)
    studio.load_looks(str(directory / "looks.toml"))
    return properties_of(studio, "status")["value"]


def test_one_shot_and_a_photo_have_no_strip(film, tmp_path):
    film.choose_shot(1)
    film.update(weight=2)
    for path in make_clip(tmp_path / "one.mp4", 4), shutil.copy(bundled_styles()[0], tmp_path):
        film.open(str(path))
        settle(film)
        for component in "shots", "shot-tools", "looks-tools":
            assert not properties_of(film, component)["visible"]
        assert properties_of(film, "status")["value"].startswith("Stylizing will take")
        assert not film.parameters.job.settings.shots


def test_shot_gets_its_own_look_and_returns_to_the_films(film):
    before, style = list_thumbnails(film), film.available_styles[1]
    film.choose_shot(3)
    film.update(styles=[*film.parameters.styles, style], strength=0.5)
    film.choose_shot(1)
    assert properties_of(film, "strength")["value"] == 1
    properties_of(film, "as-filmed")["on_click"]()
    settle(film)
    np.testing.assert_array_equal(*film.preview.images)
    assert list_labels(film) == ["Shot 1, as filmed", "Shot 2", "Shot 3, own look"]
    assert [file in before for file in list_thumbnails(film)] == [False, True, False]
    assert "Stylizing 2 of 3 shots" in properties_of(film, "status")["value"]
    film.choose_shot(3)
    assert film.parameters.preview_job.styles == (Path(style),)
    assert properties_of(film, "strength")["value"] == 0.5
    film.reset_look()
    assert list_labels(film)[2] == "Shot 3"
    assert film.parameters.preview_job.styles == film.parameters.job.styles


def test_only_changed_shots_are_estimated_and_stylized(film, monkeypatch):
    whole = film.estimate_seconds() / film.preview.result.seconds
    run_job(film)
    settle(film)
    assert list_labels(film) == [f"Shot {number}, finished" for number in (1, 2, 3)]
    film.update(strength=0.9)
    settle(film)
    assert "only encoded" in properties_of(film, "status")["value"]
    film.choose_shot(2)
    film.update(scale=2)
    settle(film)
    assert list_labels(film) == ["Shot 1, finished", "Shot 2, own look", "Shot 3, finished"]
    assert film.estimate_seconds() / film.preview.result.seconds == pytest.approx(whole / 3)
    saved, save = [], FrameStore.save_frame
    monkeypatch.setattr(FrameStore, "save_frame", lambda *a: saved.append(a[1]) or save(*a))
    run_job(film)
    assert sorted(saved) == [4, 5, 6, 7]
    assert len(read_frames(film.result)) == 12


def test_range_shows_a_filmed_shot_and_ignores_the_looks_outside(film):
    for number in 1, 2:
        film.choose_shot(number)
        film.update(styles=[])
    assert run_job(film, first_frame=4) == ""
    settle(film)
    frames = zip(read_frames(film.result), read_frames(film.parameters.job.source)[4:], strict=True)
    changes = [np.abs(result.astype(int) - source).mean() for result, source in frames]
    assert 2 * max(changes[:4]) < min(changes[4:])
    assert ["finished" in label for label in list_labels(film)] == [False, True, True]


def test_saved_file_gives_the_same_job_to_the_command_and_the_page(film, tmp_path, monkeypatch):
    film.update(scale=2.0)
    film.choose_shot(1)
    film.update(styles=film.available_styles[1:3], blend_styles=True, weight=3.0)
    film.choose_shot(3)
    film.update(styles=[])
    job, file = film.parameters.job, film.save_looks()
    monkeypatch.chdir(file.parent)
    command = properties_of(film, "command")["value"]
    assert command.endswith("--config film.looks.toml")
    arguments = parse(shlex.split(command.replace("\\", "/"))[1:])
    assert settings_of(arguments).list_looks(job.styles) == job.list_looks()
    load(film, tmp_path, "style_scale = 1")
    assert not film.parameters.looks
    film.load_looks(str(file))
    assert film.parameters.job == job


def test_loaded_file_reaches_no_file_of_the_server(film, tmp_path):
    secret = tmp_path / "<b>secret.png"
    cv2.imwrite(str(tmp_path / "secret.png"), moving(1))
    keys = "preset", "init", "model", "mask", "flow", "keyframes", "style_schedule", "workspace"
    paths = "".join(f"{key} = '{tmp_path / 'secret.png'}'\n" for key in keys)
    entries = f"[[shots]]\nat = '0f'\nstyle = ['{tmp_path / 'secret.png'}', '{secret}']\n{paths}"
    status = load(film, tmp_path, f"'<i>' = 1\n{paths}{entries}strength = 0.5")
    assert "secret" not in repr(film.parameters.job.list_looks())
    assert f"cannot use these settings of the file: &lt;i&gt;, {', '.join(keys)}." in status
    assert "need secret.png, &lt;b&gt;secret.png." in status
    assert [*film.parameters.looks.values()] == [{"strength": 0.5}]


def test_missing_style_goes_to_its_shot_when_it_is_added(film, tmp_path):
    styles = film.parameters.styles
    text = "[[shots]]\nat = 0\nstyle = 'art/mine!.png'\n[[shots]]\nat = '9f'\nstyle = 'auvers.jpg'"
    assert "need mine!.png" in load(film, tmp_path, text)
    assert "Shot 1, needs a style" in list_labels(film)
    upload = tmp_path / "mine.png"
    cv2.imwrite(str(upload), moving(1))
    film.upload_names[upload] = "mine!.png"
    film.add_styles([str(upload)])
    assert "need" not in properties_of(film, "status")["value"]
    assert film.parameters.styles == styles
    first, last = tomllib.loads(film.save_looks().read_text())["shots"]
    assert (first["style"], Path(last["style"][0]).name) == (["mine!.png"], "auvers.jpg")


@pytest.mark.parametrize(
    "text",
    [
        "no toml",
        "shots = 3",
        "shots = [3]",
        "strength = 7",
        "[[shots]]\nstyle = 'none'",
        "[[shots]]\nat = '99f'",
        "[[shots]]\nat = '0f'\n[[shots]]\nat = '1f'",
    ],
)
def test_invalid_file_changes_nothing(film, tmp_path, text):
    before = film.parameters
    with pytest.raises(UsageError):
        load(film, tmp_path, text)
    assert film.parameters is before


def test_shot_keeps_the_selections_own_style(film):
    shut_down(film)
    film.previews = {}  # so that no preview searches for people
    _, own, other = film.available_styles[:3]
    film.update(edits_shot=True, select_people=True, mask_mode=other, styles=[own])
    job = film.parameters.job
    assert job.list_looks()[1].styles == (Path(own), Path(other))
    film.load_looks(str(film.save_looks()))
    assert film.parameters.job == job
    with pytest.raises(UsageError, match="as many styles"):
        film.update(edits_shot=True, blend_styles=True, styles=[own, other])


def test_no_thumbnail_is_rendered_after_stop(film, monkeypatch):
    monkeypatch.setattr(
        "vidstyle.studio.tasks.VideoJob.run", lambda job: wait_until(lambda: job.is_cancelled)
    )
    calls = []
    monkeypatch.setattr(Survey, "_render_thumbnails", calls.append)
    film.start()
    film.stop()
    film.survey_future.result()
    assert not calls


def test_looks_are_set_saved_and_loaded_in_chromium(browser_tab, tmp_path):
    tab, _ = browser_tab
    open_video(tab, make_film(tmp_path / "film.mp4", 3))
    tab.click("[aria-label='Shot 3']")
    tab.wait_for_selector("#shot-tools")
    tab.click("#styles label:nth-of-type(2)")
    wait_for_command(tab, "--config film.looks.toml")
    tab.reload()
    tab.wait_for_selector("[aria-label='Shot 3, own look'][aria-pressed=true]")
    tab.wait_for_function("document.querySelector('#shots img').naturalWidth")
    with tab.expect_download() as download:
        tab.click("#save-looks")
    download.value.save_as(file := tmp_path / download.value.suggested_filename)
    tab.click("#reset-look")
    tab.wait_for_selector("[aria-label='Shot 3']")
    tab.set_input_files("#load-looks input", file)
    tab.wait_for_selector("[aria-label='Shot 3, own look']")
    tab.click("#start")
    tab.wait_for_selector("[aria-label='Shot 3, own look, finished']")


@pytest.mark.usefixtures("no_previews")
@pytest.mark.parametrize("width", [1366, 390])
def test_hundred_shots_work_by_keyboard(width, browser_tab, tmp_path, monkeypatch):
    expect = pytest.importorskip("playwright.sync_api").expect
    monkeypatch.setattr(Survey, "_render_thumbnails", lambda _: None)
    tab, studio = browser_tab
    tab.set_viewport_size({"width": width, "height": 664})
    open_video(tab, make_film(tmp_path / "film.mp4", 100))
    tab.focus("[aria-label='Whole film']")
    for key in "End", "ArrowLeft", "Enter":
        tab.keyboard.press(key)
    chosen = tab.locator("[aria-label='Shot 99'][aria-pressed=true]")
    expect(chosen).to_be_focused(timeout=60_000)
    expect(chosen).to_be_in_viewport(ratio=1)
    assert studio.parameters.frame // 4 == 98
    assert tab.evaluate("document.documentElement.scrollWidth") <= width
    tab.keyboard.press("Tab")
    expect(tab.locator("#as-filmed")).to_be_focused()
    tab.keyboard.press("Enter")
    expect(tab.locator("[aria-label='Shot 99, as filmed']")).to_be_in_viewport(ratio=1)
    expect(tab.locator("#reset-look")).to_be_focused()
