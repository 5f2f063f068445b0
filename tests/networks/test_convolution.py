"""Tests for the convolution with frozen weights."""

import pytest
import torch
from torch.nn import functional

from vidstyle.networks.vgg import FrozenConvolution
from vidstyle.ops.filters import box_blur
from vidstyle.ops.resize import resize


@pytest.mark.parametrize("size", [(32, 32), (29, 47)])
def test_frozen_convolution_replicates_the_border(size):
    generator = torch.Generator().manual_seed(0)
    weight, bias, image, upstream = (
        torch.randn(shape, generator=generator)
        for shape in ((96, 64, 3, 3), (96,), (1, 64, *size), (1, 96, *size))
    )
    weight /= 24  # gives outputs of unit variance
    image.requires_grad_()
    result = FrozenConvolution(weight, bias)(image)
    expected = functional.conv2d(functional.pad(image, (1, 1, 1, 1), "replicate"), weight, bias)
    torch.testing.assert_close(result, expected, atol=1e-3, rtol=0)
    gradients = [torch.autograd.grad(output, image, upstream) for output in (result, expected)]
    torch.testing.assert_close(*gradients, atol=1e-3, rtol=0)


@pytest.mark.parametrize("size", [(3, 4), (20, 31)])
@pytest.mark.parametrize("side", [3, 9])
def test_box_blur_equals_average_pooling(size, side):
    image = torch.rand(2, 3, *size)
    expected = functional.avg_pool2d(image, side, 1, side // 2, count_include_pad=False)
    torch.testing.assert_close(box_blur(image, side), expected)


@pytest.mark.parametrize("size", [(1, 1), (7, 12)])
def test_enlarged_tensor_equals_the_result_of_torch(size):
    image = torch.rand(2, *size, 3).permute(0, 3, 1, 2)
    for view in image, image[..., :1].expand_as(image):
        expected = functional.interpolate(view, (19, 25), mode="bilinear")
        torch.testing.assert_close(resize(view, (19, 25), "bilinear"), expected)
