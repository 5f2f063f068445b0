"""Tests stylization on a simulated GPU.

Tensors on the "fake" device keep their values on the CPU but, as on a GPU, cannot be mixed with CPU
tensors. The device also has the known faults of CUDA or MPS, as of PyTorch 2.6 to 2.13. Issue
numbers refer to pytorch/pytorch.
"""

from collections import Counter
from fractions import Fraction
from functools import cache
from unittest.mock import Mock

import cv2
import numpy as np
import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_iter, tree_map
from torch.utils.backend_registration import _setup_privateuseone_for_python_backend

from benchmarks import report
from tests.helpers import make_engine, random_blocks, stack_images, to_frames
from tests.pipeline.helpers import stylize_still
from tests.scenes import Scene, procedural_image
from vidstyle.blocks import gram, non_occlusion_mask, warp
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images import read_image
from vidstyle.nst import optimizers
from vidstyle.ops.filters import box_blur
from vidstyle.ops.resize import _MAX_SHRINK_FACTORS, resize
from vidstyle.ops.sinkhorn import SinkhornTransport
from vidstyle.subjects.captions import CaptionHistory
from vidstyle.subjects.people import find_people
from vidstyle.synthesis.assignment import assign_patches
from vidstyle.types import Frame, to_float

aten = torch.ops.aten
_setup_privateuseone_for_python_backend("fake")
CPU, FAKE = torch.device("cpu"), torch.device("fake", 0)
CUDA_SHRINK_LIMITS = {  # issue 103589
    aten._upsample_bilinear2d_aa.default: 94,
    aten._upsample_bicubic2d_aa.default: 47,
}
BROKEN_ON_MPS = {
    aten._linalg_eigh.default,
    aten.col2im.default,  # fold
    aten._upsample_bicubic2d_aa.default,
    aten._upsample_bicubic2d_aa_backward.default,
    aten._upsample_bilinear2d_aa_backward.default,
    aten.multinomial.default,  # issues 178579, 136623
}
BROKEN_DTYPES_ON_MPS = {torch.float64, torch.uint16}  # issue 176296


class FakeTensor(torch.Tensor):
    """A tensor on the fake device, backed by the CPU tensor `values`."""

    device = property(lambda self: FAKE)

    @staticmethod
    def __new__(cls, values):
        meta = torch.empty_strided(values.shape, values.stride(), dtype=values.dtype, device="meta")
        self = torch.Tensor._make_subclass(
            cls, meta, False, dispatch_device=True, device_for_backend_keys=FAKE
        )
        self.values = values
        return self

    @classmethod
    def __torch_dispatch__(cls, operator, types, args=(), kwargs=None):
        raise AssertionError("used outside FakeDevice")

    def numpy(self):
        raise TypeError("copy it to the CPU first")


class FakeDevice(TorchDispatchMode):
    """Runs the operators of the fake device on the CPU, and checks their devices and dtypes."""

    def __init__(self, backend):
        super().__init__()
        self.backend = backend
        self.counts = Counter()
        self.convolution_shapes = set()
        self.generator = torch.Generator().manual_seed(0)

    @classmethod
    def _should_skip_dynamo(cls):
        return False  # avoids importing torch's compiler, which takes seconds

    def __torch_dispatch__(self, operator, types, args=(), kwargs=None):
        if operator is torch.ops.prim.device.default:
            return FAKE
        kwargs = kwargs or {}
        tensors = [value for value in tree_iter((args, kwargs)) if isinstance(value, torch.Tensor)]
        wrappers = {
            id(tensor.values): tensor for tensor in tensors if isinstance(tensor, FakeTensor)
        }
        is_copy = operator in (aten.copy_.default, aten._to_copy.default)
        if wrappers and not is_copy:
            cpu_tensors = [
                tensor for tensor in tensors if not isinstance(tensor, FakeTensor) and tensor.dim()
            ]
            assert not cpu_tensors, f"{operator} mixes devices"
            self.counts["operators"] += 1
            fails = fails_on_cuda if self.backend == "cuda" else fails_on_mps
            assert not fails(operator, args), f"{operator} fails on {self.backend}"
        if operator is aten.copy_.default:
            is_fake = isinstance(args[0], FakeTensor)
        else:
            requested = kwargs.get("device")
            is_fake = bool(wrappers) if requested is None else requested.type == FAKE.type
        if is_copy:
            is_from_device = isinstance(tensors[-1], FakeTensor)
            self.counts["reads"] += is_from_device and not is_fake
            self.counts["uploads"] += is_fake and not is_from_device
        elif wrappers and operator in (aten._local_scalar_dense.default, aten.nonzero.default):
            self.counts["reads"] += 1
        elif wrappers and operator is aten.mm.default:
            self.counts["products"] += 1
        elif wrappers and operator is aten.convolution.default:
            self.convolution_shapes.add((args[0].shape, args[1].shape))
        args, kwargs = tree_map(unwrap, (args, kwargs))

        def wrap(value):
            if not is_fake or not isinstance(value, torch.Tensor):
                return value
            assert self.backend == "cuda" or value.dtype not in BROKEN_DTYPES_ON_MPS, (
                f"{operator} returns {value.dtype}"
            )
            if id(value) in wrappers:  # an in-place operator returns the same tensor
                return wrappers[id(value)]
            return FakeTensor(value)

        result = operator(*args, **kwargs)
        is_cuda = is_fake and self.backend == "cuda"
        if is_cuda and operator is aten.replication_pad2d_backward.default:
            # Atomic additions round differently in every run.
            result *= 1 + 1e-7 * torch.randn(result.shape, generator=self.generator)
        return tree_map(wrap, result)


def unwrap(value):
    if isinstance(value, torch.device):
        return CPU
    return value.values if isinstance(value, FakeTensor) else value


def fails_on_cuda(operator, args):
    if operator not in CUDA_SHRINK_LIMITS:
        return False
    sides = zip(args[0].shape[-2:], args[1], strict=True)
    return any(side / output > CUDA_SHRINK_LIMITS[operator] for side, output in sides)


def fails_on_mps(operator, args):
    if operator is aten.bmm.default:  # issue 195163, also in PyTorch 2.14
        return args[0].shape[-1] >= 32767
    if operator is aten.avg_pool2d_backward.default:  # issue 175190
        return any(
            tensor.is_contiguous(memory_format=torch.channels_last) and not tensor.is_contiguous()
            for tensor in args[:2]
        )
    if operator is aten._adaptive_avg_pool2d.default:
        return any(side % output for side, output in zip(args[0].shape[-2:], args[1], strict=True))
    return operator in BROKEN_ON_MPS or (operator is aten.grid_sampler_2d.default and args[2] == 2)


@pytest.fixture(params=["cuda", "mps"], ids="{}-like".format)
def simulator(request, monkeypatch):
    if request.param in _MAX_SHRINK_FACTORS:
        monkeypatch.setitem(_MAX_SHRINK_FACTORS, "fake", _MAX_SHRINK_FACTORS[request.param])
    torch._C._set_only_lift_cpu_tensors(True)
    with FakeDevice(request.param) as mode:
        yield mode
    torch._C._set_only_lift_cpu_tensors(False)


@pytest.fixture
def device(simulator):
    return "fake"


def stylize_video(device, loss):
    """Stylizes three 16-bit frames at a working resolution of half their size."""
    settings = Settings.load(
        device=device,
        working_size=48,
        style_loss=loss,
        # Sorting amplifies rounding errors on some inputs, until other patches are chosen. The
        # other loss covers outlines and patches.
        outlines=loss != "histogram",
        patches=loss != "histogram",
        style_layers=["relu1_1", "relu3_1"],
        content_layers=["relu2_2"],
        iterations=2,
        keyframe_iterations=1,
    )
    scene = Scene(size=(64, 96))
    frames = [Frame(t, Fraction(t, 24), scene.frame(t).astype(np.uint16) * 257) for t in range(3)]
    # The scene shows nobody, so the hue supplies a mask of skin.
    engine = Engine([procedural_image(40, 40, seed=3)], settings, people_detector="hue")
    results = engine.stylize_shot(frames)
    return np.stack([frame.image for frame in results]).astype(int)


stylize_video_cached = cache(stylize_video)


@pytest.mark.slow
@pytest.mark.parametrize("loss", ["nearest", "histogram"])
def test_video_matches_cpu_result(device, loss):
    error = np.abs(stylize_video(device, loss) - stylize_video_cached("cpu", loss)) / 257
    assert error.mean() < 0.1
    assert np.quantile(error, 0.999) <= 3  # optimiser steps amplify rounding errors


def stylize_person(device, case):
    """Stylizes a portrait that enters a pan, at a size at which the network is pruned."""
    interval = 1 if case == "all pixels" else 2
    # With the default seed, two patches tie within the rounding error.
    engine = make_engine(device=device, working_size=48, keyframe_interval=interval, seed=1)
    portrait = resize(read_image(report.SAMPLES / "face.jpg"), (80, 80))
    wall = random_blocks(0, (80, 24))
    images = [np.hstack([wall, portrait])[:, 8 * t : 8 * t + 80] for t in range(4)]
    assert find_people(to_float(images[0])).faces.max() == 1
    paintings = {1: images[1][..., ::-1].copy()} if case == "painting" else {}
    return stack_images(engine.stylize_shot(to_frames(images), paintings=paintings))


stylize_person_cached = cache(stylize_person)


@pytest.mark.slow
@pytest.mark.parametrize("case", ["keyframes", "all pixels", "painting"])
def test_video_of_a_person_matches_cpu_result(simulator, case):
    result = stylize_person("fake", case)
    assert simulator.convolution_shapes
    error = np.abs(result - stylize_person_cached("cpu", case))
    assert error.mean() < 0.1
    assert np.quantile(error, 0.999) <= 3


def stylize_captioned_portrait(device):
    """Returns a stylized portrait that has a face, skin, hair and a caption, as integers."""
    portrait = resize(read_image(report.SAMPLES / "face.jpg"), (160, 160))
    portrait[140:] = 90
    cv2.putText(portrait, "HELLO HOME", (20, 155), cv2.FONT_HERSHEY_PLAIN, 0.9, (255, 255, 255), 2)
    assert all(mask.max() > 0.9 for mask in find_people(to_float(portrait)))
    assert CaptionHistory().follow(0, portrait).lines
    return stylize_still(make_engine(device=device, working_size=80), portrait).astype(int)


@pytest.mark.slow
def test_masks_of_people_and_captions_match_cpu_result(device, monkeypatch):
    """The mask of skin reaches the device as the damping of the bonus for rare patches."""
    dampings = []

    def record(*arguments):
        dampings.append(arguments[-1])
        return assign_patches(*arguments)

    monkeypatch.setattr("vidstyle.synthesis.patches.assign_patches", record)
    # A GPU searches all patches, whereas a CPU would search shortlists.
    monkeypatch.setattr("vidstyle.synthesis.assignment._MAX_EXHAUSTIVE_SCORES", float("inf"))
    result = stylize_captioned_portrait(device)
    assert any(damping.device == FAKE and damping.cpu().any() for damping in dampings)
    error = np.abs(result - stylize_captioned_portrait("cpu"))
    assert error.mean() < 0.1
    assert np.quantile(error, 0.999) <= 3


def test_bonus_for_rare_patches_can_be_damped(device):
    """All points are nearer to the first target, so the second target gets a bonus."""
    points = torch.linspace(0, 0.49, 50)[:, None].to(device)
    targets = torch.tensor([[0.0], [1.0]]).to(device)
    potential = SinkhornTransport(points, targets, sigma=0.2).potential
    with_bonus, without_bonus = (
        assign_patches(points, targets, potential, torch.full((50,), damping).to(device)).cpu()
        for damping in (0.0, 1.0)
    )
    assert with_bonus.any()
    assert not without_bonus.any()


@pytest.mark.parametrize("channels", [1, 3])
def test_box_blur_takes_few_operators_and_matches_cpu_result(simulator, channels):
    pixels = torch.rand(1, 20, 31, channels, generator=torch.Generator().manual_seed(0))
    image = pixels.movedim(3, 1).requires_grad_()
    variable = image.detach().to(FAKE).requires_grad_()
    simulator.counts.clear()
    result = box_blur(variable, 9)
    assert simulator.counts["operators"] <= 2
    expected = box_blur(image, 9)
    torch.testing.assert_close(result.cpu(), expected)
    (gradient,) = torch.autograd.grad(result.square().sum(), variable)
    (expected_gradient,) = torch.autograd.grad(expected.square().sum(), image)
    torch.testing.assert_close(gradient.cpu(), expected_gradient)


@pytest.mark.parametrize("mode", ["nearest", "bilinear", "bicubic", "area"])
@pytest.mark.parametrize("size", [(3, 20), (5, 84), (5, 126), (13, 5000)])
def test_resize_and_its_gradient_match_cpu_result(device, mode, size):
    image = torch.rand(1, 3, 8, 4032, generator=torch.Generator().manual_seed(0))
    variable = image.to(device).requires_grad_()
    result = resize(variable, size, mode)
    assert result.device == FAKE
    (gradient,) = torch.autograd.grad(result.square().sum(), variable)
    expected = resize(image.requires_grad_(), size, mode)
    assert torch.equal(result.cpu(), expected)
    assert torch.equal(gradient.cpu(), torch.autograd.grad(expected.square().sum(), image)[0])


def test_warp_and_occlusion_mask_match_cpu_result(device):
    flow = 0.1 * torch.rand(2, 2, 8, 8, generator=torch.Generator().manual_seed(0)) + 1
    for function in (warp, non_occlusion_mask):
        result = function(flow.to(device), -flow.to(device))
        torch.testing.assert_close(result.cpu(), function(flow, -flow))


def test_gram_matrices_of_large_activations_are_correct(device):
    matrices = gram(torch.full((2, 16, 192, 192), 2.0).to(device))
    torch.testing.assert_close(matrices.cpu(), torch.full((2, 16, 16), 4.0), atol=0.01, rtol=0)


@pytest.mark.parametrize("temporal_weight", [0, 1])
@pytest.mark.parametrize(("name", "expected"), [("mps", [0, 50]), ("cpu", [])])
def test_mps_cache_is_emptied_now_and_then(name, expected, temporal_weight, monkeypatch):
    """Black frames are passed through, so they need no real device."""
    engine = make_engine(temporal_weight=temporal_weight)
    engine.device, engine._style_bank = torch.device(name), Mock()
    finished, emptied_at = [], []
    monkeypatch.setattr(torch.mps, "empty_cache", lambda: emptied_at.append(len(finished)))
    for result in engine.stylize_shot(to_frames([np.zeros((32, 32, 3), np.uint8)] * 52)):
        finished.append(result)
    assert emptied_at == expected


def stylize_image(device, preset, content_size, style_size, **keywords):
    settings = Settings.load(preset, device=device, working_size=32, iterations=2, **keywords)
    style = resize(procedural_image(40, 40, seed=3), style_size)
    content = resize(procedural_image(32, 48, seed=2), content_size)
    return stylize_still(Engine([style], settings), content).astype(int)


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", ["lbfgs", "adam"])
def test_gatys_preset_matches_cpu_result(device, optimizer, monkeypatch):
    build_filter = Mock(wraps=optimizers._build_power_law)
    monkeypatch.setattr(optimizers, "_build_power_law", build_filter)
    arguments = "gatys", (32, 48), (40, 40)
    result = stylize_image(device, *arguments, optimizer=optimizer)
    assert build_filter.call_args.args[0].device == FAKE
    assert np.abs(result - stylize_image("cpu", *arguments, optimizer=optimizer)).mean() < 0.1


def test_steps_between_keyframes_match_cpu_result(device):
    def stylize(device, steps):
        engine = make_engine(device=device, frame_iterations=steps)
        pan = random_blocks(0, (48, 72))
        frames = to_frames([pan[:, 3 * t : 3 * t + 64] for t in range(3)])
        return stack_images(engine.stylize_shot(frames))[1]

    result = stylize(device, 2)
    assert np.abs(result - stylize("cpu", 2)).mean() < 0.1
    assert np.abs(result - stylize("cpu", 0)).mean() > 0.3  # or the steps would not be compared


@pytest.mark.slow
def test_images_as_long_as_a_12_megapixel_photo_are_stylized(device):
    assert stylize_image(device, "balanced", (16, 4032), (4032, 64)).shape == (16, 4032, 3)


@pytest.mark.slow
def test_frame_between_keyframes_has_few_transfers_and_no_new_shapes(simulator, monkeypatch):
    """Two squares of changing sizes show something else in each frame. Each square is a tile."""
    monkeypatch.setattr("vidstyle.temporal.driver._RENDERED_AHEAD_FRAMES", 0)
    images = [random_blocks(0, (120, 240), 16) for _ in range(6)]
    for index, image in enumerate(images):
        side = 18 + index
        image[:side, :side] = image[-side:, -side:] = random_blocks(index + 1, (side, side))
    engine = make_engine(device="fake", saliency=False)
    results = engine.stylize_shot(to_frames(images))
    next(results), next(results)  # both keyframes, and the features of the style
    shapes = set(simulator.convolution_shapes)
    for _ in range(3):
        simulator.counts.clear()
        next(results)
        assert 0 < simulator.counts["reads"] <= 2 * 4
        assert 0 < simulator.counts["uploads"] <= 2 * 10
    assert simulator.convolution_shapes == shapes


def test_patch_search_of_1080p_takes_few_calls():
    points = torch.rand(640 * 360, 2, generator=torch.Generator().manual_seed(0))
    targets = torch.tensor([[0.0, 0.5], [1.0, 0.5]])
    with FakeDevice("cuda") as device:
        transport = SinkhornTransport(targets.to(FAKE), targets.to(FAKE), sigma=0.1)
        damping = torch.zeros(len(points)).to(FAKE)
        best = assign_patches(points.to(FAKE), targets.to(FAKE), transport.potential, damping).cpu()
    assert 10 < device.counts["products"] < 100
    assert (best == (points[:, 0] > 0.5)).float().mean() > 0.999
