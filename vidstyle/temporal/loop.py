"""The loop over the frames of a shot. `stylize_frame` is its body: warp, mask, optimise.

`stylize_shot` runs it one keyframe interval at a time, while a thread analyses the next interval.

Each pixel has one flow vector, so in a dissolve or a reflection the strokes follow one layer only.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, dropwhile, islice, repeat, takewhile
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.concurrency import parallel_map, prefetch
from vidstyle.config.settings import FLOW_ESTIMATORS, Settings
from vidstyle.errors import UsageError
from vidstyle.flow.estimators import FlowEstimator
from vidstyle.flow.occlusion import disocclusion_mask, occlusion_mask
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StyleBlend
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import resize, size_of
from vidstyle.progress import ProgressCallback, Step
from vidstyle.temporal.analysis import (
    MAX_LOOKAHEAD_FRAMES,
    FrameAnalysis,
    FrameContent,
    ShotLayout,
    add_flow,
    analyze_shot,
    describe_frames,
)
from vidstyle.temporal.black_regions import Highlights, style_opacity
from vidstyle.temporal.color_reference import ColorReference
from vidstyle.temporal.keyframes import (
    Keyframe,
    split_into_intervals,
    stylize_keyframe,
    warp_keyframes,
)
from vidstyle.temporal.noise import Noise
from vidstyle.temporal.warm_start import (
    Reference,
    Stylization,
    blend_references,
    find_new_pixels,
    optimize,
    remove_fade,
    to_stylization,
    warp_reference,
)
from vidstyle.types import FloatArray, Flow, Frame, ImageArray, Mask, to_uint8

_MIN_FRAME_SIDE_PX = 4
"""The layers of the refinement stage halve the size twice."""

Checkpoint = Mapping[str, Any]
"""The arrays needed to resume after a keyframe."""

_RENEWAL_TEMPORAL_WEIGHT = 0.03
"""Factor on the temporal loss in changed regions. With more, it would use up the few steps."""
_LONG_TERM_WEIGHT = 1.5
"""Of both keyframes together. That of the previous frame is `temporal.weight`."""
_MAX_FRAME_SCALE = 2.5
"""Multiple of the working size above which changed regions are upsampled. Motion blurs them."""


class DebugMaps(NamedTuple):
    """How a frame was made. All are at the working resolution, without letterbox bars."""

    backward_flow: Flow
    confidence: Mask
    renewed: Mask
    """Where the strokes are new."""


@dataclass(frozen=True, slots=True)
class StylizedFrame:
    """A content frame and its stylization."""

    frame: Frame
    image: ImageArray
    """Has the frame's size and bit depth."""
    checkpoint: Checkpoint | None = None
    """Only keyframes have one."""
    mpx_steps: float = 0.0
    """Optimisation cost; see `nst.objective`."""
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


def stylize_frame(
    analysis: FrameAnalysis,
    previous: Stylization | None,
    keyframes: Sequence[tuple[float, Reference]],
    context: ShotContext,
) -> tuple[Stylization, DebugMaps]:
    """Stylizes a frame, warm-started from the previous one (Ruder et al. 2016).

    Args:
        keyframes: weighted long-term references. Without any, the whole frame is optimised.
    """
    # Warp the previous frame, and blend it with the keyframes.
    flow = analysis.backward_flow
    references = [*keyframes]
    if previous is not None:
        is_static = analysis.is_camera_static and bool(keyframes)
        short_term = warp_reference(
            analysis, previous, flow, is_static, always_lanczos=not keyframes
        )
        references.append((context.settings.temporal.weight, short_term))
    warped, confidence = blend_references(references)

    # Mask what none of them shows.
    if keyframes:
        new = find_new_pixels(analysis, warped, confidence)
        dense = np.asarray(cv2.medianBlur(new, 5), np.float32)
        region = disocclusion_mask(1 - dense)  # isolated pixels are not worth a tile
        new = update = np.minimum(dense, region)
        masks = update, np.ceil(region), _RENEWAL_TEMPORAL_WEIGHT * confidence
    else:
        new = disocclusion_mask(confidence)
        update = np.ones_like(new)
        confidence = occlusion_mask(to_tensor(flow), to_tensor(analysis.forward_flow))[0, 0].numpy()
        masks = update, new, confidence * (1 - new)

    # Optimise it under the content, style and temporal losses.
    progress = _report_steps(context, analysis)
    if keyframes and context.settings.method.refine:
        stylize = partial(analysis.stylizer.stylize_changes, inpaint=analysis.layout.is_painted)
        max_side = round(_MAX_FRAME_SCALE * context.settings.run.working_size)
        result = optimize(analysis, warped, masks, stylize, progress, max_side)
    else:
        result = optimize(analysis, warped, masks, analysis.stylizer.stylize_warm_start, progress)
    return warped.blend(result, update), DebugMaps(flow, confidence, new)


def stylize_shot(
    frames: Iterator[Frame],
    context: ShotContext,
    checkpoint: Checkpoint | None = None,
    end: EndKeyframe | None = None,
    shot_frames: Iterable[Frame] | None = None,
) -> Iterator[StylizedFrame]:
    """Lazily stylizes the frames of one shot, which have one size.

    Args:
        checkpoint: a `StylizedFrame.checkpoint` to resume from. `frames` are those after it.
        end: the keyframe that the last frames blend into, such as the first of a loop.
        shot_frames: if `frames` begin in the middle of a shot, the shot's frames from its start.
            They determine the colour transfer.
    """
    if end is not None and not _has_content(context, end.frame):
        end = None  # a black frame has no strokes to blend into
    if checkpoint is not None and context.settings.temporal.weight:
        rows, columns = (slice(*bounds) for bounds in checkpoint["active_area"])
        reference = ColorReference(
            checkpoint["reference_frame"], float(checkpoint["rate"]), checkpoint.get("anchor")
        )
        highlights = None
        if "peaks" in checkpoint:
            highlights = Highlights(checkpoint["peaks"], float(checkpoint["gain"]))
        noise = Noise(*map(float, checkpoint["noise"]))
        layout = ShotLayout(
            (rows, columns), reference, noise, highlights, bool(checkpoint["is_painted"])
        )
        yield from _stylize_intervals(context, frames, layout, checkpoint, end)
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
            yield from _stylize_intervals(context, single, layout, None, None)
    else:
        return
    frames = chain([first], frames)
    if shot_frames is None:
        layout, frames = analyze_shot(frames, *options)
    else:
        layout, earlier = analyze_shot(
            dropwhile(lambda frame: not _has_content(context, frame), shot_frames), *options
        )
        for frame in takewhile(lambda frame: frame.index < first.index, earlier):
            layout = layout.follow(frame, context.settings)
    yield from _stylize_intervals(context, frames, layout, None, end)


def _lookahead(context: ShotContext) -> int:
    interval = context.settings.temporal.keyframe_interval
    return max(interval, MAX_LOOKAHEAD_FRAMES) if context.user_keyframes else interval


def _has_content(context: ShotContext, frame: Frame) -> bool:
    if not context.has_effect:
        return False
    stays_black = context.settings.method.keep_black and not style_opacity(frame)
    return frame.index in context.user_keyframes or not stays_black


def _stylize_intervals(
    context: ShotContext,
    frames: Iterator[Frame],
    layout: ShotLayout,
    checkpoint: Checkpoint | None,
    end: EndKeyframe | None,
) -> Iterator[StylizedFrame]:
    """Analyses the frames ahead, and stylizes one keyframe interval at a time."""
    exact_forward = context.settings.temporal.keyframe_interval == 1  # for `occlusion_mask`
    keyframe = previous = content = None
    if checkpoint is not None:
        keyframe, previous, content = _load_checkpoint(checkpoint)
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
    with closing(analyses), closing(prefetch(intervals)) as prefetched:
        for interval in prefetched:
            last = interval[-1]
            if end is not None and last.frame is end.frame:
                interval[-1] = last._replace(user_keyframe=end.read_image()[layout.active_area])
                results = _stylize_interval(context, interval, keyframe, previous)
                yield from islice(results, len(interval) - 1)
            else:
                keyframe, previous = yield from _stylize_interval(
                    context, interval, keyframe, previous
                )
            interval.clear()  # frees its frames before the next are read


def _stylize_interval(
    context: ShotContext,
    interval: Sequence[FrameAnalysis],
    start: Keyframe | None,
    previous: Stylization | None,
) -> Generator[StylizedFrame, None, tuple[Keyframe, Stylization]]:
    """Yields the frames after the keyframe `start`. Returns the next one, and the last frame."""
    last = interval[-1]
    is_given = last.user_keyframe is not None
    if is_given:  # repeated frames must take part in the blend, or a static shot would jump
        interval = [one._replace(has_changed=one.opacity > 0) for one in interval]
    if last.layout.is_painted:
        interval = [one._replace(layout=one.layout._replace(is_painted=True)) for one in interval]
    changed = [one for one in interval if one.has_changed]
    is_independent = start is None or is_given
    has_keyframes = is_independent or context.settings.temporal.keyframe_interval > 1
    weight = _LONG_TERM_WEIGHT
    if start is None or is_given:
        # The frames must arrive at this keyframe, and the previous frame would make them lag.
        weight *= 10 * context.settings.temporal.weight
        start = Keyframe.without_history(previous) if previous else None
        end = Keyframe.without_history(_stylize_independently(context, last))
    elif changed and has_keyframes:
        end = stylize_keyframe(interval, start, _report_steps(context, last))
    else:
        end = start
    references = warp_keyframes(changed, start, end, weight) if has_keyframes else repeat([])

    for analysis in interval:
        maps = checkpoint = None
        if is_independent and analysis is changed[-1]:
            previous = end.stylization
            maps = DebugMaps(analysis.backward_flow, 1 - end.validity, end.validity)
        elif analysis.has_changed:
            previous, maps = stylize_frame(analysis, previous, next(references), context)
            if has_keyframes and analysis is changed[-1]:
                renewed = np.maximum(maps.renewed, end.renewed)
                maps = DebugMaps(maps.backward_flow, maps.confidence * (1 - end.renewed), renewed)
        assert previous is not None  # the first frame of a shot has changed
        if analysis is interval[-1]:
            checkpoint = _create_checkpoint(end, previous, analysis)
        image = _render(analysis, previous.render(analysis.content))
        cost = analysis.stylizer.take_cost()
        yield StylizedFrame(analysis.frame, image, checkpoint, cost, debug_maps=maps)
    return end, previous or end.stylization


def _stylize_independently(context: ShotContext, analysis: FrameAnalysis) -> Stylization:
    """Returns a frame's user keyframe, or else stylizes it like an image."""
    if analysis.user_keyframe is None:
        progress = _report_steps(context, analysis)
        image = analysis.stylizer.stylize(
            remove_fade(analysis, size_of(analysis.content.detail)), analysis.blend, progress
        )
    else:
        image = to_tensor(analysis.user_keyframe) / analysis.brightness
    # Without long-term references, rounding errors would accumulate.
    has_keyframes = context.settings.temporal.keyframe_interval > 1
    is_8_bit = has_keyframes and analysis.frame.image.dtype == np.uint8
    return to_stylization(image, analysis, np.uint8 if is_8_bit else np.float32)


def _report_steps(context: ShotContext, analysis: FrameAnalysis) -> ProgressCallback:
    def report(fraction: float, image: torch.Tensor | None) -> None:
        if context.on_step is not None:
            preview = None if image is None else partial(_render_step, analysis, image)
            context.on_step(Step(analysis.frame.index, fraction, preview, analysis.stylizer.losses))

    return report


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


def _create_checkpoint(
    keyframe: Keyframe, previous: Stylization, analysis: FrameAnalysis
) -> Checkpoint:
    content, layout = analysis.content, analysis.layout
    return {
        "previous": previous.image,
        "previous_descriptor": previous.descriptor,
        "validity": keyframe.validity,
        "image": keyframe.stylization.image,
        "image_descriptor": keyframe.stylization.descriptor,
        "log_magnification": keyframe.log_magnification,
        "content": content.image,
        "content_descriptor": content.descriptor,
        "content_detail": content.detail,
        "active_area": [(lines.start, lines.stop) for lines in layout.active_area],
        "reference_frame": layout.reference.image,
        "rate": layout.reference.rate,
        "noise": layout.noise,
        "content_noise": content.noise,
        "is_painted": layout.is_painted,
        **({} if layout.reference.anchor is None else {"anchor": layout.reference.anchor}),
        **({} if layout.highlights is None else layout.highlights._asdict()),
    }


def _load_checkpoint(arrays: Checkpoint) -> tuple[Keyframe, Stylization, FrameContent]:
    keyframe = Stylization(arrays["image"], arrays["image_descriptor"])
    return (
        Keyframe(keyframe, arrays["log_magnification"], arrays["validity"], 0 * arrays["validity"]),
        Stylization(arrays["previous"], arrays["previous_descriptor"]),
        FrameContent(
            arrays["content"],
            arrays["content_descriptor"],
            arrays["content_detail"],
            Noise(*map(float, arrays["content_noise"])),
        ),
    )
