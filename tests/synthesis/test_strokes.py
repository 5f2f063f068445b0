"""Tests for the strokes of new pixels, for how they last, and for the shapes they come in."""

import threading

import cv2
import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from tests.helpers import (
    PANORAMA,
    SHALLOW,
    make_engine,
    make_plain_engine,
    random_blocks,
    stack_images,
    to_frames,
)
from tests.nst.helpers import stripes
from tests.pipeline.helpers import FAST_KEYWORDS
from tests.scenes import Scene
from vidstyle import Stylizer
from vidstyle.media.images.files import read_style
from vidstyle.networks.vgg import VGG
from vidstyle.nst.levels import LevelRunner
from vidstyle.synthesis.strokes import StrokeSampler

RAMP = torch.linspace(0.2, 0.8, 96).view(96, 1).repeat(1, 3, 1, 96)


def test_strokes_follow_the_contours_within_the_mask():
    mask = torch.zeros(1, 1, 96, 96)
    mask[..., :48] = 1
    strokes = StrokeSampler(stripes(64), (96, 96)).sample(RAMP, RAMP, mask)
    assert not strokes[..., 48:].any()
    assert strokes.diff(dim=2).std() > 1.5 * strokes.diff(dim=3).std()


def test_flat_style_adds_no_strokes():
    sampler = StrokeSampler(torch.full((1, 3, 16, 16), 0.5), (96, 96))
    assert sampler.sample(RAMP, RAMP, RAMP[:, :1]).abs().max() < 1e-4


@pytest.mark.slow
def test_smooth_subject_between_keyframes_gets_strokes_unless_it_is_skin(monkeypatch):
    monkeypatch.setattr("vidstyle.engine.choose_detector", lambda _: "hue")  # the subject is a box
    details = []
    for color in (60, 110, 200), (200, 150, 120):
        images = [PANORAMA[:, :96].copy() for _ in range(3)]
        images[1][:, :48] = color
        engine = make_engine(frame_iterations=0)
        _, result, _ = stack_images(engine.stylize_shot(to_frames(images)))
        details.append(np.diff(result[:, :36], axis=1).std())
    cloth, skin = details
    assert cloth > 15
    assert skin < 0.5 * cloth


@pytest.mark.slow
def test_finest_detail_outlasts_many_warps():
    scene = Scene(size=(48, 64), pan=(0.25, 0.25), zoom=1, turn=0, disc_radius=0)
    frames = to_frames([scene.frame(t) for t in range(15)])
    images = stack_images(make_engine(keyframe_interval=2).stylize_shot(frames))
    first, last = (cv2.Laplacian(one, -1) for one in images[[0, -1]].mean(axis=3))
    assert 0.72 < last[4:-12, 4:-12].var() / first[8:-8, 8:-8].var() < 1.1  # 0.6 unrestored


@pytest.mark.slow
def test_frames_are_read_on_the_calling_thread():
    def read_frames():
        for _ in range(90):  # beyond the lookahead for the first frame
            assert threading.current_thread() is caller
            yield PANORAMA[:16, :16]

    caller = threading.current_thread()
    assert len([*Stylizer(PANORAMA, **FAST_KEYWORDS).video(read_frames())]) == 90


@pytest.mark.slow
def test_keyframes_repeat_their_convolution_shapes(monkeypatch):
    """The pan speeds up, so each keyframe has a wider strip of new pixels."""
    shapes = []
    forward = VGG.forward

    def record(self, image, layers):
        shapes.append((self.width, image.shape))
        return forward(self, image, layers)

    monkeypatch.setattr(VGG, "forward", record)
    photo = read_style(SAMPLES / "photo.jpg")
    frames = [photo[300:332, left : left + 144] for left in (0, 2, 4, 7, 10, 14, 18, 23, 28)]
    results = Stylizer(PANORAMA, preset="draft", keyframe_interval=2, **SHALLOW).video(frames)
    counts = [len(shapes) for _ in results]
    early, late = set(shapes[: counts[4]]), set(shapes[counts[4] :])
    assert late
    assert late <= early


@pytest.mark.slow
def test_new_pixels_of_any_size_are_optimized_in_few_shapes(monkeypatch):
    shapes = set()
    optimize = LevelRunner._optimize_tile

    def record(self, level, image, *arguments):
        if level.is_fine and not level.patch_blend:
            shapes.add(image.shape[2:])
        return optimize(self, level, image, *arguments)

    monkeypatch.setattr(LevelRunner, "_optimize_tile", record)
    images = [PANORAMA.copy() for _ in range(6)]
    for seed, width in enumerate([14, 50, 60, 70], 1):
        images[seed][:, :width] = random_blocks(seed, (64, width))
    stack_images(make_plain_engine(flow="none", working_size=160).stylize_shot(to_frames(images)))
    assert shapes
    assert shapes <= {(64, 72), (64, 112), (64, 152), (64, 160)}  # quarters, plus margins


@pytest.mark.slow
def test_equal_calls_give_equal_pixels():
    frames = [PANORAMA[:42, left : left + 70] / np.float32(255) for left in (0, 2, 5)]
    stylizer = Stylizer(PANORAMA, preset="draft", keyframe_interval=1, **FAST_KEYWORDS)
    assert len({np.stack([*stylizer.video(frames)]).tobytes() for _ in range(8)}) == 1
