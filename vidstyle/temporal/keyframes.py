"""Keyframes: long-term references that are stylized ahead, and give scenery its large strokes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import accumulate, islice
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.flow.occlusion import (
    disocclusion_mask,
    missing_style_weight,
    select_flow,
    warp_confidence,
)
from vidstyle.ops.filters import grow_mask
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import compose_flows, log_magnification, out_of_view_mask, sample, warp_array
from vidstyle.progress import ProgressCallback, timed
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.detail import detail_change_mask
from vidstyle.temporal.warm_start import (
    Reference,
    Stylization,
    find_new_pixels,
    optimize,
    warp_reference,
)
from vidstyle.types import FloatArray, Flow, Mask

END_BLEND_FRAMES = 12
"""Minimum length of the interval that blends into a given final keyframe."""
_MAX_DISOCCLUDED_FRAMES = 6
"""Sum of the disoccluded fractions of an interval's frames at which it ends."""
_MIN_INTERVAL_FRAMES = 12
"""Bounds the cost of footage in which nothing matches, such as a dissolve."""
_TRANSITION_PX = 4
"""Width of the band around new strokes that is optimised under the temporal loss."""
_MAX_LOG_MAGNIFICATION = 0.14
"""Strokes are renewed once a zoom has scaled them by about 15 %."""
_RESAMPLING_LOG_MAGNIFICATION = 0.005
"""Each warp blurs like a slight zoom, so a long hand-held shot has its strokes renewed too."""
_MAX_MISSING_STYLE_WEIGHT = 0.1
_MIN_TRACKED_FRAMES = 3
"""A keyframe leaves out what the flow cannot follow for this long. Strokes would flash there."""


class Keyframe(NamedTuple):
    """A stylized keyframe and the state accumulated up to it."""

    stylization: Stylization
    log_magnification: FloatArray
    """(h, w): by how much warping has scaled the strokes since they were created."""
    validity: Mask
    """Where it has strokes."""
    renewed: Mask
    """Where they are new."""

    @classmethod
    def without_history(cls, stylization: Stylization) -> Keyframe:
        """Returns a keyframe that does not depend on an earlier one."""
        zeros = np.zeros(size_of(stylization.descriptor), np.float32)
        return cls(stylization, zeros, 1 - zeros, 1 - zeros)


def split_into_intervals(
    analyses: Iterator[FrameAnalysis],
    previous: FloatArray | None,
    max_length: int,
    lookahead: int,
    has_given_end: bool,
) -> Iterator[list[FrameAnalysis]]:
    """Yields keyframe intervals: the frames after one keyframe, up to and including the next.

    Args:
        previous: the content descriptor of the keyframe before the first frame, if there is one.
        lookahead: how many frames to search for a user keyframe; at least `max_length`.
        has_given_end: whether the last frame is stylized already, and is blended into.
    """
    buffer_size = lookahead + END_BLEND_FRAMES * has_given_end
    pending: list[FrameAnalysis] = []
    while pending := [*pending, *islice(analyses, buffer_size - len(pending))]:
        is_user_keyframe = [one.user_keyframe is not None for one in pending[:lookahead]]
        if any(is_user_keyframe):
            length = 1 + is_user_keyframe.index(True)
        elif previous is None:  # a fade-in is propagated backwards from its end
            gains = [one.opacity * one.brightness for one in pending[:max_length]]
            length = 1 + int(np.argmax(gains))
        else:
            length = _interval_length(pending[:max_length], previous)
        last_free = len(pending) - END_BLEND_FRAMES
        if has_given_end and previous is None:
            length = min(length, len(pending) - 1)
        elif has_given_end and length > last_free and not any(is_user_keyframe):
            length = last_free if last_free > 0 else len(pending)
        yield pending[:length]
        previous = pending[length - 1].content.descriptor
        pending = pending[length:]


@timed("keyframe selection")
def _interval_length(frames: Sequence[FrameAnalysis], keyframe: FloatArray) -> int:
    """Counts frames until the camera has zoomed, or too much of the keyframe has been lost."""
    flow = np.zeros_like(frames[0].backward_flow)
    disoccluded = 0.0
    for length, analysis in enumerate(frames[:-1], 1):
        if analysis.has_changed:
            descriptor = analysis.content.descriptor
            flow = compose_flows(analysis.backward_flow, flow)
            mask = disocclusion_mask(
                warp_confidence(descriptor, keyframe, flow, analysis.content.noise.margin)
            )
            disoccluded += float(mask.mean())
        has_zoomed = abs(np.median(log_magnification(flow))) > 2 * _MAX_LOG_MAGNIFICATION
        if (has_zoomed or disoccluded > _MAX_DISOCCLUDED_FRAMES) and length >= _MIN_INTERVAL_FRAMES:
            return length
    return len(frames)


def stylize_keyframe(
    interval: Sequence[FrameAnalysis], previous: Keyframe, progress: ProgressCallback
) -> Keyframe:
    """Warps a keyframe to the end of an interval, and optimises what is new and lasting there."""
    analysis = next(one for one in reversed(interval) if one.has_changed)  # later frames repeat it
    flow = _accumulate_flows(one.backward_flow for one in interval)[-1]
    is_static = all(one.is_camera_static for one in interval)
    warped, confidence, flow = warp_reference(
        analysis, previous.stylization, flow, is_static, previous.validity, always_lanczos=True
    )
    magnification = sample(previous.log_magnification, flow) + log_magnification(flow)
    if not is_static:
        magnification += _RESAMPLING_LOG_MAGNIFICATION
    missing_style = missing_style_weight(analysis.content.descriptor, warped.descriptor)
    confidence *= np.abs(magnification) <= _MAX_LOG_MAGNIFICATION
    confidence *= missing_style <= _MAX_MISSING_STYLE_WEIGHT

    invalid = find_new_pixels(analysis, warped, confidence)
    if not is_static:
        warped = warped.relight(analysis.content, 1 - invalid)
    skipped = invalid * _find_untracked_pixels(interval[-1 - _MIN_TRACKED_FRAMES :])
    update = grow_mask(disocclusion_mask(1 - invalid + skipped), _TRANSITION_PX)
    masks = update, invalid * update, confidence * (1 - invalid)
    initial = replace(
        warped, image=np.dstack([warped.render(analysis.content), warped.image[..., 3]])
    )
    optimized = optimize(analysis, initial, masks, analysis.stylizer.stylize_warm_start, progress)
    result = warped.blend(optimized, update)
    return Keyframe(result, magnification * (1 - invalid), 1 - skipped, invalid * update)


def warp_keyframes(
    frames: Sequence[FrameAnalysis], start: Keyframe | None, end: Keyframe, total_weight: float
) -> Iterator[list[tuple[float, Reference]]]:
    """Yields the weighted long-term references of each frame after `start`, up to `end`."""
    to_start = _accumulate_flows(one.backward_flow for one in frames)
    to_end = _accumulate_flows([0 * to_start[0], *(one.forward_flow for one in frames[:0:-1])])
    is_static = all(one.is_camera_static for one in frames)
    for index, analysis in enumerate(frames):
        end_weight = total_weight * ((index + 1) / len(frames))
        sides = (
            (start, to_start[index], total_weight - end_weight),
            (end, to_end[-1 - index], end_weight),
        )
        yield [
            (
                weight,
                warp_reference(analysis, keyframe.stylization, flow, is_static, keyframe.validity),
            )
            for keyframe, flow, weight in sides
            if keyframe and weight
        ]


def _find_untracked_pixels(frames: Sequence[FrameAnalysis]) -> Mask:
    """Returns the pixels of the last frame that do not match the first, nor have entered since."""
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
    confidence *= cv2.medianBlur(resize(changed, size_of(flow), "area"), 5) < 128
    return disocclusion_mask(np.maximum(confidence, out_of_view_mask(flow)))


def _accumulate_flows(steps: Iterable[Flow]) -> list[Flow]:
    """Turns flows that each lead into the frame before into flows that lead into the first."""
    return [*accumulate(steps, lambda rest, step: compose_flows(step, rest))]
