"""A simulated GPU.

Tensors on the "fake" device keep their values on the CPU but, as on a GPU, cannot be mixed with CPU
tensors. The device also has the known faults of CUDA or MPS, as of PyTorch 2.14. Issue numbers
refer to pytorch/pytorch.
"""

import threading
from collections import Counter
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode, _get_current_dispatch_mode
from torch.utils._pytree import tree_iter, tree_map
from torch.utils.backend_registration import _setup_privateuseone_for_python_backend

from vidstyle.ops import replay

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
    aten._upsample_bicubic2d_aa_backward.default,
    aten._upsample_bilinear2d_aa_backward.default,
    aten.multinomial.default,  # issues 178579, 136623
}
UNORDERED_ON_CUDA = {
    aten.cumsum.default,
    aten.grid_sampler_2d_backward.default,
    aten.index_add.default,
    aten.index_add_.default,
    aten.scatter_add.default,
    aten.scatter_add_.default,
    aten.upsample_bilinear2d_backward.default,
    aten.upsample_linear1d_backward.default,
}
READS = {
    aten._local_scalar_dense.default,
    aten.equal.default,
    aten.is_nonzero.default,
    aten.masked_select.default,
    aten.nonzero.default,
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
        self.recording = None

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
            transfers = is_fake != is_from_device
        elif transfers := bool(wrappers) and reads(operator, args):
            self.counts["reads"] += 1
        elif wrappers and operator is aten.mm.default:
            self.counts["products"] += 1
        elif wrappers and operator is aten.convolution.default:
            self.convolution_shapes.add((args[0].shape, args[1].shape))
        assert self.recording is None or not transfers, f"{operator} cannot be replayed"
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
        if is_cuda and is_unordered(operator, args):
            # Atomic additions round differently in every run.
            result *= 1 + 1e-7 * torch.randn(result.shape, generator=self.generator)
        if is_fake and self.recording is not None and torch.Tag.inplace_view not in operator.tags:
            self.recording.append((operator, args, kwargs, result))
        return tree_map(wrap, result)


def unwrap(value):
    if isinstance(value, torch.device):
        return CPU
    return value.values if isinstance(value, FakeTensor) else value


def reads(operator, args):
    if operator is aten.index.Tensor:
        return any(index is not None and index.dtype == torch.bool for index in args[1])
    return operator in READS


def is_unordered(operator, args):
    """Returns whether CUDA adds more than two floats in an order that varies."""
    if operator is aten.replication_pad2d_backward.default:
        pads_columns, pads_rows = any(args[2][:2]), any(args[2][2:])
        return (pads_columns and pads_rows) or args[1].shape[2 + pads_columns] == 1
    if operator is aten.cumsum.default and args[0].numel() != args[0].shape[args[1]]:
        return False  # only the scan of a whole vector runs in parallel
    return operator in UNORDERED_ON_CUDA and args[0].is_floating_point()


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
    return operator in BROKEN_ON_MPS


def record(graph, call):
    """Stands in for the capture of a CUDA graph: a replay repeats the operators, and no Python."""
    device = _get_current_dispatch_mode()
    operations = device.recording = []
    try:
        outputs = call()
    finally:
        device.recording = None
    assert not all(operator.is_view for operator, *_ in operations), "torch warns of an empty graph"

    def run_again():
        device.counts["replays"] += 1
        with torch.no_grad():
            for operator, args, kwargs, result in operations:
                again = operator(*args, **kwargs)
                for old, new in zip(tree_iter(result), tree_iter(again), strict=True):
                    if old is not None and old.data_ptr() != new.data_ptr():
                        old.copy_(new.reshape(old.shape))

    graph._graph = SimpleNamespace(replay=run_again)
    return outputs


@contextmanager
def simulate(backend):
    """Makes the device "fake" available to all threads, and yields the calling thread's."""
    device = FakeDevice(backend)

    def run_on_device(thread, run=threading.Thread.run):
        other = FakeDevice(backend)
        other.counts, other.convolution_shapes = device.counts, device.convolution_shapes
        other.generator = device.generator
        torch._C._set_only_lift_cpu_tensors(True)
        with other:
            run(thread)

    with pytest.MonkeyPatch.context() as patch, device:
        if backend == "cuda":
            patch.setattr(threading.Thread, "run", run_on_device)
            patch.setattr(torch.cuda, "mem_get_info", lambda _: (5e9, 6e9))
            patch.setattr(replay._Graph, "_record", record)
            patch.setattr(replay, "_is_cuda", lambda tensor: isinstance(tensor, FakeTensor))
        else:  # any use of the device by another thread fails
            for module in "engine", "temporal.context":
                patch.setattr(f"vidstyle.{module}.supports_threads", lambda device: device != FAKE)
        torch._C._set_only_lift_cpu_tensors(True)
        try:
            yield device
        finally:
            torch._C._set_only_lift_cpu_tensors(False)
            replay.free_graphs()
