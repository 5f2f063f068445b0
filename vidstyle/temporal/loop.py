"""The default method: reuse what the flow can carry over, and optimise only what is new.

The first frame of a shot is stylized like an image. The others come in intervals of up to
`--keyframe-interval` frames. For each interval:

1. Its last frame is stylized ahead as a keyframe, starting from the keyframe before.
2. Each frame, the last included, starts as a blend of the warped previous frame and the two warped
   keyframes. These long-term references keep repeated warping from blurring the strokes.
3. The pixels that none of the three shows start from the content image and strokes of the style.
   They are optimised against a pruned VGG, under the content, style and temporal losses (except in
   `draft`). All others are reused.
4. For the output, `Stylization.render` adds what has changed in the content since the strokes were
   made, such as lighting, and restores their contrast. This is not carried to the next frame.

`--temporal-weight` scales both the temporal loss and the previous frame's share of the blend.

`temporal.driver` calls this module for each interval. It takes bars, fades, black and repeated
frames off before, and puts them back afterwards. The steps and loss weights are in `nst.schedule`,
and the method without keyframes is in `temporal.ruder`.

Each pixel has one flow vector, so in a dissolve or a reflection the strokes follow one layer only.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import islice

import numpy as np

from vidstyle.concurrency import prefetch
from vidstyle.flow.occlusion import clean_mask
from vidstyle.nst.inputs import UpdateMasks
from vidstyle.nst.schedule import plan_keyframe, plan_new_pixels
from vidstyle.ops.filters import grow_mask
from vidstyle.temporal.analysis import FrameAnalysis, stays_static
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval
from vidstyle.temporal.keyframes import advance_keyframe, find_untracked_pixels, warp_keyframes
from vidstyle.temporal.state import DebugMaps, Keyframe, LoopState, Stylization
from vidstyle.temporal.warm_start import (
    Reference,
    blend_references,
    find_new_pixels,
    warp_reference,
)

_KEYFRAME_WEIGHT = 1.5
"""Of both keyframes together in the blend. That of the previous frame is `temporal.weight`."""
_GIVEN_KEYFRAME_DOMINANCE = 15
"""Their weight relative to the previous frame's, which would make frames lag behind a given one."""
_TRANSITION_PX = 4
"""Width of the band around a keyframe's new strokes that is optimised under the temporal loss."""


def stylize_interval(
    interval: Interval, state: LoopState, optimizer: FrameOptimizer
) -> Iterator[LoopState]:
    """Yields the state after each changed frame of an interval."""
    start, previous = state.keyframe, state.previous
    end = stylize_keyframe(interval, start, optimizer)
    references = warp_keyframes(interval.changed, start, end, _KEYFRAME_WEIGHT)
    with closing(prefetch(references)) as prefetched:  # a thread warps them one frame ahead
        for frame, keyframes in prefetched:
            previous, maps = stylize_frame(frame, previous, keyframes, optimizer)
            yield LoopState(previous, end, maps)


def stylize_frame(
    frame: FrameAnalysis,
    previous: Stylization | None,
    keyframes: Sequence[Reference],
    optimizer: FrameOptimizer,
) -> tuple[Stylization, DebugMaps]:
    """Stylizes a frame from the previous one, if any, and the keyframes, which are warped to it."""
    # Warp the previous frame, and blend it with the keyframes, each as far as it matches the frame.
    references = [*keyframes]
    if previous is not None:
        reference = warp_reference(frame, previous, frame.backward_flow, frame.is_camera_static)
        references.append(reference._replace(weight=optimizer.settings.temporal.weight))
    warped, confidence = blend_references(references)

    # Mask what none of them shows: disocclusions, and changed detail such as text.
    new = find_new_pixels(frame, warped, confidence)
    region = clean_mask(new)  # isolated pixels are not worth optimising
    new = np.minimum(new, region)

    # Restart those pixels from the content image and strokes, and optimise them.
    masks = UpdateMasks(update=new, reinitialize=np.ceil(region), temporal=confidence)
    optimized = optimizer.optimize(frame, warped, masks, plan_new_pixels)
    return warped.blend(optimized, new), DebugMaps(frame.backward_flow, confidence, new)


def stylize_keyframe(interval: Interval, start: Keyframe, optimizer: FrameOptimizer) -> Keyframe:
    """Warps a keyframe to the end of an interval, and optimises what is new and lasting there.

    New regions get all levels of an image, from coarse to fine, and therefore large strokes.
    """
    frame = interval.changed[-1]
    warped, confidence, magnification = advance_keyframe(start, interval.changed)
    new = find_new_pixels(frame, warped, confidence)
    if not stays_static(interval.changed):
        warped = warped.relight(frame.content, 1 - new)
    # Strokes would flash on what the flow cannot follow. It is left to `stylize_frame`.
    skipped = new * find_untracked_pixels(interval.frames)
    update = grow_mask(clean_mask(new - skipped), _TRANSITION_PX)
    masks = UpdateMasks(update, reinitialize=new * update, temporal=confidence * (1 - new))
    optimized = optimizer.optimize(frame, warped.correct(frame.content), masks, plan_keyframe)
    return Keyframe(
        warped.blend(optimized, update),
        log_magnification=magnification * (1 - new),
        validity=1 - skipped,
        renewed=masks.reinitialize,
    )


def approach_keyframe(
    interval: Interval, state: LoopState | None, optimizer: FrameOptimizer
) -> Iterator[LoopState]:
    """Like `stylize_interval`, but the last frame does not depend on the earlier ones.

    It is given (hand-painted, or the start of a loop or of the next segment), or it is the first
    frame of the shot at full brightness. It is shown as it is, and the frames before lead up to it.
    """
    previous = state.previous if state else None
    start = Keyframe.without_history(previous) if previous else None
    end = Keyframe.without_history(optimizer.stylize(interval.frames[-1]))
    weight = _GIVEN_KEYFRAME_DOMINANCE * optimizer.settings.temporal.weight
    references = warp_keyframes(interval.changed, start, end, weight)
    for frame, keyframes in islice(references, len(interval.changed) - 1):
        previous, maps = stylize_frame(frame, previous, keyframes, optimizer)
        yield LoopState(previous, end, maps)
    maps = DebugMaps(interval.changed[-1].backward_flow, 0 * end.validity, end.validity)
    yield LoopState(end.stylization, end, maps)
