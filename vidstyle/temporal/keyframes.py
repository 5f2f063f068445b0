"""Warps keyframes, the long-term references, across the frames of an interval."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate

import cv2
import numpy as np

from vidstyle.flow.occlusion import (
    disocclusion_mask,
    missing_style_weight,
    select_flow,
)
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import compose_flows, log_magnification, out_of_view_mask, sample, warp_array
from vidstyle.temporal.analysis import FrameAnalysis, stays_static
from vidstyle.temporal.detail import detail_change_mask
from vidstyle.temporal.state import Keyframe, Stylization
from vidstyle.temporal.warm_start import (
    Reference,
    warp_reference,
)
from vidstyle.types import FloatArray, Flow, Mask

_MAX_LOG_MAGNIFICATION = 0.14
"""Strokes are renewed once a zoom has scaled them by about 15 %."""
_RESAMPLING_LOG_MAGNIFICATION = 0.005
"""Each warp blurs like a slight zoom, so a long hand-held shot has its strokes renewed too."""
_MAX_MISSING_STYLE_WEIGHT = 0.1
_SPECK_PX = 5
_MIN_TRACKED_FRAMES = 3
"""A keyframe leaves out what the flow cannot follow for this long. Strokes would flash there."""


def advance_keyframe(
    keyframe: Keyframe, frames: Sequence[FrameAnalysis]
) -> tuple[Stylization, Mask, FloatArray]:
    """Warps a keyframe to the last of the frames that follow it.

    Returns:
        The warped keyframe, its confidence, and its new `log_magnification`. The confidence is also
        0 where the strokes are worn, or of another style.
    """
    flow = _accumulate_flows(one.backward_flow for one in frames)[-1]
    is_static = stays_static(frames)
    warped, confidence, flow, _ = warp_reference(
        frames[-1], keyframe.stylization, flow, is_static, keyframe.validity, is_lasting=True
    )
    magnification = sample(keyframe.log_magnification, flow) + log_magnification(flow)
    if not is_static:
        magnification += _RESAMPLING_LOG_MAGNIFICATION
    missing_style = missing_style_weight(frames[-1].content.descriptor, warped.descriptor)
    confidence *= np.abs(magnification) <= _MAX_LOG_MAGNIFICATION
    confidence *= missing_style <= _MAX_MISSING_STYLE_WEIGHT
    return warped, confidence, magnification


def warp_keyframes(
    frames: Sequence[FrameAnalysis], start: Keyframe | None, end: Keyframe, total_weight: float
) -> Iterator[tuple[FrameAnalysis, list[Reference]]]:
    """Yields each frame with `start` and `end` warped to it. The nearer one weighs more."""
    to_start = _accumulate_flows(one.backward_flow for one in frames)
    to_end = _accumulate_flows([0 * to_start[0], *(one.forward_flow for one in frames[:0:-1])])
    is_static = stays_static(frames)
    for index, frame in enumerate(frames):
        end_weight = total_weight * ((index + 1) / len(frames))
        references = []
        for keyframe, flow, weight in (
            (start, to_start[index], total_weight - end_weight),
            (end, to_end[-1 - index], end_weight),
        ):
            if keyframe and weight:
                reference = warp_reference(
                    frame, keyframe.stylization, flow, is_static, keyframe.validity
                )
                references.append(reference._replace(weight=weight))
        yield frame, references


def find_untracked_pixels(frames: Sequence[FrameAnalysis]) -> Mask:
    """Returns the pixels of the last frame that match no slightly earlier one, nor have entered."""
    frames = frames[-1 - _MIN_TRACKED_FRAMES :]
    first, last = frames[0], frames[-1]
    if first is last:  # nothing shows that a pixel lasts
        return 1 - out_of_view_mask(last.backward_flow).astype(np.float32)
    steps = [0 * first.backward_flow, *(one.backward_flow for one in frames[1:])]
    flow = _accumulate_flows(steps)[-1]
    flow, confidence = select_flow(
        last.content.descriptor, first.content.descriptor, flow, False, last.content.noise.margin
    )
    earlier = warp_array(first.content.detail, flow)
    changed = detail_change_mask(
        last.content.detail, earlier, size_of(flow), last.content.noise.fine
    )
    confidence *= cv2.medianBlur(resize(changed, size_of(flow), "area"), _SPECK_PX) < 255 / 2
    return disocclusion_mask(np.maximum(confidence, out_of_view_mask(flow)))


def _accumulate_flows(steps: Iterable[Flow]) -> list[Flow]:
    """Turns flows that each lead into the frame before into flows that lead into the first."""
    return [*accumulate(steps, lambda rest, step: compose_flows(step, rest))]
