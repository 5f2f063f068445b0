"""Compares the studio's estimate of a job's time with the time that the job takes.

    python -m benchmarks.estimate INPUT ... [--presets balanced draft] [--frames 73] [--size 640]

Runs the studio without a browser, with its first style. Needs the extra `studio`.
"""

import argparse
import shutil
import sys
import time
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from vidstyle import cli


def time_job(path: str, preset: str, max_frames: int, size: int) -> tuple[float, float]:
    """Returns the estimated and the actual time of a job, in seconds. Writes beside `path`."""
    from vidstyle.studio import bundled_styles
    from vidstyle.studio.session import Studio

    studio = Studio(bundled_styles())
    studio.update(preset=preset)
    studio.open(path)
    frames = studio.parameters.frames[:max_frames]
    studio.update(last_frame=frames[-1], size=size)
    studio.future.result()
    estimate = studio.estimate_seconds()
    if estimate is None:
        reason = studio.video_job.error or "the middle frame is black; use another clip"
        sys.exit(f"error: {Path(path).name}: {reason}")

    start = time.monotonic()
    studio.start()
    studio.future.result()
    actual = time.monotonic() - start
    if studio.video_job.error:
        sys.exit(f"error: {studio.video_job.error}")
    return estimate, actual


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("inputs", type=Path, nargs="+", help="videos or images")
    parser.add_argument("--presets", nargs="+", default=["balanced", "draft"])
    parser.add_argument("--frames", type=int, default=73, help="stylize at most this many")
    parser.add_argument("--size", type=int, default=0, help="longer side of the output in pixels")
    arguments = parser.parse_args()
    cli.configure_runtime()
    for path, preset in product(arguments.inputs, arguments.presets):
        with TemporaryDirectory() as directory:
            copy = shutil.copy(path, directory)
            estimate, actual = time_job(copy, preset, arguments.frames, arguments.size)
        times = f"estimated {estimate:.1f} s, took {actual:.1f} s"
        print(f"{path.name}, {preset}: {times}, ratio {estimate / actual:.2f}", flush=True)


if __name__ == "__main__":
    main()
