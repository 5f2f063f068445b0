"""Selects the keyframes of a shot, and stylizes them. Only keyframes see the network."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import torch

from vidstyle.flow.occlusion import (
    disocclusion_mask,
    missing_style_weight,
    occlusion_mask,
    warp_confidence,
)
from vidstyle.nst.inputs import UpdateMasks
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import grow_mask
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import compose_flows, log_magnification, sample, warp_array
from vidstyle.progress import ProgressCallback, timed
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.detail import replace_detail, thin_edge_mask
from vidstyle.temporal.propagate import Stylization, create_reference, propagate
from vidstyle.types import FloatArray, Mask

END_BLEND_FRAMES = 12
"""Minimum length of the interval that blends into a given final keyframe."""
_MAX_DISOCCLUDED_FRAMES = 2.2
"""Sum of the disoccluded fractions of an interval's frames at which it ends."""
_MIN_INTERVAL_FRAMES = 4
"""Bounds the cost of footage in which nothing matches, such as a dissolve."""
_TRANSITION_PX = 4
"""Width of the band around new strokes that is optimised under the temporal loss."""
_MAX_LOG_MAGNIFICATION = 0.14
"""Strokes are renewed once a zoom has scaled them by about 15 %."""
_RESAMPLING_LOG_MAGNIFICATION = 0.005
"""Each warp blurs like a slight zoom, so a long hand-held shot has its strokes renewed too."""
_MAX_MISSING_STYLE_WEIGHT = 0.1


class Keyframe(NamedTuple):
    """A stylized keyframe and the state accumulated up to it."""

    stylization: Stylization
    log_magnification: FloatArray
    """(h, w): by how much warping has scaled the strokes since they were created."""
    confidence: Mask
    """Of the warp from the keyframe before."""
    renewed: Mask
    """Where the strokes are new."""

    @classmethod
    def without_history(cls, stylization: Stylization) -> Keyframe:
        """Returns a keyframe that does not depend on an earlier one."""
        zeros = np.zeros(size_of(stylization.descriptor), np.float32)
        return cls(stylization, zeros, zeros, 1 - zeros)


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
            mask = disocclusion_mask(warp_confidence(descriptor, keyframe, flow))
            disoccluded += float(mask.mean())
        has_zoomed = abs(np.median(log_magnification(flow))) > 2 * _MAX_LOG_MAGNIFICATION
        if (has_zoomed or disoccluded > _MAX_DISOCCLUDED_FRAMES) and length >= _MIN_INTERVAL_FRAMES:
            return length
    return len(frames)


def adopt(dtype: npt.DTypeLike, analysis: FrameAnalysis, image: npt.NDArray[Any]) -> Keyframe:
    """Makes a keyframe of an image, (H, W, 3) uint8 or uint16, that is stylized already."""
    unfaded = to_tensor(image) / analysis.brightness
    return Keyframe.without_history(_to_stylization(dtype, unfaded, analysis, keep_edges=False))


def stylize_first(
    dtype: npt.DTypeLike, analysis: FrameAnalysis, progress: ProgressCallback
) -> Keyframe:
    """Stylizes a frame by itself."""
    image = analysis.stylizer.stylize(_remove_fade(analysis), analysis.blend, progress)
    return Keyframe.without_history(_to_stylization(dtype, image, analysis))


def stylize_whole_frame(
    dtype: npt.DTypeLike, analysis: FrameAnalysis, previous: Keyframe, progress: ProgressCallback
) -> Keyframe:
    """Optimises a whole frame, warm-started from the previous frame (Ruder et al. 2016)."""
    flow = analysis.backward_flow
    before = previous.stylization
    confidence = warp_confidence(analysis.content.descriptor, before.descriptor, flow)
    disoccluded = disocclusion_mask(confidence)
    backward = to_tensor(flow, analysis.stylizer.device)
    valid = occlusion_mask(backward, to_tensor(analysis.forward_flow, backward.device))
    temporal = to_array(valid, np.float32)[..., 0] * (1 - disoccluded)
    warped = _to_tensor(analysis, warp_array(before.image, flow, always_lanczos=True)[..., :3])
    update = np.ones_like(temporal)
    result = _warm_start(dtype, analysis, warped, update, disoccluded, temporal, progress)
    return Keyframe(result, previous.log_magnification, temporal, disoccluded)


def stylize_new_regions(
    dtype: npt.DTypeLike,
    interval: Sequence[FrameAnalysis],
    previous: Keyframe,
    progress: ProgressCallback,
) -> Keyframe:
    """Propagates a keyframe to the end of an interval, and optimises what is new there."""
    analysis = interval[-1]
    descriptor = analysis.content.descriptor
    flow = np.zeros_like(analysis.backward_flow)
    for step in interval:
        flow = compose_flows(step.backward_flow, flow)
    is_static = all(step.is_camera_static for step in interval)
    with timed("propagation"):
        reference = create_reference(
            analysis, previous.stylization, flow, 1, is_static, always_lanczos=True
        )
        result, confidence, _ = propagate(analysis, [reference])

    magnification = sample(previous.log_magnification, reference.flow)
    magnification += log_magnification(reference.flow)
    if not is_static:
        magnification += _RESAMPLING_LOG_MAGNIFICATION
    is_stale = np.abs(magnification) > _MAX_LOG_MAGNIFICATION
    is_stale |= missing_style_weight(descriptor, result.descriptor) > _MAX_MISSING_STYLE_WEIGHT
    confidence = confidence * ~is_stale
    changed = resize(result.changed_detail(analysis.content), size_of(flow), "nearest")
    new = np.maximum(disocclusion_mask(confidence), grow_mask(changed // 255, 1))
    if new.any():
        update = grow_mask(new, _TRANSITION_PX)
        warped = _to_tensor(analysis, result.render(analysis.content))
        temporal = confidence * (1 - new)
        optimized = _warm_start(dtype, analysis, warped, update, new, temporal, progress)
        result = result.blend(optimized, update)
    return Keyframe(result, magnification * (1 - new), confidence, new)


def _warm_start(
    dtype: npt.DTypeLike,
    analysis: FrameAnalysis,
    warped: torch.Tensor,
    update: Mask,
    reinitialize: Mask,
    temporal: Mask,
    progress: ProgressCallback,
) -> Stylization:
    masks = (to_tensor(mask, warped.device) for mask in (update, reinitialize, temporal))
    content = _remove_fade(analysis)
    image = analysis.stylizer.stylize_warm_start(
        warped.clamp(0, 1), content, UpdateMasks(*masks), analysis.blend, progress
    )
    return _to_stylization(dtype, image, analysis)


def _to_tensor(analysis: FrameAnalysis, image: npt.NDArray[Any]) -> torch.Tensor:
    return to_tensor(image / np.float32(255), analysis.stylizer.device)


def _remove_fade(analysis: FrameAnalysis) -> torch.Tensor:
    image = to_tensor(analysis.frame.image[analysis.layout.active_area], analysis.stylizer.device)
    return (image / analysis.brightness).clamp(0, 1)


def _to_stylization(
    dtype: npt.DTypeLike, image: torch.Tensor, analysis: FrameAnalysis, keep_edges: bool = True
) -> Stylization:
    scale = 1 if dtype == np.uint8 else 255  # `to_array` scales integers only
    array = to_array(scale * image.clamp(0, 1), dtype)
    _, descriptor, detail = analysis.content
    size = size_of(descriptor)
    if keep_edges and analysis.stylizer.needs_edges(size_of(array)):
        strokes = np.dstack([array, np.full_like(detail, 128)])
        array = replace_detail(array, strokes, detail, thin_edge_mask(detail, size), size)
    return Stylization(np.dstack([array, detail]), descriptor)
