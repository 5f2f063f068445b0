"""Propagates stylized frames to another frame, without evaluating the network.

    stylized(t) = content(t) + residual(reference)[correspondence],   residual = stylized − content

The correspondence is the optical flow where that is reliable, and a patch search elsewhere. Since
each frame's own content is added, lighting, shadows, snow and subtitles need no special handling.
Analysis runs at the working resolution (h, w), and only resampling at the output size (H, W).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.flow.occlusion import confidence_gain, disocclusion_mask, warp_confidence
from vidstyle.flow.warp import sample, warp
from vidstyle.ops.filters import (
    add_saturated,
    blend_images,
    gaussian_blur,
    high_pass,
    soft_threshold,
)
from vidstyle.ops.resize import resize, size_of
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.patch_synthesis import PatchIndex, synthesize_patches
from vidstyle.types import FloatArray, Flow, Mask

_CONFIDENCE_EXPONENT = 4
"""Sharpness of the blend. A low one causes ghosting, a high one switches references abruptly."""
_FALLBACK_CONFIDENCE = 0.9
"""Confidence of the keyframes below which the previous frame starts to contribute."""
_MIN_FLOW_GAIN = 0.01
"""Gain in confidence without which a static camera's flow counts as spurious."""
_FULL_PLATE_GAIN = 0.03
"""Gain in confidence at which the background plate replaces the keyframes."""
_MAX_SHADOW_MISMATCH = 0.12
"""Local loss of confidence up to which a moving region still counts as static background."""
_SUBJECT_CONTENT_WEIGHT = 0.6
_MIN_EDGE_LEVELS = 3
"""Detail below this many of 255 levels is photographic texture rather than an outline."""
_CODEC_NOISE_LEVELS = 8
"""Content changes below this many of 255 levels are dropped, so static regions stay constant."""


@dataclass(frozen=True)
class Stylization:
    """A stylized image and the content that it depicts. Their difference is the residual."""

    image: npt.NDArray[Any]
    """(H, W, 3) in [0, 255], without the frame's fade. uint8, or float32 for more precision."""
    descriptor: FloatArray
    """Per pixel, the content descriptor of the frame in which its strokes were created."""

    @cached_property
    def patch_index(self) -> PatchIndex:
        """Built on first use, since a calm shot does not need it."""
        return PatchIndex(self.image, self.descriptor)

    def blend(self, other: Stylization, alpha: Mask) -> Stylization:
        """Interpolates towards `other` by `alpha`, (h, w). Equal pixels stay bit-identical."""
        if not alpha.any():
            return self
        large_alpha = resize(alpha, size_of(self.image), "bilinear")
        image = blend_images(self.image, other.image, large_alpha)
        change = alpha[..., None] * (other.descriptor - self.descriptor)
        return Stylization(image, self.descriptor + change)

    def apply_to(self, descriptor: FloatArray) -> npt.NDArray[Any]:
        """Returns the image, plus the difference between a frame's content and the depicted one."""
        change = gaussian_blur(255 * (descriptor[..., :3] - self.descriptor[..., :3]), 0.6)
        change = soft_threshold(change, _CODEC_NOISE_LEVELS)
        change = resize(change, size_of(self.image), "bilinear")
        return add_saturated(self.image, change, self.image.dtype)


class Reference(NamedTuple):
    """A stylized frame, as seen from the current frame."""

    stylization: Stylization
    flow: Flow
    """From the current frame into the reference."""
    confidence: Mask
    weight: float
    """In (0, 1]; larger for a nearer frame."""


class Propagation(NamedTuple):
    """The result of `propagate`."""

    stylization: Stylization
    confidence: Mask
    """The highest warp confidence of a keyframe or the background plate."""


def create_reference(
    analysis: FrameAnalysis,
    stylization: Stylization,
    flow: Flow,
    weight: float = 1.0,
    is_camera_static: bool = False,
) -> Reference:
    """Rates the flow from a frame into a stylized frame.

    With a static camera, the flow is zeroed wherever that matches as well. Otherwise passing
    objects, shadows and snow would drag the strokes of a flat background along.
    """
    confidence = warp_confidence(analysis.content.descriptor, stylization.descriptor, flow)
    if is_camera_static:
        unwarped = _unwarped_confidence(analysis, stylization)
        is_static = confidence_gain(confidence, unwarped) < _MIN_FLOW_GAIN
        flow = flow * ~is_static[..., None]
        confidence = np.where(is_static, unwarped, confidence)
    return Reference(stylization, flow, confidence, weight)


def propagate(
    analysis: FrameAnalysis,
    keyframes: Sequence[Reference],
    background_plate: Stylization | None = None,
    previous: Stylization | None = None,
    always_lanczos: bool = False,
) -> Propagation:
    """Warps and blends the keyframes, and fills what they do not show with their patches.

    Args:
        keyframes: those before and after the frame.
        background_plate: used without warping, where it matches better.
        previous: the previous frame, used where no keyframe matches. A region is thus synthesised
            once and then follows the flow, so that it does not flicker.
        always_lanczos: for a result that will be warped again; see `warp`.
    """
    result = _warp_reference(keyframes[0], always_lanczos)
    total_weight = _blend_weight(keyframes[0])
    for keyframe in keyframes[1:]:
        weight = _blend_weight(keyframe)
        total_weight += weight
        result = result.blend(_warp_reference(keyframe), weight / total_weight)
    confidence = np.maximum.reduce([keyframe.confidence for keyframe in keyframes])

    if background_plate is not None:
        plate_confidence = _unwarped_confidence(analysis, background_plate)
        alpha = (confidence_gain(plate_confidence, confidence) / _FULL_PLATE_GAIN).clip(0, 1)
        result = result.blend(background_plate, alpha)
        confidence += alpha * (plate_confidence - confidence)

    best_confidence = confidence
    if previous is not None and confidence.min() < _FALLBACK_CONFIDENCE:
        fallback = create_reference(analysis, previous, analysis.backward_flow)
        weight = _blend_weight(fallback) * (_FALLBACK_CONFIDENCE - confidence).clip(0)
        result = result.blend(_warp_reference(fallback), weight / (weight + total_weight))
        best_confidence = np.maximum(confidence, fallback.confidence)

    mask = disocclusion_mask(best_confidence)
    if mask.any():
        descriptor = analysis.content.descriptor
        sources = [(keyframe.stylization.patch_index, keyframe.flow) for keyframe in keyframes]
        image = synthesize_patches(result.image, result.descriptor, descriptor, mask, sources)
        change = mask[..., None] * (descriptor - result.descriptor)
        result = Stylization(image, result.descriptor + change)
    return Propagation(result, confidence)


def restore_subjects(
    image: npt.NDArray[Any], analysis: FrameAnalysis, confidence: Mask
) -> npt.NDArray[Any]:
    """Keeps moving objects recognisable where no keyframe matches them.

    It weakens their residual and adds their edges at full resolution, as the saliency-weighted
    content loss does in keyframes.

    Args:
        image: (H, W, 3) in [0, 255]. It is changed in place.
        confidence: see `Propagation`.
    """
    mask = gaussian_blur(disocclusion_mask(confidence) * analysis.moving_mask, 1.5)
    if not mask.any():
        return image
    size = size_of(image)
    large_mask = resize(mask, size, "bilinear")
    left, top, width, height = cv2.boundingRect((large_mask > 0).view(np.uint8))
    region = np.s_[top : top + height, left : left + width]
    alpha = _SUBJECT_CONTENT_WEIGHT * large_mask[region]
    content = resize(255 * analysis.content.descriptor[..., :3], size)[region]
    blended = blend_images(image[region].astype(np.float32), content, alpha)

    luminance = cv2.cvtColor(analysis.frame.rgb[region], cv2.COLOR_RGB2GRAY).astype(np.float32)
    detail = high_pass(luminance, size[0] / len(mask))
    edges = large_mask[region] * soft_threshold(detail, _MIN_EDGE_LEVELS)
    image[region] = add_saturated(blended, cv2.merge([edges] * 3), image.dtype)
    return image


def _unwarped_confidence(analysis: FrameAnalysis, stylization: Stylization) -> Mask:
    """A moving object cannot be where it was, even if it has the colour of the background."""
    zero_flow = np.zeros_like(analysis.backward_flow)
    confidence = warp_confidence(analysis.content.descriptor, stylization.descriptor, zero_flow)
    # The moving mask also covers what has just been uncovered, and shadows. Both match well.
    mismatch = confidence_gain(np.ones_like(confidence), confidence) / _MAX_SHADOW_MISMATCH - 1
    return confidence * (1 - analysis.moving_mask * mismatch.clip(0, 1))


def _blend_weight(reference: Reference) -> FloatArray:
    return reference.weight * cv2.pow(reference.confidence, _CONFIDENCE_EXPONENT) + 1e-9


def _warp_reference(reference: Reference, always_lanczos: bool = False) -> Stylization:
    stylization = reference.stylization
    descriptor = sample(stylization.descriptor, reference.flow, cv2.INTER_CUBIC)
    return Stylization(warp(stylization.image, reference.flow, always_lanczos), descriptor)
