"""Keeps `temporal.ruder` from drifting when each frame gets only a few optimiser steps.

A few steps do not reach a minimum of the losses. The steps of consecutive frames therefore add up,
and so does the blur of each warp, until the strokes are thin and wiry. The anchor is a long-term
reference that has had neither: the shot's first stylized frame, warped in one go by the composed
flow. Each frame's warm start, which is also the target of its temporal loss, moves a part of the
way back to the anchor, so older errors decay.

At regular intervals, the anchor itself moves to the current frame, and gets new strokes where it no
longer matches. Unlike the keyframes of `temporal.propagation`, the anchor never lies ahead.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from vidstyle.flow.camera import is_camera_static
from vidstyle.flow.occlusion import clean_mask
from vidstyle.ops.filters import grow_mask
from vidstyle.ops.warp import compose_flows, out_of_view_mask
from vidstyle.temporal import ruder
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval
from vidstyle.temporal.paintings import copy_paint
from vidstyle.temporal.propagation import renew_keyframe
from vidstyle.temporal.state import Keyframe, PropagationState
from vidstyle.temporal.warm_start import find_new_pixels, warp_reference
from vidstyle.types import AnyArray

_ANCHOR_WEIGHT = 0.3
"""Weight of the anchor in a frame's warm start, where the anchor matches the frame. The warped
previous frame has the rest."""
_BORDER_PX = 3
"""Width of the strip that restarts where new ground enters, in working-resolution pixels."""
_RENEWAL_FRAMES = 12
"""Number of changed frames after which the anchor is renewed. With more, the ground that a pan
brings in drifts for longer. With fewer, the anchor is warped more often."""


def advance_anchor(interval: Interval, anchor: Keyframe, optimizer: FrameOptimizer) -> Keyframe:
    """Returns the anchor for an interval's only frame, given the previous frame's anchor."""
    (frame,) = interval.changed
    flow = frame.backward_flow
    if anchor.flow is not None:
        flow = compose_flows(flow, anchor.flow)
    if anchor.age_frames + 1 < _RENEWAL_FRAMES:
        return anchor._replace(flow=flow, age_frames=anchor.age_frames + 1)
    frame = _mark_static_camera(frame, anchor)._replace(backward_flow=flow)
    if not frame.is_camera_static:  # even a strip too thin to count as new would stretch the border
        is_entering = out_of_view_mask(flow, tolerance=0).astype(np.float32)
        anchor = anchor._replace(validity=1 - _keep_border(grow_mask(is_entering, _BORDER_PX)))
    return renew_keyframe([frame], anchor, optimizer, untracked=np.zeros_like(anchor.validity))


def stylize_interval(
    interval: Interval, state: PropagationState, anchor: Keyframe, optimizer: FrameOptimizer
) -> Iterator[PropagationState]:
    """Stylizes an interval's only frame, given the frame's anchor, and yields the new state."""
    assert state.keyframe is not None  # the previous frame's anchor
    frame = _mark_static_camera(interval.changed[0], state.keyframe)

    # Warp the previous result, and move it towards the anchor where the anchor matches.
    pixels = state.previous.oversample()
    previous = warp_reference(frame, state.previous, frame.backward_flow, oversampled=pixels)
    flow = np.zeros_like(previous.flow) if anchor.flow is None else anchor.flow
    pixels = anchor.stylization.oversample()
    long_term = warp_reference(frame, anchor.stylization, flow, anchor.validity, pixels)
    is_valid = (4 * long_term.confidence - 2).clip(0, 1)
    warped = previous.warped.blend(long_term.warped, _ANCHOR_WEIGHT * is_valid)

    # A slow pan brings in too little per frame to count as new, and would stretch the border.
    is_entering = _keep_border(out_of_view_mask(long_term.flow))
    new = find_new_pixels(frame, warped, previous.confidence * ~is_entering)
    new = np.minimum(new, clean_mask(new))  # isolated pixels are not worth a restart
    warped, new = copy_paint(frame, warped, new, optimizer.context, previous.confidence)
    optimized = ruder.stylize_frame(frame, warped, new, state.history, optimizer)

    # Only restarted pixels depict this frame. Elsewhere, slow changes must add up to be noticed.
    record = warped.blend(optimized, new)
    yield state._replace(previous=record._replace(image=optimized.image), keyframe=anchor)


def _keep_border(mask: AnyArray) -> AnyArray:
    """Returns a mask, (h, w), with 0 at all pixels further than `_BORDER_PX` from the border."""
    result = mask.copy()
    result[_BORDER_PX:-_BORDER_PX, _BORDER_PX:-_BORDER_PX] = 0
    return result


def _mark_static_camera(frame: FrameAnalysis, anchor: Keyframe) -> FrameAnalysis:
    """Returns the frame, marked if the camera has stood still since the anchor's own frame."""
    later, earlier = (item.descriptor[..., :3] for item in (frame.content, anchor.stylization))
    return frame._replace(
        is_camera_static=is_camera_static(later, earlier, frame.content.noise.margin)
    )
