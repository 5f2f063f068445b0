"""Counts what a job asks of a GPU, stage by stage, without a GPU.

    python -m benchmarks.gpu_cost CLIP [--frames 49] [--size 1920] [--by FUNCTION ...]

To count an earlier release, copy this file and `tests/simulation.py` into its checkout.
The job runs on the simulated card of `tests/simulation.py`. All figures are per frame of the job.

    calls      operators and replays that Python starts
    recorded   operators that Python starts while a graph is recorded
    waits      reads, blocking transfers and synchronisations
    MB         bytes that the kernels read and write

Only the times, in milliseconds, are a model: a kernel takes a fixed time, plus the time of its
bytes or of its arithmetic.
"""

import argparse
import os
import sys
import threading
from collections import Counter, defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from unittest.mock import patch

from vidstyle.runtime import configure_allocators

os.environ["OMP_NUM_THREADS"] = "1"
configure_allocators()

import torch  # noqa: E402
from torch.utils._pytree import tree_iter  # noqa: E402

import vidstyle  # noqa: E402
from benchmarks.report import SAMPLES  # noqa: E402
from tests import simulation  # noqa: E402

aten = torch.ops.aten
CARDS = {"H200": (2.0e-6, 2.5e12, 40e12), "RTX 3060": (2.0e-6, 0.3e12, 8e12)}
"""Seconds per kernel, bytes per second, and float32 operations per second."""
COLUMNS = "calls", "recorded", "replays", "waits", "kernels", "MB", "GFLOP", *CARDS
STAGES = {"stylize": "first frame", "stylize_keyframe": "keyframes"}
"""Name of a function in `vidstyle/temporal` → its stage. All else counts as "other frames"."""
SPARSE_READERS = aten.index.Tensor, aten.grid_sampler_2d.default, aten.index_select.default
FREE_OPERATORS = torch.ops.prim.device.default, aten._unsafe_view.default, aten.lift_fresh.default


def count_bytes(tensor: torch.Tensor) -> int:
    sides = (side for side, stride in zip(tensor.shape, tensor.stride(), strict=True) if stride)
    return torch.Size(sides).numel() * tensor.element_size()


def measure(operator, args, kwargs, result) -> Counter:
    """Returns the cost of an operator on the card."""
    if operator in (aten._foreach_copy_.default, aten._foreach_mul.Scalar):
        return sum((measure(aten.copy_.default, (x, x), {}, x) for x in args[0]), Counter())
    operands = args, [value for name, value in kwargs.items() if name != "out"]
    inputs, outputs = ([x for x in tree_iter(y) if torch.is_tensor(x)] for y in (operands, result))
    read, written = ([*map(count_bytes, tensors)] for tensors in (inputs, outputs))
    if operator in SPARSE_READERS:
        read[0] = min(read[0], 4 * sum(written))
    elif operator is aten.copy_.default or "like" in str(operator) or "new_" in str(operator):
        read[0] = 0
    flops = 0
    if operator in (aten.mm.default, aten.addmm.default, aten.bmm.default):
        flops = 2 * outputs[0].numel() * inputs[-2].shape[-1]
    elif operator is aten.convolution.default:
        flops = 2 * outputs[0].numel() * inputs[1].shape[1:].numel()
    elif operator is aten.convolution_backward.default:
        flops = 2 * inputs[0].numel() * inputs[2].shape[1:].numel()
    size = sum(read) + sum(written)
    cost = Counter({"kernels": 1, "MB": size / 1e6, "GFLOP": flops / 1e9})
    for card, (fixed, bandwidth, rate) in CARDS.items():
        cost[card] = 1e3 * (fixed + max(size / bandwidth, flops / rate))
    return cost


class Meter:
    """Adds up the costs of the simulated card by stage, and by the innermost of some functions."""

    def __init__(self, functions: list[str]) -> None:
        self.costs: dict[tuple[str, str], Counter] = defaultdict(Counter)
        self._functions = {*functions}
        self._local = threading.local()

    def locate(self) -> tuple[str, str]:
        """Returns the stage and the function that are running."""
        frame, stage, function = sys._getframe(), "other frames", ""
        while frame:
            code, frame = frame.f_code, frame.f_back
            if code.co_name in STAGES and "temporal" in code.co_filename:
                stage = STAGES[code.co_name]
            if not function and code.co_name in self._functions:
                function = code.co_name
        return stage, function

    def add(self, cost: Counter) -> None:
        self.costs[self.locate()].update(cost)

    def count_operator(self, operator, args, kwargs, result) -> None:
        is_free = operator in FREE_OPERATORS or operator.is_view or "empty" in str(operator)
        if is_free or getattr(self._local, "is_replaying", False):
            return
        cost = measure(operator, args, kwargs, result)
        if (recorded := getattr(self._local, "recorded", None)) is None:
            self.add(cost + Counter(calls=1))
        else:
            recorded[self.locate()[1]].update(cost)
            self.add(Counter(recorded=1))

    def record(self, graph, call):
        """Stands in for a graph. A replay calls the function again, which needs no memory."""

        def replay():
            self.add(Counter(calls=1, replays=1))
            stage, _ = self.locate()
            for function, cost in recorded.items():
                self.costs[stage, function].update(cost)
            with patch.object(self._local, "is_replaying", True, create=True):
                for old, new in zip(tree_iter(outputs), tree_iter(call()), strict=True):
                    if torch.is_tensor(old):
                        simulation.overwrite(old.values, new.values)

        recorded = defaultdict(Counter)
        with patch.object(self._local, "recorded", recorded, create=True):
            outputs = call()
        graph._graph = SimpleNamespace(replay=replay)
        return outputs


def count_job(clip: Path, functions: list[str], output: Path | None = None, **settings) -> dict:
    """Runs a job on the simulated card, and returns `Meter.costs`."""
    meter = Meter(functions)
    with (
        TemporaryDirectory() as directory,
        patch.object(simulation, "record", lambda *arguments: meter.record(*arguments)),
        patch("vidstyle.engine.resolve_device", lambda _: simulation.FAKE),
        patch.object(simulation.FakeDevice, "on_operator", staticmethod(meter.count_operator)),
        patch.object(simulation.FakeDevice, "on_wait", lambda _: meter.add(Counter(waits=1))),
        # 1.9.0 uses the card from several threads.
        simulation.simulate("cuda", allows_threads=not hasattr(vidstyle.ops.replay, "GraphCache")),
    ):
        output = output or Path(directory, "out.mp4")
        vidstyle.stylize(clip, SAMPLES / "style.jpg", output, overwrite=True, **settings)
    return meter.costs


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("clip", type=Path)
    parser.add_argument("--frames", type=int, default=49)
    parser.add_argument("--size", type=int)
    parser.add_argument("--by", nargs="+", default=[], help="functions that get rows of their own")
    parser.add_argument("-o", "--output", type=Path, help="keeps the stylized video")
    arguments = parser.parse_args()
    settings = {"end": f"{arguments.frames}f", "size": arguments.size}
    costs = count_job(arguments.clip, arguments.by, arguments.output, **settings)
    rows: dict[str, Counter] = defaultdict(Counter)
    for (stage, function), cost in sorted(costs.items()):
        rows[stage].update(cost)
        if arguments.by:
            rows[f"  {stage[:5]}: {function or 'the rest'}"].update(cost)
    rows["without the first frame"] = rows["keyframes"] + rows["other frames"]
    print(f"{'':36}" + "".join(f"{name:>9}" for name in COLUMNS))
    for name, cost in rows.items():
        print(f"{name[:36]:36}" + "".join(f"{cost[x] / arguments.frames:9.1f}" for x in COLUMNS))


if __name__ == "__main__":
    main()
