"""Resizing of tensors."""

import pytest
import torch

from vidstyle.ops.resize import resize, resize_planes


def test_tensor_shrinks_to_a_single_column():
    image = torch.linspace(0, 1, 266)[None, None, :, None].expand(1, 1, 266, 4).contiguous()
    column = resize(image, (32, 1), "bilinear").flatten()
    torch.testing.assert_close(column, (torch.arange(32) + 0.5) / 32, atol=0.02, rtol=0)


@pytest.mark.parametrize("size", [(90, 120), (150, 200), (360, 480), (200, 60)])
def test_planes_are_resized_nearly_like_a_tensor(size):
    noise = torch.rand(1, 3, 180, 240, generator=torch.Generator().manual_seed(0))
    expected = resize(noise, size)
    assert (resize_planes(noise, size) - expected).std() < 0.2 * expected.std()


def test_shrunk_planes_alias_less_than_averages():
    noise = torch.rand(1, 3, 180, 240, generator=torch.Generator().manual_seed(0))
    expected = resize(noise, (20, 30))
    error = (resize_planes(noise, (20, 30)) - expected).std()
    assert error < 0.7 * (resize(noise, (20, 30), "area") - expected).std()
