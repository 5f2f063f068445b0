"""Prints the README's comparison of the methods: `python -m benchmarks.methods`.

Each stylizes the same 73 frames of the cockatoo at 256×144, with its own step counts. `ruder` takes
most of the time. `benchmarks.metrics` defines the figures, which are measured before compression.
The time is for all frames. The fraction of pixels that steps may change leaves out the first frame.
"""

import argparse
import time
from pathlib import Path
from unittest.mock import patch

import numpy as np

from benchmarks.metrics import GAPS, measure
from benchmarks.report import SAMPLES
from vidstyle import cli
from vidstyle.config.settings import SourceSettings
from vidstyle.media.source import open_source
from vidstyle.types import Frame

CLIP = Path(__file__).with_name("cockatoo.mp4")
METHODS = {
    "default": {},
    "draft": {"preset": "draft"},
    "ruder": {"preset": "ruder"},
    "independent": {"temporal_weight": 0},
}


def run_method(frames: list[Frame], keywords: dict) -> tuple[list[np.ndarray], float, float]:
    """Returns the stylized frames, their time in seconds, and the fraction of pixels optimised."""
    from vidstyle import Stylizer
    from vidstyle.temporal.frame_optimizer import FrameOptimizer

    stylize, optimize = FrameOptimizer.stylize, FrameOptimizer.optimize
    is_optimized = [False] * len(frames)  # a mask for each; a keyframe is optimised twice

    def record_stylize(self, frame):
        is_optimized[frame.source.index] = True
        return stylize(self, frame)

    def record_optimize(self, frame, warped, masks, plan):
        schedule = plan(self.settings, frame.size)
        if any(level.steps for level in schedule.coarse + schedule.fine):
            is_optimized[frame.source.index] |= masks.update > 0
        return optimize(self, frame, warped, masks, plan)

    stylizer = Stylizer(SAMPLES / "styles" / "auvers.jpg", model="vgg16", **keywords)
    with patch.multiple(FrameOptimizer, stylize=record_stylize, optimize=record_optimize):
        start = time.perf_counter()
        images = list(stylizer.video(frame.rgb for frame in frames))
        seconds = time.perf_counter() - start
    fraction = np.mean([np.mean(mask) for mask in is_optimized[1:]])
    return images, seconds, fraction


def print_row(frames: list[Frame], images: list[np.ndarray], *cells: str) -> None:
    metrics = measure(frames, images)
    errors = (f"{metrics.rms_errors[gap]:.1f}" for gap in GAPS)
    detail = f"{metrics.sharpness:.1f}", f"{metrics.detail_left:.2f}"
    print("|", " | ".join([*cells, *errors, *detail]), "|", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--methods", nargs="+", choices=METHODS, default=[*METHODS])
    names = parser.parse_args().methods
    cli.configure_runtime()
    frames = [*open_source(CLIP, SourceSettings()).frames()]
    print("| | time | pixels optimised | error, 1 frame | 10 frames | sharpness | detail left |")
    print("|---" * 7 + "|")
    print_row(frames, [frame.rgb for frame in frames], "source", "", "")
    for name in names:
        images, seconds, fraction = run_method(frames, METHODS[name])
        print_row(frames, images, name, f"{seconds:.0f} s", f"{100 * fraction:.1f} %")


if __name__ == "__main__":
    main()
