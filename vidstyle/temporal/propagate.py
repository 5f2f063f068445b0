"""Propagates stylized frames to another frame by warping and blending them.

With a static camera, unwarped frames and a background plate are candidates too, so that a region
gets its earlier strokes back when it is uncovered.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.flow.occlusion import (
    NEIGHBORHOOD_PX,
    dilate_disocclusion,
    disocclusion_mask,
    match_reference,
)
from vidstyle.flow.warp import sample, warp
from vidstyle.ops.filters import high_pass
from vidstyle.ops.resize import resize, size_of
from vidstyle.progress import timed
from vidstyle.types import FloatArray, Flow, Mask, Size

_CONFIDENCE_EXPONENT = 3
"""Sharpness of the blend. A low one causes ghosting, a high one switches references abruptly."""
_STATIC_CONFIDENCE_MARGIN = 0.05
"""Advantage that an unwarped frame needs, so that it does not show through moving objects."""
_DETAIL_SIGMA_PX = 0.7


class Stylization(NamedTuple):
    """A stylized image and the content that it depicts."""

    image: FloatArray
    """(H, W, 3) in [0, 1], without the frame's fade."""
    descriptor: FloatArray
    """Per pixel, the content descriptor of the frame in which it was last optimised."""


class Reference(NamedTuple):
    """A stylized frame to propagate from."""

    stylization: Stylization
    flow: Flow
    """From the current frame into the reference."""
    weight: float
    """Larger for a nearer frame."""


@timed("propagation")
def blend_references(
    descriptor: FloatArray, references: Sequence[Reference]
) -> tuple[Stylization, Mask]:
    """Warps the references, blends them by weight and confidence, and restores their sharpness.

    Returns:
        The blend, and the highest warp confidence of any reference, (h, w).
    """
    first = references[0]
    result, confidence = _warp_stylization(descriptor, first.stylization, first.flow)
    contrast = _warp_contrast(first)
    total_weight = first.weight * confidence**_CONFIDENCE_EXPONENT
    for reference in references[1:]:
        other, other_confidence = _warp_stylization(
            descriptor, reference.stylization, reference.flow
        )
        weight = reference.weight * other_confidence**_CONFIDENCE_EXPONENT
        total_weight = total_weight + weight
        alpha = weight / (total_weight + 1e-6)
        result = _blend(result, other, alpha)
        contrast = contrast + alpha * (_warp_contrast(reference) - contrast)
        confidence = np.maximum(confidence, other_confidence)
    return Stylization(_sharpen(result.image, contrast), result.descriptor), confidence


@timed("propagation")
def blend_static_references(
    descriptor: FloatArray, result: Stylization, confidence: Mask, candidates: Sequence[Stylization]
) -> tuple[Stylization, Mask]:
    """Updates the output of `blend_references` where an unwarped candidate matches better."""
    zero_flow = np.zeros((*confidence.shape, 2), np.float32)
    for candidate in candidates:
        other, other_confidence = _warp_stylization(descriptor, candidate, zero_flow)
        advantage = cv2.blur(other_confidence - confidence, (NEIGHBORHOOD_PX, NEIGHBORHOOD_PX))
        alpha = (advantage / _STATIC_CONFIDENCE_MARGIN).clip(0, 1)
        result = _blend(result, other, alpha)
        confidence = confidence + alpha * (other_confidence - confidence)
    return result, confidence


def update_background_plate(
    plate: Stylization, previous: Stylization, descriptor: FloatArray
) -> Stylization:
    """Copies the `previous` keyframe into the plate where the new one's `descriptor` differs."""
    zero_flow = np.zeros((*size_of(descriptor), 2), np.float32)
    confidence = match_reference(descriptor, previous.descriptor, zero_flow).confidence
    return _blend(plate, previous, dilate_disocclusion(disocclusion_mask(confidence)))


def _warp_stylization(
    descriptor: FloatArray, stylization: Stylization, flow: Flow
) -> tuple[Stylization, Mask]:
    """Warps a stylization and corrects its illumination. Also returns the warp confidence."""
    match = match_reference(descriptor, stylization.descriptor, flow)
    image = warp(stylization.image, flow)
    image = image + resize(match.illumination, size_of(image), "bilinear")
    return Stylization(image, match.descriptor), match.confidence


def _blend(start: Stylization, end: Stylization, alpha: Mask) -> Stylization:
    """Interpolates linearly. Pixels that are equal in both stay bit-identical."""
    large_alpha = resize(alpha, size_of(start.image), "bilinear")[..., None]
    return Stylization(
        start.image + large_alpha * (end.image - start.image),
        start.descriptor + alpha[..., None] * (end.descriptor - start.descriptor),
    )


def _sharpen(image: FloatArray, contrast: FloatArray) -> FloatArray:
    """Applies unsharp masking to reach a local `contrast`, (h, w), that resampling has reduced."""
    size = size_of(contrast)
    detail = _detail(image)
    deficit = contrast - _local_rms(detail, size)
    gain = _local_rms(high_pass(detail, _DETAIL_SIGMA_PX), size)  # the filter is linear
    amount = resize((deficit / gain).clip(-1, 1), size_of(image), "bilinear")
    return image + (amount * detail)[..., None]


def _warp_contrast(reference: Reference) -> FloatArray:
    """Returns the local contrast of a reference, (h, w), warped to the current frame."""
    contrast = _local_rms(_detail(reference.stylization.image), size_of(reference.flow))
    return sample(contrast, reference.flow)


def _detail(image: FloatArray) -> FloatArray:
    gray = np.asarray(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), np.float32)
    return high_pass(gray, _DETAIL_SIGMA_PX)


def _local_rms(values: FloatArray, size: Size) -> FloatArray:
    mean_square = cv2.GaussianBlur(resize(np.square(values), size, "area"), (9, 9), 0)
    return np.sqrt(mean_square + 1e-6, dtype=np.float32)
