"""Tests that frames are cut into planes, and for which styles."""

import cv2
import numpy as np
import pytest
import torch

from benchmarks.looks import SAMPLES
from vidstyle import Settings, Stylizer
from vidstyle.imaging import to_tensor
from vidstyle.media.images import read_style, resize_picture
from vidstyle.nst.painter import Painter
from vidstyle.nst.planes import as_planes, plane_count
from vidstyle.nst.target import Blend, Parts


def ruled():
    """Lines in all directions on paper."""
    paper = np.full((200, 300, 3), (240, 230, 200), np.uint8)
    for start, end in np.random.default_rng(0).integers(0, (300, 200), (20, 2, 2)).tolist():
        cv2.line(paper, start, end, (20, 20, 40), 1, cv2.LINE_AA)
    return paper


def test_only_a_style_with_straight_lines_in_many_directions_gets_planes():
    assert plane_count(to_tensor(ruled()))
    grid = np.full((200, 300, 3), 230, np.uint8)
    grid[::25] = 0
    grid[:, ::25] = 0
    assert not plane_count(to_tensor(grid))
    for path in (SAMPLES / "styles").iterdir():
        assert not plane_count(to_tensor(read_style(path))), path.name


def test_a_plane_ends_at_an_edge_of_the_frame_and_is_flatter():
    rows, columns = np.indices((120, 160))
    beyond = torch.from_numpy(rows + columns - 130)
    fur = 0.05 * torch.randn((120, 160), generator=torch.Generator().manual_seed(0))
    frame = (torch.where(beyond > 0, 0.7, 0.4) + fur).expand(1, 3, 120, 160)
    planes = as_planes(frame, 2)[0, 0]
    for side, color in ((beyond > 4, 0.7), (beyond < -4, 0.4)):
        assert planes[side].mean() == pytest.approx(color, abs=0.02)
        assert planes[side].std() < 0.5 * fur.std()


def test_a_dark_line_runs_between_two_planes():
    frame = torch.full((1, 3, 60, 80), 0.6)
    frame[..., 50:] = 0.7
    row = as_planes(frame, 2)[0, 0, 30]
    assert row.min() < 0.5
    assert int(row.argmin()) == pytest.approx(50, abs=1)


@pytest.mark.parametrize("size", [(4, 4), (4, 900), (64, 96)])
def test_a_frame_of_one_colour_is_not_cut(size):
    frame = torch.full((1, 3, *size), 0.6)
    assert (as_planes(frame, 80) - frame).abs().max() < 0.01


def test_the_setting_overrules_the_style():
    photo = resize_picture(read_style(SAMPLES / "photo.jpg"), (48, 72))
    paintings = {}
    for planes in (None, 0, 80):
        quick = {"style": {"planes": planes}, "optimize": {"first_iterations": 1}}
        paintings[planes] = Stylizer(ruled(), Settings.from_mapping(quick)).image(photo)
    np.testing.assert_array_equal(paintings[None], paintings[80])
    assert np.abs(paintings[0].astype(int) - paintings[80]).mean() > 2


def test_worn_paint_gets_no_second_set_of_planes():
    photo = to_tensor(resize_picture(read_style(SAMPLES / "photo.jpg"), (48, 72)))
    everywhere = torch.ones_like(photo[:, :1])
    worn = Parts(new=everywhere, dropped=0 * everywhere, moving=0 * everywhere)
    paintings = []
    for planes in (0, 80):
        painter = Painter(
            [to_tensor(ruled())], Settings.from_mapping({"style": {"planes": planes}})
        )
        painter.start_shot(photo)
        paintings.append(painter.repaint(photo, photo, worn, Blend((1.0,)), painter.half_bold))
    assert torch.equal(*paintings)
