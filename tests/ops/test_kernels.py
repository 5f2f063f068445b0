"""Compares the two kernels of each primitive, with torch's kernel on the simulated GPUs."""

import ast
import inspect
from annotationlib import Format
from functools import partial
from importlib import import_module
from pathlib import Path

import numpy as np
import pytest
import torch

from benchmarks.report import SAMPLES
from tests.simulation import FAKE, simulate
from vidstyle import ops
from vidstyle.media.images.files import read_image
from vidstyle.ops import torch_kernels
from vidstyle.ops.convert import move
from vidstyle.ops.dispatch import view_tensor
from vidstyle.ops.filters import gaussian_blur, is_blank
from vidstyle.ops.pixels import join_channel, to_luma
from vidstyle.ops.resize import resize
from vidstyle.ops.tiling import split_into_tiles
from vidstyle.synthesis.grid import PatchGrid

PRIMITIVES = {
    node.name: getattr(import_module(f"vidstyle.ops.{path.stem}"), node.name)
    for path in Path(ops.__file__).parent.glob("[!.]*.py")
    for node in ast.parse(path.read_text("utf-8")).body
    if "primitive" in map(ast.unparse, getattr(node, "decorator_list", ()))
}


def draw(*shape, seed=0):
    return torch.rand(shape, generator=torch.Generator().manual_seed(seed))


SIZE = 60, 90
RGB = view_tensor(resize(read_image(SAMPLES / "photo.jpg"), SIZE))
OTHER = view_tensor(resize(read_image(SAMPLES / "style.jpg"), SIZE))
GREY, IMAGE = to_luma(RGB), RGB.contiguous() / 255
RGBA = join_channel(RGB, GREY)
MASK, TINY = IMAGE[:, :1], draw(1, 2, 3, 1)
FLOW = 60 * gaussian_blur(draw(1, 2, *SIZE) - 0.5, 4)
FLOW[..., :20, :] = 0
SMALL_FLOW, SMALL_MASK = (resize(x, (20, 30), "area") for x in (FLOW / 3, MASK))
INTERIOR = np.s_[..., 5:-5, 5:-5]

CASES = [
    # The primitive, its arguments, and the largest difference, in the unit of the result.
    *[("gaussian_filter", (image, 1.7), 1e-5) for image in (IMAGE, MASK, TINY)],
    ("gaussian_filter", (RGB, 1.7), 1),
    ("gaussian_filter", (GREY, 0, 3), 1),
    *[("box_filter", (image, 15), 1e-5) for image in (IMAGE, TINY, draw(3, 4, 9, 9))],
    ("box_filter", (GREY, 7), 1),
    ("box_blur", (IMAGE, 9), 1e-5),
    *[("median_filter", (image,), 0) for image in (MASK, TINY)],
    ("pyramid_down", (MASK[..., :59, :],), 1e-5),
    *[("differentiate", (FLOW, is_smoothed), 1e-5) for is_smoothed in (True, False)],
    *[(name, (x, 4), 0) for name in ("grow_mask", "shrink_mask") for x in (MASK, GREY, TINY)],
    *[("close_mask", (MASK, diameter), 1e-6) for diameter in (1, 6, 21)],
    ("measure_angles", (draw(1, 2, 9, 9) - 0.5,), 0.01),
    *[("replicate_border", (image,), 0) for image in (IMAGE, TINY)],
    ("to_convolution_layout", (IMAGE,), 0),
    *[
        ("resample", (image, size, mode), tolerance)
        for image, tolerance in ((IMAGE, 1e-4), (RGBA, 1))
        for size in ((20, 30), (23, 41), (131, 177))
        for mode in ("bilinear", "bicubic")
    ],
    ("resample", (IMAGE, (120, 270), "nearest"), 0),
    *[
        ("interpolate", (image, size, mode), 1e-4)
        for image in (IMAGE, draw(1, 3, 8, 4032))
        for size in ((3, 20), (131, 177))
        for mode in ("nearest", "bilinear", "bicubic")
    ],
    *[("sample", (IMAGE, FLOW, mode), 1e-4) for mode in ("bilinear", "bicubic")],
    ("sample", (MASK, FLOW, "bilinear", 1), 1e-4),
    ("out_of_view_mask", (FLOW,), 0),
    *[("to_unit_range", (image,), 1e-6) for image in (RGB, 1.1 * RGB.float())],
    *[("to_pixels", (1.1 * IMAGE, dtype), 1) for dtype in (torch.uint8, torch.float32)],
    *[(name, (RGB,), 1) for name in ("to_luma", "to_luminance")],
    ("to_luma", (IMAGE,), 1e-6),
    ("convert_colors", (draw(1, 3, 9, 9), "hsv"), 1e-3),
    ("convert_colors", (IMAGE, "lab"), 0.5),  # OpenCV interpolates in a table
    ("join_channel", (RGB, GREY), 0),
    *[(name, (RGBA,), 0) for name in ("take_colors", "take_fourth_channel")],
    ("add_weighted", (RGB, 2.3, OTHER, -1.1, 20), 1),
    ("add_weighted", (RGB, 2, OTHER.float(), -1, -128, True), 0),
    ("pool", (IMAGE, (15, 15)), 1e-5),
    *[("add_change", (RGB, 9 * torch.arange(-15.0, 15).expand(1, n, 20, 30)), 1) for n in (1, 3)],
    ("add_change", (RGB.float(), 50 * SMALL_MASK), 1e-3),
    ("blend_images", (RGB, OTHER, SMALL_MASK), 2),
    ("blend_images", (RGB.float(), OTHER.float(), SMALL_MASK), 1e-3),
    ("row_argmax", (draw(50, 40),), 0),
    ("search_targets", (draw(50, 6), draw(40, 6, seed=1)), 0),
    (
        "add_patches",
        (draw(50, 12), draw(12), (20 * draw(50, 1)).long(), torch.tensor([0, 1, 8, 9]), 30),
        1e-5,
    ),
    ("draw_indices", (draw(500) * (draw(500, seed=1) > 0.5), draw(99, seed=2)), 0),
]
COMPARED_BELOW = {"oversample", "warp_oversampled", "create_texture", "sample_texture"}


@pytest.fixture(params=["cuda", "mps"], autouse=True)
def simulator(request):
    with simulate(request.param) as device:
        yield device


def run_both(simulator, function, *arguments):
    """Returns the results on the CPU and on the device, where the function must not read."""
    uploaded = move(arguments, FAKE)
    simulator.counts.clear()
    result = function(*uploaded)
    assert not simulator.counts["reads"]
    return function(*arguments), move(result, "cpu")


def test_every_primitive_has_a_torch_kernel_with_its_arguments_and_a_test():
    assert {name for name, _, _ in CASES} | COMPARED_BELOW == PRIMITIVES.keys()
    # Some modules import `Tensor` only for the type checker.
    signature = partial(inspect.signature, annotation_format=Format.STRING)
    for name, function in PRIMITIVES.items():
        first, second = (
            [(x.name, x.default) for x in signature(kernel).parameters.values()]
            for kernel in (function, getattr(torch_kernels, name))
        )
        assert first == second


@pytest.mark.parametrize(("name", "arguments", "tolerance"), CASES, ids=[case[0] for case in CASES])
def test_kernels_agree(simulator, name, arguments, tolerance):
    expected, result = run_both(simulator, PRIMITIVES[name], *arguments)
    torch.testing.assert_close(result, expected, atol=tolerance, rtol=0)


def warp_oversampled(image, flow):
    return PRIMITIVES["warp_oversampled"](PRIMITIVES["oversample"](image), flow)


@pytest.mark.parametrize("dtype", [torch.uint8, torch.float32])
@pytest.mark.parametrize("warp", [warp_oversampled, ops.warp.warp_pixels])
def test_warps_of_pixels_agree_and_keep_resting_pixels(simulator, warp, dtype):
    expected, result = run_both(simulator, warp, RGBA.to(dtype), SMALL_FLOW)
    assert (result.float() - expected).abs().mean() < 1
    assert (result.float() - RGBA).abs().mean() > 3
    assert torch.equal(result[..., :15, :], RGBA[..., :15, :].to(dtype))


def test_strokes_outlast_twelve_warps_of_a_keyframe_as_on_the_cpu(simulator):
    def warp_often(image, flow):
        for sign in 6 * (1, -1):
            image = ops.warp.warp_pixels(image, sign * flow)
        return image[INTERIOR].float().diff().abs().mean()

    expected, result = run_both(simulator, warp_often, OTHER, torch.full((1, 2, *SIZE), 0.3))
    assert 0.95 < result / expected < 1.1


def test_samples_of_a_texture_agree(simulator):
    def cut(image, positions):
        return PRIMITIVES["sample_texture"](positions, PRIMITIVES["create_texture"](image))

    expected, result = run_both(simulator, cut, 2 * IMAGE - 1, 110 * draw(40, 9, 2) - 10)
    torch.testing.assert_close(result, expected, atol=2 / 255, rtol=0)


def test_gpu_does_the_work_that_a_cpu_skips(simulator):
    mask = torch.tensor([[[[0.0, 0.5, 0.0]]]])
    assert run_both(simulator, is_blank, 0 * mask) == (True, False)
    corner = torch.zeros(1, 1, 200, 200)
    corner[..., 0, 0] = 1
    tiles = run_both(simulator, partial(split_into_tiles, may_cover_all=True), corner)
    assert tiles == ([np.s_[0:17, 0:17]], [np.s_[0:200, 0:200]])
    counts = run_both(simulator, lambda x: len(PatchGrid(x, x, 10).indices), corner)
    assert counts[0] < counts[1] == 21 * 21
