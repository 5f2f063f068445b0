"""Detects a static camera, and makes the flow of flat regions follow a moving camera.

A wall or a clear sky shows no motion, so the estimated flow follows noise there. The strokes on
such a flat region do show motion, and would make every error of the flow visible.

Frames are (h, w, 3) in [0, 1], and flows are (h, w, 2) in pixels, at the working resolution. Both
sides are at least 16 pixels long.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

import cv2
import numpy as np

from vidstyle.ops.filters import band_pass
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import CAMERA_TOLERANCE_PX, fit_camera_motion, out_of_view_mask, sample
from vidstyle.types import AnyArray, BoolMask, FloatArray, Flow, Mask, Size

_MIN_CONTRAST = 30 / 255
"""Lower limit of the standard deviation, in [0, 1], by which a frame's luma is divided. In a
fainter frame, 8-bit rounding would count as texture."""
_SPECK_PX = 5
"""Side, in pixels, of the median filter that keeps snow and grain from counting as texture."""
_DETAIL_SIGMAS_PX = 0.8, 2.5
"""Standard deviations, in pixels, of the band-pass filter that separates a frame's detail from
grain and from lighting."""
_WINDOW_PX = 9
"""Side, in pixels, of the window in which texture and motion are measured."""
_MIN_TEXTURE = 0.01
"""Local RMS of the detail, in standard deviations of the frame, below which a region is flat."""
_HARRIS_SENSITIVITY = 0.03
"""The parameter k of the Harris detector, which tells texture from straight lines such as a
horizon: about the smallest ratio of the structure tensor's eigenvalues."""
_MIN_CHANGE = 0.03
"""Local RMS change of the detail, in standard deviations of the frame, that shows motion."""
_DETAIL_PER_NOISE = 0.2
"""Local RMS of the detail that noise causes, per unit of image noise (colours in [0, 1])."""
_DETAIL_RMS_LEVELS = 50
"""Local contrast, in 8-bit levels, to which `is_camera_static` scales the detail. Farnebäck's
method underestimates the motion of faint detail."""
_FLOW_NOISE_PX = 0.2
"""Length, in pixels, up to which a flow vector of noise-free footage counts as no motion. The
vector may span a keyframe interval."""
_FLOW_PX_PER_NOISE = 3.0
"""Expected error of a flow vector, in pixels per unit of image noise (colours in [0, 1])."""
_BORDER_TOLERANCE = 12 / 255
"""Largest difference, in [0, 1], between the colours of a plain border around a video."""
_BORDER_BLUR_PX = 2
"""Width, in pixels, over which scaling and compression spread the edge of a border."""
_MAX_MOVING_FRACTION = 0.07
"""Fraction of a frame's left and right edges that may move with a static camera if nothing
stands still there. Shoulders before a plain wall cover this much, and a low horizon more."""
_STILL_WEIGHT = 3
"""Number of moving pixels that one still pixel outweighs at a frame's edges. Water and clouds move
with a static camera, but hardly anything stands still with a moving camera."""
_MIN_STILL_FRACTION = 0.1
"""Fraction of the pixels of most rows that proves a static camera by standing still."""
_MIN_BACKGROUND_FRACTION = 0.3
"""Smallest fraction of the textured pixels to which the camera's motion is fitted."""
_SCENERY_SIDE_FRACTION = 1 / 3
"""Width of the left and right sides of a frame, relative to the frame, to which the camera's motion
is fitted. The subject is usually in the middle."""
_WALL_SIDE_FRACTION = 1 / 5
"""Width of the left and right sides of a frame, relative to the frame, in which flat regions count
as a wall or a sky. Wider sides would include the cheeks of a close-up."""
_SAMPLE_STRIDE_PX = 6
"""Distance, in pixels, between the flow vectors from which the camera's motion is measured."""
_MAX_RIGID_ERROR = 0.15
"""Median error of a fitted motion, relative to the median flow, up to which a scene is rigid."""
_ERROR_PER_FLAT_SHARE = 2.5
"""Growth of `_MAX_RIGID_ERROR`, which allows for parallax, with the share of the fitted motion that
flat regions show. Compressed skies show about 0.3, and the wall behind a person about 0.05."""
_MAX_SUBJECT_FRACTION = 0.5
"""Width of the largest flat subject that keeps its own motion, relative to the longer side."""
_CELL_PX = 4
"""Side, in pixels, of the cells on which the outlines of subjects are filled."""


def is_camera_static(image: FloatArray, earlier: FloatArray, noise: float = 0.0) -> bool:
    """Returns whether the camera stood still between two frames.

    A moving camera moves the texture around the first and the last column inside any plain border.
    Subjects, captions and logos rarely reach these edges. Whatever moves there, the camera is
    static if most rows have texture that stands still. A caption covers too few rows for that.

    Args:
        image, earlier: the two frames, (h, w, 3) in [0, 1]. They need not be consecutive.
        noise: the colour difference, in [0, 1], that sensor noise can cause. More noise raises the
            tolerances.
    """
    frames = np.stack([image, earlier])
    left, right = _measure_left_border(frames), _measure_left_border(frames[:, :, ::-1])
    scenes = frames[:, :, left : image.shape[1] - right]
    details = np.stack([_extract_detail(scene) for scene in scenes])
    textures = np.stack([_local_rms(detail) for detail in details])
    after, before = _DETAIL_RMS_LEVELS * details / (textures + _MIN_TEXTURE)
    # Without a pyramid, a passing object cannot drag the flow of the scenery around it along.
    flow = cv2.calcOpticalFlowFarneback(after, before, None, 0.5, 0, _WINDOW_PX, 2, 5, 1.1, 0)
    is_slow = np.linalg.norm(flow, axis=2) <= _FLOW_NOISE_PX + _FLOW_PX_PER_NOISE * noise
    has_changed = _local_rms(details[0] - details[1]) > _MIN_CHANGE + _DETAIL_PER_NOISE * noise

    # A flat region cannot show that it stands still, and neither can a straight line.
    is_textured = textures.min(axis=0) > _MIN_TEXTURE + _DETAIL_PER_NOISE * noise
    is_corner = cv2.cornerHarris(details[0], _WINDOW_PX, ksize=3, k=_HARRIS_SENSITIVITY) > 0
    is_still = is_textured & is_corner & is_slow
    is_moving = has_changed & ~is_still
    edge_motion = (is_moving - _STILL_WEIGHT * is_still)[:, [0, -1]].mean()
    still_fraction = np.median(is_still.mean(axis=1))
    return bool(edge_motion < _MAX_MOVING_FRACTION or still_fraction > _MIN_STILL_FRACTION)


def _measure_left_border(frames: FloatArray) -> int:
    """Returns the width, in pixels, of a plain border with a straight edge, or 0 without one.

    Args:
        frames: frames that must all have the border, (N, h, w, 3) in [0, 1].
    """
    half = frames[:, :, : frames.shape[2] // 2 - _BORDER_BLUR_PX]
    is_scene = np.abs(half - half[:, :1, :1]).max(axis=3) > _BORDER_TOLERANCE
    width = int(np.argmax(is_scene.mean(axis=(0, 1)) > 0.5))
    return 0 if is_scene[..., : max(width - _BORDER_BLUR_PX, 0)].any() else width


def stabilize_flows(
    images: Sequence[FloatArray], flows: Sequence[Flow], noises: Sequence[float]
) -> Iterator[Flow]:
    """Returns consecutive flows of a moving camera, in which flat regions follow that camera.

    Textured regions keep their estimated flow, and so does a flat subject, such as a plain shirt.

    Args:
        images: N + 1 consecutive frames, each (h, w, 3) in [0, 1]. N must be at least 1.
        flows: the N flows from each frame into the frame before, each (h, w, 2) in pixels.
        noises: for each flow, the colour difference, in [0, 1], that sensor noise can cause.
    """
    textured = np.stack([*map(_find_clear_texture, images[1:], noises)])
    cameras = _estimate_camera_motions(flows, textured)
    return map(_stabilize_flow, images[1:], images, flows, cameras, textured)


def _find_clear_texture(image: FloatArray, noise: float) -> BoolMask:
    """Returns the pixels, (h, w), with twice the texture of noise, where the flow is reliable."""
    return _local_rms(_extract_detail(image)) > 2 * (_MIN_TEXTURE + _DETAIL_PER_NOISE * noise)


def _estimate_camera_motions(flows: Sequence[Flow], textured: BoolMask) -> list[Flow]:
    """Fits the camera's motion to the textured background of consecutive flows.

    The background is chosen once for all flows. A choice per flow would alternate between the
    subject and the layers of the scenery, and the strokes would jerk.

    Args:
        flows: N flows, each (h, w, 2) in pixels.
        textured: the textured pixels of each flow, (N, h, w).

    Returns:
        N affine flows, which are zero if the texture does not tell the camera's motion. A frame
        that has too little texture for a fit keeps its estimated flow.
    """
    total = sum(flows[1:], flows[0])
    is_candidate = _side_mask(size_of(total), _SCENERY_SIDE_FRACTION) & (textured.mean(0) > 0.5)
    at_rest = [np.zeros_like(total)] * len(flows)
    # Texture on one side only can be a subject that enters or leaves before a plain wall.
    if not all(half.any() for half in np.array_split(is_candidate, 2, axis=1)):
        return at_rest

    fit = partial(fit_camera_motion, stride=_SAMPLE_STRIDE_PX)
    residual = np.linalg.norm(total - fit(total, is_candidate), axis=2)
    tolerance = np.quantile(residual[is_candidate], _MIN_BACKGROUND_FRACTION)
    is_background = is_candidate & (residual <= max(tolerance, CAMERA_TOLERANCE_PX))
    # Content that enters the view has no match, and disturbs the flow in a strip twice as wide.
    is_entering = np.stack([out_of_view_mask(2 * flow) for flow in flows])
    motions = [*map(fit, flows, is_background & textured & ~is_entering)]

    lattice = np.s_[::_SAMPLE_STRIDE_PX, ::_SAMPLE_STRIDE_PX]
    is_side = _side_mask(size_of(total), _WALL_SIDE_FRACTION)[lattice]
    samples: Iterator[AnyArray] = (
        np.concatenate([field[lattice][is_side] for field in fields])
        for fields in (motions, flows, textured)
    )
    return motions if _is_camera_motion(*samples) else at_rest


def _is_camera_motion(fitted: FloatArray, estimated: FloatArray, is_textured: BoolMask) -> bool:
    """Returns whether a fitted motion belongs to the camera, not to a person before a plain wall.

    A person does not move rigidly, and the flow of the wall has no trace of the person's motion.

    Args:
        fitted, estimated: vectors of the fitted motion and of the flow, each (N, 2) in pixels.
        is_textured: whether each vector lies on texture, (N,).
    """
    if is_textured.all() or not is_textured.any():
        return True
    error = np.median(np.linalg.norm(estimated - fitted, axis=1)[is_textured])
    speed = np.median(np.linalg.norm(estimated, axis=1)[is_textured])
    shares = (estimated * fitted).sum(axis=1) / (np.square(fitted).sum(axis=1) + 1e-9)
    flat_share = max(np.median(shares[~is_textured]), 0)
    return bool(error < (_MAX_RIGID_ERROR + _ERROR_PER_FLAT_SHARE * flat_share) * speed)


def _stabilize_flow(
    image: FloatArray, previous: FloatArray, flow: Flow, camera: Flow, is_textured: BoolMask
) -> Flow:
    """Replaces a flow by the camera's motion in the flat regions outside of moving subjects."""
    current, reference = (
        band_pass(_normalize_luma(frame), *_DETAIL_SIGMAS_PX) for frame in (image, previous)
    )
    flow_error, camera_error = (
        _local_rms(current - sample(reference, motion)) for motion in (flow, camera)
    )
    # A flow that follows noise matches slightly better than the true motion, but not twice as well.
    is_subject = camera_error > 2 * flow_error + _MIN_TEXTURE
    keeps_flow = np.maximum(fill_outlines(is_subject), is_textured)
    weight = cv2.blur(keeps_flow, (_WINDOW_PX, _WINDOW_PX))
    return camera + weight[..., None] * (flow - camera)


def fill_outlines(mask: BoolMask) -> Mask:
    """Fills the space between the parts of a mask, (h, w), by a morphological closing.

    The outline of a shirt gets filled, whereas a ball does not grow into the sky around the ball.
    """
    height, width = size_of(mask)
    cells = resize(mask.astype(np.float32), (height // _CELL_PX, width // _CELL_PX), "area")
    radius = round(_MAX_SUBJECT_FRACTION * max(cells.shape) / 2)
    # Without padding, the space between a subject and the frame's edge would be filled too.
    padded = np.pad(cells > 0, radius).astype(np.float32)
    closed = cv2.morphologyEx(padded, cv2.MORPH_CLOSE, np.ones((2 * radius + 1,) * 2))
    return resize(closed[radius:-radius, radius:-radius], (height, width), "bilinear")


def _side_mask(size: Size, fraction: float) -> BoolMask:
    """Returns a mask, (h, w), of a frame's left and right sides, each a `fraction` of the width."""
    side_px = round(fraction * size[1])
    mask = np.ones(size, bool)
    mask[:, side_px:-side_px] = False
    return mask


def _extract_detail(image: FloatArray) -> FloatArray:
    """Returns a frame's luma without specks, grain and lighting, (h, w) in standard deviations."""
    despeckled: AnyArray = cv2.medianBlur(_normalize_luma(image), _SPECK_PX)
    return band_pass(despeckled, *_DETAIL_SIGMAS_PX)


def _normalize_luma(image: FloatArray) -> FloatArray:
    """Returns a frame's luma, (h, w), in standard deviations, which fog does not change."""
    luma: AnyArray = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    return np.divide(luma, max(luma.std(), _MIN_CONTRAST), dtype=np.float32)


def _local_rms(values: FloatArray) -> FloatArray:
    """Returns the root mean square of an array, (h, w), in a window around each pixel."""
    return np.sqrt(cv2.blur(np.square(values), (_WINDOW_PX, _WINDOW_PX)).clip(0))
