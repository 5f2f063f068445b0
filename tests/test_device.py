"""Tests stylization on the simulated GPU of `tests.simulation`.

The CPU's results to compare with come from torch's kernels too. `tests/ops/test_kernels.py`
compares those with OpenCV's.
"""

import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from fractions import Fraction
from functools import cache
from operator import attrgetter
from unittest.mock import Mock

import cv2
import numpy as np
import pytest
import torch
from threadpoolctl import ThreadpoolController

from benchmarks import report
from tests.clips import make_clip
from tests.helpers import (
    NO_SUBJECTS,
    make_bare_engine,
    make_engine,
    panning,
    random_blocks,
    set_flag,
    stack_images,
    to_frames,
)
from tests.people import find_people
from tests.pipeline.helpers import fast_keywords, read_stack, stylize_still, write_png
from tests.scenes import Scene, procedural_image
from tests.simulation import FAKE, FakeDevice, simulate
from vidstyle import Stylizer, stylize
from vidstyle.blocks import gram, non_occlusion_mask, warp
from vidstyle.config.settings import Settings
from vidstyle.device import (
    BACKEND_FLAGS,
    _choose_working_device,
    default_torch_state,
    resolve_device,
)
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_image
from vidstyle.networks import weights
from vidstyle.nst import optimizers
from vidstyle.ops.assignment import assign_patches
from vidstyle.ops.filters import box_blur
from vidstyle.ops.resize import resize
from vidstyle.ops.sinkhorn import SinkhornTransport
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.shots.normalization import NormalizedFrame
from vidstyle.subjects.captions import CaptionHistory
from vidstyle.synthesis.patches import PatchSearch
from vidstyle.temporal import motion, propagation
from vidstyle.temporal.driver import Checkpoint, SegmentBounds
from vidstyle.temporal.intervals import Interval
from vidstyle.types import Frame, to_float

load_for_torch_kernels = cache(weights._load_file.__wrapped__)
"""A cache of networks apart from the other tests', since the kernels decide the weights' layout."""


@pytest.fixture(params=["cuda", "mps"], ids="{}-like".format)
def simulator(request, monkeypatch):
    monkeypatch.setattr("vidstyle.ops.dispatch.uses_cpu_kernels", lambda _: False)
    monkeypatch.setattr(weights, "_load_file", load_for_torch_kernels)
    with simulate(request.param) as device:
        device.faults = {"cuda", "mps"}  # so a job that runs on one backend checks both for these
        yield device


@pytest.fixture
def device(simulator):
    return "fake"


def on_one_backend(name, **backends):
    """Parametrizes a test by the values of an argument that are listed for each backend."""
    cases = [(backend, value) for backend, values in backends.items() for value in values]
    return pytest.mark.parametrize(("simulator", name), cases, indirect=["simulator"])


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


@pytest.mark.slow
@on_one_backend("loss", cuda=["nearest"], mps=["histogram"])
def test_video_matches_cpu_result(device, loss):
    error = np.abs(stylize_video(device, loss) - stylize_video("cpu", loss)) / 257
    assert error.mean() < 0.1
    assert np.quantile(error, 0.999) <= 3  # optimiser steps amplify rounding errors


def stylize_person(device, case):
    """Stylizes a portrait that enters a pan, at a size at which the network is pruned."""
    interval = 1 if case == "all pixels" else 2
    engine = make_engine(device=device, working_size=48, keyframe_interval=interval)
    portrait = resize(read_image(report.SAMPLES / "face.jpg"), (80, 80))
    wall = random_blocks(0, (80, 24))
    images = [np.hstack([wall, portrait])[:, 8 * t : 8 * t + 80] for t in range(4)]
    assert find_people(to_float(images[0])).faces.max() == 1
    paintings = {1: images[1][..., ::-1].copy()} if case == "painting" else {}
    return stack_images(engine.stylize_shot(to_frames(images), paintings=paintings))


@pytest.mark.slow
@on_one_backend("case", cuda=["keyframes", "painting"], mps=["all pixels"])
def test_video_of_a_person_matches_cpu_result(simulator, case):
    result = stylize_person("fake", case)
    assert simulator.convolution_shapes
    error = np.abs(result - stylize_person("cpu", case))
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
@pytest.mark.parametrize("simulator", ["mps"], indirect=True)
def test_masks_of_people_and_captions_match_cpu_result(device, monkeypatch):
    """The mask of skin reaches the device as the damping of the bonus for rare patches."""
    dampings = []

    def record(*arguments):
        dampings.append(arguments[-1])
        return assign_patches(*arguments)

    monkeypatch.setattr("vidstyle.synthesis.patches.assign_patches", record)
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


@pytest.mark.parametrize(
    ("name", "temporal_weight", "expected"),
    [("mps", 0, [0, 50]), ("mps", 1, [0, 50]), ("cpu", 1, [])],
)
def test_mps_cache_is_emptied_now_and_then(name, expected, temporal_weight, monkeypatch):
    """Black frames are passed through, so they need no real device."""
    engine = make_engine(temporal_weight=temporal_weight)
    engine.device, engine._style_bank, engine._detector = torch.device(name), Mock(), "none"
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
@on_one_backend("optimizer", cuda=["lbfgs"], mps=["adam"])
def test_gatys_preset_matches_cpu_result(device, optimizer, monkeypatch):
    build_filter = Mock(wraps=optimizers._build_power_law)
    monkeypatch.setattr(optimizers, "_build_power_law", build_filter)
    arguments = "gatys", (32, 48), (40, 40)
    result = stylize_image(device, *arguments, optimizer=optimizer)
    assert build_filter.call_args.args[0].device == FAKE
    assert np.abs(result - stylize_image("cpu", *arguments, optimizer=optimizer)).mean() < 0.1


@pytest.mark.parametrize("simulator", ["cuda"], indirect=True)
def test_steps_between_keyframes_match_cpu_result(device):
    def stylize_pan(device, steps):
        engine = make_bare_engine(device=device, frame_iterations=steps)
        pan = random_blocks(0, (48, 72))
        frames = to_frames([pan[:, 3 * t : 3 * t + 64] for t in range(3)])
        return stack_images(engine.stylize_shot(frames))[1]

    result = stylize_pan(device, 2)
    assert np.abs(result - stylize_pan("cpu", 2)).mean() < 0.1
    assert np.abs(result - stylize_pan("cpu", 0)).mean() > 0.3  # or the steps would not be compared


@pytest.mark.slow
@pytest.mark.parametrize("simulator", ["cuda"], indirect=True)
def test_images_as_long_as_a_12_megapixel_photo_are_stylized(device):
    assert stylize_image(device, "balanced", (16, 4032), (4032, 64)).shape == (16, 4032, 3)


@pytest.mark.slow
def test_frame_between_keyframes_has_few_transfers_and_no_new_shapes(simulator):
    """Two squares of changing sizes show something else in each frame."""
    images = [random_blocks(0, (120, 240), 16) for _ in range(13)]
    for index, image in enumerate(images):
        side = 18 + index
        image[:side, :side] = image[-side:, -side:] = random_blocks(index + 1, (side, side))
    engine = make_engine(device="fake", saliency=False)
    results = engine.stylize_shot(to_frames(images))
    for _ in range(4):  # both keyframes, the features of the style, and the graphs
        next(results)
    shapes = set(simulator.convolution_shapes)
    simulator.counts.clear()
    for _ in range(5):
        next(results)
    counts = simulator.counts.copy()
    results.close()
    assert 0 < counts["reads"] <= 5 * 3
    assert 0 < counts["uploads"] <= 5 * 9
    assert simulator.convolution_shapes == shapes
    if simulator.backend == "cuda":
        assert 0 < counts["replays"] <= 5 * 8
        assert counts["waits"] <= 5 * 3
        assert counts["operators"] <= 5 * 150


def film_portrait(count):
    portrait = resize(read_image(report.SAMPLES / "face.jpg"), (64, 64))
    scene = np.hstack([random_blocks(0, (64, 40)), portrait])
    return [scene[:, 4 * t : 4 * t + 64] for t in range(count)]


@pytest.mark.slow
@pytest.mark.parametrize("loss", ["nearest", "histogram"])
def test_cuda_gives_the_same_bytes_without_replays_and_after_resuming(loss, monkeypatch):
    """The simulated card rounds its atomic sums differently each time."""
    frames = to_frames(film_portrait(7))
    with simulate("cuda") as device:
        engine = make_engine(device="fake", working_size=32, keyframe_interval=2, style_loss=loss)
        results = [*engine.stylize_shot(frames, runs_ahead=True)]
        assert device.counts["replays"] > 25
        engine._graphs.give_up()
        arrays = {name: np.array(x) for name, x in to_arrays(results[2].checkpoint).items()}
        bounds = SegmentBounds(from_arrays(Checkpoint, arrays), frames)
        resumed = [*engine.stylize_shot(frames[3:], bounds=bounds)]
    for result, expected in zip(resumed, results[3:], strict=True):
        np.testing.assert_array_equal(result.image, expected.image)
    assert torch.equal(*(run[-1].checkpoint.state.previous.maps for run in (resumed, results)))


FEATURES = {
    "default": {},
    "draft": {"preset": "draft"},
    "motifs": {"motifs": True},
    "adam": {"optimizer": "adam", "init": "noise"},
    "ruder": {"preset": "ruder", "model": "vgg16", "long_term_frames": [2]},
    "mask": {"mask": "mask.png"},
    "schedule": {"style_schedule": "0f: a.png, 2f: b.png"},
    "loop": {"loop": True},
}


@pytest.mark.slow
@on_one_backend(
    "feature",
    cuda=["draft", "adam", "mask", "schedule"],
    mps=["default", "motifs", "ruder", "loop"],
)
def test_job_on_files_matches_cpu_result(simulator, feature, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    clip = make_clip(tmp_path / "in.mkv", film_portrait(4), rate=24, codec="ffv1", pix_fmt="bgr0")
    write_png(tmp_path / "mask.png", np.uint8(255 * (np.indices((64, 64, 3))[1] > 30)))
    styles = [write_png(tmp_path / f"{x}.png", procedural_image(40, 40, ord(x))) for x in "ab"]
    styles = styles[: {"mask": 2, "schedule": 0}.get(feature, 1)]
    settings = fast_keywords(working_size=32, keyframe_iterations=2) | FEATURES[feature]
    if feature not in ("default", "draft"):
        settings |= NO_SUBJECTS
    result, expected = (
        read_stack(stylize(clip, styles, f"{device}/", **settings | {"device": device}))
        for device in ("fake", "cpu")
    )
    assert simulator.convolution_shapes
    assert np.abs(result - expected.astype(int)).mean() < 0.1


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["cuda", "mps"])
def test_one_thread_uses_the_gpu_and_others_work_on_the_flow(backend, monkeypatch):
    """The simulated device fails on any other thread."""
    is_calling_thread = {}

    def spy(owner, name):
        function = getattr(owner, name)

        def record(*arguments):
            is_calling_thread[name] = threading.current_thread() is calling_thread
            return function(*arguments)

        monkeypatch.setattr(owner, name, record)

    calling_thread = threading.current_thread()
    spy(propagation, "stylize_keyframe")
    others = [(Interval, "follow_camera"), (NormalizedFrame, "restore")]
    others += [(motion, "fit_camera_motion"), (motion, "compose_flows")]
    for owner, name in others:
        spy(owner, name)
    with simulate(backend):
        engine = make_engine(device="fake", saliency=False, iterations=1)
        assert len([*engine.stylize_shot(panning(3), runs_ahead=True)]) == 3
        with ThreadPoolExecutor(1) as other, pytest.raises(AssertionError, match="outside"):
            other.submit(torch.neg, torch.ones(1).to(FAKE)).result()
    assert is_calling_thread == {"stylize_keyframe": True} | {name: False for _, name in others}


@pytest.mark.slow
def test_checkpoint_of_a_gpu_resumes_on_a_cpu_and_resting_pixels_stay():
    images = [random_blocks(0, (48, 120)) for _ in range(5)]
    for index, image in enumerate(images):
        image[:12, :12] = random_blocks(index + 1, (12, 12))
    frames, settings = to_frames(images), {"keyframe_interval": 2, "iterations": 1, **NO_SUBJECTS}
    with simulate("cuda"):
        results = [*make_engine(device="fake", **settings).stylize_shot(frames)]
    checkpoint = from_arrays(Checkpoint, to_arrays(results[2].checkpoint))
    assert checkpoint.state.previous.pixels.dtype == torch.uint8
    bounds = SegmentBounds(checkpoint, frames)
    resumed = stack_images(make_engine(**settings).stylize_shot(frames[3:], bounds=bounds))
    resting = stack_images(results)[:, :, 70:]
    assert (resting == resting[0]).all()
    assert np.abs(resumed[:, :, 70:] - resting[0]).mean() < 1


@pytest.mark.slow
@pytest.mark.parametrize("name", report.GOLDEN_CASES)
def test_kernels_of_a_gpu_pass_its_check(name, monkeypatch):
    monkeypatch.setattr("vidstyle.ops.dispatch.uses_cpu_kernels", lambda _: False)
    monkeypatch.setattr(weights, "_load_file", load_for_torch_kernels)
    result = report.stylize_golden_case(name, "cpu")
    assert report.golden_difference(name, result) < report.choose_tolerance(name, "cuda")
    assert report.detail_change(name, result) < report.MAX_DETAIL_CHANGE


def read_flags():
    return {path: attrgetter(path)(torch.backends) for path in BACKEND_FLAGS}


def test_job_sets_its_cuda_flags_and_restores_the_callers(request):
    set_flag(request, torch.backends.cudnn, "benchmark", True)
    set_flag(request, torch.backends.cuda.matmul, "fp32_precision", "tf32")
    before, during = read_flags(), []
    stylizer = Stylizer(procedural_image(40, 40), **fast_keywords(**NO_SUBJECTS))
    stylizer(procedural_image(32, 32), on_step=lambda _: during.append(read_flags()))
    assert during
    assert all(flags == BACKEND_FLAGS for flags in during)
    assert read_flags() == before != BACKEND_FLAGS


@pytest.mark.skipif(sys.platform == "darwin", reason="NumPy has no OpenBLAS there")
def test_job_limits_blas_to_one_thread_and_restores_the_callers_limit():
    blas = ThreadpoolController().select(user_api="blas")
    with blas.limit(limits=2):
        with default_torch_state():
            assert {library["num_threads"] for library in blas.info()} == {1}
        assert {library["num_threads"] for library in blas.info()} == {2}


HOST = """
import torch
from vidstyle.device import default_torch_state
def read():
    backends = torch.backends
    old = backends.cuda.matmul.allow_tf32, backends.cudnn.allow_tf32, backends.cudnn.enabled
    return *old, torch.get_float32_matmul_precision(), backends.mkldnn.matmul.fp32_precision
torch.set_float32_matmul_precision("medium")
torch.backends.cudnn.allow_tf32 = torch.backends.cudnn.enabled = False
with default_torch_state():
    print(*read())
print(*read())
"""


@pytest.mark.slow
def test_host_keeps_its_old_interface_and_its_choice_of_miopen_but_lends_no_precision():
    during, after = subprocess.check_output([sys.executable, "-c", HOST], text=True).splitlines()
    assert during == "False True False highest ieee"
    assert after == "True False False medium bf16"


def test_inherited_precision_stays_inherited(request):
    set_flag(request, torch.backends.cuda.matmul, "fp32_precision", "none")
    set_flag(request, torch.backends, "fp32_precision", "tf32")
    with default_torch_state():
        assert torch.backends.cuda.matmul.fp32_precision == "ieee"
    torch.backends.fp32_precision = "ieee"
    assert torch.backends.cuda.matmul.fp32_precision == "ieee"


def test_cuda_flags_last_until_the_last_of_two_overlapping_jobs_ends():
    before, is_started, may_end = read_flags(), threading.Event(), threading.Event()

    @default_torch_state()
    def run_other_job():
        is_started.set()
        may_end.wait(60)

    other = threading.Thread(target=run_other_job)
    with default_torch_state():
        other.start()
        is_started.wait(60)
    between = read_flags()
    may_end.set()
    other.join()
    assert (between, read_flags()) == (BACKEND_FLAGS, before)


@pytest.mark.parametrize(
    ("listing", "visible", "warnings"),
    [
        (b"8.6\n", None, ["auto"]),
        (b"6.1\n", None, ["cu126"]),
        (b"No devices found.", None, []),
        (b"8.6\n", "", []),
    ],
    ids=["unused card", "old card", "only a driver", "hidden card"],
)
def test_card_that_torch_cannot_use_gets_one_line(listing, visible, warnings, monkeypatch, caplog):
    monkeypatch.setattr("vidstyle.device.available_devices", lambda: ["cpu"])
    monkeypatch.setattr("shutil.which", lambda name: name)
    monkeypatch.setattr("subprocess.run", Mock(return_value=Mock(stdout=listing)))
    monkeypatch.delenv("VIDSTYLE_DEVICE")
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    if visible is not None:
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
    _choose_working_device.cache_clear()
    assert [resolve_device("auto").type for _ in range(2)] == ["cpu", "cpu"]
    _choose_working_device.cache_clear()
    assert [re.search(r"--reinstall .* (\w+) \.$", x)[1] for x in caplog.messages] == warnings


@pytest.mark.slow
def test_patch_search_of_1080p_takes_few_calls():
    points = torch.rand(640 * 360, 2, generator=torch.Generator().manual_seed(0))
    # The size of a batch depends on the number of targets, so there are as many as in a job.
    targets = torch.tensor([[0.0, 0.5], [1.0, 0.5]]).repeat(PatchSearch().candidates // 2, 1)
    arguments = points, targets, torch.zeros(len(targets)), torch.zeros(len(points))
    with FakeDevice("cuda") as device:
        best = assign_patches(*(tensor.to(FAKE) for tensor in arguments)).cpu()
    assert 10 < device.counts["products"] < 100
    assert (best % 2 == (points[:, 0] > 0.5)).float().mean() > 0.999
