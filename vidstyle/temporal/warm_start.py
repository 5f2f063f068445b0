"""Builds the initial image of a frame, its warm start, from other stylized frames.

These references, the previous frame and the keyframes, are warped to the frame (`warp_reference`)
and averaged (`blend_references`). `find_new_pixels` then masks what no reference shows.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import cv2
import numpy as np

from vidstyle.flow.occlusion import disocclusion_mask, select_flow, warp_confidence
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import sample, sample_padded, warp_array, warp_oversampled
from vidstyle.progress import timed
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.state import Stylization
from vidstyle.types import AnyArray, Flow, Mask, to_float

_CONFIDENCE_EXPONENT = 4
"""Power to which the warp confidence is raised to weight a reference in the blend. A lower exponent
causes ghosting, and a higher exponent switches between references abruptly."""


class Reference(NamedTuple):
    """A stylized frame that has been warped to the current frame, with the warp's reliability."""

    warped: Stylization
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
    stylization: Stylization,
    flow: Flow,
    validity: Mask | None = None,
    oversampled: AnyArray | None = None,
) -> Reference:
    """Warps a stylized frame to the current frame, and measures the warp confidence.

    For a keyframe or a static camera, `select_flow` first replaces the flow by the camera's motion
    where that motion matches, so that passing objects do not drag the background's strokes along.

    Args:
        frame: the current frame.
        flow: the flow from `frame` into `stylization`, (h, w, 2) in pixels.
        validity: the `Keyframe.validity` mask, (h, w), if `stylization` is a keyframe. The warped
            mask multiplies the confidence.
        oversampled: the result of `stylization.oversample`, which is several times faster to warp.
            Omit it for a result that lasts beyond an interval, which needs Lanczos interpolation.
    """
    descriptors = frame.content.descriptor, stylization.descriptor
    noise = frame.content.noise.margin
    if frame.is_camera_static or validity is not None:
        flow, confidence = select_flow(*descriptors, flow, frame.is_camera_static, noise)
    else:  # over a single frame, the flow drags the background's strokes only slightly
        confidence = warp_confidence(*descriptors, flow, noise)
    descriptor = sample(stylization.descriptor, flow, cv2.INTER_CUBIC)
    if oversampled is None:
        channels = warp_array(stylization.channels, flow)
    else:
        channels = warp_oversampled(oversampled, flow)
    image, detail = cv2.cvtColor(channels, cv2.COLOR_RGBA2RGB), cv2.extractChannel(channels, 3)
    variance, brushwork = sample(stylization.variance, flow), sample(stylization.brushwork, flow)
    people = stylization.people.transform(lambda mask: sample(mask, flow) if mask.any() else mask)
    padding = sample_padded(stylization.padding, flow)
    warped = Stylization(image, detail, descriptor, variance, people, brushwork, padding)
    # Squared, so that the faint padding of a trembling camera does not count.
    confidence *= 1 - np.square(sample(stylization.padding, flow))
    if validity is not None:
        confidence *= sample(validity, flow)
    return Reference(warped, confidence, flow)


@timed("warping")
def blend_references(references: Sequence[Reference]) -> tuple[Stylization, Mask]:
    """Averages warped references per pixel, by their weights and their warp confidence.

    The weighted mean minimises the sum of the references' temporal losses (Ruder et al. 2016,
    eq. 9).

    Returns:
        The blended stylization, and the highest confidence of any reference, (h, w) in [0, 1].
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


def find_new_pixels(frame: FrameAnalysis, warped: Stylization, confidence: Mask) -> Mask:
    """Returns a mask of the pixels that need new strokes, (h, w) in [0, 1].

    The mask covers disocclusions, where the warp confidence is low, and changed detail, such as
    text.

    Args:
        warped: the warm start, a stylization that has been warped to `frame`.
        confidence: the warp confidence of `warped`, (h, w) in [0, 1].
    """
    changed = resize(warped.changed_detail(frame.content), size_of(confidence), "area")
    return np.maximum(disocclusion_mask(confidence), to_float(changed))
