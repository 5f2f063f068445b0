"""Warp confidence and occlusion masks.

Frames are compared by a content descriptor, (h, w, C) in [0, 1]: the frame at the working
resolution, without its fade and after colour transfer. A fourth channel marks skin, which may have
the colour of the background by then. Masks or several styles add one with the weight of each style.
"""

from __future__ import annotations

from functools import partial

import cv2
import numpy as np
import torch

from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import (
    fit_camera_motion,
    flow_to_grid,
    out_of_view_mask,
    sample,
    warp,
    warp_distortion,
)
from vidstyle.types import FloatArray, Flow, Mask

_FLOW_NOISE_PX = 0.05
_FLOW_PX_PER_NOISE = 3.0
"""Error of the flow in proportion to the noise of the images."""
_BLUR_PX_PER_NOISE = 6.0
_NEIGHBORHOOD_PX = 5, 5
_WINDOW_PX = 15, 15
"""The window over which the warp confidence is pooled."""

_STATIC_CAMERA_MARGIN = -0.01
_MOVING_CAMERA_MARGIN = 0.1
"""Gain in warp confidence above which the camera's motion replaces the flow."""
_APPEARANCE = slice(4)
_STYLES = slice(4, None)
_COLOR_TOLERANCE = 16 / 255
"""Photometric error at which the warp confidence is 0.5."""
_MAX_DISTORTION = 0.5
"""A warp with more smears or aliases the strokes. At twice as much, the confidence is 0."""
_ILLUMINATION_TOLERANCE = 0.05
"""Illumination changes below this RGB difference are ignored."""
_MAX_UNRELIABLE_FRACTION = 0.15
"""Fraction of a window that may have low confidence. Isolated pixels stay below, text does not."""
_DISTORTION_SIGMA_PX = 1.5
_TEXTURE_SIGMA_PX = 2
_ILLUMINATION_CELL_PX = 4
_ILLUMINATION_SIGMA_CELLS = 4
_MIN_STATIC_FRACTION = 0.25
_MAX_DRIFT_FRACTION = 1 / 3
"""Of the error of single vectors."""
_MAX_REPEAT_DIFFERENCE = 2.5 / 255


def occlusion_mask(backward_flow: torch.Tensor, forward_flow: torch.Tensor) -> torch.Tensor:
    """Returns 1 where the previous frame can be warped to the current one, and 0 elsewhere.

    With the backward flow b and the forward flow f, warped by b, a pixel is excluded if it is
    disoccluded, `|b + f|² > 0.01 (|b|² + |f|²) + 0.5`, lies on a motion boundary,
    `|∇b|² > 0.01 |b|² + 0.002`, or comes from outside the frame (Ruder et al. 2016, arXiv
    1604.08610, eq. 5 and 6). The mask, (N, 1, H, W), is binary, so it has no gradient.

    Args:
        backward_flow: (N, 2, H, W), (dx, dy) in pixels, from the current frame into the previous.
        forward_flow: the same, from the previous frame into the current one.

    Example:
        >>> flow = torch.ones(1, 2, 2, 3)
        >>> vidstyle.occlusion_mask(flow, -flow)
        tensor([[[[1., 1., 0.],
                  [0., 0., 0.]]]])
    """

    def square(*fields: torch.Tensor) -> torch.Tensor:
        return torch.cat(fields, dim=1).square().sum(dim=1, keepdim=True)

    backward, forward = backward_flow, warp(forward_flow, backward_flow)
    is_disoccluded = square(backward + forward) > 0.01 * square(backward, forward) + 0.5
    is_boundary = square(*torch.gradient(backward, dim=(2, 3))) > 0.01 * square(backward) + 0.002
    is_out_of_view = flow_to_grid(backward, size_of(backward)).abs().amax(dim=3)[:, None] > 1
    return (~(is_disoccluded | is_boundary | is_out_of_view)).to(backward.dtype)


def warp_confidence(
    descriptor: FloatArray, reference: FloatArray, flow: Flow, noise: float = 0.0
) -> Mask:
    """Returns how well a warped `reference` matches a content descriptor.

    It is low where the colours differ by more than lighting explains, where the flow distorts
    the reference or leaves it, and where the reference has another style. Differences up to
    `noise`, in [0, 1], do not count.
    """
    warped = sample(reference, flow)
    colors, warped_colors = descriptor[..., _APPEARANCE], warped[..., _APPEARANCE]
    illumination = _estimate_illumination(colors, warped_colors)
    sigma = 1 + _BLUR_PX_PER_NOISE * noise
    difference = np.abs(gaussian_blur(colors - warped_colors - illumination, sigma))
    difference = np.maximum(difference - noise / (2 * sigma), 0)  # what the blur leaves of it
    error = cv2.transform(difference, np.full((1, 4), 1 / 3))
    confidence = cv2.blur(1 / (1 + np.square(error / _COLOR_TOLERANCE)), _NEIGHBORHOOD_PX)
    confidence *= (
        2 - gaussian_blur(warp_distortion(flow), _DISTORTION_SIGMA_PX) / _MAX_DISTORTION
    ).clip(0, 1)
    confidence *= 1 - np.square(missing_style_weight(descriptor, warped))
    return np.asarray(confidence * ~out_of_view_mask(flow), np.float32)


def missing_style_weight(descriptor: FloatArray, reference: FloatArray) -> Mask:
    """Returns the total style weight that a content descriptor has and the `reference` lacks."""
    return (descriptor[..., _STYLES] - reference[..., _STYLES]).clip(0).sum(axis=2).clip(0, 1)


def select_flow(
    descriptor: FloatArray, reference: FloatArray, flow: Flow, is_static: bool, noise: float = 0.0
) -> tuple[Flow, Mask]:
    """Replaces a flow by the camera's motion where that matches, and returns its warp confidence.

    Otherwise passing objects, shadows and snow would drag the strokes of the background along.
    A static camera wins a tie. A moving one loses it, since its model has no parallax.
    """
    camera = 0 * flow if is_static else fit_camera_motion(flow)
    confidence = warp_confidence(descriptor, reference, flow, noise)
    camera_confidence = warp_confidence(descriptor, reference, camera, noise)
    if not is_static:  # a flat subject matches roughly under any motion
        camera_confidence *= np.square(camera_confidence)
    gain = cv2.blur(camera_confidence - confidence, _WINDOW_PX)
    is_camera = gain > (_STATIC_CAMERA_MARGIN if is_static else _MOVING_CAMERA_MARGIN)
    selected = np.where(is_camera[..., None], camera, flow)
    return selected, np.where(is_camera, camera_confidence, confidence)


def _estimate_illumination(image: FloatArray, reference: FloatArray) -> FloatArray:
    """Returns the smooth additive change from `reference` to `image`, (h, w, C).

    It is measured where their details correlate, so that a new object does not count as lighting.
    """
    size = size_of(image)
    cells = size[0] // _ILLUMINATION_CELL_PX, size[1] // _ILLUMINATION_CELL_PX
    after, before = (resize(one, cells, "area") for one in (image, reference))
    pool = partial(gaussian_blur, sigma=_ILLUMINATION_SIGMA_CELLS)
    correlation = pool(high_pass(after, _TEXTURE_SIGMA_PX) * high_pass(before, _TEXTURE_SIGMA_PX))
    weight = correlation.mean(axis=2, keepdims=True).clip(0)
    change = pool(weight * gaussian_blur(after - before, _TEXTURE_SIGMA_PX))
    change /= pool(weight)[..., None] + 1e-6
    magnitude = np.abs(change).max(axis=2, keepdims=True)
    change *= (magnitude / _ILLUMINATION_TOLERANCE - 1).clip(0, 1)
    return resize(change, size, "bilinear")


def disocclusion_mask(confidence: Mask) -> Mask:
    """Returns the regions of low warp confidence."""
    return clean_mask(1 - confidence)


def clean_mask(mask: Mask) -> Mask:
    """Thresholds a mask, drops isolated pixels, closes gaps and feathers the edge."""
    unreliable = (mask > 0.5).astype(np.float32)
    density = cv2.blur(unreliable, _WINDOW_PX)
    eroded = cv2.erode(
        (density > _MAX_UNRELIABLE_FRACTION).astype(np.float32), np.ones(_NEIGHBORHOOD_PX)
    )
    return np.asarray(cv2.blur(eroded, _NEIGHBORHOOD_PX), np.float32)


def has_content_changed(descriptor: FloatArray, previous: FloatArray) -> bool:
    """Returns whether two content descriptors differ anywhere by more than codec noise."""
    difference = np.abs(cv2.blur(descriptor - previous, _NEIGHBORHOOD_PX))
    return bool(difference.max() > _MAX_REPEAT_DIFFERENCE)


def is_camera_static(image: FloatArray, flow: Flow, noise: float = 0.0) -> bool:
    """Returns whether a quarter of the textured pixels of (h, w, 3) move by no more than noise."""
    texture = cv2.blur(np.abs(high_pass(image[..., 1], _TEXTURE_SIGMA_PX)), _NEIGHBORHOOD_PX)[
        ::2, ::2
    ]
    vectors = flow[::2, ::2][texture >= np.median(texture)]
    tolerance = _FLOW_NOISE_PX + _FLOW_PX_PER_NOISE * noise
    slow = vectors[np.linalg.norm(vectors, axis=1) <= tolerance]
    if len(slow) < _MIN_STATIC_FRACTION * len(vectors):
        return False
    drift = np.linalg.norm(slow.mean(axis=0))  # noise cancels out, and a slow pan does not
    return bool(drift <= max(_FLOW_NOISE_PX, _MAX_DRIFT_FRACTION * tolerance))
