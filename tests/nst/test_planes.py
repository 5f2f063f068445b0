"""Tests for the partition of frames into planes for geometric styles."""

import cv2
import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from vidstyle import Settings, Stylizer
from vidstyle.media.images import read_style
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StyleBlend, UpdateMasks
from vidstyle.nst.planes import estimate_plane_count, render_planes
from vidstyle.nst.style_targets import StyleBank
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import resize


def geometric_style():
    """Returns random straight lines on a paper-coloured background."""
    paper = np.full((200, 300, 3), (240, 230, 200), np.uint8)
    for start, end in np.random.default_rng(0).integers(0, (300, 200), (20, 2, 2)).tolist():
        cv2.line(paper, start, end, (20, 20, 40), 1, cv2.LINE_AA)
    return paper


def test_only_styles_with_straight_lines_in_many_directions_get_planes():
    assert estimate_plane_count(to_tensor(geometric_style()))
    grid = np.full((200, 300, 3), 230, np.uint8)
    grid[::25] = 0
    grid[:, ::25] = 0
    assert not estimate_plane_count(to_tensor(grid))
    for path in (SAMPLES / "styles").iterdir():
        assert not estimate_plane_count(to_tensor(read_style(path))), path.name


def test_planes_follow_edges_and_flatten_texture():
    rows, columns = np.indices((120, 160))
    edge_distance = torch.from_numpy(rows + columns - 130)
    texture = 0.05 * torch.randn((120, 160), generator=torch.Generator().manual_seed(0))
    frame = (torch.where(edge_distance > 0, 0.7, 0.4) + texture).expand(1, 3, 120, 160)
    planes = render_planes(frame, 2)[0, 0]
    for region, color in ((edge_distance > 4, 0.7), (edge_distance < -4, 0.4)):
        assert planes[region].mean() == pytest.approx(color, abs=0.02)
        assert planes[region].std() < 0.5 * texture.std()


def test_plane_boundary_has_dark_outline():
    frame = torch.full((1, 3, 60, 80), 0.6)
    frame[..., 50:] = 0.7
    row = render_planes(frame, 2)[0, 0, 30]
    assert row.min() < 0.5
    assert int(row.argmin()) == pytest.approx(50, abs=1)


@pytest.mark.parametrize("size", [(4, 4), (4, 900), (64, 96)])
def test_flat_frame_is_not_split(size):
    frame = torch.full((1, 3, *size), 0.6)
    assert (render_planes(frame, 80) - frame).abs().max() < 0.01


def test_planes_setting_overrides_estimate():
    photo = resize(read_style(SAMPLES / "photo.jpg"), (48, 72))
    results = {}
    for planes in (None, 0, 80):
        overrides = {"style": {"planes": planes}, "optimize": {"first_iterations": 1}}
        results[planes] = Stylizer(geometric_style(), Settings.from_mapping(overrides)).image(photo)
    np.testing.assert_array_equal(results[None], results[80])
    assert np.abs(results[0].astype(int) - results[80]).mean() > 2


def test_warm_started_pixels_get_no_new_planes(network):
    photo = to_tensor(resize(read_style(SAMPLES / "photo.jpg"), (48, 72)))
    ones = torch.ones_like(photo[:, :1])
    masks = UpdateMasks(update=ones, reinitialize=0 * ones, moving=0 * ones)
    results = []
    for planes in (0, 80):
        settings = Settings.from_mapping({"style": {"planes": planes}})
        styles = StyleBank([to_tensor(geometric_style())], settings, network)
        stylizer = ImageStylizer(styles, settings, photo)
        blend = StyleBlend((1.0,))
        results.append(stylizer.stylize_warm_start(photo, photo, masks, blend, stylizer.reduced))
    assert torch.equal(*results)
