"""Tests of the studio's results, messages and keyboard focus."""

import sys
import threading

import av
import numpy as np
import pytest

pytest.importorskip("gradio")

from tests.clips import make_clip
from tests.studio.helpers import (
    close_toast,
    properties_of,
    run_job,
    shut_down,
    wait_for_command,
    wait_until,
)
from vidstyle.errors import UsageError
from vidstyle.studio import bundled_styles, main
from vidstyle.studio.messages import format_error
from vidstyle.studio.session import Studio
from vidstyle.studio.tasks import VideoJob

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("fast_settings"),
    pytest.mark.filterwarnings("ignore"),  # from Gradio
]


@pytest.mark.usefixtures("no_previews")
def test_results_are_marked_named_apart_and_listed_after_a_restart(tmp_path, monkeypatch):
    upload = tmp_path / "vidstyle" / "studio" / "upload"
    upload.mkdir(parents=True)
    studio = Studio(bundled_styles())
    studio.open(str(make_clip(upload / "a&b.mp4", 2)))
    run_job(studio)
    for fields, is_marked in (
        ({"frame": 0}, False),
        ({"style_weight": 2}, True),
        ({"style_weight": 1}, False),
    ):
        studio.update(**fields)
        assert ("have changed" in properties_of(studio, "retention")["value"]) == is_marked
    run_job(studio, strength=0.5)
    assert studio.result.name == "a&b.starry-night.2.mp4"
    shut_down(studio)

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("GRADIO_TEMP_DIR", "")  # restores the variable after the test
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr("vidstyle.studio.build_page", sys.exit)
    with pytest.raises(SystemExit) as restart:
        main(None, [], "cpu")
    listed = properties_of(restart.value.code, "results")["value"]
    assert listed.index(">a&amp;b.starry-night.2.mp4<") < listed.index(">a&amp;b.starry-night.mp4<")


def test_page_without_an_input_offers_earlier_results_and_refuses_an_mp3(
    server, open_tab, tmp_path
):
    file = tmp_path / ".cache" / "uploads" / "upload" / "result-1" / "a #1 & 100%.mp4"
    file.parent.mkdir(parents=True)
    server[1].results = [make_clip(tmp_path / "a.mp4", 2).rename(file)]
    tab = open_tab()
    with tab.expect_download() as download:
        tab.click("#results a")
    assert download.value.path().read_bytes() == file.read_bytes()
    assert download.value.suggested_filename == file.name

    with av.open(tmp_path / "song.mp3", "w") as container:
        stream = container.add_stream("mp3", 44100, layout="mono")
        silence = av.AudioFrame.from_ndarray(np.zeros((1, 44100), np.int16), layout="mono")
        silence.sample_rate = 44100
        container.mux([*stream.encode(silence), *stream.encode()])
    for zone in "#open", "#add-styles":
        tab.set_input_files(f"{zone} input", tmp_path / "song.mp3")
        assert close_toast(tab).startswith("song.mp3 is an audio file without a picture")


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("players lack vorbis in MP4; to copy it, write .mkv", "players lack vorbis in MP4"),
        ("a--b.mp4: is full; free some, or use --workspace", "a--b.mp4: is full; free some"),
        ("no alpha; use .webm or .mov to keep transparency", "no alpha"),
        ("cropping a plain border; --no-crop-style keeps it", "cropping a plain border"),
        ("no memory; set --device to cpu, or lower --size", "no memory; lower output size"),
        ("--keyframes: skipping 1 file", "skipping 1 file"),
    ],
)
def test_message_has_no_advice_for_the_command(message, expected):
    assert format_error(UsageError(message)) == expected


@pytest.mark.usefixtures("no_previews")
def test_warning_about_audio_has_no_advice_for_the_command(tmp_path):
    studio = Studio(bundled_styles())
    studio.open(str(make_clip(tmp_path / "clip.mkv", 2, audio="flac")))
    status = run_job(studio)
    shut_down(studio)
    assert "encoded again" in status
    assert "write .mkv" not in status


@pytest.mark.usefixtures("no_previews")
def test_keyboard_focus_is_kept(browser_tab, tmp_path, monkeypatch, expect, subtests):
    may_end = threading.Event()
    run = VideoJob.run
    monkeypatch.setattr(VideoJob, "run", lambda job: may_end.wait(60) and run(job))
    tab, studio = browser_tab
    with subtests.test("upload"):
        with tab.expect_file_chooser() as chooser:
            tab.press("#open button:has(.wrap)", "Enter")
        chooser.value.set_files(make_clip(tmp_path / "clip.mp4", 2))
        wait_for_command(tab, "clip.mp4")
        expect(tab.locator("#open button:has(.wrap)")).to_be_focused()
    with subtests.test("preset"):
        tab.focus("#preset input")
        for key in "ArrowDown", "Enter":
            tab.keyboard.press(key)
        wait_until(lambda: studio.parameters.preset != "balanced", 10)
        expect(tab.locator("#preset [role=listbox]")).to_be_hidden()
        expect(tab.locator("#preset input")).to_be_focused()
    with subtests.test("preset by mouse"):
        tab.click("#preset input")
        tab.click("#preset [role=option][aria-label=draft]", timeout=10_000)
        wait_until(lambda: studio.parameters.preset == "draft", 10)
        expect(tab.locator("#preset [role=listbox]")).to_be_hidden()
        expect(tab.locator("#preset input")).to_be_focused()
    with subtests.test("start"):
        tab.press("#start", "Enter")
        expect(tab.locator("#stop")).to_be_focused()
    with subtests.test("end"):
        may_end.set()
        tab.wait_for_selector("#download")
        expect(tab.locator("#download")).to_be_focused()
