"""Estimates the run time of the studio's job from the run time of its preview."""

import math

from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import RenderFormat, choose_render_format
from vidstyle.nst.schedule import plan_image
from vidstyle.ops.resize import size_of
from vidstyle.pipeline.preview.previews import preview_settings
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.types import MediaInfo, Size

_SETUP_COST_PX = 2.5e5
"""Time of a first frame's work besides its steps, such as pruning, as the pixels of steps on the
full network that take as long."""
_STEP_COSTS = {"full": 1, "half": 0.3, "quarter": 0.12}
"""Time of a step on a coarse pyramid level, per pixel, by the width of the network."""
_FINE_STEP_COST = 0.7
"""Time of a step on a fine pyramid level, per pixel, relative to a coarse level."""
_LATER_FRAME_COST = 0.025
"""Average time to optimise a later frame of a shot, as a fraction of the first frame's time."""
_FRAME_HANDLING_COST = 0.055
"""Time to decode, analyse, warp and encode a frame of the preview's size, as a fraction of the
preview's time. Check a change with `python -m benchmarks.estimate`."""
_OUTPUT_SIZE_FRACTION = 0.3
"""Assumed fraction of `_FRAME_HANDLING_COST` that follows the output size: the codecs' work."""


def find_job_sizes(info: MediaInfo, settings: Settings) -> RenderFormat:
    """Returns a job's render size and output size, given the input's properties at its own size."""
    return choose_render_format(info.size, settings, info.kind == "image", bool(settings.keyframes))


def relative_cost(stylized: StylizedFrame, info: MediaInfo, settings: Settings) -> float:
    """Estimates the run time of a full job as a multiple of the run time of its preview.

    The estimate is for a single shot. It assumes moderate motion, and keyframes as in the studio's
    presets. The cost of optimisation follows the first frame's schedule. Most other costs grow with
    the side of the render size rather than its area, since much of the work has a fixed resolution.

    Args:
        stylized: the previewed frame, at preview size.
        info: the properties of the full job's source.
        settings: the full job's settings, before `preview_settings`.
    """
    size, output_size, _ = find_job_sizes(info, settings)
    handled_side = max(size) + _OUTPUT_SIZE_FRACTION * (max(output_size) - max(size))
    preview_side = max(size_of(stylized.frame.rgb))
    handling_cost = _FRAME_HANDLING_COST * info.frames * handled_side / preview_side
    preview_cost = _measure_first_frame(preview_settings(settings), size_of(stylized.frame.rgb))
    scale = _measure_first_frame(settings, size) / preview_cost
    return scale * (1 + _LATER_FRAME_COST * (info.frames - 1)) + handling_cost


def _measure_first_frame(settings: Settings, size: Size) -> float:
    """Returns the time of a first frame, as the pixels of steps on the full network."""
    schedule = plan_image(settings, size)
    coarse, fine = (
        sum(x.steps * math.prod(x.size) * _STEP_COSTS[x.width] for x in levels)
        for levels in (schedule.coarse, schedule.fine)
    )
    return _SETUP_COST_PX + coarse + _FINE_STEP_COST * fine
