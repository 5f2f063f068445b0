"""Tests the thread that stylizes keyframes ahead in a job on files."""

import threading
import time

import numpy as np
import pytest
import torch

from tests.clips import make_clip
from tests.helpers import STYLE, panning
from tests.pipeline.helpers import Interrupted, Recorder, fast_keywords, read_stack, write_png
from vidstyle import Stylizer, stylize
from vidstyle.temporal import propagation

IMAGES = [frame.image for frame in panning(14, speed=4)]
SETTINGS = fast_keywords(keyframe_interval=4, keyframe_iterations=2)


@pytest.fixture
def job(tmp_path):
    clip = make_clip(tmp_path / "in.mkv", IMAGES, rate=24, codec="ffv1", pix_fmt="bgr0")
    return clip, write_png(tmp_path / "style.png", STYLE), tmp_path / "out"


@pytest.mark.slow
def test_job_has_the_pictures_and_steps_of_a_single_thread(job, monkeypatch):
    threads = set()

    def record_thread(*arguments, stylize_keyframe=propagation.stylize_keyframe):
        threads.add(threading.current_thread())
        return stylize_keyframe(*arguments)

    class Caller(Recorder):
        def step(self, step):
            assert threading.current_thread() is calling_thread
            super().step(step)

    calling_thread, steps = threading.current_thread(), []
    monkeypatch.setattr(propagation, "stylize_keyframe", record_thread)
    expected = [*Stylizer(STYLE, **SETTINGS).video(IMAGES, on_step=steps.append)]
    assert threads == {calling_thread}
    threads.clear()
    for _ in range(6):  # the threads interleave differently each time
        progress = Caller()
        output = stylize(*job, **SETTINGS, overwrite=True, progress=progress)
        np.testing.assert_array_equal(read_stack(output), expected)
        assert progress.steps == [step.frame for step in steps]
    assert calling_thread not in threads


@pytest.mark.slow
def test_interrupt_abandons_the_running_keyframe_and_leaves_no_thread(job, network, monkeypatch):
    is_running, has_finished = threading.Event(), []

    def stall_second(interval, *arguments, stylize_keyframe=propagation.stylize_keyframe):
        if interval.frames[0].source.index > 1:
            is_running.set()
            for _ in range(600):
                network(torch.zeros(1, 3, 16, 16), ["relu1_1"])
                time.sleep(0.05)
            has_finished.append(True)
        return stylize_keyframe(interval, *arguments)

    class Interrupter(Recorder):
        def step(self, step):
            if step.frame and is_running.wait(60):
                raise Interrupted

    monkeypatch.setattr(propagation, "stylize_keyframe", stall_second)
    before = set(threading.enumerate())
    with pytest.raises(Interrupted) as raised:
        stylize(*job, **SETTINGS, progress=Interrupter())
    assert raised.tb  # the traceback is alive, and with it the frames of the generators
    assert not has_finished
    assert set(threading.enumerate()) <= before
