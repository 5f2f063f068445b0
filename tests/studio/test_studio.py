"""Tests of `vidstyle studio`, without a browser and in Chromium."""

import gc
import logging
import os
import shlex
import shutil
import socket
import sys
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import Future
from contextlib import closing, contextmanager, nullcontext
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path
from unittest.mock import Mock
from urllib.parse import urlsplit

import cv2
import numpy as np
import pytest
import torch

pytest.importorskip("gradio")

from tests.clips import make_clip, moving, read_frames
from tests.scenes import Scene
from tests.studio.helpers import (
    close_toast,
    open_video,
    properties_of,
    run_job,
    shut_down,
    wait_for_command,
    wait_for_job,
    wait_until,
)
from tests.tracking.helpers import draw, replace_models, write_video
from vidstyle.cli.arguments import parse, settings_of
from vidstyle.concurrency import parallel_map
from vidstyle.config.loading import preset_values
from vidstyle.config.settings import Settings
from vidstyle.errors import VidstyleError
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.studio import bundled_styles, delete_expired_uploads, launch, main
from vidstyle.studio.estimate import relative_cost
from vidstyle.studio.page import LAUNCH_OPTIONS, build_page
from vidstyle.studio.session import Studio
from vidstyle.studio.tasks import FramePreview, VideoJob
from vidstyle.studio.view import draw_selection
from vidstyle.tracking import named

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("fast_settings")]

RED = (250, 20, 20)
SCENE = Scene(size=(144, 256), disc_start=(0.4, 0.5), disc_step=(6, 0), disc_radius=0.25)
"""A disc moving over a textured background."""


@pytest.fixture
def studio(tmp_path):
    """A studio with an eight-frame video open."""
    style = tmp_path / "a style.png"
    cv2.imwrite(str(style), moving(7)[::-1])
    (tmp_path / "upload").mkdir()
    studio = Studio([style])
    studio.open(str(make_clip(tmp_path / "upload" / "clip.mp4", 8)))
    yield studio
    shut_down(studio)


def wait_for_preview(studio):
    def is_tracking_other_frames():
        return studio.preview.result and studio.preview.text.startswith("tracking")

    wait_until(lambda: studio.future.done() or is_tracking_other_frames())
    assert studio.video_job.error == ""


def preview_arrays(studio):
    frame, stylized = studio.preview.images
    return np.asarray(frame, int), np.asarray(stylized, int)


def completed_frames(studio):
    return sorted(studio.parameters.source.info.path.parent.glob("*/*.vidstyle/frames/*.png"))


def draw_square(frame, path, color=RED, size=40):
    """Writes a copy of a frame with a square drawn on it, and returns it as (H, W, 3) RGB."""
    image = cv2.imread(str(frame))[..., ::-1].copy()
    image[4 : 4 + size, 4 : 4 + size] = color
    cv2.imwrite(str(path), image[..., ::-1])
    return image


@pytest.mark.usefixtures("all_stages")
def test_strength_and_brightness_reuse_the_preview_and_skin_does_not(studio):
    wait_for_preview(studio)
    before, (frame, stylized) = studio.preview, preview_arrays(studio)
    assert np.abs(frame - stylized).mean() > 5
    studio.update(strength=0.0)
    assert studio.preview is before
    np.testing.assert_array_equal(*preview_arrays(studio))
    studio.update(strength=1.0)
    np.testing.assert_array_equal(preview_arrays(studio)[1], stylized)
    properties_of(studio, "preserve-brightness")["on_input"](1)
    assert studio.preview is before
    assert (preview_arrays(studio)[1] != stylized).any()
    properties_of(studio, "preserve-skin")["on_input"](0)
    assert studio.preview is not before
    command = properties_of(studio, "command")["value"]
    assert command.endswith("--preserve-brightness 1.0 --preserve-skin 0.0")


def test_result_of_a_range_stays_until_the_next_replaces_it(studio):
    studio.update(first_frame=2, last_frame=3)
    studio.start()
    wait_for_job(studio)
    first = studio.result
    assert len(read_frames(first)) == 2
    studio.update(frame=0, strength=0.5)
    for component in ("result", "download"):
        assert properties_of(studio, component)["visible"]
        assert properties_of(studio, component)["value"] == first
    studio.start()
    wait_for_job(studio)
    assert studio.result.read_bytes() != first.read_bytes()
    studio.update(last_frame=4)
    studio.start()
    wait_for_job(studio)
    assert len(read_frames(studio.result)) == 3


def test_result_keeps_the_name_of_its_style(studio):
    run_job(studio, last_frame=1)
    studio.add_styles([str(bundled_styles()[0])])
    wait_for_preview(studio)
    assert studio.result.name == "clip.a style.mp4"
    assert properties_of(studio, "download")["label"] == "Download result: A style"
    assert properties_of(studio, "result")["label"] == "Result: A style, with earlier settings"
    run_job(studio)
    assert studio.result.name == "clip.starry-night.mp4"
    assert properties_of(studio, "download")["label"] == "Download result: Starry night"


def test_draft_preset_can_be_chosen(monkeypatch):
    monkeypatch.setattr("vidstyle.config.parsing.preset_values", preset_values)
    studio = Studio(bundled_styles())
    properties_of(studio, "preset")["on_input"]("draft")
    assert studio.parameters.job.settings == Settings.load("draft")


@pytest.mark.parametrize("blend", [False, True])
def test_uploaded_style_joins_a_blend(blend):
    current, uploaded = bundled_styles()[:2]
    studio = Studio([current])
    studio.update(blend_styles=blend)
    studio.add_styles([str(uploaded)])
    assert studio.parameters.job.styles == ((current, uploaded) if blend else (uploaded,))


@pytest.mark.parametrize("size", [10, 40])
def test_painting_appears_in_preview_and_video(size, studio, tmp_path):
    wait_for_preview(studio)
    before = studio.preview
    studio.update(frame=2)
    saved = studio.export_frame()
    edited = tmp_path / f"{saved.stem} (1).png"  # how browsers name a repeated download
    image = draw_square(saved, edited, size=size)
    studio.update(frame=4)
    studio.add_paintings([str(edited)])
    assert studio.parameters.frame == 2
    wait_for_preview(studio)
    np.testing.assert_array_equal(preview_arrays(studio)[1], image)

    assert run_job(studio, last_frame=3) == ""
    video_frame = cv2.imread(str(completed_frames(studio)[2]))[..., ::-1]
    np.testing.assert_array_equal(video_frame, image)

    studio.update(frame=4, last_frame=7)
    assert studio.preview is not before  # a shot with a painting has no outlines
    studio.update(frame=2)
    studio.remove_painting()
    assert studio.parameters.paintings == {}
    studio.update(frame=4)
    assert studio.preview is before


def test_paintings_need_no_style(studio, tmp_path):
    styles = studio.parameters.styles
    draw_square(studio.export_frame(), tmp_path / "frame_000004.png")
    studio.add_paintings([str(tmp_path / "frame_000004.png")])
    studio.update(styles=[])
    studio.update(frame=0)
    wait_for_preview(studio)
    assert studio.parameters.styles == []
    studio.update(frame=4)
    studio.remove_painting()
    assert studio.parameters.styles == styles


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("frame_000004.png", "frame_000004.png is identical to the exported frame; edit it"),
        ("frame_000099.png", "frame_000099.png: clip.mp4 has no frame with this name"),
        ("edited.png", "edited.png: clip.mp4 has no frame with this name; keep the name"),
    ],
)
def test_invalid_keyframe_is_rejected(studio, tmp_path, name, message):
    before = studio.parameters
    shutil.copy(studio.export_frame(), tmp_path / name)
    with pytest.raises(VidstyleError, match=message):
        studio.add_paintings([str(tmp_path / name)])
    assert studio.parameters is before


@pytest.fixture
def selecting(studio, tmp_path, sam):
    """A studio in selection mode, after one stroke over the disc in the middle frame."""
    studio.open(str(make_clip(tmp_path / "disc.mp4", [SCENE.frame(t) for t in range(3)])))
    studio.begin_selection()
    x, y = disc_center(1)
    studio.add_stroke([[x, y - 0.09], [x, y + 0.09]])
    return studio


def disc_center(frame):
    """Returns (x, y) as fractions of the frame width."""
    y, x = np.nonzero(SCENE.on_disc(frame))
    return x.mean() / 256, y.mean() / 256


def mean_differences(content, image, frame):
    """Returns the mean absolute difference from the content on the disc and off it."""
    difference = np.abs(content.astype(int) - image).mean(axis=2)
    on_disc = SCENE.on_disc(frame).astype(np.uint8)
    inner = cv2.erode(on_disc, np.ones((9, 9))) > 0
    outer = cv2.dilate(on_disc, np.ones((9, 9))) == 0
    return difference[inner].mean(), difference[outer].mean()


@pytest.mark.usefixtures("no_previews")
def test_stroke_selects_and_highlights_whole_object(selecting):
    mask = selecting.parameters.selection.mask(1) > 0.5
    on_disc = SCENE.on_disc(1)
    assert (mask & on_disc).sum() > 0.85 * (mask | on_disc).sum()
    frame = selecting.parameters.content
    tint_on_disc, tint = mean_differences(
        frame.rgb, np.asarray(draw_selection(selecting.parameters.selection, frame)), 1
    )
    assert tint > 3 * tint_on_disc
    assert "brush over a region to add or remove it" in properties_of(selecting, "hint")["value"]


@pytest.mark.usefixtures("no_previews")
def test_strokes_add_to_an_object_or_select_the_next_and_are_undone_one_by_one(selecting):
    disc = selecting.parameters.selection
    selecting.add_stroke([[-0.2, 0.1], [-0.1, 0.2]])  # outside the image
    assert selecting.parameters.selection is disc
    selecting.add_stroke([[0.05, 0.05], [0.1, 0.05]])
    assert selecting.parameters.selection is not disc
    selecting.undo_selection()
    assert selecting.parameters.selection is disc

    properties_of(selecting, "add-object")["on_click"]()
    assert "next object" in properties_of(selecting, "hint")["value"]
    selecting.add_stroke([[0.9, 0.05]])
    first, _ = selecting.parameters.selection.objects
    assert (first,) == disc.objects
    for _ in range(2):
        selecting.undo_selection()
    assert not selecting.parameters.selection.objects


@pytest.mark.usefixtures("all_stages")
def test_selected_object_is_stylized_alone_or_in_its_own_style(selecting, tmp_path):
    selecting.update(mask_mode="only")
    wait_for_preview(selecting)
    on_disc, elsewhere = mean_differences(*preview_arrays(selecting), 1)
    assert on_disc > 5
    assert elsewhere < 1

    cv2.imwrite(str(tmp_path / "red.png"), np.full((64, 64, 3), RED[::-1], np.uint8))
    selecting.update(mask_mode=str(tmp_path / "red.png"))
    wait_for_preview(selecting)
    _, stylized = preview_arrays(selecting)
    redness = stylized[..., 0] - stylized[..., 1]
    on_disc = SCENE.on_disc(1)
    assert redness[on_disc].mean() > redness[~on_disc].mean() + 50


def test_selection_applies_if_paintings_are_the_only_style(selecting, tmp_path, monkeypatch):
    stages = {}
    show = FramePreview.show_frame

    def record_stage(preview, *images):
        stages.setdefault(preview, preview.text)
        show(preview, *images)

    monkeypatch.setattr(FramePreview, "show_frame", record_stage)
    for index in 1, 0:
        file = str(tmp_path / f"frame_00000{index}.png")
        cv2.imwrite(file, 255 - SCENE.frame(index))
        selecting.add_paintings([file])
        selecting.update(styles=[], mask_mode="only", frame=1)
        wait_for_preview(selecting)
        on_disc, elsewhere = mean_differences(*preview_arrays(selecting), 1)
        assert on_disc > 5
        assert elsewhere < 1
        assert stages[selecting.preview] == "rendering preview"  # although a painting has no steps


@pytest.mark.usefixtures("all_stages")
def test_page_says_that_faces_are_smeared_without_dinov2(studio, monkeypatch):
    monkeypatch.setattr("vidstyle.subjects.people._prefer_dinov2", lambda: "hue")
    studio.update(style_weight=2.0)
    wait_for_preview(studio)
    assert "faces are smeared" in properties_of(studio, "status")["value"]


@pytest.mark.usefixtures("all_stages")
def test_excluded_object_is_tracked_in_both_directions_and_in_a_later_range(selecting):
    selecting.update(mask_mode="exclude")
    selecting.start()
    wait_for_job(selecting)
    stylized = read_frames(selecting.video_job.output)
    for frame in (0, 2):
        on_disc, elsewhere = mean_differences(SCENE.frame(frame), stylized[frame], frame)
        assert elsewhere > 3 * on_disc
    assert run_job(selecting, first_frame=1) == ""
    on_disc, elsewhere = mean_differences(SCENE.frame(1), read_frames(selecting.result)[0], 1)
    assert elsewhere > 3 * on_disc


def test_tracking_bar_only_advances(studio, tmp_path, sam):
    studio.open(str(make_clip(tmp_path / "disc.mp4", [SCENE.frame(t) for t in range(3)])))
    shut_down(studio)
    selection = studio.parameters.selection.with_stroke(1, [disc_center(1)], "auto")
    job = VideoJob(replace(studio.parameters, selection=selection))
    statuses = []
    job._show = lambda fraction, text: statuses.append((text.split(",")[0], fraction))
    job.track(range(3))
    texts, fractions = zip(*statuses, strict=True)
    assert list(fractions) == sorted(fractions)
    assert [*dict.fromkeys(texts)] == [f"tracking: {count} of 3 frames" for count in (1, 2, 3)]


def test_all_people_are_selected_by_name(studio):
    shut_down(studio)
    settings = replace(studio.parameters, select_people=True).job.settings
    assert (settings.selected_names, settings.mask_invert, settings.mask) == (["person"], True, ())


@pytest.fixture
def searches(monkeypatch):
    return replace_models(monkeypatch)


@pytest.mark.usefixtures("all_stages")
def test_people_are_tracked_once_for_all_styles(studio, searches, tmp_path):
    studio.open(str(write_video(tmp_path / "upload" / "people.mkv", [draw("ann")] * 3)))
    studio.update(select_people=True)
    wait_for_preview(studio)
    assert "Tracking the people comes on top" in properties_of(studio, "status")["value"]
    assert run_job(studio) == ""
    assert not properties_of(studio, "select")["visible"]  # a click would replace the people
    studio.update(style_scale=2)
    wait_for_preview(studio)
    assert "Tracking" not in properties_of(studio, "status")["value"]
    searches.clear()
    assert run_job(studio) == ""
    assert not searches
    change = np.abs(read_frames(studio.result)[-1].astype(int) - draw("ann")).mean(axis=2)
    assert change[26:30, 10:14].mean() < change.mean()
    run_job(studio, last_frame=1)
    assert searches


def write_entering_person(directory):
    """Writes a clip of nine frames, of which a person is in the last four."""
    return write_video(directory / "people.mkv", [draw()] * 5 + [draw("ann")] * 4)


def find_spared_person(video):
    """Returns for each frame whether the person is in it with her own colour."""
    colors = [frame[26:30, 10:14].mean(axis=(0, 1)) for frame in read_frames(video)]
    return [np.abs(color - (255, 0, 0)).max() < 25 for color in colors]


@pytest.mark.parametrize(("first", "last"), [(0, 6), (1, 8), (3, 6), (6, 6)])
@pytest.mark.usefixtures("all_stages")
def test_people_are_selected_in_any_range(first, last, studio, searches, tmp_path):
    studio.open(str(write_entering_person(tmp_path / "upload")))
    assert run_job(studio, select_people=True, first_frame=first, last_frame=last) == ""
    assert find_spared_person(studio.result) == [n >= 5 for n in range(first, last + 1)]


def test_clip_without_people_is_named_in_the_words_of_the_page(studio, searches):
    studio.update(select_people=True, last_frame=2)
    wait_for_preview(studio)
    warning = '<p role="alert">No person found in {}. Such frames are stylized whole.</p>'
    assert warning.format("this frame") in properties_of(studio, "status")["value"]
    assert "so nothing would be stylized. Untick" in run_job(studio, mask_mode="only")
    assert not properties_of(studio, "download")["visible"]
    assert properties_of(studio, "start")["value"] == "Stylize video"
    assert run_job(studio, mask_mode="exclude") == warning.format("these frames")
    assert properties_of(studio, "download")["visible"]


def test_status_says_that_people_are_being_searched(studio, searches):
    wait_for_preview(studio)
    with pause_worker(named, "detect") as wait_for_search:
        studio.update(select_people=True)
        wait_for_search()
        assert "searching for people" in properties_of(studio, "status")["value"]


def test_displayed_command_names_the_preset(studio, monkeypatch):
    shut_down(studio)
    monkeypatch.setattr("vidstyle.config.parsing.preset_values", preset_values)
    studio.parameters = replace(studio.parameters, preset="draft", style_scale=2)
    command = properties_of(studio, "command")["value"]
    assert command.endswith("-o 'clip.a style.mp4' --preset draft --style-scale 2.0")


def test_absent_object_can_be_selected_again(studio, tmp_path, sam):
    leaving = [12, 16, 20, 30, 32, 20]
    studio.open(str(make_clip(tmp_path / "leaves.mp4", [SCENE.frame(t) for t in leaving])))
    studio.update(frame=0)
    studio.begin_selection()
    studio.add_stroke([disc_center(12)])
    studio.update(mask_mode="exclude")
    wait_until(lambda: len(list(studio.parameters.selection.directory.glob("*.png"))) == 6)
    assert properties_of(studio, "select")["value"].startswith("Object absent from frames 3-4")
    studio.begin_selection()
    assert studio.parameters.frame == 3
    assert "absent from frames 3-4" in properties_of(studio, "hint")["value"]


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {
            "style_weight": 2.5,
            "style_scale": 0.3,
            "strength": 0.65,
            "preserve_color": 0.4,
            "size": 320,
        },
        {"first_frame": 2},
    ],
)
def test_displayed_command_reproduces_job(studio, fields):
    studio.update(**fields)
    words = shlex.split(properties_of(studio, "command")["value"].replace("\\", "/"))
    arguments = parse(words[1:])
    assert words[0] == "vidstyle"
    assert settings_of(arguments) == studio.parameters.job.settings
    assert (str(arguments.source), arguments.output) == ("clip.mp4", "clip.a style.mp4")
    assert list(map(str, arguments.styles)) == studio.parameters.styles


@contextmanager
def pause_worker(owner, name, condition=lambda *_: True):
    """Holds the worker thread, until the block ends, after a call that meets a condition.

    Yields a function that waits until the worker is held.
    """
    is_held, is_released = threading.Event(), threading.Event()
    method = getattr(owner, name)

    def call_and_wait(*arguments):
        try:
            return method(*arguments)
        finally:
            if threading.current_thread() is not threading.main_thread() and condition(*arguments):
                is_held.set()
                is_released.wait()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, call_and_wait)
        try:
            yield lambda: wait_until(is_held.is_set)
        finally:
            is_released.set()


def test_strength_applies_if_changed_while_the_preview_is_composited(studio):
    wait_for_preview(studio)
    with pause_worker(JobInputs, "finish_preview", lambda *_: studio.preview.result) as wait:
        studio.update(frame=1)
        wait()
        studio.update(strength=0.0)
    wait_for_preview(studio)
    np.testing.assert_array_equal(*preview_arrays(studio))


def test_double_click_starts_one_job(studio):
    with pause_worker(VideoJob, "frame"):
        studio.start()
        first = studio.future
        studio.start()
    assert studio.future is first


def test_stop_right_after_start_hides_the_cancellation_of_the_preview(studio):
    wait_for_preview(studio)
    with pause_worker(FramePreview, "run") as wait_for_cancellation:
        with pause_worker(FramePreview, "step") as wait_for_step:
            studio.update(frame=1)
            wait_for_step()
            studio.start()
        wait_for_cancellation()
        studio.stop()
    studio.future.result()
    assert studio.video_job.error.startswith("Stopped")


def test_stop_after_the_end_keeps_the_job_complete(studio):
    run_job(studio, last_frame=1)
    studio.stop()
    assert studio.video_job.error == ""
    assert not properties_of(studio, "start")["visible"]


@pytest.mark.usefixtures("all_stages")
def test_stopped_job_resumes(studio):
    with pause_worker(VideoJob, "frame") as wait_for_frame:
        studio.start()
        wait_for_frame()
        status = properties_of(studio, "status")["value"]
        studio.stop()
    assert "<progress" in status
    assert "preview" not in status
    assert properties_of(studio, "start")["value"] == "Resume"
    first = completed_frames(studio)[0]
    modified_ns = first.stat().st_mtime_ns

    studio.start()
    wait_for_job(studio)
    assert first.stat().st_mtime_ns == modified_ns
    assert properties_of(studio, "download")["value"] == studio.video_job.output
    assert len(read_frames(studio.video_job.output)) == 8
    assert read_frames(properties_of(studio, "result")["value"])[0].shape == (48, 64, 3)


def test_stop_does_not_wait_for_a_later_keyframe(studio, network, monkeypatch):
    is_running, has_finished = threading.Event(), []

    def stall(*_):
        is_running.set()
        for _ in range(200):
            network(torch.zeros(1, 3, 16, 16), ["relu1_1"])
            time.sleep(0.05)
        has_finished.append(True)

    monkeypatch.setattr("vidstyle.temporal.propagation.stylize_keyframe", stall)
    studio.start()
    wait_until(is_running.is_set)
    studio.stop()
    studio.future.result()
    assert not has_finished
    assert studio.video_job.error.startswith("Stopped")


@pytest.mark.filterwarnings("ignore")  # from Gradio
def test_server_starts_behind_a_proxy(monkeypatch, capsys):
    proxy = socket.socket()
    proxy.bind(("127.0.0.1", 0))  # refuses connections, since it does not listen
    monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
    monkeypatch.setenv("no_proxy", "example.org")
    monkeypatch.setattr("webbrowser.open", bool)
    page = build_page(Studio(bundled_styles()))
    try:
        launch(page, None)
    finally:
        page.close()
        proxy.close()
        gc.collect()  # keeps Gradio's unclosed-file warnings out of other tests
    assert "The studio is running" in capsys.readouterr().err
    assert "example.org" in os.environ["no_proxy"].split(",")


def test_stop_cancels_encoding(studio, monkeypatch):
    stage = VideoJob.stage

    def stop(job, name, *counts, **total):
        if name == "encoding":
            studio.stop()
        stage(job, name, *counts, **total)

    monkeypatch.setattr(VideoJob, "stage", stop)
    studio.start()
    wait_until(lambda: not studio.is_running)
    studio._executor.submit(int).result()
    assert studio.video_job.output is None
    assert len(completed_frames(studio)) == 8


def test_file_names_are_html_escaped(studio):
    shut_down(studio)
    studio.future = Future()
    studio.task.text = "<img src=x>: frame 1"
    assert "&lt;img" in properties_of(studio, "status")["value"]
    assert "<img" not in properties_of(studio, "status")["value"]


def test_uploads_expire_after_a_week(tmp_path):
    for name, days in (("old", 8), ("new", 6)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "video.mp4").touch()
        mtime = time.time() - days * 24 * 3600
        os.utime(tmp_path / name / "video.mp4", (mtime, mtime))
        os.utime(tmp_path / name, (mtime, mtime))
    (tmp_path / ".DS_Store").touch()
    os.utime(tmp_path / ".DS_Store", (0, 0))
    delete_expired_uploads(tmp_path)
    assert {path.name for path in tmp_path.iterdir()} == {"new", ".DS_Store"}


@pytest.mark.parametrize(
    ("value", "expected"), [("{}/cache", "cache"), ("", "home/.cache"), ("relative", "home/.cache")]
)
def test_uploads_go_to_the_users_cache_directory(value, expected, tmp_path, monkeypatch):
    """The XDG Base Directory Specification ignores an empty or relative value."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Path, "home", lambda: tmp_path / "home")
    monkeypatch.setenv("XDG_CACHE_HOME", value.format(tmp_path))
    monkeypatch.setenv("GRADIO_TEMP_DIR", "")  # restores the variable after the test
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr(Studio, "open", lambda *_: None)
    monkeypatch.setattr("vidstyle.studio.build_page", lambda _: sys.exit())
    with pytest.raises(SystemExit):
        main(bundled_styles()[0], [], "cpu")
    (upload,) = tmp_path.rglob("*.jpg")
    assert upload.parents[1] == tmp_path / expected / "vidstyle" / "studio"


@pytest.mark.parametrize("is_loaded", [True, False])
def test_first_preview_waits_a_while_for_the_page_to_load(is_loaded, tmp_path, monkeypatch):
    """The time of the preview gives the estimate, and a loading page would add to that time."""
    has_started = threading.Event()

    def open_page(page, _):
        if is_loaded:
            assert not has_started.wait(0.5)
            page.load.call_args.args[0]()
        assert has_started.wait(60)
        sys.exit()

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("GRADIO_TEMP_DIR", "")  # restores the variable after the test
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr(FramePreview, "run", lambda _: has_started.set())
    monkeypatch.setattr("vidstyle.studio._MAX_PAGE_LOAD_SECONDS", 600 if is_loaded else 0.1)
    monkeypatch.setattr("vidstyle.studio.build_page", lambda _: nullcontext(Mock()))
    monkeypatch.setattr("vidstyle.studio.launch", open_page)
    with pytest.raises(SystemExit):
        main(bundled_styles()[0], [], "cpu")


def test_truncated_style_is_refused(studio, tmp_path):
    (tmp_path / "half.jpg").write_bytes(bundled_styles()[0].read_bytes()[:5000])
    with pytest.raises(VidstyleError, match=r"half\.jpg"):
        studio.add_styles([str(tmp_path / "half.jpg")])


def test_opening_another_video_keeps_settings_but_resets_size(studio, tmp_path):
    studio.update(style_scale=2.0, size=32)
    studio.open(str(make_clip(tmp_path / "small.mp4", 2, size=(24, 16))))
    assert studio.parameters.style_scale == 2
    assert studio.parameters.size == 0


@pytest.mark.usefixtures("no_previews")
def test_another_video_opens_after_paintings_were_the_only_style(studio, tmp_path):
    draw_square(studio.export_frame(), tmp_path / "frame_000004.png")
    studio.add_paintings([str(tmp_path / "frame_000004.png")])
    studio.update(styles=[])
    studio.open(str(make_clip(tmp_path / "next.mp4", 2)))
    assert studio.parameters.job.source.name == "next.mp4"
    assert studio.parameters.styles == studio.available_styles[:1]


def test_unreadable_input_leaves_parameters_unchanged(studio, tmp_path):
    (tmp_path / "notes.mp4").write_text("not a video")
    before = studio.parameters
    with pytest.raises(VidstyleError, match="if it plays, export it again"):
        studio.open(str(tmp_path / "notes.mp4"))
    assert studio.parameters is before


def css_label(element):
    """Returns the text that the style sheet adds after an element, or `none`."""
    return element.evaluate("element => getComputedStyle(element, '::after').content")


@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.usefixtures("no_previews")
def test_stroke_in_chromium_selects_an_object(sam, browser_tab, tmp_path):
    tab, studio = browser_tab
    model_loaded = threading.Event()
    add_stroke = studio.add_stroke
    studio.add_stroke = lambda points: model_loaded.wait(60) and add_stroke(points)
    open_video(tab, make_clip(tmp_path / "disc.mp4", [SCENE.frame(0), SCENE.frame(1)]))
    tab.click("#select")
    tab.wait_for_selector("#brush img")
    brush = tab.locator("#brush figure")
    width = brush.bounding_box()["width"]
    x, y = (width * fraction for fraction in disc_center(1))
    start, end = ({"x": x, "y": y + offset * width} for offset in (-0.09, 0.09))
    # Unlike the mouse, this scrolls to the stroke and waits until the layout is stable.
    brush.drag_to(brush, source_position=start, target_position=end)
    assert "Selecting the object" in css_label(brush)
    model_loaded.set()
    tab.wait_for_selector("body:not(.segmenting)")
    tab.click("#mask-mode label:nth-of-type(2)")
    wait_until(lambda: studio.parameters.mask_mode == "only")
    highlighted = np.asarray(draw_selection(studio.parameters.selection, studio.parameters.content))
    assert max(mean_differences(highlighted, SCENE.frame(1), 1)) > 20


@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.usefixtures("no_previews")
def test_controls_in_chromium_change_the_command_to_the_numbers_that_they_show(
    browser_tab, tmp_path, expect
):
    tab, studio = browser_tab
    open_video(tab, make_clip(tmp_path / "first.mp4", 2))
    open_video(tab, make_clip(tmp_path / "my clip.mp4", 8))
    tab.click("#styles label:nth-of-type(2)")
    wait_for_command(tab, "stained-glass.jpg")
    for slider, value in ("weight", "1.1"), ("scale", "1.05"):
        tab.press(f"#style-{slider} [type=range]", "ArrowRight")
        wait_for_command(tab, f"--style-{slider} {value}")
        assert tab.input_value(f"#style-{slider} [type=number]:visible") == value
    tab.fill("#style-weight [type=number]", "0")
    tab.fill("#style-weight [type=number]", "0.5")
    wait_for_command(tab, "--style-weight 0.5")
    assert not tab.locator(".toast-body").count()
    for end in tab.locator("#sidebar :is(.min_value, .max_value)").all():
        assert css_label(end) != "none", "a slider's end is not labelled with a word"

    sliders = tab.locator("#controls .block:has([type=range])").all()
    for slider in sliders:
        slider.locator("[type=number]").fill("0.73")
    tab.fill("#first-frame [type=number]", "1.8")
    wait_for_command(tab, "--start 2f")
    expect(tab.locator("#first-frame [type=number]")).to_have_value("2")
    assert len(sliders) == 7
    wait_until(lambda: tab.input_value("#command textarea").count(" 0.73") == 7)  # in any order
    field = tab.locator("#strength [type=number]")
    field.clear()
    field.blur()
    wait_until(lambda: studio.parameters.strength == float(field.input_value()))


@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.usefixtures("no_previews")
def test_job_started_in_chromium_continues_after_tab_is_closed(browser_tab, open_tab, tmp_path):
    sync_api = pytest.importorskip("playwright.sync_api")
    tab, studio = browser_tab
    open_video(tab, make_clip(tmp_path / "my clip.mp4", 4))
    with tab.expect_download() as download:
        tab.click("#export-frame")
    name = download.value.suggested_filename
    image = draw_square(download.value.path(), tmp_path / name)
    tab.set_input_files("#add-keyframes input", tmp_path / name)
    tab.wait_for_selector("#remove-keyframe")
    wait_for_command(tab, f"--keyframes {name}")
    tab.click("#start")
    tab.wait_for_selector("#stop, #result video")  # the job may already be done
    tab.close()
    wait_for_job(studio)

    tab = open_tab()
    tab.wait_for_selector("#result video")
    with tab.expect_download() as download:
        tab.click("#download")
    stylized = read_frames(download.value.path())
    assert len(stylized) == 4
    assert np.abs(stylized[int(name[6:12])] - image.astype(int)).mean() < 5
    with pytest.raises(sync_api.TimeoutError):  # an idle tab hardly polls
        tab.wait_for_event("request", lambda sent: "/join" in sent.url, timeout=1000)


@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.usefixtures("all_stages", "no_previews")
def test_people_are_selected_in_a_range_in_chromium(searches, browser_tab, tmp_path):
    tab, studio = browser_tab
    open_video(tab, write_entering_person(tmp_path))
    tab.fill("#first-frame [type=number]", "3")
    wait_for_command(tab, "--start 3f")
    tab.check("#select-people input")
    wait_for_command(tab, "--select person")
    tab.click("#start")
    tab.wait_for_selector("#result video")
    assert find_spared_person(studio.result) == [False] * 2 + [True] * 4


def test_device_applies_to_preview_and_job():
    studio = Studio(bundled_styles(), "cpu")
    assert studio.parameters.preview_job.settings.device == "cpu"
    assert studio.parameters.job.settings.device == "cpu"


def test_out_of_memory_is_reported_in_one_line(studio, monkeypatch):
    monkeypatch.setattr(VideoJob, "run", lambda *_: bytearray(2**60))
    studio.start()
    wait_until(lambda: not studio.is_running)
    assert studio.video_job.error.startswith("out of memory; close other programs")
    assert "lower output size" in studio.video_job.error
    assert properties_of(studio, "start")["value"] == "Resume"


@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.usefixtures("no_previews")
def test_typed_frame_may_begin_outside_the_range_and_ends_inside(browser_tab, tmp_path, expect):
    tab, studio = browser_tab
    tab.set_input_files("#open input", make_clip(tmp_path / "clip.mp4", 30))
    tab.fill("#first-frame input[type=number]", "16")
    field = tab.locator("#frame input[type=number]")
    expect(field).to_have_value("16", timeout=60_000)
    field.select_text()
    tab.keyboard.type("18", delay=1500)  # gives the server time to answer the first digit
    assert field.input_value() == "18"
    wait_until(lambda: studio.parameters.frame == 18)

    for last, is_limit_stale in (20, False), (22, True):
        tab.fill("#last-frame input[type=number]", f"{last}")
        expect(field).to_have_attribute("max", f"{last}", timeout=60_000)
        assert studio.parameters.frame < last
        if is_limit_stale:  # as if the server's answer were still on its way
            field.evaluate("field => field.max = 29")
        field.fill("25")
        field.blur()
        expect(field).to_have_value(f"{last}", timeout=20_000)
        wait_until(lambda last=last: studio.parameters.frame == last)


def test_previewed_frame_returns_after_a_half_typed_range(studio):
    studio.update(frame=5)
    studio.update(last_frame=1)
    studio.update(last_frame=7)
    assert studio.parameters.frame == 5


def test_switch_for_motifs_reaches_the_preview_and_the_command(studio):
    wait_for_preview(studio)
    properties_of(studio, "motifs")["on_input"](True)
    assert studio.parameters.preview_job.settings.motifs
    assert properties_of(studio, "command")["value"].endswith(" --motifs")


def test_previewed_frame_stays_inside_the_range(studio):
    changes = {"last_frame": 6}, {"first_frame": 5}, {"frame": 7}, {"last_frame": 2}, {"frame": 0}
    for change, expected in zip(changes, (4, 5, 6, 5, 2), strict=True):
        studio.update(**change)
        assert studio.parameters.frame == expected


def test_preset_film_moves_its_sliders_and_other_presets_do_not(studio, monkeypatch):
    monkeypatch.setattr("vidstyle.config.parsing.preset_values", preset_values)
    studio.update(preserve_brightness=0.3)
    for preset, expected in ("draft", (0.3, 1)), ("film", (0.6, 0)), ("balanced", (0, 1)):
        studio.update(preset=preset)
        settings = studio.parameters.job.settings
        assert (settings.preserve_brightness, settings.preserve_skin) == expected


def test_estimate_follows_the_render_size(studio):
    wait_until(lambda: studio.preview.result)
    info = replace(studio.parameters.source.info, width=3840, height=2160, frames=100)
    small, enlarged, full = (
        relative_cost(studio.preview.result, info, Settings.load(**keywords))
        for keywords in ({"size": 1920}, {}, {"render_size": 3840})
    )
    assert small < enlarged < (small + full) / 2


def test_keyframe_outside_the_range_can_be_shown_and_removed(studio, tmp_path):
    draw_square(studio.export_frame(), tmp_path / "frame_000004.png")
    studio.add_paintings([str(tmp_path / "frame_000004.png")])
    studio.update(last_frame=2)
    assert studio.parameters.frame == 2
    studio.seek_to_painting(0)
    studio.remove_painting()
    assert (studio.parameters.paintings, studio.parameters.frame) == ({}, 2)


def request_status(address, method, path, **headers):
    with closing(HTTPConnection(urlsplit(address).netloc)) as connection:
        connection.request(method, path, headers=headers)
        return connection.getresponse().status


@pytest.mark.filterwarnings("ignore")  # from Gradio
def test_local_studio_refuses_a_foreign_host_or_origin_and_files_outside_the_uploads(
    server, tmp_path
):
    address, _ = server
    for route in ("GET", "/config"), ("GET", "/gradio_api/file=a"), ("POST", "/gradio_api/upload"):
        for host in "evil.example", "localhost.evil.example:7860", "127.0.0.1.evil.example":
            assert request_status(address, *route, Host=host, Origin=f"http://{host}") == 400
        for origin in "http://evil.example", "null", "http://127.0.0.1:1":
            assert request_status(address, *route, Origin=origin) == 403
    for host in "localhost", "localhost:9000", "127.0.0.1:9000", "[::1]:9000":
        assert request_status(address, "GET", "/config", Host=host, Origin=f"http://{host}") == 200
    secret = tmp_path / "secret.txt"
    secret.write_text("must not be served")
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(f"{address}gradio_api/file={secret}")


@pytest.fixture
def redirected_tab(launch_chromium, server):
    """A tab of Chromium in which every host and port leads to the studio, as through a tunnel."""
    flags = ["--no-proxy-server", f"--host-resolver-rules=MAP * {urlsplit(server[0]).netloc}"]
    with launch_chromium(args=flags) as browser:
        tab = browser.new_page()
        tab.set_default_timeout(60_000)
        yield tab


@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.usefixtures("no_previews")
def test_chromium_reaches_a_forwarded_port_but_other_sites_do_not(redirected_tab, tmp_path):
    tab = redirected_tab
    assert tab.goto("http://evil.example:9000/config").status == 400
    url = "http://localhost:9000/gradio_api/upload"
    tab.set_content(f"<form method=post action={url}><button>Send</button></form>")
    with tab.expect_navigation() as navigation:
        tab.click("button")
    assert navigation.value.status == 403
    tab.goto("http://localhost:9000")
    open_video(tab, make_clip(tmp_path / "clip.mp4", 2))


@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.parametrize("server", ["127.0.0.1"], indirect=True)
@pytest.mark.usefixtures("no_previews")
def test_studio_with_a_host_answers_any_name_after_the_password(server, redirected_tab, tmp_path):
    tab = redirected_tab
    assert tab.goto("http://studio.example:9000/config").status == 401
    tab.goto("http://studio.example:9000")
    tab.fill("input[type=text]", "vidstyle")
    tab.fill("input[type=password]", "password")
    tab.click("button:has-text('Login')")
    open_video(tab, make_clip(tmp_path / "clip.mp4", 2))


def test_style_in_a_directory_named_tilde_is_not_expanded_again(studio):
    parameters = replace(studio.parameters, styles=["~/style.png"])
    assert parameters.job.styles[0].parts == ("~", "style.png")


def test_segmentation_shares_the_thread_of_the_previews(studio, monkeypatch):
    threads = set()

    def segment(image, *_):
        threads.add(threading.current_thread())
        raise VidstyleError("no model")

    monkeypatch.setattr("vidstyle.studio.selection.load_model", lambda _: None)
    monkeypatch.setattr("vidstyle.studio.selection.segment", segment)
    with pytest.raises(VidstyleError, match="no model"):
        studio.add_stroke([[0.5, 0.3]])
    assert threads == {studio._executor.submit(threading.current_thread).result()}
    wait_for_preview(studio)
    assert studio.preview.result


def test_slider_for_faces_reaches_the_preview_and_the_command(studio):
    slider = properties_of(studio, "preserve-faces")
    assert slider["value"] == Settings().preserve_faces
    slider["on_input"](0.6)
    assert studio.preview.parameters.preview_job.settings.preserve_faces == 0.6
    assert properties_of(studio, "command")["value"].endswith(" --preserve-faces 0.6")


def test_preset_moves_the_slider_for_faces_only_if_it_sets_it(monkeypatch):
    monkeypatch.setattr(
        "vidstyle.config.parsing.preset_values",
        lambda file: {"preserve_faces": 0.4} if file.stem == "film" else {},
    )
    studio = Studio(bundled_styles())
    studio.update(preserve_faces=0.7)
    for preset, expected in ("draft", 0.7), ("film", 0.4), ("balanced", 1):
        studio.update(preset=preset)
        assert properties_of(studio, "preserve-faces")["value"] == expected


def choose_file(tab, zone, path):
    """Clicks on a drop zone and chooses a file, which fails if anything covers the zone."""
    with tab.expect_file_chooser() as chooser:
        tab.click(zone)
    chooser.value.set_files(path)


@pytest.fixture
def upload_limit(monkeypatch):
    """Lowers the size limit of an upload, and returns the limit in bytes."""
    monkeypatch.setitem(LAUNCH_OPTIONS, "max_file_size", 100_000)
    return 100_000


@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.usefixtures("no_previews")
def test_every_drop_zone_takes_a_good_file_after_wrong_ones(upload_limit, browser_tab, tmp_path):
    tab, _ = browser_tab
    (tmp_path / "notes.txt").write_text("no media")
    (tmp_path / "huge.png").write_bytes(bytes(upload_limit + 1))
    image = tmp_path / "frame_000001.png"
    cv2.imwrite(str(image), 255 - moving(1))
    for zone, path, words in (
        ("#open", make_clip(tmp_path / "clip.mkv", 2).rename(tmp_path / "a.mxf"), "vidstyle a.mxf"),
        ("#add-styles", image, f"a.mxf {image.name}"),
        ("#add-keyframes", image, f"--keyframes {image.name}"),
    ):
        choose_file(tab, zone, tmp_path / "huge.png")  # only a zone's first failure would cover it
        assert "size" in close_toast(tab)
        choose_file(tab, zone, tmp_path / "notes.txt")
        (line,) = close_toast(tab).splitlines()
        assert "notes.txt" in line
        assert str(tmp_path) not in line
        choose_file(tab, zone, path)
        wait_for_command(tab, words)


@pytest.mark.parametrize("is_blend_first", [True, False])
def test_blend_with_all_people_is_refused_and_nothing_is_dropped(is_blend_first):
    studio = Studio(bundled_styles())
    changes = [{"select_people": True}, {"styles": studio.available_styles[:2]}]
    first, second = reversed(changes) if is_blend_first else changes
    studio.update(blend_styles=True, **first)
    before = studio.parameters
    with pytest.raises(VidstyleError, match="cannot be combined with a blend"):
        studio.update(**second)
    assert studio.parameters is before
    studio.update(blend_styles=False, **second)  # as the message advises
    assert studio.parameters.select_people


def test_no_change_cancels_a_job(studio):
    clip, style = str(studio.parameters.source.info.path), str(bundled_styles()[0])
    with pause_worker(VideoJob, "frame"):
        studio.start()
        before = studio.parameters, [*studio.available_styles]
        for change in (
            lambda: studio.open(clip),
            lambda: studio.update(style_weight=2),
            lambda: studio.add_styles([style]),
            lambda: studio.add_stroke([[0.5, 0.3]]),
        ):
            with pytest.raises(VidstyleError, match="A job is running"):
                change()
            assert studio.is_running
            assert (studio.parameters, studio.available_styles) == before


@pytest.mark.filterwarnings("ignore")  # from Gradio
def test_job_disables_the_controls_outlasts_a_double_click_and_stays_in_view(
    browser_tab, tmp_path, monkeypatch, expect
):
    monkeypatch.setattr(VideoJob, "run", lambda job: wait_until(lambda: job.is_cancelled))
    tab, studio = browser_tab

    def expect_in_view(selector):
        tab.wait_for_selector(selector)
        tab.evaluate("scrollTo(0, 0)")
        expect(tab.locator(selector)).to_be_in_viewport(ratio=1)

    open_video(tab, make_clip(tmp_path / "clip.mp4", 4))
    expect_in_view("#start")
    tab.click("#size input", trial=True)  # the last control can still be reached
    tab.evaluate(
        "document.body.addEventListener('click', ({target}) => window.clicked = target.id)"
    )
    tab.click("#start")
    tab.hover("#stop")
    tab.mouse.down(click_count=2)
    tab.mouse.up(click_count=2)
    assert tab.evaluate("clicked") == "start"
    enabled = tab.locator("#studio :is(input, button):enabled:visible:not(.icon-button)")
    assert enabled.evaluate_all("all => all.map(one => one.id || one.outerHTML)") == ["stop"]
    assert studio.is_running
    expect_in_view("#stop")
    expect_in_view("#status progress")
    tab.click("#stop")
    tab.wait_for_selector("#start")
    tab.press("#style-weight [type=range]", "ArrowRight")
    wait_for_command(tab, "--style-weight 1.1")
    choose_file(tab, "#open", make_clip(tmp_path / "next.mp4", 2))
    wait_for_command(tab, "next.mp4")


def test_result_stays_when_another_file_is_opened(studio, tmp_path):
    run_job(studio, last_frame=1)
    result = studio.result
    studio.open(str(make_clip(tmp_path / "next.mp4", 2)))
    wait_for_preview(studio)
    for component in "result", "download":
        properties = properties_of(studio, component)
        assert (properties["visible"], properties["value"]) == (True, result)
        assert properties["label"].endswith("A style (clip.mp4)")
    assert properties_of(studio, "preview")["visible"]
    run_job(studio)
    assert studio.result.name == "next.a style.mp4"
    assert properties_of(studio, "download")["label"] == "Download result: A style"


def parse_command(command):
    """Returns the input, the styles and the keyframes of a command for a POSIX shell."""
    arguments = parse(shlex.split(command)[1:])
    groups = [arguments.source], arguments.styles, arguments.keyframes or []
    return [[*map(Path, paths)] for paths in groups]


@pytest.mark.skipif(sys.platform == "win32", reason="Windows allows no quotes in names")
@pytest.mark.filterwarnings("ignore")  # from Gradio
@pytest.mark.usefixtures("no_previews")
def test_command_names_the_users_own_files(browser_tab, tmp_path):
    tab, _ = browser_tab
    names = """-Bob's "$1" clip!.mp4""", """-"it's".png""", """frame_000001 "it's".png"""
    clip, style, painting = (tmp_path / name for name in names)
    tab.set_input_files("#open input", make_clip(tmp_path / "a.mp4", 2).rename(clip))
    wait_for_command(tab, "clip")
    cv2.imwrite(str(style), moving(7))
    tab.set_input_files("#add-styles input", style)
    wait_for_command(tab, ".png")
    cv2.imwrite(str(painting), 255 - moving(1))
    tab.set_input_files("#add-keyframes input", painting)
    wait_for_command(tab, "--keyframes")
    assert parse_command(tab.input_value("#command textarea")) == [[Path(name)] for name in names]


@pytest.mark.skipif(sys.platform == "win32", reason="quotes for a POSIX shell")
def test_command_tells_files_of_one_name_apart(studio, tmp_path, monkeypatch):
    monkeypatch.setenv("GRADIO_TEMP_DIR", str(tmp_path))
    photo, style = (tmp_path / (digit * 64) / "a.png" for digit in "01")
    for index, path in enumerate([photo, style]):
        path.parent.mkdir()
        cv2.imwrite(str(path), moving(index))
    studio.upload_names = {photo: "a.png", style: "a.png"}
    studio.open(str(photo))
    for upload, expected in (style, style), (photo, Path("a.png")):
        studio.add_styles([str(upload)])
        command = properties_of(studio, "command")["value"]
        assert parse_command(command) == [[Path("a.png")], [expected], []]


def write_truncated_clip(path):
    data = make_clip(path, 100).read_bytes()
    path.write_bytes(data[: len(data) // 2])
    return path


def test_warning_about_an_input_stays_until_another_is_opened(studio, tmp_path):
    other = Studio(bundled_styles())
    studio.open(str(write_truncated_clip(tmp_path / "a&b.mkv")))
    assert run_job(studio, last_frame=1).count("a&amp;b.mkv is truncated") == 1
    assert properties_of(other, "status")["value"] == ""
    assert properties_of(studio, "retention")["visible"]
    (tmp_path / "notes.txt").write_text("no media")
    with pytest.raises(VidstyleError):
        studio.open(str(tmp_path / "notes.txt"))
    assert "truncated" in properties_of(studio, "status")["value"]
    studio.open(str(make_clip(tmp_path / "whole.mkv", 2)))
    assert "truncated" not in properties_of(studio, "status")["value"]


def test_job_shows_its_own_warnings_once_and_as_text(studio, monkeypatch):
    def warn(seconds):
        logging.getLogger("vidstyle.media").warning("%s is damaged at %d s", "<b>", seconds)

    monkeypatch.setattr(VideoJob, "run", lambda _: [*parallel_map(warn, [1, 2], in_order=True)])
    with pause_worker(VideoJob, "run") as wait_for_warnings:
        studio.start()
        wait_for_warnings()
        logging.getLogger("vidstyle").warning("caused by something else")
    wait_for_job(studio)
    status = properties_of(studio, "status")["value"]
    assert status.endswith('<p role="alert">&lt;b&gt; is damaged at 1 s</p>')
    assert status.count("alert") == 1
    studio.update(style_weight=2)
    assert "alert" not in properties_of(studio, "status")["value"]


def test_skipped_keyframe_is_reported(studio, tmp_path):
    unedited = shutil.copy(studio.export_frame(), tmp_path)
    edited = tmp_path / "frame_000001.png"
    draw_square(unedited, edited)
    studio.add_paintings([unedited, str(edited)])
    assert "skipping 1 file that is not edited" in properties_of(studio, "status")["value"]


def test_result_of_an_old_upload_is_kept_for_a_week(studio, tmp_path):
    wait_for_preview(studio)
    run_job(studio, last_frame=1)
    os.utime(tmp_path / "upload", (0, 0))
    run_job(studio, strength=0.5)
    delete_expired_uploads(tmp_path)
    assert studio.result.exists()
    assert "kept for a week" in properties_of(studio, "retention")["value"]


def test_running_studio_deletes_what_has_expired(tmp_path, monkeypatch):
    upload = tmp_path / "studio" / "upload"

    def age_upload_then_quit(_):
        if (tmp_path / "has-slept").exists():
            raise KeyboardInterrupt
        (tmp_path / "has-slept").touch()
        upload.mkdir(parents=True)
        os.utime(upload, (0, 0))

    monkeypatch.setenv("GRADIO_TEMP_DIR", "")  # restores the variable that the studio sets
    monkeypatch.setattr("vidstyle.studio.find_cache_directory", lambda: tmp_path)
    monkeypatch.setattr("vidstyle.studio.launch", lambda *_: None)
    monkeypatch.setattr("vidstyle.studio.build_page", lambda _: nullcontext(Mock()))
    monkeypatch.setattr("vidstyle.studio.signal", Mock())
    monkeypatch.setattr("vidstyle.studio.time", Mock(time=time.time, sleep=age_upload_then_quit))
    with pytest.raises(KeyboardInterrupt):
        main(None, [], "cpu")
    assert not upload.exists()


def test_page_forgets_an_expired_result_and_then_its_unused_input(studio, tmp_path):
    studio.upload_names[studio.parameters.source.info.path] = "clip.mp4"
    wait_for_preview(studio)
    run_job(studio, last_frame=1)
    os.utime(studio.result.parent, (0, 0))
    os.utime(tmp_path / "upload", (0, 0))
    studio.update(strength=0.5)
    studio.survey_future.result()
    delete_expired_uploads(tmp_path)
    studio.forget_deleted_files()
    assert studio.result is None
    assert studio.previews
    os.utime(tmp_path / "upload", (0, 0))
    delete_expired_uploads(tmp_path)
    studio.forget_deleted_files()
    assert not studio.previews
    assert not properties_of(studio, "preview")["value"]


def measure_contrast(tab, selector):
    """Returns the WCAG contrast ratio between an element's text and the page's background."""
    colors = tab.locator(selector).first.evaluate(
        """element => [
            getComputedStyle(element, "::after").color,
            getComputedStyle(document.querySelector("#actions")).backgroundColor,
        ].map(color => color.match(/\\d+/g).slice(0, 3).map(Number))"""
    )
    rgb = np.array(colors) / 255
    linear = np.where(rgb <= 0.04045, rgb / 12.92, ((rgb + 0.055) / 1.055) ** 2.4)
    luminances = linear @ (0.2126, 0.7152, 0.0722) + 0.05
    return luminances.max() / luminances.min()


@pytest.mark.filterwarnings("ignore")  # from Gradio
def test_upright_video_hints_and_controls_can_be_seen_on_a_laptop_and_a_phone(
    browser_tab, tmp_path, expect, subtests
):
    tab, _ = browser_tab
    laptop = tab.viewport_size

    def expect_to_fit(selector, is_loaded):
        tab.wait_for_function(f"document.querySelector('{selector}')?.{is_loaded}")
        tab.evaluate("scrollTo(0, 0)")
        box = tab.locator(selector).first.bounding_box()
        assert box["height"] > 400
        assert box["y"] + box["height"] <= laptop["height"]

    open_video(tab, make_clip(tmp_path / "upright.mp4", 2, size=(72, 128)))
    with subtests.test("preview"):
        expect_to_fit("#preview img", "naturalHeight")
    with subtests.test("contrast"):
        for _ in "light", "dark":
            for hint in (
                "#style-weight .info-text",
                "#style-weight .min_value",
                "#add-styles button .wrap",
            ):
                assert measure_contrast(tab, hint) >= 4.5
            tab.evaluate("document.body.classList.toggle('dark')")
    with subtests.test("focus"):
        tab.press("#style-weight [type=number]", "Tab")
        slider = tab.locator("#style-weight [type=range]:focus")
        assert slider.evaluate("slider => getComputedStyle(slider).outlineStyle") == "solid"
    with subtests.test("phone"):
        tab.set_viewport_size({"width": 390, "height": 664})
        tab.wait_for_function("document.querySelector('#preview img')?.naturalHeight")
        assert 200 < tab.locator("#preview").bounding_box()["height"] < 0.4 * 664
        tab.eval_on_selector("#style-scale", "slider => slider.scrollIntoView()")
        tab.focus("#style-scale [type=number]")
        assert tab.locator("#style-scale [type=number]").bounding_box()["y"] > 0.38 * 664
    with subtests.test("last style on a phone"):
        tab.click("#styles label:last-of-type")
        wait_for_command(tab, "auvers.jpg")
        expect(tab.locator("#styles label:last-of-type")).to_be_in_viewport(ratio=0.9)
        assert tab.locator("#styles .wrap:has(label)").bounding_box()["x"] >= 0
    with subtests.test("result"):
        tab.set_viewport_size(laptop)
        tab.click("#start")
        expect_to_fit("#result video", "videoHeight")
