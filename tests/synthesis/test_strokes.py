"""Tests for the strokes of new pixels, for how they last, and for the shapes they come in."""

import threading

import cv2
import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from tests.helpers import PANORAMA, make_engine, random_blocks, stack_images, to_frames
from tests.nst.helpers import stripes
from tests.scenes import Scene
from vidstyle import Stylizer
from vidstyle.media.images import read_style
from vidstyle.networks.vgg import VGG
from vidstyle.nst.levels import LevelRunner
from vidstyle.ops import contours
from vidstyle.ops.atlas import Atlas
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.tiling import crop, split_into_tiles
from vidstyle.synthesis.strokes import StrokeSampler

RAMP = torch.linspace(0.2, 0.8, 96).view(96, 1).repeat(1, 3, 1, 96)


def test_strokes_follow_the_contours_within_the_mask():
    mask = torch.zeros(1, 1, 96, 96)
    mask[..., :48] = 1
    strokes = StrokeSampler(stripes(64), (96, 96)).sample(RAMP, RAMP, mask, np.s_[0:96, 0:96])
    assert not strokes[..., 48:].any()
    assert strokes.diff(dim=2).std() > 1.5 * strokes.diff(dim=3).std()


def test_strokes_in_a_region_are_those_of_the_whole_frame():
    """Otherwise, the strokes would flicker as the window around the new pixels moves."""
    sampler = StrokeSampler(to_tensor(PANORAMA), (180, 240), rotates=False)
    grey = torch.full((1, 3, 180, 240), 0.5)
    whole = sampler.sample(grey, grey, grey[:, :1], np.s_[0:180, 0:240])
    region = np.s_[31:120, 59:170]
    part = crop(grey, region)
    difference = sampler.sample(part, part, part[:, :1], region) - crop(whole, region)
    assert difference[..., 12:-12, 12:-12].abs().mean() < 0.01 * whole.abs().mean()


def test_flat_style_adds_no_strokes():
    sampler = StrokeSampler(torch.full((1, 3, 16, 16), 0.5), (96, 96))
    assert sampler.sample(RAMP, RAMP, RAMP[:, :1], np.s_[0:96, 0:96]).abs().max() < 1e-4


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


def test_atlases_and_rounded_tiles_cover_any_mask_in_few_shapes():
    random = np.random.default_rng(0)
    image = torch.rand(1, 3, 216, 384)
    atlas_shapes, tile_shapes = set(), set()
    for _ in range(60):
        mask = torch.zeros(1, 1, 216, 384)
        for top, left, height, width in random.integers(1, (216, 384, 120, 200), (2, 4)):
            mask[..., top : top + height, left : left + width] = 1
        atlas = Atlas(mask, (216, 384))
        assert torch.equal(mask * atlas.unpack(atlas.pack(image), 0 * image), mask * image)
        atlas_shapes.add(atlas.weights.shape)
        for tile in split_into_tiles(mask, is_rounded=True):
            tile_shapes.add(crop(mask, tile).zero_().shape)
        assert not mask.any()
    assert len(atlas_shapes) <= 6
    assert len(tile_shapes) <= 16


@pytest.mark.slow
def test_frames_are_read_on_the_calling_thread():
    def read_frames():
        for _ in range(90):  # beyond the lookahead for the first frame
            assert threading.current_thread() is caller
            yield PANORAMA[:16, :16]

    caller = threading.current_thread()
    assert len([*Stylizer(PANORAMA, preset="draft").video(read_frames())]) == 90


def test_thin_strip_of_a_large_frame_is_covered_by_rounded_tiles():
    mask = torch.zeros(1, 1, 1080, 1920)
    mask[..., :20] = 1
    for tile in split_into_tiles(mask, 300_000, is_rounded=True):
        crop(mask, tile).zero_()
    assert not mask.any()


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
    results = Stylizer(PANORAMA, preset="draft", keyframe_interval=2).video(frames)
    counts = [len(shapes) for _ in results]
    early, late = set(shapes[: counts[4]]), set(shapes[counts[4] :])
    assert late
    assert late <= early


def test_windows_of_any_size_are_optimized_as_a_square_or_the_whole_frame(monkeypatch):
    shapes = set()
    optimize = LevelRunner.optimize_tile

    def record(self, level, image, *arguments):
        if level.stroke_blend and not level.patch_blend:
            shapes.add(image.shape[2:])
        return optimize(self, level, image, *arguments)

    monkeypatch.setattr(LevelRunner, "optimize_tile", record)
    images = [PANORAMA.copy() for _ in range(6)]
    for seed, width in enumerate([14, 50, 60, 70], 1):
        images[seed][:, :width] = random_blocks(seed, (64, width))
    stack_images(make_engine(flow="none", working_size=160).stylize_shot(to_frames(images)))
    assert shapes
    assert shapes <= {(60, 60), (64, 160)}


@pytest.mark.parametrize("rows", [40, 70, 100, 200])
def test_thin_strip_across_a_4k_frame_is_covered_by_tiles(rows):
    """A tilt uncovers such a strip. Splitting off only its margin would not make a tile smaller."""
    mask = torch.zeros(1, 1, 2160, 3840)
    mask[..., :rows, :] = 1
    for tile in split_into_tiles(mask, 300_000):
        assert crop(mask, tile).zero_().numel() <= 300_000
    assert not mask.any()


def assert_tiles_cover(mask, is_rounded):
    """Rounding adds at most 256 pixels to each side of a tile."""
    uncovered = mask.clone()
    tiles = split_into_tiles(mask, 300_000, is_rounded)
    for tile in tiles:
        height, width = crop(uncovered, tile).zero_().shape[2:]
        assert (height - 256 * is_rounded) * (width - 256 * is_rounded) <= 300_000
    assert not uncovered.any()
    assert len(tiles) < 1000


def test_strip_whose_parts_would_outgrow_its_tile_is_covered():
    mask = torch.zeros(1, 1, 2880, 5120, dtype=torch.bool)
    mask[..., :102, :] = True
    assert_tiles_cover(mask, is_rounded=False)


def test_splitting_ends_even_if_no_tile_can_be_small_enough():
    mask = torch.zeros(1, 1, 99, 99)
    mask[..., 50, 50] = 1
    assert split_into_tiles(mask, max_pixels=1) == [(slice(34, 67), slice(34, 67))]


@pytest.mark.slow
@pytest.mark.parametrize("size", [(1080, 1920), (3840, 2160), (2880, 5120), (4320, 7680)])
def test_tiles_cover_random_masks_up_to_8k(size):
    """The masks have specks, blocks, and strips across the frame, also at its border."""
    random = np.random.default_rng(0)
    for trial in range(24):
        mask = torch.zeros(1, 1, *size, dtype=torch.bool)
        for _ in range(random.integers(1, 5)):
            top, left = random.integers(size) * random.integers(2, size=2)
            height, width = random.integers(1, random.choice([4, 150, 150, 20_000], 2))
            mask[..., top : top + height, left : left + width] = True
        assert_tiles_cover(mask, is_rounded=trial % 2 == 1)


def test_smoothing_does_not_depend_on_where_its_buffers_lie():
    """`cv2.magnitude` rounds the values near a zero by the alignment of its output."""
    random = np.random.default_rng(0)
    image, content = random.random((2, 96, 71, 3), np.float32)
    content[:, :30] = 0
    results, padding = set(), []
    for _ in range(50):
        padding.append(np.empty(96 * 71 + random.integers(999), np.float32))  # shifts the buffers
        results.add(contours.smooth_along_contours(image, content).tobytes())
    assert len(results) == 1


@pytest.mark.slow
def test_equal_calls_give_equal_pixels():
    frames = [PANORAMA[:42, left : left + 70] / np.float32(255) for left in (0, 2, 5)]
    stylizer = Stylizer(PANORAMA, preset="draft", keyframe_interval=1)
    assert len({np.stack([*stylizer.video(frames)]).tobytes() for _ in range(8)}) == 1
