"""Extraction and tracking of overlays: small edits on a user keyframe, such as a hat on a head.

Each connected component of an overlay is a layer that moves by a similarity transform. A layer
follows the camera until an object that was under it in the keyframe moves, and then that object.
Tracking runs on frames downscaled to `TRACKING_SIDE_PX`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.flow.estimators import FlowEstimator
from vidstyle.flow.warp import flow_to_positions
from vidstyle.ops.resize import resize, size_of
from vidstyle.tracking.matting import TRACKING_SIDE_PX, downscale_for_tracking
from vidstyle.types import (
    BoolMask,
    FloatArray,
    Flow,
    Frame,
    ImageArray,
    ImageUint8,
    to_uint8,
    to_uint16,
)

PremultipliedRgba = npt.NDArray[np.uint16]
"""(H, W, 4) RGBA with premultiplied alpha."""
Points = npt.NDArray[np.float32]
"""(N, 2) as (x, y) in pixels at the tracking resolution."""
Transform = npt.NDArray[np.float64]
"""(2, 3) similarity transform of `Points`: rotation, uniform scale and translation."""

# Differences, alpha and brightness are in 8-bit levels.
_MAX_JPEG_DIFFERENCE = 12.0
"""Difference between keyframe and frame that compression can explain. Alpha is 0 up to here."""
_MIN_OPAQUE_DIFFERENCE = 64
"""Difference from which alpha is 1."""
_MIN_COVERAGE_ALPHA = 100
"""Blurred alpha above which a pixel counts as edited. JPEG artefacts stay below it."""
_MAX_OVERLAY_FRACTION = 0.2
"""Edited fraction of a frame above which the keyframe is a full stylization, not an overlay."""
_LAYER_MARGIN_PX = 6
"""Margin that is tracked together with a layer. Layers whose margins touch are merged."""
_NORMALIZED_BRIGHTNESS = 110
"""Mean of the tracked frames. Normalising it makes tracking invariant to fades and flashes."""
_MAX_COLOR_DIFFERENCE = 24
"""Difference up to which a tracked point still matches its colour."""
_MIN_MOTION_DIFFERENCE = 8
"""Difference from the camera-compensated previous frame above which a point has moved."""
_MAX_INLIER_DISTANCE_PX = 1.5
_MIN_SUPPORT_FRACTION = 0.05
"""Fraction of a layer's points needed to determine its motion. It is small because a hat covers
more of the background than of the head."""
_MIN_SUPPORT_POINTS = 9


@dataclass(frozen=True, slots=True)
class OverlayLayer:
    """One connected component of an overlay."""

    rgba: PremultipliedRgba
    """At the size of the frame."""
    points: Points
    """The pixels under and around the layer, which are tracked."""


PlacedLayers = list[tuple[OverlayLayer, Transform]]
"""The layers that are visible in a frame, each with its transform from the keyframe."""


def is_changed(keyframe: ImageArray, frame: ImageUint8) -> bool:
    """Returns whether a user keyframe differs from its frame by more than compression artefacts.

    Both are (H, W, 3) and of the same size.
    """
    return bool(_coverage_mask(_difference_matte(keyframe, frame)).any())


def extract_layers(keyframe: ImageArray, frame: ImageUint8) -> list[OverlayLayer]:
    """Separates the edits in a user keyframe from its frame, (H, W, 3) of the same size.

    Returns no layers if more than 20 % of the frame is edited.
    """
    overlay = _difference_matte(keyframe, frame)
    coverage = _coverage_mask(overlay)
    if coverage.mean() > _MAX_OVERLAY_FRACTION:
        return []
    kernel = np.ones((2 * _LAYER_MARGIN_PX + 1, 2 * _LAYER_MARGIN_PX + 1), np.uint8)
    count, labels = cv2.connectedComponents(cv2.dilate(coverage.astype(np.uint8), kernel))
    layers = []
    for label in range(1, count):
        component = labels == label
        mask = resize(component.astype(np.float32), size_of(frame)) > 0.5
        points = np.argwhere(component)[:, ::-1].astype(np.float32)
        layers.append(OverlayLayer(overlay * mask[..., None], points))
    return layers


def track_layers(
    overlays: Mapping[int, Sequence[OverlayLayer]],
    frames: Iterable[Frame],
    estimate_flow: FlowEstimator,
) -> dict[int, PlacedLayers]:
    """Tracks overlays forward and backward through a shot.

    Args:
        overlays: the layers of each user keyframe, by frame index.
        frames: all frames of the shot. Downscaled copies are held in memory.
        estimate_flow: is called with the downscaled frames.

    Returns:
        The visible layers of the nearest keyframe, by frame index. Empty if the shot contains none
        of the keyframes.
    """
    inputs = {frame.index: _preprocess(frame) for frame in frames}
    keyframes = [index for index in overlays if index in inputs]
    visible: dict[int, PlacedLayers] = {}
    for keyframe in keyframes:
        indices = [index for index in inputs if _nearest_keyframe(keyframes, index) == keyframe]
        forward = [index for index in indices if index >= keyframe]
        backward = [index for index in reversed(indices) if index <= keyframe]
        for order in (forward, backward):
            trackers = [_LayerTracker(layer, inputs[keyframe]) for layer in overlays[keyframe]]
            visible[keyframe] = _visible_layers(trackers)
            for previous, current in pairwise(order):
                motion = _estimate_motion(inputs[previous], inputs[current], estimate_flow)
                for tracker in trackers:
                    tracker.update(motion)
                visible[current] = _visible_layers(trackers)
    return visible


def draw_layers(image: ImageArray, layers: PlacedLayers) -> ImageArray:
    """Composites layers over a copy of an image, (H, W, 3) uint8 or uint16."""
    height, width = size_of(image)
    scale = max(height, width, TRACKING_SIDE_PX) / TRACKING_SIDE_PX
    max_value = np.iinfo(image.dtype).max
    output = image.copy()
    for layer, transform in layers:
        matrix = transform * (1, 1, scale)
        rgba = cv2.warpAffine(layer.rgba, matrix, (width, height), flags=cv2.INTER_CUBIC) / 65535
        composite = output * (1 - rgba[..., 3:]) + max_value * rgba[..., :3]
        output[:] = composite.clip(0, max_value).round()
    return output


def _difference_matte(keyframe: ImageArray, frame: ImageUint8) -> PremultipliedRgba:
    """Returns the overlay that gives `keyframe` when it is composited over `frame`."""
    blurred_keyframe = cv2.GaussianBlur(to_uint8(keyframe), (0, 0), 0.7)
    blurred_frame = cv2.GaussianBlur(frame, (0, 0), 0.7)
    difference = cv2.absdiff(blurred_keyframe, blurred_frame).max(axis=2, keepdims=True)
    ramp_width = _MIN_OPAQUE_DIFFERENCE - _MAX_JPEG_DIFFERENCE
    alpha = ((difference - _MAX_JPEG_DIFFERENCE) / ramp_width).clip(0, 1)
    colors = to_uint16(keyframe) - (1 - alpha) * to_uint16(frame)
    return np.dstack([colors, 65535 * alpha]).clip(0, 65535).round().astype(np.uint16)


def _coverage_mask(overlay: PremultipliedRgba) -> BoolMask:
    """Returns the edited pixels at the tracking resolution."""
    alpha = downscale_for_tracking(to_uint8(overlay))[..., 3]
    return np.asarray(cv2.GaussianBlur(alpha, (0, 0), 1.5) > _MIN_COVERAGE_ALPHA)


class _FrameMotion(NamedTuple):
    """The motion from the previous frame, in tracking order, to the current one."""

    flow: Flow
    camera: Transform
    compensated_previous: ImageUint8
    """The previous frame, warped by the camera motion."""
    current: ImageUint8


def _estimate_motion(previous: Frame, current: Frame, estimate_flow: FlowEstimator) -> _FrameMotion:
    flow = estimate_flow(previous, current)
    height, width = size_of(flow)
    source = flow_to_positions(np.zeros_like(flow))[::8, ::8]
    target = flow_to_positions(flow)[::8, ::8]
    camera = _fit_transform(source.reshape(-1, 2), target.reshape(-1, 2))
    warped = cv2.warpAffine(previous.rgb, camera, (width, height), borderMode=cv2.BORDER_REPLICATE)
    return _FrameMotion(flow, camera, np.asarray(warped, np.uint8), current.rgb)


class _LayerTracker:
    """Tracks the points under one layer from frame to frame."""

    def __init__(self, layer: OverlayLayer, keyframe: Frame) -> None:
        self.layer = layer
        self.transform: Transform = np.eye(2, 3)
        """From the keyframe to the current frame."""
        self.is_visible = True
        """False while the tracked points are occluded or out of view."""
        self._points = layer.points
        self._colors = _sample_points(keyframe.rgb, layer.points)

    def update(self, motion: _FrameMotion) -> None:
        """Moves the layer with its independently moving points, or else with the camera."""
        source = _transform_points(self._points, self.transform)
        target = source + _sample_points(motion.flow, source)
        colors = _sample_points(motion.current, target)
        matches = _chebyshev_distance(colors, self._colors) < _MAX_COLOR_DIFFERENCE
        self.is_visible = _has_support(matches)
        # A running average adapts to gradual changes of lighting.
        self._colors[matches] = (self._colors[matches] + colors[matches]) / 2

        static_colors = _sample_points(motion.compensated_previous, target)
        is_moving = matches & (_chebyshev_distance(colors, static_colors) > _MIN_MOTION_DIFFERENCE)
        transform = _fit_transform(self._points[is_moving], target[is_moving])
        residuals = _chebyshev_distance(_transform_points(self._points, transform), target)
        inliers = residuals < _MAX_INLIER_DISTANCE_PX
        # If most inliers have changed colour, the motion is that of an occluder.
        if _has_support(is_moving) and matches[inliers].mean() > 0.5:
            self.transform = transform
            self._points = self._points[matches]  # drop the background
            self._colors = self._colors[matches]
        else:
            self.transform = motion.camera @ np.vstack([self.transform, [0, 0, 1]])


def _visible_layers(trackers: Sequence[_LayerTracker]) -> PlacedLayers:
    return [(tracker.layer, tracker.transform) for tracker in trackers if tracker.is_visible]


def _has_support(selection: npt.NDArray[np.bool_]) -> bool:
    """Returns whether enough of a layer's points are selected to fit a transform."""
    count = int(selection.sum())
    return count >= _MIN_SUPPORT_POINTS and count > _MIN_SUPPORT_FRACTION * len(selection)


def _nearest_keyframe(keyframes: Sequence[int], index: int) -> int:
    return min(keyframes, key=lambda keyframe: abs(keyframe - index))


def _preprocess(frame: Frame) -> Frame:
    """Downscales and blurs a frame, and normalises its brightness."""
    blurred = cv2.GaussianBlur(downscale_for_tracking(frame.rgb), (0, 0), 1.5)
    image = cv2.convertScaleAbs(blurred, alpha=_NORMALIZED_BRIGHTNESS / max(blurred.mean(), 1))
    return replace(frame, image=np.asarray(image, np.uint8), alpha=None)


def _sample_points(image: FloatArray | ImageUint8, points: Points) -> FloatArray:
    """Samples (H, W, C) bilinearly at the points. Returns (N, C)."""
    x, y = np.ascontiguousarray(points.T)
    samples = cv2.remap(image, x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
    return np.asarray(samples, np.float32).reshape(len(points), -1)


def _chebyshev_distance(first: FloatArray, second: FloatArray) -> FloatArray:
    return np.asarray(np.abs(first - second).max(axis=1))


def _transform_points(points: Points, transform: Transform) -> Points:
    return np.asarray(cv2.transform(points[None], transform)[0])


def _fit_transform(source: Points, target: Points) -> Transform:
    """Fits a similarity transform with RANSAC. Returns the identity if there are too few points."""
    if len(source) < _MIN_SUPPORT_POINTS:
        return np.eye(2, 3)
    transform, _ = cv2.estimateAffinePartial2D(source, target, ransacReprojThreshold=0.5)
    return np.asarray(transform)
