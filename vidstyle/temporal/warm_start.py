"""Builds the initial image of a frame, its warm start, from other stylized frames.

These references, the previous frame and the keyframes, are warped to the frame (`warp_reference`)
and averaged (`blend_references`). `find_new_pixels` then masks what no reference shows.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import cv2
import numpy as np

from vidstyle.flow.occlusion import disocclusion_mask, select_flow, warp_confidence
from vidstyle.ops.warp import sample
from vidstyle.progress import timed
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.canvas import Canvas, Map
from vidstyle.types import AnyArray, Flow, Mask

_CONFIDENCE_EXPONENT = 4
"""Power to which the warp confidence is raised to weight a reference in the blend. A lower exponent
causes ghosting, and a higher exponent switches between references abruptly."""


class Reference(NamedTuple):
    """A stylized frame that has been warped to the current frame, with the warp's reliability."""

    warped: Canvas
    """The stylized frame and the content that it depicts, aligned with the current frame."""
    confidence: Mask
    """Warp confidence, (h, w) in [0, 1]: how well the warped content matches the current frame."""
    flow: Flow
    """The flow that was used for the warp, (h, w, 2) in pixels, from the current frame into the
    stylized frame."""
    weight: float = 1.0
    """Weight of this reference in `blend_references`, relative to the other references."""

    @property
    def pixel_weights(self) -> Mask:
        """The weight of each pixel in `blend_references`, (h, w) above 0."""
        trust: AnyArray = cv2.pow(self.confidence, _CONFIDENCE_EXPONENT)
        return np.asarray(self.weight * (trust + 1e-9), np.float32)


@timed("warping")
def warp_reference(
    frame: FrameAnalysis,
    canvas: Canvas,
    flow: Flow,
    oversampled: AnyArray | None = None,
    validity: Mask | None = None,
) -> Reference:
    """Warps a stylized frame to the current frame, and measures the warp confidence.

    For a keyframe or a static camera, `select_flow` first replaces the flow by the camera's motion
    where that motion matches, so that passing objects do not drag the background's strokes along.

    Args:
        frame: the current frame.
        flow: the flow from `frame` into `canvas`, (h, w, 2) in pixels.
        validity: the `Keyframe.validity` mask, (h, w), if `canvas` is a keyframe. The warped
            mask multiplies the confidence.
        oversampled: see `Canvas.warp`.
    """
    descriptors = frame.content.descriptor, canvas.descriptor
    noise = frame.content.noise.margin
    if frame.is_camera_static or validity is not None:
        flow, confidence = select_flow(*descriptors, flow, frame.is_camera_static, noise)
    else:  # over a single frame, the flow drags the background's strokes only slightly
        confidence = warp_confidence(*descriptors, flow, noise)
    # Squared, so that the faint padding of a trembling camera does not count.
    confidence *= 1 - np.square(sample(canvas.maps[Map.PADDING], flow))
    if validity is not None:
        confidence *= sample(validity, flow)
    return Reference(canvas.warp(flow, oversampled), confidence, flow)


@timed("warping")
def blend_references(references: Sequence[Reference]) -> tuple[Canvas, Mask]:
    """Averages warped references per pixel, by their weights and their warp confidence.

    The weighted mean minimises the sum of the references' temporal losses (Ruder et al. 2016,
    eq. 9).

    Returns:
        The blended canvas, and the highest confidence of any reference, (h, w) in [0, 1].
    """
    result = references[0].warped
    total: Any = 0
    for reference in references:
        weights = reference.pixel_weights
        total = total + weights
        result = result.blend(reference.warped, weights / total)
    return result, np.maximum.reduce([reference.confidence for reference in references])


def measure_support(keyframes: Sequence[Reference], references: Sequence[Reference]) -> Mask:
    """Returns how well the keyframes match a frame, relative to all references, and at most 1.

    The result, (h, w) in [0, 1], is 0 where only the previous frame matches the current frame.

    Args:
        references: all references of the blend, including `keyframes`.
    """
    keyframe_trust, blend_trust = (
        sum(item.pixel_weights for item in group) / sum(item.weight for item in group)
        for group in (keyframes, references)
    )
    return np.asarray(np.minimum(keyframe_trust / blend_trust, 1), np.float32)


def find_new_pixels(warped: Canvas, confidence: Mask) -> Mask:
    """Returns a mask of the pixels that need new strokes, (h, w) in [0, 1].

    These are disocclusions, where the warp confidence is low, and what `mark_changed_detail` has
    marked on the warped canvas, such as text.
    """
    return np.maximum(disocclusion_mask(confidence), warped.maps[Map.CHANGED_DETAIL])
