"""What the loops carry from frame to frame. A stylized frame is kept with the content it depicts:

    output(t) = warp(stylized(reference)) + content(t) − warp(content(reference))

Since each frame's own change is added, lighting, shadows and snow need no special handling. The
flow and the masks are at the working resolution (h, w). What is too thin for that is compared at
the output size (H, W); see `temporal.detail`.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.filters import (
    add_saturated,
    blend_images,
    gaussian_blur,
    soft_threshold,
)
from vidstyle.ops.resize import resize, size_of
from vidstyle.temporal.analysis import FrameContent
from vidstyle.temporal.detail import detail_change_mask, replace_detail
from vidstyle.temporal.sharpness import restore_variance
from vidstyle.types import FloatArray, Flow, ImageUint8, Mask

_CHANGE_SIGMA_PX = 0.6
_RELIGHT_SIGMA_PX = 4
_MAX_RELIGHT_LEVELS = 24
"""With more, a flash in a keyframe would clip the strokes for good."""
_CODEC_NOISE_LEVELS = 8
"""Content changes below this many of 255 levels are dropped, so static regions stay constant."""


class Stylization(NamedTuple):
    """A stylized image and the content that it depicts. Their difference is the residual."""

    image: npt.NDArray[Any]
    """(H, W, 4) in [0, 255]: RGB without the frame's fade, and the `Detail` that it depicts.
    uint8, or float32 for more precision."""
    descriptor: FloatArray
    """Per pixel, the content descriptor of the frame in which its strokes were created."""
    variance: FloatArray
    """(h, w): that of their finest band at that time; see `temporal.sharpness`."""

    def blend(self, other: Stylization, alpha: Mask) -> Stylization:
        """Interpolates towards `other` by `alpha`, (h, w). Equal pixels stay bit-identical."""
        if other is self or not alpha.any():
            return self
        large_alpha = resize(alpha, size_of(self.image), "bilinear")
        image = blend_images(self.image, other.image, large_alpha)
        change = alpha[..., None] * (other.descriptor - self.descriptor)
        variance = self.variance + alpha * (other.variance - self.variance)
        return Stylization(image, self.descriptor + change, variance)

    def relight(self, content: FrameContent, mask: Mask) -> Stylization:
        """Adopts a frame's smooth change of colours within a mask, (h, w).

        Otherwise old and new strokes would depict different exposures, and the old stop matching.
        """
        change = gaussian_blur(
            255 * mask[..., None] * (content.descriptor - self.descriptor), _RELIGHT_SIGMA_PX
        )
        change = soft_threshold(change, _CODEC_NOISE_LEVELS)
        change = change.clip(-_MAX_RELIGHT_LEVELS, _MAX_RELIGHT_LEVELS)
        change[..., 3:] = 0
        large = resize(change[..., :4], size_of(self.image), "bilinear")
        image = add_saturated(self.image, large, self.image.dtype)
        return Stylization(image, self.descriptor + change / np.float32(255), self.variance)

    def changed_detail(self, content: FrameContent) -> ImageUint8:
        """Returns where a frame's detail is not the depicted one, (H, W) in [0, 255]."""
        depicted = np.asarray(cv2.convertScaleAbs(cv2.extractChannel(self.image, 3)), np.uint8)
        return detail_change_mask(
            content.detail, depicted, size_of(self.descriptor), content.noise.fine
        )

    def correct(self, content: FrameContent) -> Stylization:
        """Returns a copy with the colours of `render`."""
        return self._replace(image=np.dstack([self.render(content), self.image[..., 3]]))

    def render(self, content: FrameContent) -> npt.NDArray[Any]:
        """Returns the image, (H, W, 3), corrected where a frame differs from the depicted one."""
        change = content.noise.remove((content.descriptor - self.descriptor)[..., :3])
        change = gaussian_blur(255 * change, _CHANGE_SIGMA_PX)
        change = soft_threshold(change, _CODEC_NOISE_LEVELS)
        change = resize(change, size_of(self.image), "bilinear")
        colors = restore_variance(cv2.cvtColor(self.image, cv2.COLOR_RGBA2RGB), self.variance)
        image = add_saturated(colors, change, colors.dtype)
        mask = self.changed_detail(content)
        depicted = cv2.extractChannel(self.image, 3)
        return replace_detail(image, depicted, content.detail, mask, size_of(self.descriptor))


class Keyframe(NamedTuple):
    """A stylized keyframe and the state accumulated up to it."""

    stylization: Stylization
    log_magnification: FloatArray
    """(h, w): by how much warping has scaled the strokes since they were created."""
    validity: Mask
    """Where it has strokes."""
    renewed: Mask
    """Where they are new."""

    @classmethod
    def without_history(cls, stylization: Stylization) -> Keyframe:
        """Returns a keyframe that does not depend on an earlier one."""
        zeros = np.zeros(size_of(stylization.descriptor), np.float32)
        return cls(stylization, zeros, 1 - zeros, zeros)


class DebugMaps(NamedTuple):
    """How a frame was made. All are at the working resolution, without letterbox bars."""

    backward_flow: Flow
    confidence: Mask
    renewed: Mask
    """Where the strokes are new."""

    def add_renewed(self, mask: Mask) -> DebugMaps:
        """Includes the new strokes of a keyframe."""
        confidence = self.confidence * (1 - mask)
        return DebugMaps(self.backward_flow, confidence, np.maximum(self.renewed, mask))


class LoopState(NamedTuple):
    """The state after a frame."""

    previous: Stylization
    """That frame."""
    keyframe: Keyframe
    """The latest one that has been stylized."""
    maps: DebugMaps
