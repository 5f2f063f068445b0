"""The default video method: reuse the stylized pixels that the flow carries, optimise the rest.

The first frame of a shot is stylized like a still image. The other frames come in intervals of
usually `--keyframe-interval` frames. For each interval:

1. The last frame is stylized ahead as a keyframe, starting from the previous keyframe
   (`stylize_keyframe`). New regions, and people who have moved, restart from the content image. So
   do strokes that a zoom or many warps have degraded, or whose style has changed.
2. Each frame starts as a blend of warped references: the previous frame and the keyframes on both
   sides (`stylize_frame`). The keyframes keep repeated warping from blurring the strokes. Their
   weight moves linearly to the later keyframe, which is warped along the inverted flow. The last
   frame thus blends only its own keyframe with the previous frame.
3. Pixels that no reference shows restart from the content image, plus brush texture from the style
   image. These pixels are optimised against a quarter of VGG, under the content, style and temporal
   losses (except in the `draft` preset). All other pixels are reused.
   With `--keyframe-interval 1`, all pixels are optimised instead, and the previous frame has
   two thirds of the weight in the blend.
4. For the output, `Stylization.render` adds what has changed in the content since the strokes were
   made, such as lighting, and restores the contrast of the strokes. These corrections are not
   carried to the next frame.

`temporal.new_paint` first fills the new pixels that a shot's paintings show, if there are any.

`--temporal-weight` scales both the temporal loss and the previous frame's weight in the blend.
In keyframes, a value above 1 does not raise the loss further.

`temporal.driver` calls this module for each interval. The driver removes the letterbox, the
illumination gain, black frames and repeated frames beforehand, and puts them back afterwards. The
step counts and loss weights are in `nst.schedule`, and the method without keyframes is in
`temporal.ruder`.

Each pixel has one flow vector, so in a dissolve or a reflection the strokes follow one layer only.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import islice

import numpy as np

from vidstyle.flow.occlusion import clean_mask
from vidstyle.nst.inputs import TemporalTarget, WarmStart
from vidstyle.nst.schedule import plan_all_pixels, plan_keyframe, plan_new_pixels
from vidstyle.ops.filters import blend_images
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval
from vidstyle.temporal.keyframes import advance_keyframe, find_untracked_pixels, warp_keyframes
from vidstyle.temporal.new_paint import copy_paint
from vidstyle.temporal.new_skin import NewSkinFinder
from vidstyle.temporal.restart import choose_restart, surround_mask
from vidstyle.temporal.state import Keyframe, PropagationState, Stylization
from vidstyle.temporal.warm_start import (
    Reference,
    blend_references,
    find_new_pixels,
    warp_reference,
)

_KEYFRAME_WEIGHT = 1.5
"""Combined weight of the two keyframes in the blend that starts a frame. The previous frame has the
weight `temporal_weight`."""
_ALL_PIXELS_KEYFRAME_WEIGHT = 0.5
"""`_KEYFRAME_WEIGHT` when all pixels are optimised, which leaves the previous frame two thirds.
Without keyframes, the steps of consecutive frames would add up, until the strokes are wiry."""
_GIVEN_KEYFRAME_DOMINANCE = 15
"""Combined weight of the two keyframes before a given keyframe, as a multiple of the previous
frame's weight. High, so that the frames reach a given keyframe without lag."""
_MAX_LANCZOS_SCALE = 2
"""Multiple of the working resolution up to which the previous frame is warped by Lanczos
interpolation. The faster oversampling would soften the single-pixel strokes of a small frame."""
_MAX_RESTART_TEMPORAL_WEIGHT = 0.3
"""Weight of the temporal loss in a keyframe, for a `temporal_weight` of 1 or more. A stronger loss
would restore the old strokes, whose sharpening would then add up from keyframe to keyframe."""


def stylize_interval(
    interval: Interval, state: PropagationState | None, end: Keyframe, optimizer: FrameOptimizer
) -> Iterator[Stylization]:
    """Yields the stylization of each frame of `interval.changed`, given the interval's keyframe.

    A keyframe that does not stem from the keyframe before is shown unblended: a painting, the start
    of a loop or of the next segment, or the shot's first clear frame. The other frames then blend
    quickly towards `end`, and optimise only new pixels, since other steps would end in a jump.

    Args:
        state: the state after the previous interval. None at the start of a shot.
    """
    settings, frames = optimizer.context.settings, interval.changed
    start, previous = (state.keyframe, state.previous) if state else (None, None)
    is_independent = state is None or interval.has_given_keyframe
    optimizes_all = settings.video_mode.name == "all pixels" and not is_independent
    weight = _ALL_PIXELS_KEYFRAME_WEIGHT if optimizes_all else _KEYFRAME_WEIGHT
    if is_independent:
        start = Keyframe.without_history(previous) if previous else None
        weight = _GIVEN_KEYFRAME_DOMINANCE * settings.temporal_weight

    skin_finder = NewSkinFinder(optimizer.context.people_detector)
    references = warp_keyframes(frames, start, end, weight, optimizer.oversample_keyframe)
    with closing(references):
        for frame, keyframes in islice(references, len(frames) - is_independent):
            previous = stylize_frame(
                frame, previous, keyframes, optimizer, skin_finder, optimizes_all
            )
            yield previous
    if is_independent:
        yield end.stylization


def stylize_frame(
    frame: FrameAnalysis,
    previous: Stylization | None,
    keyframes: Sequence[Reference],
    optimizer: FrameOptimizer,
    skin_finder: NewSkinFinder,
    optimizes_all: bool,
) -> Stylization:
    """Stylizes a frame by blending warped stylized frames, and optimising new or all pixels.

    Args:
        previous: the previous stylized frame, not yet warped. None at the start of a shot.
        keyframes: the keyframes, already warped to `frame` and weighted by `warp_keyframes`.
        optimizes_all: whether all pixels are optimised, and not only the new pixels.
    """
    # Warp the previous frame, and blend it with the keyframes by warp confidence.
    references = [*keyframes]
    if previous is not None:
        is_small = len(previous.image) <= _MAX_LANCZOS_SCALE * len(frame.backward_flow)
        pixels = None if is_small else previous.oversample()
        reference = warp_reference(frame, previous, frame.backward_flow, oversampled=pixels)
        references.append(reference._replace(weight=optimizer.context.settings.temporal_weight))
    warped, confidence = blend_references(references)

    # Mask what no reference shows: disocclusions, and changed detail such as text.
    new = find_new_pixels(frame, warped, confidence)
    region = clean_mask(new)  # isolated pixels are not worth optimising
    new = np.minimum(new, region)
    warped, new = copy_paint(frame, warped, new, optimizer.context, confidence)

    if optimizes_all:
        # Restart the masked pixels, and tie the others to the blend by the temporal loss.
        target = TemporalTarget(warped.image, 1 - new)
        start = WarmStart(warped.image, np.ones_like(new), reinitialize=new, targets=[target])
        people = optimizer.find_people(frame)
        optimized = optimizer.optimize(frame, warped, start, plan_all_pixels, people)
        # Only restarted pixels depict this frame. Elsewhere, slow changes must add up to be found.
        return warped.blend(optimized, new)._replace(image=optimized.image)

    if not new.any():
        return warped

    # Restart the masked pixels from the content image plus the style's strokes, and optimise them.
    target = TemporalTarget(warped.image, confidence)
    start = WarmStart(warped.image, update=new, reinitialize=np.ceil(region), targets=[target])
    if frame.stylizer.settings.refine:
        skin = skin_finder.find(frame.content, warped.skin, new)
        return optimizer.optimize_new_pixels(frame, warped, start, skin)
    people = optimizer.find_people(frame)  # without refinement, as in a keyframe
    return warped.blend(optimizer.optimize(frame, warped, start, plan_new_pixels, people), new)


def stylize_keyframe(interval: Interval, start: Keyframe, optimizer: FrameOptimizer) -> Keyframe:
    """Stylizes the keyframe at the end of an interval, starting from the previous keyframe.

    New regions are optimised from coarse to fine, like a still image, and therefore get large
    strokes. Only pixels that restart from the content image are optimised. Steps on old strokes
    would add up from keyframe to keyframe, into wiry lines. New regions that the flow cannot track
    are left out, and marked in `Keyframe.validity`.
    """
    # 1. Warp the previous keyframe to this frame, and find what the warp does not show.
    advanced, flow = advance_keyframe(start, interval.changed)
    warped, confidence = advanced.stylization, advanced.validity
    frame = interval.changed[-1]
    new = find_new_pixels(frame, warped, confidence)
    if not frame.is_camera_static:
        warped = warped.relight(frame.content, 1 - new)

    # 2. Choose the pixels that restart from the content image.
    people = optimizer.find_people(frame)
    skin, surround = people.skin, advanced.surround
    if frame.shot.paintings or not optimizer.context.settings.keeps_subjects:
        skin = surround = np.zeros_like(new)  # people keep their strokes, like the scenery
    untracked = find_untracked_pixels(interval.frames)
    interval_fraction = len(interval.frames) / optimizer.context.settings.video_mode.interval_frames
    restart = choose_restart(new, flow, untracked, skin, surround, interval_fraction)
    warped, region = copy_paint(frame, warped, restart.region, optimizer.context)

    # 3. Optimise those pixels. The temporal loss pulls them towards strokes that are still valid.
    image = warped.render(frame.content)
    weight = _MAX_RESTART_TEMPORAL_WEIGHT / max(optimizer.context.settings.temporal_weight, 1)
    target = TemporalTarget(image, weight * confidence * (1 - restart.outdated))
    mask = np.ceil(region)
    warm_start = WarmStart(image, update=mask, reinitialize=mask, targets=[target])
    optimized = optimizer.optimize(frame, warped, warm_start, plan_keyframe, people)
    return Keyframe(
        warped.blend(optimized, region),
        log_magnification=advanced.log_magnification * (1 - restart.region),
        validity=1 - restart.deferred,
        surround=blend_images(surround, surround_mask(people), region),
    )
