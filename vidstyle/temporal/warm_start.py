"""Builds the initial image of a frame from stylized frames, which are its references.

    initial(t) = warp(stylized(reference)) + content(t) − warp(content(reference))

Since each frame's own change is added, lighting, shadows and snow need no special handling. The
flow and the masks are at the working resolution (h, w). What is too thin for that is compared at
the output size (H, W); see `temporal.detail`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.flow.occlusion import disocclusion_mask, select_flow, warp_confidence
from vidstyle.nst.inputs import UpdateMasks
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import (
    add_saturated,
    blend_images,
    gaussian_blur,
    soft_threshold,
)
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.warp import sample, warp_array
from vidstyle.progress import ProgressCallback, timed
from vidstyle.temporal.analysis import FrameAnalysis, FrameContent
from vidstyle.temporal.detail import detail_change_mask, replace_detail, thin_edge_mask
from vidstyle.types import FloatArray, Flow, ImageUint8, Mask, Size

_CONFIDENCE_EXPONENT = 4
"""Sharpness of the blend. A low one causes ghosting, a high one switches references abruptly."""
_MAX_RELIGHT_LEVELS = 24
"""With more, a flash in a keyframe would clip the strokes for good."""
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

    def blend(self, other: Stylization, alpha: Mask) -> Stylization:
        """Interpolates towards `other` by `alpha`, (h, w). Equal pixels stay bit-identical."""
        if other is self or not alpha.any():
            return self
        large_alpha = resize(alpha, size_of(self.image), "bilinear")
        image = blend_images(self.image, other.image, large_alpha)
        change = alpha[..., None] * (other.descriptor - self.descriptor)
        return Stylization(image, self.descriptor + change)

    def relight(self, content: FrameContent, mask: Mask) -> Stylization:
        """Adopts a frame's smooth change of colours within a mask, (h, w).

        Otherwise old and new strokes would depict different exposures, and the old stop matching.
        """
        change = gaussian_blur(255 * mask[..., None] * (content.descriptor - self.descriptor), 4)
        change = soft_threshold(change, _CODEC_NOISE_LEVELS)
        change = change.clip(-_MAX_RELIGHT_LEVELS, _MAX_RELIGHT_LEVELS)
        change[..., 3:] = 0
        large = resize(change[..., :4], size_of(self.image), "bilinear")
        image = add_saturated(self.image, large, self.image.dtype)
        return Stylization(image, self.descriptor + change / np.float32(255))

    def changed_detail(self, content: FrameContent) -> ImageUint8:
        """Returns where a frame's detail is not the depicted one, (H, W) in [0, 255]."""
        depicted = np.asarray(cv2.convertScaleAbs(cv2.extractChannel(self.image, 3)), np.uint8)
        return detail_change_mask(
            content.detail, depicted, size_of(self.descriptor), content.noise.fine
        )

    def render(self, content: FrameContent) -> npt.NDArray[Any]:
        """Returns the image, (H, W, 3), corrected where a frame differs from the depicted one."""
        change = content.noise.remove((content.descriptor - self.descriptor)[..., :3])
        change = gaussian_blur(255 * change, 0.6)
        change = soft_threshold(change, _CODEC_NOISE_LEVELS)
        change = resize(change, size_of(self.image), "bilinear")
        colors = cv2.cvtColor(self.image, cv2.COLOR_RGBA2RGB)
        image = add_saturated(colors, change, colors.dtype)
        mask = self.changed_detail(content)
        return replace_detail(image, self.image, content.detail, mask, size_of(self.descriptor))


class Reference(NamedTuple):
    """A stylized frame, warped to the current frame."""

    warped: Stylization
    confidence: Mask
    flow: Flow
    """From the current frame into the reference."""


@timed("warping")
def warp_reference(
    analysis: FrameAnalysis,
    stylization: Stylization,
    flow: Flow,
    is_camera_static: bool,
    validity: Mask | None = None,
    always_lanczos: bool = False,
) -> Reference:
    """Warps a stylized frame to the current one, and rates the flow; see `select_flow`.

    Args:
        validity: for a keyframe, where it has strokes.
    """
    descriptors = analysis.content.descriptor, stylization.descriptor
    noise = analysis.content.noise.margin
    if is_camera_static or validity is not None:
        flow, confidence = select_flow(*descriptors, flow, is_camera_static, noise)
    else:  # the flow of a single frame has dragged little
        confidence = warp_confidence(*descriptors, flow, noise)
    descriptor = sample(stylization.descriptor, flow, cv2.INTER_CUBIC)
    warped = Stylization(warp_array(stylization.image, flow, always_lanczos), descriptor)
    if validity is not None:
        confidence *= sample(validity, flow)
    return Reference(warped, confidence, flow)


@timed("warping")
def blend_references(references: Sequence[tuple[float, Reference]]) -> tuple[Stylization, Mask]:
    """Averages (weight, reference) pairs by their confidence. Also returns the highest confidence.

    The mean minimises the sum of their temporal losses (Ruder et al. 2016, eq. 9).
    """
    result = references[0][1].warped
    total: Any = 0
    for weight, reference in references:
        weights = weight * (cv2.pow(reference.confidence, _CONFIDENCE_EXPONENT) + 1e-9)
        total = total + weights
        result = result.blend(reference.warped, weights / total)
    return result, np.maximum.reduce([reference.confidence for _, reference in references])


def find_new_pixels(analysis: FrameAnalysis, warped: Stylization, confidence: Mask) -> Mask:
    """Returns the pixels that need new strokes: disocclusions, and changed detail such as text."""
    changed = resize(warped.changed_detail(analysis.content), size_of(confidence), "area")
    return np.maximum(disocclusion_mask(confidence), changed / np.float32(255))


def optimize(
    analysis: FrameAnalysis,
    warped: Stylization,
    masks: tuple[Mask, Mask, Mask],
    stylize: Callable[..., torch.Tensor],
    progress: ProgressCallback,
    max_side: int | None = None,
) -> Stylization:
    """Optimises a frame from a warm start. The result is valid within the update mask.

    Args:
        masks: see `UpdateMasks`.
        stylize: `ImageStylizer.stylize_warm_start` or `ImageStylizer.stylize_changes`.
        max_side: in pixels. A larger frame is optimised at this size.
    """
    if not masks[0].any():
        return warped
    device = analysis.stylizer.device
    size = size_of(warped.image)
    size = fit_size(size, max_side or max(size), min_side=4)
    initial = to_tensor(resize(warped.image, size)[..., :3] / np.float32(255), device)
    tensors = UpdateMasks(*(to_tensor(mask, device) for mask in masks))
    image = stylize(
        initial.clamp(0, 1), remove_fade(analysis, size), tensors, analysis.blend, progress
    )
    return to_stylization(image, analysis, warped.image.dtype)


def remove_fade(analysis: FrameAnalysis, size: Size) -> torch.Tensor:
    """Returns the active area of a frame at full brightness, (1, 3, *size) in [0, 1]."""
    image = resize(analysis.frame.image[analysis.layout.active_area], size)
    return (to_tensor(image, analysis.stylizer.device) / analysis.brightness).clamp(0, 1)


def to_stylization(
    image: torch.Tensor, analysis: FrameAnalysis, dtype: npt.DTypeLike
) -> Stylization:
    """Pairs a stylized image, (1, 3, H, W) in [0, 1], with the content of its frame."""
    scale = 1 if dtype == np.uint8 else 255  # `to_array` scales integers only
    _, descriptor, detail, _ = analysis.content
    array = resize(to_array(scale * image.clamp(0, 1), dtype), size_of(detail))
    size = size_of(descriptor)
    if analysis.user_keyframe is None and analysis.stylizer.needs_edges(size_of(array)):
        strokes = np.dstack([array, np.full_like(detail, 128)])
        array = replace_detail(array, strokes, detail, thin_edge_mask(detail, size), size)
    return Stylization(cv2.merge([array, detail.astype(dtype)]), descriptor)
