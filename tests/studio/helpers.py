"""Helpers that drive the studio, directly or in Chromium."""

import time
from contextlib import nullcontext

import cv2
import numpy as np

from tests.clips import make_clip
from vidstyle.studio.view import render


def shut_down(studio):
    """Cancels the active task and joins the worker thread."""
    studio.task.is_cancelled = True
    studio._executor.shutdown()


def wait_until(condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.01)


def wait_for_job(studio):
    wait_until(lambda: not studio.is_running)
    assert studio.video_job.error == ""


def properties_of(studio, component):
    """Returns the current properties of a component."""
    components = {}

    def declare(_, name, **properties):
        components[name] = properties
        return nullcontext()

    render(studio, declare)
    return components[component]


def run_job(studio, **fields):
    studio.update(**fields)
    studio.start()
    wait_until(lambda: not studio.is_running)
    return properties_of(studio, "status")["value"]


def wait_for_command(tab, text):
    """Waits until the displayed command contains a text."""
    tab.wait_for_function(f"document.querySelector('#command textarea')?.value.includes('{text}')")


def open_video(tab, path):
    tab.set_input_files("#open input", path)
    wait_for_command(tab, path.name)


def close_toast(tab):
    """Waits for a message, closes it, and returns its text."""
    text = tab.inner_text(".toast-message-text")
    tab.dispatch_event(".toast-close", "click")  # a real click would wait for the animation
    tab.wait_for_selector(".toast-body", state="detached")
    return text


def settle(studio):
    """Waits until the preview or the job, and then the survey of the shots, have ended."""
    studio.survey_future.result(120)
    assert studio.video_job.error == ""


def make_film(path, shot_count, length=4):
    """Writes a video whose shots have unrelated colours and textures."""
    random = np.random.default_rng(0)
    frames = []
    for _ in range(shot_count):
        coarse = random.integers(0, 256, (24, 48, 3), np.uint8)
        image = cv2.resize(coarse, (96, 48), interpolation=cv2.INTER_CUBIC)
        image = image // 2 + random.integers(0, 128, 3).astype(np.uint8)
        frames += [image[:, shift : shift + 64].copy() for shift in range(length)]
    return make_clip(path, frames)
