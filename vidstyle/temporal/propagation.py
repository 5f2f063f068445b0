"""The default video method: warp the previous frame, initialise the new pixels, and optimise.

The first frame of a shot is stylized like a still image. The other frames come in intervals of
usually `--keyframe-interval` frames. For each interval:

1. The last frame is stylized ahead as a keyframe, starting from the previous keyframe
   (`stylize_keyframe`). New regions, and people who have moved, restart from the content image. So
   do the traces of what has left, and strokes that a zoom or many warps have degraded, or whose
   style has changed.
2. Each frame starts as a blend of warped references: the previous frame and the keyframes on both
   sides (`stylize_frame`). The keyframes keep repeated warping from blurring the strokes. Their
   weight moves linearly to the later keyframe, which is warped along the inverted flow. The last
   frame thus blends only its own keyframe with the previous frame.
3. New pixels, which no reference shows, are initialised from the content image, plus brush texture
   from the style image.
4. All pixels that are new or have moved are optimised against a quarter of VGG, under the content,
   style and temporal losses, for `--frame-iterations` steps (none in the `draft` preset). Resting
   pixels stay as they are. With `--keyframe-interval 1`, resting pixels are optimised too, for
   `--keyframe-iterations` steps, and the previous frame has two thirds of the weight in the blend.
5. For the output, `temporal.rendering` adds what has changed in the content since the strokes were
   made, such as lighting, and restores the contrast of the strokes. These corrections are not
   carried to the next frame.

`temporal.new_paint` first fills the new pixels that a shot's paintings show, if there are any. Only
the other new pixels are optimised then, since steps would alter the user's paint.

`--temporal-weight` scales both the temporal loss and the previous frame's weight in the blend.
In keyframes, a value above 1 does not raise the loss further.

`temporal.driver` calls this module for each interval. The driver removes the letterbox, the
illumination gain, black frames and repeated frames beforehand, and puts them back afterwards. The
step counts and loss weights are in `nst.schedule`, and the method without keyframes is in
`temporal.ruder`.

Known limits:

- Each pixel has one flow vector, so in a dissolve or a reflection the strokes follow one layer.
- Between keyframes, moving texture such as cloth looks more filmed, fast limbs can leave faint
  ripples, and a small face can lose contrast.
- With `--keyframe-interval 1`, faces and moving subjects are softer than in a still image.
- A black background keeps its strokes after a subject or a title has left it.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing
from copy import copy
from itertools import islice
from typing import Literal, NamedTuple

import torch
from torch import Tensor

from vidstyle.flow.occlusion import clean_mask
from vidstyle.nst.inputs import TemporalTarget, WarmStart
from vidstyle.nst.schedule import plan_frame, plan_keyframe
from vidstyle.ops.convert import move, to_tensor
from vidstyle.ops.pixels import to_unit_range
from vidstyle.ops.replay import replayable, retry_without_graphs
from vidstyle.ops.resize import size_of
from vidstyle.temporal.analysis import DeviceFrame, FrameContent
from vidstyle.temporal.canvas import Canvas, Map
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval
from vidstyle.temporal.keyframes import advance_keyframe, find_untracked_pixels, warp_keyframes
from vidstyle.temporal.motion import Motion
from vidstyle.temporal.new_paint import copy_paint
from vidstyle.temporal.new_people import NewPeopleFinder, find_missed_hair
from vidstyle.temporal.rendering import mark_changed_detail, relight, render
from vidstyle.temporal.restart import choose_restart, find_traces
from vidstyle.temporal.state import Keyframe, PropagationState
from vidstyle.temporal.warm_start import (
    Reference,
    blend_references,
    find_new_pixels,
    measure_support,
    warp_reference,
)
from vidstyle.types import People

type _Scope = Literal["new pixels", "moving pixels", "all pixels"]
"""The pixels of a frame that are optimised. "moving pixels" includes the new pixels."""

_KEYFRAME_WEIGHT = 1.5
"""Combined weight of the two keyframes in the blend that starts a frame. The previous frame has the
weight `temporal_weight`."""
_ALL_PIXELS_KEYFRAME_WEIGHT = 0.5
"""`_KEYFRAME_WEIGHT` when all pixels are optimised, which leaves the previous frame two thirds.
Without keyframes, the steps of consecutive frames would add up, until the strokes are wiry."""
_GIVEN_KEYFRAME_DOMINANCE = 15
"""Combined weight of the two keyframes before a given keyframe, as a multiple of the previous
frame's weight. High, so that the frames reach a given keyframe without lag."""
_MAX_TRACE_NOISE_GAIN = 3
"""`NormalizedFrame.noise_gain` from which a keyframe is too dim for `find_traces`. In a dip to
black, edges vanish only for a moment."""
_MAX_LANCZOS_SCALE = 2
"""Multiple of the working resolution up to which the previous frame is warped by Lanczos
interpolation. The faster oversampling would soften the single-pixel strokes of a small frame."""
_MAX_RESTART_TEMPORAL_WEIGHT = 0.3
"""Weight of the temporal loss in a keyframe, for a `temporal_weight` of 1 or more. A stronger loss
would restore the old strokes, whose sharpening would then add up from keyframe to keyframe."""


class _Blend(NamedTuple):
    """The blend of a frame's references, with the masks that say what is left to do."""

    canvas: Canvas
    image: Tensor
    """The canvas at the working resolution."""
    confidence: Tensor
    """The highest warp confidence of any reference."""
    new: Tensor
    """The pixels that need new strokes."""
    region: Tensor
    """`new`, with its gaps closed."""
    warped_update: Tensor
    """The fraction of the optimiser's change that each warped pixel gets."""


def stylize_interval(
    interval: Interval, state: PropagationState | None, end: Keyframe, optimizer: FrameOptimizer
) -> Iterator[tuple[DeviceFrame, Canvas]]:
    """Yields each frame of `interval.changed` with its canvas, given the interval's keyframe.

    A keyframe that does not stem from the keyframe before is shown unblended: a painting, the start
    of a loop or of the next segment, or the shot's first clear frame. The other frames then blend
    quickly towards `end`, and optimise only new pixels, since other steps would end in a jump.

    Args:
        state: the state after the previous interval. None at the start of a shot.
    """
    context, settings = optimizer.context, optimizer.context.settings
    frames = interval.changed
    start, previous = (state.keyframe, state.previous.widen()) if state else (None, None)
    is_independent = state is None or interval.has_given_keyframe
    if is_independent:
        scope: _Scope = "new pixels"
        weight = _GIVEN_KEYFRAME_DOMINANCE * settings.temporal_weight
        start = Keyframe.from_canvas(previous) if previous else None
    elif settings.video_mode.name == "all pixels":
        scope, weight = "all pixels", _ALL_PIXELS_KEYFRAME_WEIGHT
    else:
        scope, weight = "moving pixels", _KEYFRAME_WEIGHT

    finder = NewPeopleFinder(context.find_people, end.canvas.people)
    references = warp_keyframes(
        interval, start, end, weight, optimizer.oversample_keyframe, context
    )
    with closing(references):
        for frame, keyframes in islice(references, len(frames) - is_independent):
            previous, finder = stylize_frame(frame, previous, keyframes, optimizer, finder, scope)
            # Repeated frames may follow the last frame, and would keep a faint trace.
            if frame.analysis is frames[-1]:
                previous = previous.blend(end.canvas.widen(), end.traces)
            yield frame, previous
    if is_independent:
        yield frames[-1].upload(context.device), end.canvas.widen()


@retry_without_graphs
def stylize_frame(
    frame: DeviceFrame,
    previous: Canvas | None,
    keyframes: Sequence[Reference],
    optimizer: FrameOptimizer,
    people_finder: NewPeopleFinder,
    scope: _Scope,
) -> tuple[Canvas, NewPeopleFinder]:
    """Stylizes a frame: warps the previous frame, initialises the new pixels, and optimises.

    Args:
        previous: the previous stylized frame, not yet warped. None at the start of a shot.
        keyframes: the keyframes, already warped to `frame` and weighted by `warp_keyframes`.
        scope: the pixels to optimise. In a shot with paintings, only new pixels are optimised.

    Returns:
        The frame's canvas, and the `people_finder` for the next frame.
    """
    # 1. Warp the previous frame along the flow, and blend it with the keyframes.
    analysis, settings = frame.analysis, optimizer.context.settings
    has_steps = plan_frame(settings, frame.size).steps > 0
    scope = scope if has_steps and not frame.has_paintings else "new pixels"
    motion = Motion(
        to_tensor(analysis.backward_flow, frame.pixels.device), analysis.is_camera_static
    )
    blend = _blend(frame.content, keyframes, previous, motion, settings.temporal_weight, scope)

    # 2. Give new strokes to what no reference shows. The result is the warm start.
    canvas, new = copy_paint(frame, blend.canvas, blend.new, optimizer.context, blend.confidence)
    image = warped = blend.image if canvas is blend.canvas else canvas.to_working_image()
    content, region = None, blend.region
    people_finder = copy(people_finder)  # a failed frame is repeated with the same arguments
    if found := people_finder.find(frame.content, canvas.people, new):
        people, missed_hair = found
        if settings.keeps_subjects and not frame.has_paintings:
            new, region = torch.maximum(new, missed_hair), torch.maximum(region, missed_hair)
        start = WarmStart(warped, update=new, reinitialize=region)
        canvas, image, content = optimizer.fill_new_pixels(frame, canvas, start, people)
    if not has_steps:
        return canvas, people_finder

    # 3. Optimise what is new or has moved, under the content, style and temporal losses.
    target = TemporalTarget(warped, weights=blend.confidence * (1 - new))
    update = torch.maximum(new, blend.warped_update)
    start = WarmStart(image, update, reinitialize=new, targets=[target])
    return optimizer.optimize_frame(frame, canvas, start, content), people_finder


@replayable
def _blend(
    content: FrameContent,
    keyframes: Sequence[Reference],
    previous: Canvas | None,
    motion: Motion,
    temporal_weight: float,
    scope: _Scope,
) -> _Blend:
    """Warps any previous frame by `motion`, and blends it with the warped keyframes."""
    references = [*keyframes]
    if previous is not None:
        is_small = size_of(previous.pixels)[0] <= _MAX_LANCZOS_SCALE * previous.working_size[0]
        pixels = None if is_small else previous.oversample()
        reference = warp_reference(content, previous, motion, pixels)
        references.append(reference.with_weight(temporal_weight))
    canvas, confidence = blend_references(references)
    canvas = mark_changed_detail(canvas, content)
    new = find_new_pixels(canvas, confidence)
    region = clean_mask(new)  # isolated pixels are not worth new strokes
    update = _select_warped_pixels(keyframes, references, scope)
    image = canvas.to_working_image()
    return _Blend(canvas, image, confidence, torch.minimum(new, region), region, update)


def _select_warped_pixels(
    keyframes: Sequence[Reference], references: Sequence[Reference], scope: _Scope
) -> Tensor:
    """Returns the fraction of the optimiser's change that each warped pixel gets.

    The keyframes in the blend undo a part of all earlier steps. Where no keyframe is blended in,
    the steps of consecutive frames would add up to scribbles, so such pixels get no change.
    """
    if scope == "new pixels":
        return torch.zeros_like(references[0].confidence)
    support = measure_support(keyframes, references)
    if scope == "all pixels":
        return support
    has_moved = references[-1].flow.abs().amax(dim=1, keepdim=True).sign()
    return support * has_moved * clean_mask(has_moved)


@retry_without_graphs
def stylize_keyframe(interval: Interval, start: Keyframe, optimizer: FrameOptimizer) -> Keyframe:
    """Stylizes the keyframe at the end of an interval, starting from the previous keyframe.

    New regions are optimised from coarse to fine, like a still image, and therefore get large
    strokes. Only pixels that restart from the content image are optimised. Steps on old strokes
    would add up from keyframe to keyframe, into wiry lines. New regions that the flow cannot track
    are left out, and marked in `Keyframe.validity`.
    """
    # 1. Warp the previous keyframe to this frame, and find what the warp does not show.
    analysis, device = interval.changed[-1], optimizer.context.device
    assert interval.flows is not None
    frame, (whole, recent) = analysis.upload(device), move(interval.flows[2:], device)
    warped, confidence, flow, _ = advance_keyframe(start, frame.content, whole)
    warped = mark_changed_detail(warped, frame.content)
    new = find_new_pixels(warped, confidence)
    keeps_traces = frame.has_paintings or analysis.source.noise_gain >= _MAX_TRACE_NOISE_GAIN
    traces = torch.zeros_like(new) if keeps_traces else find_traces(warped, frame.content)
    if not analysis.is_camera_static:
        warped = relight(warped, frame.content, 1 - new)

    # 2. Choose the pixels that restart from the content image.
    people = optimizer.find_people(frame)
    renewed, surround = people, warped.get(Map.SURROUND)
    if frame.has_paintings or not optimizer.context.settings.keeps_subjects:
        surround = torch.zeros_like(new)  # people keep their strokes, like the scenery
        renewed = People(surround, surround, surround)
    surround = torch.maximum(surround, traces)
    new = torch.maximum(new, find_missed_hair(renewed.hair, warped.people))
    untracked = find_untracked_pixels(interval.frames, frame.content, recent)
    interval_fraction = len(interval.frames) / optimizer.context.settings.video_mode.interval_frames
    restart = choose_restart(new, flow, untracked, renewed, surround, interval_fraction)
    warped = warped.with_maps({Map.SURROUND: surround})
    warped, region = copy_paint(frame, warped, restart.region, optimizer.context)

    # 3. Optimise those pixels. The temporal loss pulls them towards strokes that are still valid.
    if region.any():
        image, mask = to_unit_range(render(warped, frame.content)), region.ceil()
        weight = _MAX_RESTART_TEMPORAL_WEIGHT / max(optimizer.context.settings.temporal_weight, 1)
        target = TemporalTarget(image, weight * confidence * (1 - restart.outdated))
        warm_start = WarmStart(image, update=mask, reinitialize=mask, targets=[target])
        optimized = optimizer.optimize(frame, warped, warm_start, plan_keyframe, people)
        warped = warped.blend(optimized, region)
    return Keyframe(warped.narrow(start.canvas.pixels.dtype), 1 - restart.deferred, traces * region)
