"""Propagates stylized frames to another frame, without evaluating the network.

    stylized(t) = stylized(key)[correspondence] + content(t) − content(key)[correspondence]

The correspondence is the optical flow where that is reliable, and a patch search elsewhere. Since
each frame's own change is added, lighting, shadows and snow need no special handling.
Correspondences are found at the working resolution (h, w). What is too thin for that is compared
at the output size (H, W); see `temporal.detail`.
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
from vidstyle.ops.filters import (
    add_saturated,
    blend_images,
    gaussian_blur,
    soft_threshold,
)
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import sample, warp_array
from vidstyle.temporal.analysis import FrameAnalysis, FrameContent
from vidstyle.temporal.detail import detail_change_mask, replace_detail
from vidstyle.temporal.patch_synthesis import PatchIndex, synthesize_patches
from vidstyle.types import FloatArray, Flow, ImageUint8, Mask

_CONFIDENCE_EXPONENT = 4
"""Sharpness of the blend. A low one causes ghosting, a high one switches references abruptly."""
_FALLBACK_CONFIDENCE = 0.9
"""Confidence of the keyframes below which the previous frame starts to contribute."""
_MIN_FLOW_GAIN = 0.01
"""Gain in confidence without which a static camera's flow counts as spurious."""
_CODEC_NOISE_LEVELS = 8
"""Content changes below this many of 255 levels are dropped, so static regions stay constant."""


@dataclass(frozen=True)
class Stylization:
    """A stylized image and the content that it depicts. Their difference is the residual."""

    image: npt.NDArray[Any]
    """(H, W, 4) in [0, 255]: RGB without the frame's fade, and the `Detail` that it depicts.
    uint8, or float32 for more precision."""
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

    def changed_detail(self, content: FrameContent) -> ImageUint8:
        """Returns where a frame's detail is not the depicted one, (H, W) in [0, 255]."""
        depicted = np.asarray(cv2.convertScaleAbs(cv2.extractChannel(self.image, 3)), np.uint8)
        return detail_change_mask(content.detail, depicted, size_of(self.descriptor))

    def render(self, content: FrameContent) -> npt.NDArray[Any]:
        """Returns the image, (H, W, 3), corrected where a frame differs from the depicted one."""
        change = gaussian_blur(255 * (content.descriptor - self.descriptor)[..., :3], 0.6)
        change = soft_threshold(change, _CODEC_NOISE_LEVELS)
        change = resize(change, size_of(self.image), "bilinear")
        colors = cv2.cvtColor(self.image, cv2.COLOR_RGBA2RGB)
        image = add_saturated(colors, change, colors.dtype)
        mask = self.changed_detail(content)
        return replace_detail(image, self.image, content.detail, mask, size_of(self.descriptor))


class Reference(NamedTuple):
    """A stylized frame, as seen from the current frame."""

    stylization: Stylization
    flow: Flow
    """From the current frame into the reference."""
    warped: Stylization
    confidence: Mask
    weight: float
    """In (0, 1]; larger for a nearer frame."""


class Propagation(NamedTuple):
    """The result of `propagate`."""

    stylization: Stylization
    confidence: Mask
    """The highest warp confidence of a keyframe."""
    renewed: Mask
    """Where the strokes are new."""


def create_reference(
    analysis: FrameAnalysis,
    stylization: Stylization,
    flow: Flow,
    weight: float = 1.0,
    is_camera_static: bool = False,
    always_lanczos: bool = False,
) -> Reference:
    """Warps a stylized frame to the current one, and rates the flow.

    With a static camera, the flow is zeroed wherever that matches as well. Otherwise passing
    objects, shadows and snow would drag the strokes of a flat background along.
    """
    confidence = warp_confidence(analysis.content.descriptor, stylization.descriptor, flow)
    if is_camera_static:
        unwarped = warp_confidence(analysis.content.descriptor, stylization.descriptor, 0 * flow)
        is_static = confidence_gain(confidence, unwarped) < _MIN_FLOW_GAIN
        flow = flow * ~is_static[..., None]
        confidence = np.where(is_static, unwarped, confidence)
    descriptor = sample(stylization.descriptor, flow, cv2.INTER_CUBIC)
    warped = Stylization(warp_array(stylization.image, flow, always_lanczos), descriptor)
    return Reference(stylization, flow, warped, confidence, weight)


def propagate(
    analysis: FrameAnalysis,
    keyframes: Sequence[Reference],
    previous: Stylization | None = None,
) -> Propagation:
    """Warps and blends the keyframes, and fills what they do not show with their patches.

    Args:
        keyframes: those before and after the frame.
        previous: the previous frame, used where no keyframe matches. A region is thus synthesised
            once and then follows the flow, so that it does not flicker.
    """
    result = keyframes[0].warped
    total_weight = _blend_weight(keyframes[0])
    for keyframe in keyframes[1:]:
        weight = _blend_weight(keyframe)
        total_weight += weight
        result = result.blend(keyframe.warped, weight / total_weight)
    confidence = np.maximum.reduce([keyframe.confidence for keyframe in keyframes])

    best_confidence = confidence
    if previous is not None and confidence.min() < _FALLBACK_CONFIDENCE:
        fallback = create_reference(analysis, previous, analysis.backward_flow)
        weight = _blend_weight(fallback) * (_FALLBACK_CONFIDENCE - confidence).clip(0)
        result = result.blend(fallback.warped, weight / (weight + total_weight))
        best_confidence = np.maximum(confidence, fallback.confidence)

    mask = disocclusion_mask(best_confidence)
    if mask.any():
        descriptor = analysis.content.descriptor
        sources = [(keyframe.stylization.patch_index, keyframe.flow) for keyframe in keyframes]
        image = synthesize_patches(result.image, result.descriptor, descriptor, mask, sources)
        change = mask[..., None] * (descriptor - result.descriptor)
        result = Stylization(image, result.descriptor + change)
    return Propagation(result, confidence, mask)


def _blend_weight(reference: Reference) -> FloatArray:
    return reference.weight * cv2.pow(reference.confidence, _CONFIDENCE_EXPONENT) + 1e-9
