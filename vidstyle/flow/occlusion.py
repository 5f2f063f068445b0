"""Warp confidence and occlusion masks.

Frames are compared by a content descriptor, (h, w, 3 + styles) in [0, 1]: the frame at the working
resolution, without its fade and after linear colour transfer, followed by the weight of each style.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.flow.warp import jacobian_determinant, out_of_view_mask, sample
from vidstyle.ops.filters import gaussian_blur
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import BoolMask, FloatArray, Flow, Mask

FLOW_NOISE_PX = 0.1
NEIGHBORHOOD_PX = 15
"""Side of the window over which the warp confidence is pooled."""

_COLORS = slice(3)
_STYLES = slice(3, None)
_COLOR_TOLERANCE = 14 / 255
"""Photometric error at which the warp confidence is 0.5."""
_MIN_JACOBIAN = 0.5
"""Below it, the flow smears texture over a disocclusion, and the confidence drops."""
_ILLUMINATION_TOLERANCE = 0.05
"""Illumination changes below this RGB difference are ignored."""
_MAX_UNRELIABLE_FRACTION = 0.15
"""Fraction of a window that may have low confidence. Isolated pixels stay below, text does not."""
_CODEC_NOISE_LEVEL = 2.5 / 255


class WarpMatch(NamedTuple):
    """The comparison of a frame with a warped reference frame."""

    descriptor: FloatArray
    """The reference's content descriptor, warped and corrected for illumination."""
    illumination: FloatArray
    """(h, w, 3): the additive illumination change from the reference to the frame."""
    confidence: Mask


def occlusion_mask(backward_flow: Flow, forward_flow: Flow) -> Mask:
    """Returns 1 where the previous frame can be warped to the current one, and 0 elsewhere.

    A pixel is excluded if it fails the forward-backward consistency check, lies on a motion
    boundary, or comes from outside the frame (Ruder et al. 2016, arXiv 1604.08610, eq. 5 and 6).
    """
    warped_forward = sample(forward_flow, backward_flow)
    squared_norm = np.square(backward_flow).sum(axis=2)
    error = np.square(backward_flow + warped_forward).sum(axis=2)
    is_disoccluded = error > 0.01 * (squared_norm + np.square(warped_forward).sum(axis=2)) + 0.5
    gradient = np.square(np.gradient(backward_flow, axis=(0, 1))).sum(axis=(0, 3))
    is_boundary = gradient > 0.01 * squared_norm + 0.002
    is_out_of_view = out_of_view_mask(backward_flow, 0.5)
    return (~(is_disoccluded | is_boundary | is_out_of_view)).astype(np.float32)


def match_reference(descriptor: FloatArray, reference: FloatArray, flow: Flow) -> WarpMatch:
    """Compares two content descriptors, given the flow into the `reference`."""
    warped = sample(reference, flow)
    illumination = _estimate_illumination(descriptor[..., _COLORS], warped[..., _COLORS])
    warped[..., _COLORS] += illumination
    error = np.abs(gaussian_blur((descriptor - warped)[..., _COLORS], 1)).mean(axis=2)
    confidence = cv2.blur(1 / (1 + (error / _COLOR_TOLERANCE) ** 2), (5, 5))
    confidence *= (jacobian_determinant(gaussian_blur(flow, 1.5)) / _MIN_JACOBIAN).clip(0, 1)
    confidence[out_of_view_mask(flow, FLOW_NOISE_PX)] = 0
    missing_styles = (descriptor - warped)[..., _STYLES].clip(0).sum(axis=2)
    return WarpMatch(warped, illumination, confidence * (1 - missing_styles))


def _estimate_illumination(image: FloatArray, reference: FloatArray) -> FloatArray:
    """Returns the smooth additive change from `reference` to `image`, (h, w, 3).

    It is measured where their details correlate, so that a new object does not count as lighting.
    """
    height, width = size_of(image)
    size = max(height // 4, 1), max(width // 4, 1)
    small = resize(image, size, "area")
    small_reference = resize(reference, size, "area")
    base = gaussian_blur(small, 2)
    reference_base = gaussian_blur(small_reference, 2)
    correlation = gaussian_blur((small - base) * (small_reference - reference_base), 4)
    weight = correlation.mean(axis=2, keepdims=True).clip(0)
    total_weight = np.atleast_3d(gaussian_blur(weight, 4)) + 1e-6
    change = gaussian_blur(weight * (base - reference_base), 4) / total_weight
    magnitude = np.abs(change).max(axis=2, keepdims=True)
    change *= (magnitude / _ILLUMINATION_TOLERANCE - 1).clip(0, 1)
    return resize(change, (height, width), "bilinear")


def disocclusion_mask(confidence: Mask) -> Mask:
    """Thresholds the warp confidence, drops isolated pixels, closes gaps and feathers the edge."""
    unreliable = (confidence < 0.5).astype(np.float32)
    density = cv2.blur(unreliable, (NEIGHBORHOOD_PX, NEIGHBORHOOD_PX))
    eroded = cv2.erode((density > _MAX_UNRELIABLE_FRACTION).astype(np.float32), np.ones((5, 5)))
    return np.asarray(cv2.blur(eroded, (5, 5)), np.float32)


def dilate_disocclusion(mask: Mask) -> Mask:
    """Dilates a disocclusion mask to include the faint outline of moving objects."""
    return np.asarray(cv2.dilate(mask, np.ones((9, 9))), np.float32)


def camera_disocclusion_mask(flows: Sequence[Flow]) -> Mask:
    """Returns the pixels that camera motion has moved out of view in every reference frame."""
    is_visible = np.zeros(size_of(flows[0]), bool)
    for flow in flows:
        is_visible |= is_camera_static(flow) | ~out_of_view_mask(flow, FLOW_NOISE_PX)
    return disocclusion_mask(is_visible.astype(np.float32))


def change_mask(descriptor: FloatArray, previous: FloatArray) -> BoolMask:
    """Returns where two content descriptors differ by more than codec noise."""
    difference = np.abs(cv2.blur(descriptor - previous, (5, 5)))
    return np.asarray(difference.max(axis=2) > _CODEC_NOISE_LEVEL)


def is_camera_static(flow: Flow) -> bool:
    """Returns whether the median flow is within its noise."""
    return bool(np.median(np.linalg.norm(flow, axis=2)) <= FLOW_NOISE_PX)


def warp_distortion(flow: Flow) -> float:
    """Returns the median norm of the flow's spatial gradient. A zoom by 10 % has about 0.13."""
    smooth = gaussian_blur(flow, 8)  # in flat regions, fine variation is noise
    dy, dx = np.gradient(smooth, axis=(0, 1))
    norms = np.linalg.norm(np.dstack([dy, dx]), axis=2)
    in_view = norms[~out_of_view_mask(flow, FLOW_NOISE_PX)]
    return float(np.median(in_view)) if in_view.size else 0.0
