"""Tests that tiles cover their masks."""

import numpy as np
import pytest
import torch

from vidstyle.ops.tiling import crop, feather_weights, split_into_tiles


def test_tiles_cover_little_more_than_mask():
    mask = torch.zeros((1, 1, 100, 200))
    mask[..., 40:48, 32:56] = mask[..., 80:88, 144:160] = 0.1
    assert split_into_tiles(mask) == [
        (slice(24, 64), slice(16, 72)),
        (slice(64, 100), slice(128, 176)),
    ]
    corner = torch.zeros((1, 1, 200, 400))
    corner[..., :16, :] = corner[..., 384:] = 1
    areas = [
        (rows.stop - rows.start) * (columns.stop - columns.start)
        for rows, columns in split_into_tiles(corner)
    ]
    assert sum(areas) < 0.35 * 200 * 400


@pytest.mark.parametrize("size", [(40, 70), (512, 512), (513, 1300)])
def test_tiles_cover_large_image_without_seams(size):
    coverage = torch.zeros(size)
    for rows, columns in split_into_tiles(torch.ones((1, 1, *size)), 100_000):
        assert (rows.stop - rows.start) * (columns.stop - columns.start) <= 100_000
        coverage[rows, columns].lerp_(torch.ones(1), feather_weights((rows, columns), coverage))
    assert coverage.min() == 1


def test_rounded_tiles_cover_any_mask_in_few_shapes():
    random = np.random.default_rng(0)
    tile_shapes = set()
    for _ in range(60):
        mask = torch.zeros(1, 1, 216, 384)
        for top, left, height, width in random.integers(1, (216, 384, 120, 200), (2, 4)):
            mask[..., top : top + height, left : left + width] = 1
        for tile in split_into_tiles(mask, is_rounded=True):
            tile_shapes.add(crop(mask, tile).zero_().shape)
        assert not mask.any()
    assert len(tile_shapes) <= 16


def test_thin_strip_of_a_large_frame_is_covered_by_rounded_tiles():
    mask = torch.zeros(1, 1, 1080, 1920)
    mask[..., :20] = 1
    for tile in split_into_tiles(mask, 300_000, is_rounded=True):
        crop(mask, tile).zero_()
    assert not mask.any()


@pytest.mark.parametrize("rows", [40, 70, 100, 200])
def test_thin_strip_across_a_4k_frame_is_covered_by_tiles(rows):
    """A tilt uncovers such a strip. Splitting off only its margin would not make a tile smaller."""
    mask = torch.zeros(1, 1, 2160, 3840)
    mask[..., :rows, :] = 1
    for tile in split_into_tiles(mask, 300_000):
        assert crop(mask, tile).zero_().numel() <= 300_000
    assert not mask.any()


def test_strip_whose_parts_would_outgrow_its_tile_is_covered():
    mask = torch.zeros(1, 1, 2880, 5120, dtype=torch.bool)
    mask[..., :102, :] = True
    assert_tiles_cover(mask, is_rounded=False)


def test_splitting_ends_even_if_no_tile_can_be_small_enough():
    mask = torch.zeros(1, 1, 99, 99)
    mask[..., 50, 50] = 1
    assert split_into_tiles(mask, max_pixels=1) == [(slice(34, 67), slice(34, 67))]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("size", "trials"),
    [((1080, 1920), 24), ((3840, 2160), 12), ((2880, 5120), 6), ((4320, 7680), 6)],
)
def test_tiles_cover_random_masks_up_to_8k(size, trials):
    """The masks have specks, blocks, and strips across the frame, also at its border."""
    random = np.random.default_rng(size)
    for trial in range(trials):
        mask = torch.zeros(1, 1, *size, dtype=torch.bool)
        for _ in range(random.integers(1, 5)):
            top, left = random.integers(size) * random.integers(2, size=2)
            height, width = random.integers(1, random.choice([4, 150, 150, 20_000], 2))
            mask[..., top : top + height, left : left + width] = True
        assert_tiles_cover(mask, is_rounded=trial % 2 == 1)


def assert_tiles_cover(mask, is_rounded):
    """Rounding adds at most 256 pixels to each side of a tile."""
    uncovered = mask.clone()
    tiles = split_into_tiles(mask, 300_000, is_rounded)
    for tile in tiles:
        height, width = crop(uncovered, tile).zero_().shape[2:]
        assert (height - 256 * is_rounded) * (width - 256 * is_rounded) <= 300_000
    assert not uncovered.any()
    assert len(tiles) < 1000
