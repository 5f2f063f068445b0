"""Stylizes one shot: keyframes with the network, and the frames between them by propagation.

Three stages overlap. A thread decodes and analyses the next interval, the calling thread optimises
keyframes, and other threads propagate the intervals whose keyframes are done.

Each pixel has one flow vector, so in a dissolve or a reflection the strokes follow one layer only.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from itertools import accumulate, chain, takewhile
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.concurrency import TaskQueue, parallel_map, prefetch, thread_count
from vidstyle.config.settings import FLOW_ESTIMATORS, Settings
from vidstyle.errors import UsageError
from vidstyle.flow.estimators import FlowEstimator
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StyleBlend
from vidstyle.ops.convert import to_array
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import compose_flows
from vidstyle.progress import Step, timed
from vidstyle.temporal.analysis import (
    MAX_LOOKAHEAD_FRAMES,
    FrameAnalysis,
    FrameContent,
    ShotLayout,
    add_flow,
    analyze_shot,
    describe_frames,
)
from vidstyle.temporal.black_regions import style_opacity
from vidstyle.temporal.color_reference import ColorReference
from vidstyle.temporal.keyframes import (
    Keyframe,
    adopt,
    split_into_intervals,
    stylize_first,
    stylize_new_regions,
    stylize_whole_frame,
)
from vidstyle.temporal.propagate import Propagation, Stylization, create_reference, propagate
from vidstyle.types import FloatArray, Flow, Frame, ImageArray, Mask, to_uint8

logger = logging.getLogger(__name__)

_MIN_FRAME_SIDE_PX = 4
"""The layers of the refinement stage halve the size twice."""

Checkpoint = Mapping[str, Any]
"""The arrays needed to resume after a keyframe."""

_MAX_PENDING_BYTES = 500_000_000
"""Memory for the input and output frames of the intervals that are being propagated."""


class DebugMaps(NamedTuple):
    """How a frame was made. All are at the working resolution, without letterbox bars."""

    backward_flow: Flow
    confidence: Mask
    renewed: Mask
    """Where the strokes are new: optimised in a keyframe, and patches in another frame."""


@dataclass(frozen=True, slots=True)
class StylizedFrame:
    """A content frame and its stylization."""

    frame: Frame
    image: ImageArray
    """Has the frame's size and bit depth."""
    checkpoint: Checkpoint | None = None
    """Only keyframes have one."""
    mpx_steps: float = 0.0
    """Optimisation cost, which is 0 between keyframes; see `nst.objective`."""
    seconds: float = 0.0
    """Wall time, which only previews measure."""
    debug_maps: DebugMaps | None = None
    """None for a black or repeated frame."""


class EndKeyframe(NamedTuple):
    """A frame after the last one that is stylized elsewhere. The last interval blends into it.

    It is the first frame of a loop, or of the next segment of a long shot.
    """

    frame: Frame
    read_image: Callable[[], ImageArray]
    """Returns its stylization. Called once all earlier intervals have been yielded."""


@dataclass(frozen=True)
class ShotContext:
    """What the shots of a video share."""

    settings: Settings
    create_stylizer: Callable[[FloatArray], ImageStylizer]
    """Returns the image stylizer for a reference frame, (h, w, 3) in [0, 1]."""
    estimate_flow: FlowEstimator
    blend_at: Callable[[Frame], StyleBlend]
    user_keyframes: Mapping[int, ImageArray]
    on_step: Callable[[Step], object] | None

    @property
    def has_effect(self) -> bool:
        """Whether anything changes the frames. If not, they need no network."""
        has_init = self.settings.optimize.init != "content"
        return bool(self.settings.style.weight or self.user_keyframes or has_init)


def stylize_shot(
    frames: Iterator[Frame],
    context: ShotContext,
    checkpoint: Checkpoint | None = None,
    end: EndKeyframe | None = None,
    shot_frames: Iterable[Frame] | None = None,
) -> Iterator[StylizedFrame]:
    """Stylizes the frames of one shot."""
    if end is not None and not _has_content(context, end.frame):
        end = None  # a black frame has no strokes to blend into
    if checkpoint is not None and context.settings.temporal.weight:
        rows, columns = (slice(*bounds) for bounds in checkpoint["active_area"])
        reference = ColorReference(checkpoint["reference_frame"], float(checkpoint["rate"]))
        layout = ShotLayout((rows, columns), reference)
        yield from _run(context, frames, layout, checkpoint, end)
        return
    has_flow_files = context.settings.flow.estimator not in FLOW_ESTIMATORS  # they include bars
    find_bars = context.settings.method.keep_black and not has_flow_files
    options = _lookahead(context), context.settings.run.working_size, find_bars
    for first in frames:
        height, width = size_of(first.image)
        if not _has_content(context, first):
            yield StylizedFrame(first, first.image)
        elif min(height, width) < _MIN_FRAME_SIDE_PX:
            raise UsageError(f"an image of {width}×{height} pixels is too small to stylize")
        elif context.settings.temporal.weight:
            break
        else:  # every frame is a shot of its own
            layout, single = analyze_shot(iter([first]), *options)
            yield from _run(context, single, layout, None, None)
    else:
        return
    frames = chain([first], frames)
    if shot_frames is None:
        layout, frames = analyze_shot(frames, *options)
    else:
        layout, earlier = analyze_shot(
            filter(partial(_has_content, context), shot_frames), *options
        )
        for frame in takewhile(lambda frame: frame.index < first.index, earlier):
            layout = layout.follow(frame)
    yield from _run(context, frames, layout, None, end)


def _lookahead(context: ShotContext) -> int:
    interval = context.settings.temporal.keyframe_interval
    return max(interval, MAX_LOOKAHEAD_FRAMES) if context.user_keyframes else interval


def _has_content(context: ShotContext, frame: Frame) -> bool:
    if not context.has_effect:
        return False
    stays_black = context.settings.method.keep_black and not style_opacity(frame)
    return frame.index in context.user_keyframes or not stays_black


def _run(
    context: ShotContext,
    frames: Iterator[Frame],
    layout: ShotLayout,
    checkpoint: Checkpoint | None,
    end: EndKeyframe | None,
) -> Iterator[StylizedFrame]:
    is_draft = context.settings.optimize.network_width == "pruned"
    exact_forward = context.settings.temporal.keyframe_interval == 1 or not is_draft
    previous, content = (None, None) if checkpoint is None else _load_checkpoint(checkpoint)
    if end is not None:
        end = end._replace(frame=replace(end.frame))  # a loop has the same frame at its start
        frames = chain(frames, [end.frame])
    described = describe_frames(
        frames,
        layout,
        content,
        context.settings,
        context.create_stylizer,
        context.blend_at,
        context.user_keyframes,
    )
    analyses = parallel_map(partial(add_flow, context.estimate_flow, exact_forward), described)
    intervals = split_into_intervals(
        analyses,
        None if content is None else content.descriptor,
        context.settings.temporal.keyframe_interval,
        _lookahead(context),
        has_given_end=end is not None,
    )
    with (
        closing(analyses),
        closing(prefetch(intervals)) as prefetched,
        TaskQueue[list[StylizedFrame]](thread_count()) as tasks,
    ):
        for interval in prefetched:
            last = interval[-1]
            stylizer = last.stylizer
            is_end = end is not None and last.frame is end.frame
            if is_end or (previous is not None and last.user_keyframe is not None):
                # Repeated frames must take part in the blend, or a static shot would jump.
                interval[:] = [one._replace(has_changed=one.opacity > 0) for one in interval]
            if end is not None and is_end:
                yield from chain.from_iterable(tasks.results())
                image = end.read_image()[layout.active_area]
                interval[-1] = last._replace(user_keyframe=image, has_changed=True)
                keyframe = _stylize_keyframe(context, stylizer, interval, previous)
                yield from _propagate_interval(interval, previous, keyframe)[:-1]
                return
            cost_before = stylizer.mpx_steps
            keyframe = _stylize_keyframe(context, stylizer, interval, previous)
            checkpoint = _create_checkpoint(keyframe, last.content, last.layout)
            cost = stylizer.mpx_steps - cost_before
            tasks.submit(_propagate_interval, interval, previous, keyframe, checkpoint, cost)
            yield from chain.from_iterable(tasks.results(_max_pending(interval)))
            previous = keyframe
        yield from chain.from_iterable(tasks.results())


def _stylize_keyframe(
    context: ShotContext,
    stylizer: ImageStylizer,
    interval: Sequence[FrameAnalysis],
    previous: Keyframe | None,
) -> Keyframe:
    changed = [analysis for analysis in interval if analysis.has_changed]
    if previous is not None and not changed:
        return previous
    analysis = changed[-1]  # later frames repeat it
    logger.debug("keyframe at %s", analysis.frame.name or analysis.frame.index)

    def progress(fraction: float, image: torch.Tensor | None) -> None:
        if context.on_step is not None:
            preview = None if image is None else partial(_render_step, analysis, image)
            context.on_step(Step(analysis.frame.index, fraction, preview, stylizer.losses))

    is_every_frame = context.settings.temporal.keyframe_interval == 1
    # Rounding errors would accumulate if every frame were warped from the one before.
    needs_precision = is_every_frame or analysis.frame.image.dtype == np.uint16
    dtype = np.float32 if needs_precision else np.uint8
    if analysis.user_keyframe is not None:
        return adopt(dtype, analysis, analysis.user_keyframe)
    if previous is None:  # in a fade-in, the last frame is the brightest
        return stylize_first(dtype, interval[-1], progress)
    if is_every_frame and len(changed) == 1:
        return stylize_whole_frame(dtype, analysis, previous, progress)
    return stylize_new_regions(dtype, changed, previous, progress)


def _max_pending(interval: Sequence[FrameAnalysis]) -> int:
    """Returns how many intervals like this may be unfinished when the next keyframe starts."""
    if len(interval) == 1:  # it is ready at once, so do not hold it back for a whole keyframe
        return 0
    interval_bytes = 2 * len(interval) * interval[0].frame.image.nbytes
    return min(max(_MAX_PENDING_BYTES // interval_bytes, 1), thread_count())


@timed("propagation")
def _propagate_interval(
    interval: Sequence[FrameAnalysis],
    start: Keyframe | None,
    end: Keyframe,
    checkpoint: Checkpoint | None = None,
    cost: float = 0.0,
) -> list[StylizedFrame]:
    """Returns the frames of an interval. The last one gets the `checkpoint` and the `cost`."""
    changed = [analysis for analysis in interval if analysis.has_changed]
    propagations = _propagate_frames(changed, start, end)
    image = None
    results = []
    for analysis in interval:
        maps = None
        if analysis.has_changed:
            stylization, confidence, renewed = next(propagations)
            maps = DebugMaps(analysis.backward_flow, confidence, renewed)
            image = stylization.render(analysis.content)
        elif image is None:  # it repeats the keyframe before; a shot's first frame never does
            image = (start or end).stylization.render(analysis.content)
        results.append(StylizedFrame(analysis.frame, _render(analysis, image), debug_maps=maps))
    results[-1] = replace(results[-1], checkpoint=checkpoint, mpx_steps=cost)
    return results


def _propagate_frames(
    frames: Sequence[FrameAnalysis], start: Keyframe | None, end: Keyframe
) -> Iterator[Propagation]:
    """Yields the frames after `start`, up to and including `end`."""

    def compose_all(steps: Iterable[Flow]) -> list[Flow]:
        return [*accumulate(steps, lambda rest, step: compose_flows(step, rest))]

    flows_to_start = compose_all(analysis.backward_flow for analysis in frames[:-1])
    flows_to_end = compose_all(analysis.forward_flow for analysis in frames[:0:-1])[::-1]
    is_static = all(analysis.is_camera_static for analysis in frames)
    previous = None if start is None else start.stylization
    for index, analysis in enumerate(frames[:-1]):
        position = (index + 1) / len(frames)
        sides = [(end, flows_to_end[index], position)]
        if start is not None:
            sides.append((start, flows_to_start[index], 1 - position))
        keyframes = [
            create_reference(analysis, keyframe.stylization, flow, weight, is_static)
            for keyframe, flow, weight in sides
        ]
        propagation = propagate(analysis, keyframes, previous)
        previous = propagation.stylization
        yield propagation
    yield Propagation(end.stylization, end.confidence, end.renewed)


def _render(analysis: FrameAnalysis, unfaded: npt.NDArray[Any]) -> ImageArray:
    """Gives an image in [0, 255] the fade, the bars and the bit depth of its frame."""
    image = analysis.frame.image.copy()
    active = image[analysis.layout.active_area]
    gain = analysis.opacity * analysis.brightness * np.iinfo(image.dtype).max / 255
    depth = cv2.CV_8U if image.dtype == np.uint8 else cv2.CV_16U
    active[:] = cv2.addWeighted(unfaded, gain, active, 1 - analysis.opacity, 0, dtype=depth)
    return image


def _render_step(analysis: FrameAnalysis, image: torch.Tensor) -> ImageArray:
    return to_uint8(_render(analysis, resize(to_array(image), size_of(analysis.content.detail))))


def _create_checkpoint(keyframe: Keyframe, content: FrameContent, layout: ShotLayout) -> Checkpoint:
    return {
        "image": keyframe.stylization.image,
        "image_descriptor": keyframe.stylization.descriptor,
        "log_magnification": keyframe.log_magnification,
        "content": content.image,
        "content_descriptor": content.descriptor,
        "content_detail": content.detail,
        "active_area": [(lines.start, lines.stop) for lines in layout.active_area],
        "reference_frame": layout.reference.image,
        "rate": layout.reference.rate,
    }


def _load_checkpoint(arrays: Checkpoint) -> tuple[Keyframe, FrameContent]:
    keyframe = Keyframe.without_history(Stylization(arrays["image"], arrays["image_descriptor"]))
    keyframe = keyframe._replace(log_magnification=arrays["log_magnification"])
    return keyframe, FrameContent(
        arrays["content"], arrays["content_descriptor"], arrays["content_detail"]
    )
