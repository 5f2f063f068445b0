"""Estimates the run time of the studio's job from the run time of its preview."""

from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import RenderFormat, choose_render_format
from vidstyle.nst.schedule import plan_image
from vidstyle.ops.resize import size_of
from vidstyle.pipeline.preview.previews import MAX_PREVIEW_STEPS, preview_settings
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.types import MediaInfo

_PRUNING_SPEEDUP = 1.5
"""Assumed time to stylize one image with `--network-width auto`, relative to `pruned`."""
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
    presets. The cost of optimisation follows the first frame's largest pyramid level that gets
    optimiser steps, and most other costs follow the render size. Both costs grow with the side
    length rather than the area, since much of the work has a fixed resolution.

    Args:
        stylized: the previewed frame, at preview size.
        info: the properties of the full job's source.
        settings: the full job's settings, before `preview_settings`.
    """
    size, output_size, _ = find_job_sizes(info, settings)
    handled_side = max(size) + _OUTPUT_SIZE_FRACTION * (max(output_size) - max(size))
    preview_side = max(size_of(stylized.frame.rgb))
    handling_cost = _FRAME_HANDLING_COST * info.frames * handled_side / preview_side
    schedule = plan_image(settings, size)
    optimized_sides = [max(level.size) for level in schedule.coarse + schedule.fine if level.steps]
    scale = max(optimized_sides) / preview_side
    if preview_settings(settings) != settings:
        scale *= _PRUNING_SPEEDUP * max(settings.iterations / MAX_PREVIEW_STEPS, 1)
    return scale * (1 + _LATER_FRAME_COST * (info.frames - 1)) + handling_cost
