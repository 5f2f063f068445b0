"""Builds the initial image of a frame, its warm start, from other stylized frames.

These references, the previous frame and the keyframes, are warped to the frame (`warp_reference`)
and averaged (`blend_references`). `find_new_pixels` then masks what no reference shows.
"""

from collections.abc import Sequence
from functools import reduce
from typing import NamedTuple

import torch
from torch import Tensor

from vidstyle.flow.occlusion import disocclusion_mask, select_flow, warp_confidence
from vidstyle.ops.warp import sample
from vidstyle.progress import timed
from vidstyle.temporal.analysis import FrameContent
from vidstyle.temporal.canvas import Canvas, Map
from vidstyle.temporal.motion import Motion


class Reference(NamedTuple):
    """A stylized frame that has been warped to the current frame, with the warp's reliability."""

    warped: Canvas
    """The stylized frame and the content that it depicts, aligned with the current frame."""
    confidence: Tensor
    """Warp confidence: how well the warped content matches the current frame."""
    flow: Tensor
    """The flow that was used for the warp, from the current frame into the stylized frame."""
    weight: Tensor | float = 1.0
    """Weight of this reference in `blend_references`, relative to the other references."""

    @property
    def pixel_weights(self) -> Tensor:
        """The weight of each pixel in `blend_references`, above 0."""
        # A lower power of the confidence causes ghosting, and a higher power switches abruptly.
        return self.weight * (self.confidence.square().square() + 1e-9)

    def with_weight(self, weight: float) -> Reference:
        """Returns the reference with a weight, as a tensor, so that all weights share a replay."""
        return self._replace(weight=self.confidence.new_full((), weight))


@timed("warping")
def warp_reference(
    content: FrameContent,
    canvas: Canvas,
    motion: Motion,
    oversampled: Tensor | None = None,
    validity: Tensor | None = None,
) -> Reference:
    """Warps a stylized frame to the current frame, and measures the warp confidence.

    For a keyframe or a static camera, `select_flow` first replaces the flow by the camera's motion
    where that motion matches, so that passing objects do not drag the background's strokes along.

    Args:
        motion: the motion from the frame of `content` into `canvas`.
        validity: the `Keyframe.validity` mask if `canvas` is a keyframe. The warped
            mask multiplies the confidence.
        oversampled: see `Canvas.warp`.
    """
    flow, is_static, camera = motion
    descriptors, noise = (content.descriptor, canvas.descriptor), content.noise.margin
    if is_static or camera is not None:
        flow, confidence = select_flow(*descriptors, flow, camera, noise)
    else:  # over a single frame, the flow drags the background's strokes only slightly
        confidence = warp_confidence(*descriptors, flow, noise)
    # Squared, so that the faint padding of a trembling camera does not count.
    confidence *= 1 - sample(canvas.get(Map.PADDING), flow).square()
    if validity is not None:
        confidence *= sample(validity, flow)
    return Reference(canvas.warp(flow, oversampled), confidence, flow)


@timed("warping")
def blend_references(references: Sequence[Reference]) -> tuple[Canvas, Tensor]:
    """Averages warped references per pixel, by their weights and their warp confidence.

    The weighted mean minimises the sum of the references' temporal losses (Ruder et al. 2016,
    eq. 9).

    Returns:
        The blended canvas, and the highest confidence of any reference.
    """
    result, total = references[0].warped, references[0].pixel_weights
    for reference in references[1:]:
        weights = reference.pixel_weights
        total = total + weights
        result = result.blend(reference.warped, weights / total)
    return result, reduce(torch.maximum, (reference.confidence for reference in references))


def measure_support(keyframes: Sequence[Reference], references: Sequence[Reference]) -> Tensor:
    """Returns how well the keyframes match a frame, relative to all references, and at most 1.

    `references` include the `keyframes`. The result is 0 where only the previous frame matches.
    """
    keyframe_trust, blend_trust = (
        reduce(torch.add, (item.pixel_weights for item in group))
        / sum(item.weight for item in group)
        for group in (keyframes, references)
    )
    return (keyframe_trust / blend_trust).clamp(max=1)


def find_new_pixels(warped: Canvas, confidence: Tensor) -> Tensor:
    """Returns a mask of the pixels that need new strokes.

    These are disocclusions, where the warp confidence is low, and what `mark_changed_detail` has
    marked on the warped canvas, such as text.
    """
    return torch.maximum(disocclusion_mask(confidence), warped.get(Map.CHANGED_DETAIL))
