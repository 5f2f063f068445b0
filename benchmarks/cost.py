"""Measures the wall time, CPU time and peak memory of one job, also against an earlier revision.

    python -m benchmarks.cost [--against REVISION] [--runs N] INPUT STYLE -o OUTPUT [FLAGS ...]

Each run is a process of its own, and replaces OUTPUT. The versions take turns. Linux only.
"""

import argparse
import os
import sys
import time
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
    arguments, job = parser.parse_known_args()
    command = ["-m", "vidstyle", *job, "--overwrite", "--fresh", "--quiet"]
    with TemporaryDirectory() as directory:
        checkouts = prepare_checkouts(arguments.against, Path(directory))
        costs: dict[str, list[Cost]] = {name: [] for name in checkouts}
        for name in [*checkouts] * arguments.runs:
            costs[name].append(measure_python(command, checkouts[name]))
            wall, cpu, memory = costs[name][-1]
            print(f"{name}: {wall:.0f} s, {cpu:.0f} s of CPU time, {memory:.2f} GB", flush=True)
    if arguments.against:
        before, after = (np.median(runs, axis=0) for runs in costs.values())
        wall, cpu, memory = after / before
        print(f"ratios: time {wall:.2f}, CPU time {cpu:.2f}, memory {memory:.2f}")


if __name__ == "__main__":
    main()
