"""Builds the initial image of a frame from stylized frames, which are its references."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import cv2
import numpy as np

from vidstyle.flow.occlusion import disocclusion_mask, select_flow, warp_confidence
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import sample, warp_array
from vidstyle.progress import timed
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.state import Stylization
from vidstyle.types import Flow, Mask

_CONFIDENCE_EXPONENT = 4
"""Sharpness of the blend. A low one causes ghosting, a high one switches references abruptly."""


class Reference(NamedTuple):
    """A stylized frame, warped to the current frame."""

    warped: Stylization
    confidence: Mask
    flow: Flow
    """From the current frame into the reference."""
    weight: float = 1.0
    """In the blend with other references."""


@timed("warping")
def warp_reference(
    frame: FrameAnalysis,
    stylization: Stylization,
    flow: Flow,
    is_camera_static: bool = False,
    validity: Mask | None = None,
    is_lasting: bool = False,
) -> Reference:
    """Warps a stylized frame to the current one, and rates the flow; see `select_flow`.

    Args:
        validity: for a keyframe, where it has strokes.
    """
    descriptors = frame.content.descriptor, stylization.descriptor
    noise = frame.content.noise.margin
    if is_camera_static or validity is not None:
        flow, confidence = select_flow(*descriptors, flow, is_camera_static, noise)
    else:  # the flow of a single frame has dragged little
        confidence = warp_confidence(*descriptors, flow, noise)
    descriptor = sample(stylization.descriptor, flow, cv2.INTER_CUBIC)
    image = warp_array(stylization.image, flow, is_lasting)
    warped = Stylization(image, descriptor, sample(stylization.variance, flow))
    if validity is not None:
        confidence *= sample(validity, flow)
    return Reference(warped, confidence, flow)


@timed("warping")
def blend_references(references: Sequence[Reference]) -> tuple[Stylization, Mask]:
    """Averages references by weight and confidence. Also returns the highest confidence.

    The mean minimises the sum of their temporal losses (Ruder et al. 2016, eq. 9).
    """
    result = references[0].warped
    total: Any = 0
    for reference in references:
        weights = reference.weight * (cv2.pow(reference.confidence, _CONFIDENCE_EXPONENT) + 1e-9)
        total = total + weights
        result = result.blend(reference.warped, weights / total)
    return result, np.maximum.reduce([reference.confidence for reference in references])


def find_new_pixels(frame: FrameAnalysis, warped: Stylization, confidence: Mask) -> Mask:
    """Returns the pixels that need new strokes: disocclusions, and changed detail such as text."""
    changed = resize(warped.changed_detail(frame.content), size_of(confidence), "area")
    return np.maximum(disocclusion_mask(confidence), changed / np.float32(255))
