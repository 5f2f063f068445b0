"""Measures the wall time, CPU time and peak memory of one job, also against an earlier revision.

    python -m benchmarks.cost [--against REVISION] [--runs N] [--one-core] INPUT STYLE -o OUTPUT ...

Other flags are passed on. Each run is a process of its own, and replaces OUTPUT. The revision
writes `old-OUTPUT` instead. The versions take turns. With --one-core, they run at the same time on
one core, so that a machine whose speed varies slows both alike; compare CPU times then. Linux only.
"""

import argparse
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import numpy as np

from benchmarks.compare import extract_revision
from benchmarks.report import ROOT


class Cost(NamedTuple):
    wall_seconds: float
    cpu_seconds: float
    peak_gigabytes: float


def measure_python(arguments: list[str], checkout: Path = ROOT) -> Cost:
    """Runs Python with these arguments and a checkout's packages. Exits if the process fails."""
    # -P keeps the package in the current directory from being imported instead.
    command = [sys.executable, "-P", *arguments]
    start = time.monotonic()
    process = os.posix_spawn(sys.executable, command, os.environ | {"PYTHONPATH": str(checkout)})
    _, status, usage = os.wait4(process, 0)
    if status:
        sys.exit(f"failed: python {' '.join(arguments)}")
    cpu_seconds = usage.ru_utime + usage.ru_stime
    return Cost(time.monotonic() - start, cpu_seconds, usage.ru_maxrss * 1024 / 1e9)


def prepare_checkouts(revision: str | None, directory: Path) -> dict[str, Path]:
    """Extracts a revision, if given, into a directory. Returns the checkouts to compare by name."""
    if not revision:
        return {"working tree": ROOT}
    extract_revision(revision, directory)
    return {revision: directory, "working tree": ROOT}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("--against", metavar="REVISION", help="such as the last release")
    parser.add_argument("--runs", type=int, default=1, help="number of runs of each version")
    parser.add_argument("--one-core", action="store_true", help="run the versions at once")
    parser.add_argument("-o", "--output", type=Path, required=True)
    arguments, job = parser.parse_known_args()
    if arguments.one_core:  # the jobs inherit both limits
        os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
        os.environ["OMP_NUM_THREADS"] = "1"

    def run(name: str, checkout: Path) -> Cost:
        output = arguments.output
        if checkout != ROOT:
            output = output.with_name(f"old-{output.name}")
        command = ["-m", "vidstyle", *job, "-o", str(output), "--overwrite", "--fresh", "--quiet"]
        wall, cpu, memory = cost = measure_python(command, checkout)
        print(f"{name}: {wall:.0f} s, {cpu:.1f} s of CPU time, {memory:.2f} GB", flush=True)
        return cost

    pool = ThreadPoolExecutor(2 if arguments.one_core else 1)
    with TemporaryDirectory() as directory, pool:
        checkouts = prepare_checkouts(arguments.against, Path(directory))
        costs = [[*pool.map(run, checkouts, checkouts.values())] for _ in range(arguments.runs)]
    if arguments.against:
        before, after = np.median(costs, axis=0)
        wall, cpu, memory = after / before
        wall_ratio = "" if arguments.one_core else f"time {wall:.2f}, "
        print(f"ratios: {wall_ratio}CPU time {cpu:.2f}, memory {memory:.2f}")


if __name__ == "__main__":
    main()
