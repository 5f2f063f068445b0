"""Prints the comparison of the methods in docs/performance.md: `python -m benchmarks.methods`.

Each stylizes the same 73 frames of the cockatoo at 256×144, with its own step counts. `ruder` takes
most of the time. `benchmarks.metrics` defines the figures, which are measured before compression.
The CPU time covers all frames. The fraction of optimised pixels leaves out the first frame.
No pixel of the cockatoo stays still, so the still change is from 12 frames with a static camera.
"""

import argparse
import time
from pathlib import Path
from unittest.mock import patch

import numpy as np

from benchmarks.metrics import GAPS, VideoMetrics, measure
from benchmarks.report import SAMPLES
from vidstyle import cli
from vidstyle.config.sections import SourceSettings
from vidstyle.media.decoding.source import open_source
from vidstyle.types import Frame

CLIP = Path(__file__).with_name("cockatoo.mp4")
STATIC_CLIP = SAMPLES / "rabbit.mp4"
STATIC_PART = SourceSettings(size=256, end="12f")
METHODS = {
    "default": {},
    "no-temporal-loss": {},
    "no-steps": {"frame_iterations": 0},
    "draft": {"preset": "draft"},
    "all-pixels": {"keyframe_interval": 1},
    "ruder": {"preset": "ruder"},
    "independent": {"temporal_weight": 0},
}


def run_method(frames: list[Frame], name: str) -> tuple[list[np.ndarray], float, float]:
    """Returns the stylized frames, their time in seconds, and the fraction of pixels optimised."""
    from vidstyle import Stylizer
    from vidstyle.nst.schedule import plan_frame
    from vidstyle.nst.terms import TERMS
    from vidstyle.ops.dispatch import view_array
    from vidstyle.temporal.frame_optimizer import FrameOptimizer

    stylize, optimize = FrameOptimizer.stylize, FrameOptimizer.optimize
    optimize_frame = FrameOptimizer.optimize_frame
    is_optimized = [False] * len(frames)  # a mask for each; a keyframe is optimised twice

    def record_stylize(self, frame):
        is_optimized[frame.analysis.source.index] = True
        return stylize(self, frame)

    def record_optimize(self, frame, warped, start, plan, people):
        schedule = plan(self.context.settings, frame.size)
        if any(level.steps for level in schedule.coarse + schedule.fine):
            is_optimized[frame.analysis.source.index] |= view_array(start.update) > 0
        return optimize(self, frame, warped, start, plan, people)

    def record_frame(self, frame, initial, start, content):
        if plan_frame(self.context.settings, frame.size).steps:
            is_optimized[frame.analysis.source.index] |= view_array(start.update) > 0
        return optimize_frame(self, frame, initial, start, content)

    stylizer = Stylizer(SAMPLES / "styles" / "auvers.jpg", model="vgg16", **METHODS[name])
    # No setting drops only the loss: `temporal_weight` also weights the warm start.
    dropped_terms = {"temporal": lambda *_: None} if name == "no-temporal-loss" else {}
    recorders = patch.multiple(
        FrameOptimizer,
        stylize=record_stylize,
        optimize=record_optimize,
        optimize_frame=record_frame,
    )
    with recorders, patch.dict(TERMS, dropped_terms):
        start = time.process_time()
        images = list(stylizer.video(frame.rgb for frame in frames))
        seconds = time.process_time() - start
    fraction = np.mean([np.mean(mask) for mask in is_optimized[1:]])
    return images, seconds, fraction


def print_row(metrics: VideoMetrics, static_metrics: VideoMetrics, *cells: str) -> None:
    errors = (f"{metrics.rms_errors[gap]:.1f}" for gap in GAPS)
    detail = f"{metrics.sharpness:.1f}", f"{metrics.detail_left:.2f}"
    still_change = f"{static_metrics.still_change:.1f}"
    print("|", " | ".join([*cells, *errors, *detail, still_change]), "|", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--methods", nargs="+", choices=METHODS, default=[*METHODS])
    names = parser.parse_args().methods
    cli.configure_runtime()
    frames = [*open_source(CLIP, SourceSettings()).frames()]
    static_frames = [*open_source(STATIC_CLIP, STATIC_PART).frames()]
    print(
        "| | CPU time | pixels optimised | error, 1 frame | 10 frames | sharpness | detail left "
        "| still change |"
    )
    print("|---" * 8 + "|")
    sources = (measure(clip, [frame.rgb for frame in clip]) for clip in (frames, static_frames))
    print_row(*sources, "source", "", "")
    for name in names:
        images, seconds, fraction = run_method(frames, name)
        static_images, _, _ = run_method(static_frames, name)
        metrics = measure(frames, images), measure(static_frames, static_images)
        print_row(*metrics, name, f"{seconds:.0f} s", f"{100 * fraction:.1f} %")


if __name__ == "__main__":
    main()
