"""Measures the share of a job's CPU time that a GPU would take over, and the limit of its gain.

    python -m benchmarks.gpu_share INPUT STYLE -o OUTPUT [FLAGS ...]

The job runs on the CPU, with one thread for torch. The share comprises the optimiser, VGG, and the
patch search of keyframes. DINOv2, the flow, warps and codecs stay on the CPU. The limit follows
from Amdahl's law, for a GPU that takes no time at all.
"""

import os
import sys
import threading
import time
from collections import defaultdict
from typing import Any

from vidstyle import cli

_seconds_by_device: dict[str, float] = defaultdict(float)
_timed_threads: set[int] = set()


def time_method(owner: object, name: str, device: str) -> None:
    """Adds a method's CPU time to a device's total, unless the caller is being timed already."""
    method = getattr(owner, name)

    def run(*arguments: Any, **keywords: Any) -> Any:
        thread, start = threading.get_ident(), time.thread_time()
        if thread in _timed_threads:
            return method(*arguments, **keywords)
        _timed_threads.add(thread)
        try:
            return method(*arguments, **keywords)
        finally:
            _timed_threads.remove(thread)
            _seconds_by_device[device] += time.thread_time() - start

    setattr(owner, name, run)


def main() -> int:
    os.environ["OMP_NUM_THREADS"] = "1"  # `thread_time` would miss the work of torch's pool
    cli.configure_runtime()
    from vidstyle.networks.vgg import VGG
    from vidstyle.nst.image_stylizer import ImageStylizer
    from vidstyle.nst.levels import LevelRunner
    from vidstyle.ops.sinkhorn import SinkhornTransport
    from vidstyle.synthesis import patches

    # A subclass leaves out the colour transfer, which solves its transports on the CPU.
    patch_search = type("PatchSearch", (SinkhornTransport,), {})
    vars(patches)["SinkhornTransport"] = patch_search
    time_method(patch_search, "__init__", "gpu")
    time_method(patches, "assign_patches", "gpu")
    time_method(LevelRunner, "_minimize", "gpu")
    time_method(VGG, "forward", "gpu")
    time_method(ImageStylizer, "_find_large_strokes", "cpu")
    if status := cli.main([*sys.argv[1:], "--device", "cpu"]):
        return status
    total_seconds = time.process_time()
    share = _seconds_by_device["gpu"] / total_seconds
    print(f"{share:.0%} of {total_seconds:.0f} s of CPU time: at most {1 / (1 - share):.1f} times")
    return 0


if __name__ == "__main__":
    sys.exit(main())
