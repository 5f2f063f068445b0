"""Tests that what has left leaves no trace, and that what enters the view is painted."""

from itertools import islice
from unittest.mock import Mock

import cv2
import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from tests.helpers import (
    analyze_frames,
    make_bare_engine,
    make_plain_engine,
    random_blocks,
    stack_images,
    to_frames,
)
from vidstyle import Stylizer
from vidstyle.media.images.files import read_style
from vidstyle.ops.dispatch import view_array, view_tensor
from vidstyle.ops.resize import resize
from vidstyle.temporal.detail import extract_detail
from vidstyle.temporal.motion import Motion
from vidstyle.temporal.restart import find_traces
from vidstyle.temporal.warm_start import warp_reference

PHOTO = read_style(SAMPLES / "photo.jpg")


def draw_step(column, height, noise=0.0):
    """Returns the descriptor and the detail of a frame with one edge."""
    descriptor = np.full((48, 96, 4), 0.3, np.float32)
    descriptor[:, column:, :3] += height
    descriptor += noise
    detail = extract_detail(view_tensor(np.uint8(255 * descriptor[..., :3])), 1, (48, 96))
    return Mock(descriptor=view_tensor(255 * descriptor), detail=detail)


@pytest.mark.parametrize(
    ("column", "height", "has_trace"),
    [(40, 0, True), (40, 0.15, True), (40, 0.25, False), (42, 0.4, False), (70, 0.4, True)],
    ids=["gone", "faded", "dimmed", "missed by the flow", "moved"],
)
def test_surroundings_of_an_edge_restart_once_the_edge_has_gone(column, height, has_trace):
    traces = view_array(find_traces(draw_step(40, 0.4), draw_step(column, height)))
    assert (traces[:, 32:48] == has_trace).all()
    assert not traces[:, :20].any()


def test_noise_leaves_no_traces():
    noise = np.random.default_rng(0).normal(0, 0.02, (2, 48, 96, 4)).astype(np.float32)
    assert not find_traces(*(draw_step(40, 0.4, values) for values in noise)).any()


def test_seam_between_two_exposures_is_no_trace():
    seam, wall = draw_step(40, 0.2), draw_step(40, 0)
    assert not find_traces(Mock(descriptor=seam.descriptor, detail=wall.detail), wall).any()


@pytest.mark.slow
@pytest.mark.parametrize("pan_px", [0, 2])
def test_faded_logo_leaves_no_rim(pan_px):
    scene = np.full((112, 260, 3), 150.0)
    scene[88:] = random_blocks(0, (24, 260))
    logo = np.zeros((112, 260), np.uint8)
    logo[24:60, 60:180] = np.arange(120) // 15 % 2
    opacities = np.interp(range(9), (0, 4), (0.5, 0))
    images = [scene + opacity * logo[..., None] * (255 - scene) for opacity in opacities]
    frames = [np.uint8(image[:, pan_px * n :][:, :224]) for n, image in enumerate(images)]
    stylizer = Stylizer(SAMPLES / "styles" / "great-wave.jpg", preset="draft", keyframe_interval=8)
    last = [*stylizer.video(frames)][-1].mean(axis=2)
    distance = cv2.distanceTransform(1 - logo, cv2.DIST_L2, 5)[:, 8 * pan_px :][:, :224]
    rim, wall = last[(distance > 0) & (distance < 3)], last[(distance > 5) & (distance < 12)]
    assert abs(wall.mean() - rim.mean()) < 6


@pytest.mark.slow
@pytest.mark.parametrize("quarter_turns", range(4))
def test_what_enters_slowly_gets_strokes_at_every_border(quarter_turns):
    """The camera moves by 0.4 pixels a frame and returns, so no keyframe shows the strip."""
    scene = resize(PHOTO, (128, 192))[:, 32:128]
    shifts = [20 + 0.4 * min(n, 40 - n) for n in range(41)]
    views = [cv2.warpAffine(scene, np.float32([[1, 0, 0], [0, 1, -y]]), (96, 96)) for y in shifts]
    frames = to_frames([np.rot90(view, quarter_turns) for view in views])
    engine = make_plain_engine(keyframe_interval=40, frame_iterations=0)
    result = np.rot90(stack_images(islice(engine.stylize_shot(frames), 21))[20], -quarter_turns)
    contrast = np.abs(np.diff(result.mean(axis=2), axis=0))
    assert contrast[-6:].mean() > 0.5 * contrast[-30:-12].mean()


def test_padding_that_creeps_into_view_is_not_trusted():
    """The stripes run along the motion, so the repeated edge still matches the content."""
    frames = to_frames([np.repeat(random_blocks(0)[:1], 64, axis=0)])
    engine = make_bare_engine()
    (content,) = analyze_frames(engine, frames, lambda x: x.upload(engine.device).content)
    canvas = next(engine.stylize_shot(frames)).checkpoint.state.keyframe.canvas
    flow = torch.zeros(1, 2, *canvas.working_size)
    flow[:, 1] = 0.4
    for _ in range(10):
        canvas, confidence, *_ = warp_reference(content, canvas, Motion(flow, False, None))
    assert confidence[..., -2:, :].max() < 0.5 < confidence[..., :-8, :].min()
