"""A simulated GPU.

Tensors on the "fake" device keep their values on the CPU but, as on a GPU, cannot be mixed with CPU
tensors. The device also has the known faults of CUDA or MPS, as of PyTorch 2.14. Issue numbers
refer to pytorch/pytorch.

Only the thread that has entered `simulate` can use the device. On CUDA, a download into pinned
memory holds garbage until the thread has waited for it.
"""

import threading
from collections import Counter
from contextlib import contextmanager
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode, _get_current_dispatch_mode
from torch.utils._pytree import tree_iter
from torch.utils.backend_registration import _setup_privateuseone_for_python_backend

from vidstyle.ops import convert, replay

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
INDEXING = {aten.index.Tensor, aten.index_put.default, aten.index_put_.default}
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
        self.faults = {backend}
        """The backends whose broken operators and dtypes are refused."""
        self.counts = Counter()
        self.convolution_shapes = set()
        self.generator = torch.Generator().manual_seed(0)
        self.recording = None
        self.reserved_bytes = 0
        self.downloads = []
        """The target and the values of each download that has not been waited for."""

    def on_operator(self, operator, args, kwargs, result):
        """Is called after each operator of the device, for `benchmarks.gpu_cost`."""

    def on_wait(self):
        """Is called whenever the CPU waits for the device, for `benchmarks.gpu_cost`."""

    def wait(self, downloads=None):
        """Completes some downloads, or else all."""
        self.counts["waits"] += 1
        self.on_wait()
        for pending in self.downloads if downloads is None else downloads:
            if pending:
                np.copyto(*pending)
                pending.clear()
        self.downloads = [*filter(None, self.downloads)]

    def record_event(self):
        downloads = [*self.downloads]
        return SimpleNamespace(synchronize=lambda: self.wait(downloads))

    @classmethod
    def _should_skip_dynamo(cls):
        return False  # avoids importing torch's compiler, which takes seconds

    def __torch_dispatch__(self, operator, types, args=(), kwargs=None):
        if operator is torch.ops.prim.device.default:
            return FAKE
        kwargs = kwargs or {}
        operands = args, kwargs
        tensors = []
        map_operands(
            lambda value: isinstance(value, torch.Tensor) and tensors.append(value), operands
        )
        wrappers = {
            id(tensor.values): tensor for tensor in tensors if isinstance(tensor, FakeTensor)
        }
        is_copy = operator in (aten.copy_.default, aten._to_copy.default)
        is_queued = False
        if wrappers and not is_copy:
            cpu_tensors = [
                tensor for tensor in tensors if not isinstance(tensor, FakeTensor) and tensor.dim()
            ]
            assert not cpu_tensors, f"{operator} mixes devices"
            self.counts["operators"] += 1
            for backend in self.faults:
                fails = fails_on_cuda if backend == "cuda" else fails_on_mps
                assert not fails(operator, args), f"{operator} fails on {backend}"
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
            # Only a copy from or to pinned memory can leave the CPU free.
            is_queued = transfers and (kwargs.get("non_blocking") or args[2:] == (True,))
            if is_fake or operator is aten.copy_.default:  # or else torch pins the result
                is_queued = is_queued and is_pinned(tensors[-1] if is_fake else tensors[0])
        elif transfers := bool(wrappers) and reads(operator, args):
            self.counts["reads"] += 1
        elif wrappers and operator is aten.mm.default:
            self.counts["products"] += 1
        elif wrappers and operator is aten.convolution.default:
            self.convolution_shapes.add((args[0].shape, args[1].shape))
        assert self.recording is None or not transfers, f"{operator} cannot be replayed"
        if transfers and not is_queued:
            self.wait()
        args, kwargs = map_operands(unwrap, operands)

        def wrap(value):
            if not is_fake or not isinstance(value, torch.Tensor):
                return value
            assert "mps" not in self.faults or value.dtype not in BROKEN_DTYPES_ON_MPS, (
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
        if is_queued and not is_fake:
            self.downloads.append([result.numpy(), result.numpy().copy()])
            result.numpy().fill(113)
        result = map_operands(wrap, result)
        if wrappers or is_fake:
            self.on_operator(operator, *operands, result)
        return result


def map_operands(function, value):
    """Like `tree_map`, which takes longer than most operators."""
    if isinstance(value, tuple | list):
        return type(value)([map_operands(function, item) for item in value])
    if isinstance(value, dict):
        return {name: map_operands(function, item) for name, item in value.items()}
    return function(value)


def pin(tensor):
    tensor.untyped_storage().is_fake_pinned = True
    return tensor


def is_pinned(tensor):
    return not isinstance(tensor, FakeTensor) and hasattr(
        tensor.untyped_storage(), "is_fake_pinned"
    )


def overwrite(old, new):
    """Writes a result of a replay into the memory of the recorded result."""
    if old is not None and old.data_ptr() != new.data_ptr():
        index = tuple(slice(None if stride else 1) for stride in old.stride())
        old.detach()[index] = new.detach().reshape(old.shape)[index]


def unwrap(value):
    if isinstance(value, torch.device):
        return CPU
    return value.values if isinstance(value, FakeTensor) else value


def reads(operator, args):
    if operator in INDEXING:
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
    assert torch.cuda.get_allocator_backend() == "native", "freeing the results would abort"
    # The graph's pool grows by at least its largest intermediate result.
    results = (x for *_, result in operations for x in tree_iter(result) if x is not None)
    device.reserved_bytes += max(result.nbytes for result in results)

    def run_again():
        device.counts["replays"] += 1
        with torch.no_grad():
            for operator, args, kwargs, result in operations:
                again = operator(*args, **kwargs)
                for old, new in zip(tree_iter(result), tree_iter(again), strict=True):
                    overwrite(old, new)

    graph._graph = SimpleNamespace(replay=run_again)
    return outputs


@contextmanager
def simulate(backend, allows_threads=False):
    """Makes the device "fake" available to the calling thread, and yields it."""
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
            patch.setattr(torch.Tensor, "pin_memory", lambda tensor: pin(tensor.clone()))
            patch.setattr(torch.cuda, "current_stream", lambda _: _get_current_dispatch_mode())
            patch.setattr(torch.cuda, "synchronize", lambda _: _get_current_dispatch_mode().wait())
            patch.setattr(torch.cuda, "mem_get_info", lambda _: (5e9, 6e9))
            patch.setattr(replay._Graph, "_record", record)
            patch.setattr(torch.cuda, "memory_reserved", lambda _: device.reserved_bytes)
            patch.setattr(torch.cuda, "graph_pool_handle", object)
            patch.setattr(torch.cuda, "Stream", lambda _: object())
            patch.setattr(torch.cuda, "get_allocator_backend", lambda: "native")
            patch.setattr(torch.cuda, "is_current_stream_capturing", lambda: False)
            patch.setattr(convert, "CUDA_DEVICE_TYPES", {FAKE.type}, raising=False)
        if allows_threads:  # for 1.9.0
            patch.setattr(replay, "_is_cuda", lambda x: isinstance(x, FakeTensor), raising=False)
            patch.setattr(threading.Thread, "run", run_on_device)
        torch._C._set_only_lift_cpu_tensors(True)
        try:
            yield device
        finally:
            torch._C._set_only_lift_cpu_tensors(False)
