"""Stylizes a shot from keyframe to keyframe.

The next keyframe is stylized first, then the frame halfway to it, and so on recursively. Each frame
is warm-started by propagation from both sides, and only its disocclusions are optimised.

Each pixel has one flow vector, so in a dissolve or a reflection the strokes follow one layer only.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from typing import Any, NamedTuple

import numpy as np
import torch

from vidstyle.config.settings import Settings
from vidstyle.flow.estimators import FlowEstimator
from vidstyle.flow.occlusion import (
    camera_disocclusion_mask,
    dilate_disocclusion,
    disocclusion_mask,
    is_camera_static,
    match_reference,
    occlusion_mask,
    warp_distortion,
)
from vidstyle.flow.warp import compose_flows, warp
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StepBudget, StyleBlend, UpdateMasks
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.progress import ProgressCallback, Step
from vidstyle.temporal.analysis import (
    MAX_LOOKAHEAD_FRAMES,
    FrameAnalysis,
    FrameAnalyzer,
    select_reference_frame,
    to_working_size,
)
from vidstyle.temporal.black_regions import active_area_mask, is_black
from vidstyle.temporal.propagate import (
    Reference,
    Stylization,
    blend_references,
    blend_static_references,
    update_background_plate,
)
from vidstyle.types import FloatArray, Flow, Frame, ImageArray, Mask

Checkpoint = Mapping[str, Any]
"""The arrays needed to resume after a keyframe."""

_MAX_REFINE_ONLY_FRACTION = 0.1
"""Disoccluded fraction of a frame above which the coarse stage runs too."""
_MIN_BORDER_STRIP_FRACTION = 0.005
"""Fraction of a frame revealed by the camera above which it gets patch replacement."""
_MAX_WARP_DISTORTION = 0.15
"""Accumulated `warp_distortion` above which the whole frame is optimised again."""


@dataclass(frozen=True, slots=True)
class StylizedFrame:
    """A content frame and its stylization."""

    frame: Frame
    image: ImageArray
    """Has the frame's size and bit depth."""
    checkpoint: Checkpoint | None = None
    """Only keyframes have one."""
    mpx_steps: float = 0.0
    """Optimisation cost since the previous frame was yielded; see `nst.objective`."""
    seconds: float = 0.0
    """Wall time since the previous frame was yielded."""


class Keyframe(NamedTuple):
    """A stylized keyframe and the state accumulated up to it."""

    stylization: Stylization
    background_plate: Stylization
    """What each pixel showed before it last changed, such as the road under a parked car."""
    distortion: float = 0.0
    """Warp distortion accumulated since the whole frame was last optimised."""


def stylize_shot(
    frames: Iterator[Frame],
    user_keyframes: Mapping[int, ImageArray],
    checkpoint: Checkpoint | None = None,
    *,
    settings: Settings,
    create_stylizer: Callable[[FloatArray], ImageStylizer],
    estimate_flow: FlowEstimator,
    blend_at: Callable[[Frame], StyleBlend],
    on_step: Callable[[Step], object] | None,
) -> Iterator[StylizedFrame]:
    """Stylizes the frames of one shot; see `Stylizer.video`.

    Args:
        create_stylizer: returns the image stylizer for a reference frame, (h, w, 3) in [0, 1].
        blend_at: returns the style weights of a frame.
    """
    max_side = settings.run.working_size
    buffer_size = settings.temporal.keyframe_interval
    if user_keyframes:
        buffer_size = max(buffer_size, MAX_LOOKAHEAD_FRAMES)
    lookahead = [*islice(frames, buffer_size)]
    if checkpoint is None:
        while lookahead and lookahead[0].index not in user_keyframes:
            if not is_black(to_working_size(lookahead[0], max_side)):
                break
            yield StylizedFrame(lookahead[0], lookahead[0].image)
            lookahead = [*lookahead[1:], *islice(frames, 1)]
        if not lookahead:
            return
        keyframe = None
        previous_analysis = None
        reference_frame = select_reference_frame(lookahead, frames, max_side)
    else:
        keyframe = Keyframe(
            Stylization(checkpoint["image"], checkpoint["image_descriptor"]),
            Stylization(checkpoint["plate"], checkpoint["plate_descriptor"]),
            float(checkpoint["distortion"]),
        )
        previous_analysis = checkpoint["small"], checkpoint["descriptor"]
        reference_frame = checkpoint["reference_frame"]

    stylizer = create_stylizer(reference_frame)
    shot = ShotStylizer(stylizer, settings.temporal.keyframe_interval, on_step)
    analyzer = FrameAnalyzer(stylizer, reference_frame, estimate_flow, blend_at)
    analyses = analyzer.analyze(chain(lookahead, frames), user_keyframes, previous_analysis)
    pending = [*islice(analyses, buffer_size)]
    reported_cost = 0.0
    while pending:
        count = shot.interval_length(pending, keyframe)
        interval = pending[:count]
        previous = keyframe
        keyframe = shot.stylize_keyframe(interval, previous)
        results = shot.stylize_interval(interval, previous, keyframe)
        for analysis, result in zip(interval, results, strict=True):
            checkpoint = None
            if analysis is interval[-1]:
                checkpoint = _create_checkpoint(keyframe, analysis, reference_frame)
            cost = stylizer.mpx_steps - reported_cost
            reported_cost = stylizer.mpx_steps
            yield StylizedFrame(analysis.frame, _render(analysis, result), checkpoint, cost)
        pending = [*pending[count:], *islice(analyses, count)]


class ShotStylizer:
    """Stylizes the keyframe intervals of one shot.

    An interval holds the frames after one keyframe, up to and including the next.
    """

    def __init__(
        self,
        stylizer: ImageStylizer,
        keyframe_interval: int,
        on_step: Callable[[Step], object] | None,
    ) -> None:
        self._stylizer = stylizer
        self._keyframe_interval = keyframe_interval
        self._on_step = on_step

    def interval_length(self, frames: Sequence[FrameAnalysis], previous: Keyframe | None) -> int:
        """Returns the number of frames in the next interval.

        It ends at a user keyframe, at the brightest frame if the shot begins, or at the limit.
        """
        for count, analysis in enumerate(frames, 1):
            if analysis.user_keyframe is not None:
                return count
        candidates = frames[: self._keyframe_interval]
        if previous is None:
            return 1 + int(np.argmax([analysis.brightness for analysis in candidates]))
        return len(candidates)

    def stylize_keyframe(
        self, interval: Sequence[FrameAnalysis], previous: Keyframe | None
    ) -> Keyframe:
        """Stylizes the last frame of an interval, warm-started from the previous keyframe."""
        changed = [analysis for analysis in interval if analysis.has_changed]
        if previous is not None and not changed:
            return previous
        analysis = changed[-1]  # later frames repeat it
        distortion = 0.0
        if analysis.user_keyframe is not None:
            image = to_array(to_tensor(analysis.user_keyframe), np.float32)
            result = Stylization(image, analysis.descriptor)
        elif previous is None:
            content = self._remove_fade(interval[-1])
            stylized = self._stylizer.stylize(content, analysis.blend, self._progress(analysis))
            result = Stylization(to_array(stylized, np.float32), analysis.descriptor)
        elif self._keyframe_interval == 1:
            result = self._stylize_from_previous(analysis, previous.stylization)
        else:
            reference = Reference(previous.stylization, _backward_flow(changed), 1)
            distortion = previous.distortion + warp_distortion(reference.flow)
            is_distorted = distortion > _MAX_WARP_DISTORTION
            result = self._warm_start(
                analysis, [reference], previous.background_plate, True, is_distorted
            )
            if is_distorted:
                distortion = 0.0
        if previous is None:
            return Keyframe(result, result)
        plate = update_background_plate(
            previous.background_plate, previous.stylization, analysis.descriptor
        )
        return Keyframe(result, plate, distortion)

    def stylize_interval(
        self, interval: Sequence[FrameAnalysis], previous: Keyframe | None, keyframe: Keyframe
    ) -> Iterator[Stylization]:
        """Yields the stylization of each frame. A repeated frame repeats its stylization."""
        start = None if previous is None else previous.stylization
        changed = [analysis for analysis in interval if analysis.has_changed]
        results = self._bisect(changed, start, keyframe.stylization, keyframe.background_plate)
        result = start or keyframe.stylization  # a shot's first frame always counts as changed
        for analysis in interval:
            if analysis.has_changed:
                result = next(results)
            yield result

    def _stylize_from_previous(self, analysis: FrameAnalysis, previous: Stylization) -> Stylization:
        """Optimises a whole frame under the temporal loss (Ruder et al. 2016)."""
        flow = analysis.backward_flow
        confidence = match_reference(analysis.descriptor, previous.descriptor, flow).confidence
        disoccluded = disocclusion_mask(confidence)
        temporal = occlusion_mask(flow, analysis.forward_flow) * (1 - disoccluded)
        warped = Stylization(warp(previous.image, flow), analysis.descriptor)
        masks = np.ones_like(temporal), disoccluded, np.zeros_like(temporal)
        return self._optimize(analysis, warped, masks, self._stylizer.warm_start, temporal)

    def _bisect(
        self,
        frames: Sequence[FrameAnalysis],
        start: Stylization | None,
        end: Stylization,
        plate: Stylization,
    ) -> Iterator[Stylization]:
        """Stylizes the middle frame, then both halves, and yields the results in order.

        `start` belongs to the frame before `frames`, and `end` to the last of them.
        """
        if len(frames) == 1:
            yield end
            return
        middle = len(frames) // 2
        before = frames[:middle]
        after = frames[middle:]
        references = [Reference(end, _forward_flow(after), len(before))]
        if start is not None:
            references.append(Reference(start, _backward_flow(before), len(after)))
        # With one reference, or two distant ones, as much is disoccluded as in a keyframe.
        is_keyframe = start is None or len(frames) > self._keyframe_interval
        is_distorted = is_keyframe and warp_distortion(references[0].flow) > _MAX_WARP_DISTORTION
        result = self._warm_start(before[-1], references, plate, is_keyframe, is_distorted)
        yield from self._bisect(before, start, result, plate)
        yield from self._bisect(after, result, end, plate)

    def _warm_start(
        self,
        analysis: FrameAnalysis,
        references: Sequence[Reference],
        plate: Stylization,
        is_keyframe: bool,
        is_distorted: bool,
    ) -> Stylization:
        """Propagates the references, then optimises the disocclusions, or all if distorted."""
        stylizer = self._stylizer
        optimize = partial(self._optimize, analysis)
        warped, confidence = blend_references(analysis.descriptor, references)
        is_static = is_camera_static(analysis.backward_flow)
        if is_static:
            candidates = [*(reference.stylization for reference in references), plate]
            warped, confidence = blend_static_references(
                analysis.descriptor, warped, confidence, candidates
            )
        zeros = np.zeros_like(confidence)
        if is_distorted:
            masks = np.ones_like(confidence), np.ones_like(confidence), zeros
            return optimize(warped, masks, stylizer.reduced)

        revealed = camera_disocclusion_mask([reference.flow for reference in references])
        if is_keyframe and not is_static:
            disoccluded = disocclusion_mask(confidence)
            masks = disoccluded, disoccluded, disoccluded * (1 - revealed)
            return optimize(warped, masks, stylizer.full)

        if revealed.mean() > _MIN_BORDER_STRIP_FRACTION:  # it must match the adjacent background
            warped = optimize(warped, (revealed, revealed, zeros), stylizer.reduced)
            confidence = np.where(revealed > 0, np.float32(1), confidence)
        remaining = dilate_disocclusion(disocclusion_mask(confidence))
        is_large = remaining.mean() > _MAX_REFINE_ONLY_FRACTION
        budget = stylizer.short if is_large else stylizer.refine_only
        return optimize(warped, (remaining, remaining, zeros), budget)

    def _optimize(
        self,
        analysis: FrameAnalysis,
        warped: Stylization,
        masks: tuple[Mask, Mask, Mask],
        budget: StepBudget,
        temporal: Mask | None = None,
    ) -> Stylization:
        """Optimises a warm-started frame. `masks` are the fields of `UpdateMasks`."""
        update_mask = masks[0]
        if not update_mask.any():
            return warped
        if temporal is None:
            temporal = 1 - update_mask
        device = self._stylizer.device
        stylized = self._stylizer.stylize_warm_start(
            to_tensor(warped.image, device).clamp(0, 1),
            self._remove_fade(analysis),
            UpdateMasks(*(to_tensor(mask, device) for mask in (*masks[:2], temporal, masks[2]))),
            analysis.blend,
            budget,
            self._progress(analysis),
        )
        change = update_mask[..., None] * (analysis.descriptor - warped.descriptor)
        return Stylization(to_array(stylized, np.float32), warped.descriptor + change)

    def _remove_fade(self, analysis: FrameAnalysis) -> torch.Tensor:
        image = to_tensor(analysis.frame.image, self._stylizer.device)
        return (image / analysis.brightness).clamp(0, 1)

    def _progress(self, analysis: FrameAnalysis) -> ProgressCallback:
        def report(fraction: float, image: torch.Tensor | None) -> None:
            if self._on_step is not None:
                preview = None if image is None else partial(to_array, image)
                self._on_step(Step(analysis.frame.index, fraction, preview, self._stylizer.losses))

        return report


def _create_checkpoint(
    keyframe: Keyframe, analysis: FrameAnalysis, reference_frame: FloatArray
) -> Checkpoint:
    return {
        "image": keyframe.stylization.image,
        "image_descriptor": keyframe.stylization.descriptor,
        "plate": keyframe.background_plate.image,
        "plate_descriptor": keyframe.background_plate.descriptor,
        "distortion": np.array(keyframe.distortion),
        "small": analysis.small,
        "descriptor": analysis.descriptor,
        "reference_frame": reference_frame,
    }


def _backward_flow(frames: Sequence[FrameAnalysis]) -> Flow:
    """Returns the flow from the last of the frames into the one before the first."""
    return compose_flows([analysis.backward_flow for analysis in reversed(frames)])


def _forward_flow(frames: Sequence[FrameAnalysis]) -> Flow:
    """Returns the flow from the frame before the first into the last."""
    return compose_flows([analysis.forward_flow for analysis in frames])


def _render(analysis: FrameAnalysis, stylization: Stylization) -> ImageArray:
    """Applies the frame's fade, restores its letterbox, and quantises to its bit depth."""
    content = analysis.frame.image
    if not analysis.brightness:
        return content
    faded = (analysis.brightness * stylization.image).clip(0, 1)
    image = (np.iinfo(content.dtype).max * faded).round().astype(content.dtype)
    return np.where(active_area_mask(analysis.frame.rgb)[..., None], image, content)
