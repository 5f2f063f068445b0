"""Tests of the studio's strip of shots, their looks, and the settings file that holds the looks."""

import re
import shlex
import shutil
import time
import tomllib
from pathlib import Path
from unittest.mock import Mock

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
from tests.tracking.helpers import draw, replace_models, write_video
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
    film.update(style_weight=2)
    for path in make_clip(tmp_path / "one.mp4", 4), shutil.copy(bundled_styles()[0], tmp_path):
        film.open(str(path))
        settle(film)
        for component in "shots", "shot-tools", "looks-tools":
            assert not properties_of(film, component)["visible"]
        assert properties_of(film, "status")["value"].startswith("Stylizing will take")
        assert not film.parameters.job.settings.shots


@pytest.mark.usefixtures("all_stages")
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
    film.update(style_scale=2)
    settle(film)
    assert list_labels(film) == ["Shot 1, finished", "Shot 2, own look", "Shot 3, finished"]
    assert film.estimate_seconds() / film.preview.result.seconds == pytest.approx(whole / 3)
    saved, save = [], FrameStore.save_frame
    monkeypatch.setattr(FrameStore, "save_frame", lambda *a: saved.append(a[1]) or save(*a))
    run_job(film)
    assert sorted(saved) == [4, 5, 6, 7]
    assert len(read_frames(film.result)) == 12


@pytest.mark.usefixtures("all_stages", "no_previews")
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


@pytest.mark.usefixtures("no_previews")
def test_saved_file_gives_the_same_job_to_the_command_and_the_page(film, tmp_path, monkeypatch):
    film.update(style_scale=2.0)
    film.choose_shot(1)
    film.update(styles=film.available_styles[1:3], blend_styles=True, style_weight=3.0)
    film.choose_shot(3)
    film.update(styles=[])
    job, file = film.parameters.job, film.save_looks()
    monkeypatch.chdir(file.parent)
    command = properties_of(film, "command")["value"]
    assert command.endswith("--config film.looks.toml")
    arguments = parse(shlex.split(command.replace("\\", "/"))[1:])
    assert settings_of(arguments).list_looks(job.styles) == job.list_looks()
    load(film, tmp_path, "style_scale = 1\n[[shots]]\nat = '5f'\nstrength = 0.5")
    assert [*film.parameters.looks.values()] == [{"strength": 0.5}]
    film.load_looks(str(file))
    assert film.parameters.job == job


@pytest.mark.usefixtures("no_previews")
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


@pytest.mark.usefixtures("no_previews")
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


def upload_style(studio, path, number):
    path.parent.mkdir(exist_ok=True)
    cv2.imwrite(str(path), moving(number))
    studio.upload_names[path] = path.name
    studio.add_styles([str(path)])
    return str(path)


def list_styles(studio):
    return [studio.parameters.looks.get(x, {}).get("styles") for x in studio.parameters.shots]


@pytest.mark.usefixtures("no_previews")
def test_missing_style_is_saved_and_awaited_and_any_upload_takes_its_place(film, tmp_path):
    load(film, tmp_path, "[[shots]]\nat = '5f'\nstyle = 'art/gone.png'")
    for text in "strength = 0.5", "shots = []":
        assert "need gone.png" in load(film, tmp_path, text)
    (entry,) = tomllib.loads(film.save_looks().read_text())["shots"]
    assert [*map(Path, entry["style"])] == [Path("art/gone.png")]
    film.start()
    assert not film.is_running
    assert not properties_of(film, "start")["interactive"]
    styles, other = film.parameters.styles, upload_style(film, tmp_path / "other.png", 1)
    assert (film.parameters.styles, list_styles(film)) == (styles, [None, [other], None])
    assert properties_of(film, "start")["interactive"]
    load(film, tmp_path, "strength = 1")
    assert list_styles(film) == [None, [other], None]


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
@pytest.mark.usefixtures("no_previews")
def test_two_uploads_of_one_name_are_told_apart(film, tmp_path, order):
    for number in order:
        film.choose_shot(number)
        upload_style(film, tmp_path / str(number) / "style.png", number)
    expected, file = list_styles(film), film.save_looks()
    film.load_looks(str(file))
    assert list_styles(film) == expected
    film.available_styles, film.upload_names = film.available_styles[:-2], {}  # as after a restart
    film.load_looks(str(file))
    for number in 1, 2:
        assert film.missing_styles
        upload_style(film, tmp_path / str(number) / "style.png", number)
    assert list_styles(film) == expected


@pytest.mark.usefixtures("all_stages", "no_previews")
def test_film_with_a_selection_and_looks_for_shots_is_finished(film, tmp_path, monkeypatch):
    replace_models(monkeypatch)
    images = [draw("ann", scene=scene) for scene in range(3) for _ in range(3)]
    film.open(str(write_video(tmp_path / "people.mkv", images, fps=8)))
    settle(film)

    def stylize():
        assert run_job(film) == ""
        return np.array(read_frames(film.result), int)

    film.update(select_people=True)
    plain = stylize()
    for number, styles in (1, []), (3, film.available_styles[1:2]):
        film.choose_shot(number)
        film.update(styles=styles)
    result = stylize()
    filmed, same, other = np.abs(result - images)[1::3].mean(axis=3)
    assert 2 * filmed.mean() < min(same.mean(), other.mean())
    assert other[26:30, 10:14].mean() < other.mean()  # the person
    changes = np.abs(result - plain)[1::3].mean(axis=(1, 2, 3))
    assert changes[2] > 3 * changes[1]


@pytest.mark.usefixtures("no_previews")
def test_invalid_file_changes_nothing(film, tmp_path):
    before = film.parameters
    for text in (
        "no toml",
        "shots = 3",
        "shots = [3]",
        "strength = 7",
        "[[shots]]\nstyle = 'none'",
        "[[shots]]\nat = '99f'",
        "[[shots]]\nat = '0f'\n[[shots]]\nat = '1f'",
    ):
        with pytest.raises(UsageError):
            load(film, tmp_path, text)
        assert film.parameters is before, text


@pytest.mark.usefixtures("no_previews")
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


@pytest.mark.usefixtures("no_previews")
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


@pytest.fixture
def film_tab(browser_tab, tmp_path, no_previews):
    """A tab with a film of three shots, of which the first is chosen, and its studio."""
    tab, _ = browser_tab
    open_video(tab, make_film(tmp_path / "film.mp4", 3))
    tab.click("[aria-label='Shot 1']")
    tab.wait_for_selector("#shot-tools")
    return browser_tab


def test_late_value_of_a_slider_stays_with_its_shot_and_a_drag_sends_few_values(
    film_tab, monkeypatch
):
    tab, studio = film_tab
    update = studio.update
    monkeypatch.setattr(studio, "update", lambda **fields: time.sleep(0.4) or update(**fields))
    for _ in range(3):
        tab.press("#style-weight [type=range]", "ArrowRight")
    tab.click("[aria-label='Shot 2']")
    tab.wait_for_selector("[aria-label^='Shot 2'][aria-pressed=true]")
    tab.click("[aria-label='Whole film']")
    tab.wait_for_selector("[aria-label='Whole film'][aria-pressed=true]")
    assert studio.parameters.looks == {
        studio.parameters.shots[0]: {"style_weight": pytest.approx(1.3)}
    }

    monkeypatch.setattr(studio, "update", spy := Mock(wraps=update))
    tab.locator("#style-weight [type=range]").scroll_into_view_if_needed()
    box = tab.locator("#style-weight [type=range]").bounding_box()
    tab.mouse.move(box["x"] + 20, y := box["y"] + box["height"] / 2)
    tab.mouse.down()
    tab.mouse.move(box["x"] + box["width"] + 5, y, steps=60)
    tab.mouse.up()
    wait_until(lambda: studio.parameters.displayed.style_weight == 10, 30)
    assert spy.call_count < 40


def test_chosen_shot_is_named_while_selecting_and_keeps_its_style_in_view(
    film_tab, expect, subtests
):
    tab, studio = film_tab
    with subtests.test("Tab closes the lists"):
        tab.focus("#preset input")
        for name in "preset", "size":
            expect(tab.locator(f"#{name} [role=listbox]")).to_be_visible()
            tab.keyboard.press("Tab")
            expect(tab.locator(f"#{name} [role=listbox]")).to_be_hidden()
    with subtests.test("own style survives a click, and scrolls into view on a phone"):
        tab.set_viewport_size({"width": 390, "height": 900})
        first, last = (tab.locator(f"#styles label:{end}-of-type") for end in ("first", "last"))
        last.click()
        tab.wait_for_selector("[aria-label='Shot 1, own look']")
        last.click()
        for number, label in (2, first), (1, last):
            tab.click(f"[aria-label^='Shot {number}']")
            tab.wait_for_selector(f"[aria-label^='Shot {number}'][aria-pressed=true]")
            expect(label).to_contain_class("selected")
            expect(label).to_be_in_viewport(ratio=0.9)
        assert list_styles(studio) == [studio.available_styles[-1:], None, None]
    with subtests.test("selecting"):
        tab.click("#select")
        tab.wait_for_selector("#brush img")
        expect(tab.locator("#shots p")).to_contain_text("only shot 1 of 3")


@pytest.mark.usefixtures("no_previews")
def test_hundred_shots_work_by_keyboard(browser_tab, tmp_path, expect):
    tab, studio = browser_tab
    open_video(tab, make_film(tmp_path / "film.mp4", 100))
    for width, number in (1366, 99), (390, 98):
        tab.set_viewport_size({"width": width, "height": 664})
        tab.focus("[aria-label='Whole film']")
        for key in "End", *["ArrowLeft"] * (100 - number), "Enter":
            tab.keyboard.press(key)
        chosen = tab.locator(f"[aria-label='Shot {number}'][aria-pressed=true]")
        expect(chosen).to_be_focused(timeout=60_000)
        expect(chosen).to_be_in_viewport(ratio=1)
        assert studio.parameters.frame // 4 == number - 1
        assert tab.evaluate("document.documentElement.scrollWidth") <= width
        tab.keyboard.press("Tab")
        expect(tab.locator("#as-filmed")).to_be_focused()
        tab.keyboard.press("Enter")
        expect(tab.locator(f"[aria-label='Shot {number}, as filmed']")).to_be_in_viewport(ratio=1)
        expect(tab.locator("#reset-look")).to_be_focused()
