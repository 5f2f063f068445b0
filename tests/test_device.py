"""Tests stylization on a simulated GPU.

Tensors on the "fake" device keep their values on the CPU but, as on a GPU, cannot be mixed with CPU
tensors. The device can also reject the dtypes and operators that MPS lacks.
"""

from fractions import Fraction
from functools import cache

import numpy as np
import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_iter, tree_map
from torch.utils.backend_registration import _setup_privateuseone_for_python_backend

from tests.scenes import Scene, procedural_image
from vidstyle import Settings, Stylizer
from vidstyle.types import Frame

aten = torch.ops.aten
_setup_privateuseone_for_python_backend("fake")
CPU, FAKE = torch.device("cpu"), torch.device("fake", 0)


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

    def __init__(self, supports_all_ops):
        super().__init__()
        self.supports_all_ops = supports_all_ops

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
            assert self.supports_all_ops or not is_unsupported_on_mps(operator, args), operator
        if operator is aten.copy_.default:
            is_fake = isinstance(args[0], FakeTensor)
        else:
            requested = kwargs.get("device")
            is_fake = bool(wrappers) if requested is None else requested.type == FAKE.type
        args, kwargs = tree_map(unwrap, (args, kwargs))

        def wrap(value):
            if not is_fake or not isinstance(value, torch.Tensor):
                return value
            assert self.supports_all_ops or value.dtype not in (torch.float64, torch.uint16), (
                f"{operator} returns {value.dtype}"
            )
            if id(value) in wrappers:  # an in-place operator returns the same tensor
                return wrappers[id(value)]
            return FakeTensor(value)

        return tree_map(wrap, operator(*args, **kwargs))


def unwrap(value):
    if isinstance(value, torch.device):
        return CPU
    return value.values if isinstance(value, FakeTensor) else value


def is_unsupported_on_mps(operator, args):
    if operator is aten._adaptive_avg_pool2d.default:
        return any(side % output for side, output in zip(args[0].shape[-2:], args[1], strict=True))
    return operator is aten._linalg_eigh.default or (
        operator is aten.grid_sampler_2d.default and args[2] == 2
    )


@pytest.fixture(params=["cuda-like", "mps-like"])
def device(request, monkeypatch):
    supports_all_ops = request.param == "cuda-like"
    monkeypatch.setattr(
        "vidstyle.ops.resize.can_antialias", lambda device: supports_all_ops or device == CPU
    )
    torch._C._set_only_lift_cpu_tensors(True)
    with FakeDevice(supports_all_ops):
        yield "fake"
    torch._C._set_only_lift_cpu_tensors(False)


def stylize_video(device, loss):
    """Stylizes three 16-bit frames at a working resolution of half their size."""
    settings = Settings.from_mapping(
        {
            "run": {"device": device, "working_size": 48},
            "style": {"loss": loss, "layers": ["relu1_1", "relu3_1"]},
            "content": {"layers": ["relu2_2"]},
            "optimize": {"first_iterations": 2, "iterations": 1},
        }
    )
    scene = Scene(size=(64, 96))
    frames = [Frame(t, Fraction(t, 24), scene.frame(t).astype(np.uint16) * 257) for t in range(3)]
    results = Stylizer(procedural_image(40, 40, seed=3), settings).video(frames)
    return np.stack([frame.image for frame in results]).astype(int)


stylize_video_cached = cache(stylize_video)


@pytest.mark.parametrize("loss", ["nearest", "wasserstein", "histogram"])
def test_video_matches_cpu_result(device, loss):
    error = np.abs(stylize_video(device, loss) - stylize_video_cached("cpu", loss)) / 257
    assert error.mean() < 0.1
    assert np.quantile(error, 0.999) <= 3  # optimiser steps amplify rounding errors
