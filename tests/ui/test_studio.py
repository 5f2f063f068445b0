"""Tests of `vidstyle studio`, without a browser and in Chromium."""

import gc
import os
import shlex
import shutil
import time
import urllib.error
import urllib.request
from contextlib import nullcontext
from functools import partial

import cv2
import numpy as np
import pytest

pytest.importorskip("gradio")

from tests.clips import make_clip, moving, read_pictures
from tests.scenes import Scene
from vidstyle.errors import VidstyleError
from vidstyle.settings import RunSettings, Settings, StyleSettings
from vidstyle.ui import cli, studio
from vidstyle.ui.studio import look
from vidstyle.ui.studio.page import SERVED, build
from vidstyle.ui.studio.state import Studio
from vidstyle.ui.studio.view import arrange, lit
from vidstyle.ui.studio.work import FilmJob

QUICK = {
    "optimize": {"first_iterations": 2, "iterations": 1},
    "content": {"layers": ["relu2_1"]},
    "flow": {"estimator": "none"},
}
RED = (250, 20, 20)
SCENE = Scene(size=(144, 256), disc_start=(0.4, 0.5), disc_step=(6, 0), disc_radius=0.25)
"""A disc flies over a picture."""


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    """Paints small, with few steps and shallow layers."""
    monkeypatch.setattr(look, "Settings", partial(Settings, **QUICK))
    monkeypatch.setattr(look, "StyleSettings", partial(StyleSettings, layers=["relu2_1"]))
    monkeypatch.setattr(look, "RunSettings", partial(RunSettings, paint_size=128))


@pytest.fixture
def opened(tmp_path):
    """A studio with a film of eight frames."""
    style = tmp_path / "a style.png"
    cv2.imwrite(str(style), moving(7)[::-1])
    (tmp_path / "upload").mkdir()
    one = Studio([style])
    one.open(str(make_clip(tmp_path / "upload" / "clip.mp4", 8)))
    yield one
    end(one)


def end(one):
    """Ends all work of a studio, and its thread."""
    one._work = None
    one._painter.shutdown()


def wait(condition, seconds=120):
    end = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.01)


def wait_for_frame(one):
    wait(lambda: one.shown.done == 1 or one.whole.trouble)
    assert one.whole.trouble == ""


def wait_for_film(one):
    wait(lambda: not one.is_painting)
    assert one.whole.trouble == ""


def shown(one, element):
    """Returns what an element of the page shows, by property."""
    elements = {}

    def put(_, name, **properties):
        elements[name] = properties
        return nullcontext()

    arrange(one, put)
    return elements[element]


def frame_and_painting(one):
    frame, painting = one.shown.pair
    return np.asarray(frame, int), np.asarray(painting, int)


def finished_frames(one):
    return sorted(one.look.film.info.path.parent.glob("*/*.vidstyle/*/0*.png"))


def paint_over(frame, path, color=RED, size=40):
    """Paints a square on a saved frame, and returns it, (H, W, 3) RGB."""
    picture = cv2.imread(str(frame))[..., ::-1].copy()
    picture[4 : 4 + size, 4 : 4 + size] = color
    cv2.imwrite(str(path), picture[..., ::-1])
    return picture


def test_colours_change_without_painting_again(opened):
    wait_for_frame(opened)
    frame, painting = frame_and_painting(opened)
    assert np.abs(frame - painting).mean() > 5
    before = opened.shown
    opened.change(strength=0.0)
    assert opened.shown is before
    np.testing.assert_array_equal(*frame_and_painting(opened))


def test_an_unfinished_try_keeps_its_progress_while_it_is_painted_again(opened):
    """Else it would leave the list of tries."""
    wait_for_frame(opened)
    one = opened.shown
    one.done = 0.9
    done = []
    one.run(lambda: done.append(one.done))
    assert min(done) == 0.9


def test_one_can_go_back_to_an_earlier_try(opened):
    wait_for_frame(opened)
    first = opened.shown
    opened.change(scale=3.0)
    wait_for_frame(opened)
    assert len(opened.tried()) == 2
    opened.go_back(0)
    assert opened.shown is first
    assert opened.look.scale == 1


def test_the_film_follows_a_frame_painted_by_hand(opened, tmp_path):
    wait_for_frame(opened)
    before = opened.shown
    opened.change(frame=2)
    saved = opened.save_frame()
    painted = tmp_path / f"{saved.stem} (1).png"  # as browsers name it
    picture = paint_over(saved, painted)
    opened.change(frame=4)
    opened.add_by_hand([str(painted)])
    assert opened.look.frame == 2
    wait_for_frame(opened)
    np.testing.assert_array_equal(frame_and_painting(opened)[1], picture)

    opened.paint()
    wait_for_film(opened)
    in_film = cv2.imread(str(finished_frames(opened)[2]))[..., ::-1]
    np.testing.assert_array_equal(in_film, picture)

    opened.change(frame=4)
    assert opened.shown is before  # other frames are not painted again
    opened.change(frame=2)
    opened.remove_by_hand()
    assert opened.look.by_hand == {}


def test_a_drawing_is_laid_over_the_painting(opened, tmp_path):
    paint_over(opened.save_frame(), tmp_path / "frame_000004.png", size=10)
    opened.add_by_hand([str(tmp_path / "frame_000004.png")])
    wait_for_frame(opened)
    frame, painting = frame_and_painting(opened)
    assert (painting[5:13, 5:13] == RED).all()
    assert np.abs(frame - painting)[20:].mean() > 5


def test_frames_painted_by_hand_need_no_style(opened, tmp_path):
    styles = opened.look.styles
    paint_over(opened.save_frame(), tmp_path / "frame_000004.png")
    opened.add_by_hand([str(tmp_path / "frame_000004.png")])
    opened.change(styles=[])
    opened.change(frame=0)
    wait_for_frame(opened)
    assert opened.look.styles == ()
    opened.change(frame=4)
    opened.remove_by_hand()
    assert opened.look.styles == styles


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("frame_000004.png", "frame_000004.png: is the frame as it was saved; paint over it"),
        ("frame_000099.png", "frame_000099.png: clip.mp4 has no frame of this name"),
        ("painting.png", "painting.png: clip.mp4 has no frame of this name; keep the name"),
    ],
)
def test_it_says_why_a_painted_frame_cannot_be_used(opened, tmp_path, name, words):
    before = opened.look
    shutil.copy(opened.save_frame(), tmp_path / name)
    with pytest.raises(VidstyleError, match=words):
        opened.add_by_hand([str(tmp_path / name)])
    assert opened.look is before


@pytest.fixture
def pointing(opened, tmp_path):
    """A studio with a film of a disc, of which one stroke went over the disc in the middle."""
    opened.open(str(make_clip(tmp_path / "disc.mp4", [SCENE.frame(t) for t in range(3)])))
    opened.point()
    x, y = disc_center(1)
    opened.brush([[x, y - 0.09], [x, y + 0.09]])
    return opened


def disc_center(frame):
    """x and y, as shares of the frame's width."""
    y, x = np.nonzero(SCENE.on_disc(frame))
    return x.mean() / 256, y.mean() / 256


def change(film_frame, picture, frame):
    """Returns how much a painting differs from its frame: on the disc, and elsewhere."""
    difference = np.abs(film_frame.astype(int) - picture).mean(axis=2)
    on_disc = SCENE.on_disc(frame).astype(np.uint8)
    inner = cv2.erode(on_disc, np.ones((9, 9))) > 0
    outer = cv2.dilate(on_disc, np.ones((9, 9))) == 0
    return difference[inner].mean(), difference[outer].mean()


def test_what_one_brushes_over_lights_up_whole(pointing):
    mask = pointing.look.thing.pointed[1] > 0.5
    on_disc = SCENE.on_disc(1)
    assert (mask & on_disc).sum() > 0.85 * (mask | on_disc).sum()
    frame = pointing.shown.frame
    veil_on_disc, veil = change(frame.rgb, np.asarray(lit(pointing.look.thing, frame)), 1)
    assert veil > 3 * veil_on_disc
    assert "Brush over what is missing" in shown(pointing, "hint")["value"]


def test_strokes_are_undone_one_by_one(pointing):
    disc = pointing.look.thing
    pointing.brush([[0.05, 0.05], [0.1, 0.05]])
    assert pointing.look.thing is not disc
    pointing.forget()
    assert pointing.look.thing is disc
    pointing.forget()
    assert not pointing.look.thing.pointed


def test_only_the_thing_is_painted(pointing):
    pointing.change(use="only")
    wait_for_frame(pointing)
    on_disc, elsewhere = change(*frame_and_painting(pointing), 1)
    assert on_disc > 5
    assert elsewhere < 1


def test_the_thing_gets_a_style_of_its_own(pointing, tmp_path):
    cv2.imwrite(str(tmp_path / "red.png"), np.full((64, 64, 3), RED[::-1], np.uint8))
    pointing.change(use=str(tmp_path / "red.png"))
    wait_for_frame(pointing)
    _, painting = frame_and_painting(pointing)
    redness = painting[..., 0] - painting[..., 1]
    on_disc = SCENE.on_disc(1)
    assert redness[on_disc].mean() > redness[~on_disc].mean() + 50


def test_the_film_keeps_the_thing_before_and_after(pointing):
    pointing.change(use="keep")
    pointing.paint()
    wait_for_film(pointing)
    painted = read_pictures(pointing.whole.output)
    for frame in (0, 2):
        on_disc, elsewhere = change(SCENE.frame(frame), painted[frame], frame)
        assert elsewhere > 3 * on_disc


def test_a_lost_thing_can_be_brushed_over_again(opened, tmp_path):
    leaving = [*range(12, 34, 2), *range(32, 10, -2)]
    opened.open(str(make_clip(tmp_path / "leaves.mp4", [SCENE.frame(t) for t in leaving])))
    opened.change(frame=0)
    opened.point()
    x, y = disc_center(12)
    opened.brush([[x, y - 0.09], [x, y + 0.09]])
    opened.change(use="keep")
    wait(lambda: opened.look.thing.lost)
    lost = opened.look.thing.lost[0]
    assert shown(opened, "point")["value"].startswith(f"It is lost in frame {lost}")
    opened.point()
    assert opened.look.frame == lost
    assert f"lost in frame {lost}" in shown(opened, "hint")["value"]


def test_a_stroke_beside_the_picture_changes_nothing(pointing):
    thing = pointing.look.thing
    pointing.brush([[-0.2, 0.1], [-0.1, 0.2]])
    assert pointing.look.thing is thing


@pytest.mark.parametrize(
    "fields", [{}, {"weight": 2.5, "scale": 0.3, "strength": 0.65, "colors": True, "size": 320}]
)
def test_the_command_it_shows_does_the_same(opened, fields):
    opened.change(**fields)
    words = shlex.split(cli.command_of(opened.look.job()).replace("\\", "/"))
    arguments = cli.parse(words[1:])
    assert words[0] == "vidstyle"
    assert cli.settings_of(arguments) == opened.look.job().settings
    assert (str(arguments.source), arguments.output) == ("clip.mp4", "clip.painted.mp4")
    assert tuple(map(str, arguments.styles)) == opened.look.styles


def test_a_stopped_film_goes_on_where_it_was(opened):
    opened.paint()
    wait(lambda: finished_frames(opened))
    status = shown(opened, "status")["value"]
    assert "<progress" in status
    assert "preview" not in status
    opened.stop()
    assert shown(opened, "paint")["value"] == "Go on"
    first = finished_frames(opened)[0]
    painted_at = first.stat().st_mtime_ns

    opened.paint()
    wait_for_film(opened)
    assert first.stat().st_mtime_ns == painted_at
    assert shown(opened, "save")["value"] == opened.whole.output
    assert len(read_pictures(opened.whole.output)) == 8
    assert read_pictures(opened.whole.beside)[0].shape == (48, 64 * 2 + 4, 3)


def test_stop_also_ends_the_encoding(opened, monkeypatch):
    stage = FilmJob.stage

    def stop(job, what, fraction=0.0):
        if what == "encoding":
            opened.stop()
        stage(job, what, fraction)

    monkeypatch.setattr(FilmJob, "stage", stop)
    opened.paint()
    wait(lambda: not opened.is_painting)
    opened._painter.submit(int).result()
    assert opened.whole.output is None
    assert len(finished_frames(opened)) == 8


def test_file_names_cannot_add_html_to_the_page(opened):
    opened._work = opened.whole
    opened.whole.now = "<img src=x>: frame 1", 0.5
    assert "<img" not in shown(opened, "status")["value"]


def test_films_are_kept_for_a_week(tmp_path):
    for name, days in (("old", 8), ("new", 6)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "film.mp4").touch()
        then = time.time() - days * 24 * 3600
        os.utime(tmp_path / name / "film.mp4", (then, then))
        os.utime(tmp_path / name, (then, then))
    studio.delete_old(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["new"]


def test_another_film_keeps_the_settings_but_not_the_size(opened, tmp_path):
    opened.change(scale=2.0, size=32)
    opened.open(str(make_clip(tmp_path / "small.mp4", 2, size=(24, 16))))
    assert opened.look.scale == 2
    assert opened.look.size == 0


def test_a_file_that_is_no_film_changes_nothing(opened, tmp_path):
    (tmp_path / "notes.mp4").write_text("no film")
    before = opened.look
    with pytest.raises(VidstyleError):
        opened.open(str(tmp_path / "notes.mp4"))
    assert opened.look is before


@pytest.mark.filterwarnings("ignore")  # from Gradio
def test_a_film_is_painted_in_chromium_while_the_page_is_closed(tmp_path, monkeypatch):
    chromium = shutil.which("chromium") or shutil.which("google-chrome")
    if chromium is None:
        pytest.skip("there is no Chromium")
    sync_api = pytest.importorskip("playwright.sync_api")
    monkeypatch.setenv("GRADIO_TEMP_DIR", str(tmp_path / ".cache" / "uploads"))
    secret = tmp_path / "secret.txt"
    secret.write_text("not for the page")
    clip = make_clip(tmp_path / "my clip.mp4", 4)
    disc = make_clip(tmp_path / "disc.mp4", [SCENE.frame(0), SCENE.frame(1)])
    one = Studio(studio.included_styles())
    page = build(one)
    _, address, _ = page.launch(**SERVED)
    asked = []
    try:
        with pytest.raises(urllib.error.HTTPError, match="403"):
            urllib.request.urlopen(f"{address}gradio_api/file={secret}")
        with sync_api.sync_playwright() as playwright:
            browser = playwright.chromium.launch(executable_path=chromium)
            tab = browser.new_page()
            tab.set_default_timeout(60_000)
            tab.on("request", lambda request: asked.append(request.url))
            tab.goto(address)
            tab.set_input_files("#open input", disc)
            tab.click("#point")
            tab.wait_for_selector("#brush img")
            box = tab.locator("#brush img").bounding_box()
            x, y = (box["width"] * share for share in disc_center(1))
            tab.mouse.move(box["x"] + x, box["y"] + y - 0.09 * box["width"])
            tab.mouse.down()
            tab.mouse.move(box["x"] + x, box["y"] + y + 0.09 * box["width"], steps=5)
            tab.mouse.up()
            tab.click("#use label:nth-of-type(2)")
            wait(lambda: one.look.use == "only")
            with_veil = np.asarray(lit(one.look.thing, one.shown.frame))
            assert max(change(with_veil, SCENE.frame(1), 1)) > 20

            command = "document.querySelector('#command textarea')?.value"
            tab.set_input_files("#open input", clip)
            tab.wait_for_function(f"{command}.includes('my clip.mp4')")
            tab.click("#styles label:nth-of-type(2)")
            tab.wait_for_function(f"{command}.includes('stained-glass.jpg')")
            with tab.expect_download() as download:
                tab.click("#save_frame")
            name = download.value.suggested_filename
            picture = paint_over(download.value.path(), tmp_path / name)
            tab.set_input_files("#follow input", tmp_path / name)
            tab.wait_for_selector("#unfollow")
            tab.click("#paint")
            tab.wait_for_selector("#stop, #film video")  # so small a film may be done already
            tab.close()
            wait_for_film(one)

            tab = browser.new_page()
            tab.set_default_timeout(60_000)
            tab.goto(address)
            tab.wait_for_selector("#film video")
            with tab.expect_download() as download:
                tab.click("#save")
            painted = read_pictures(download.value.path())
            assert len(painted) == 4
            assert np.abs(painted[int(name[6:12])] - picture.astype(int)).mean() < 5
            browser.close()
        on_the_web = [url for url in asked if url.startswith(("http", "ws"))]
        assert on_the_web
        assert all(address in url for url in on_the_web)
    finally:
        end(one)
        page.close()
        gc.collect()  # else warnings about files that Gradio leaves open appear in another test
