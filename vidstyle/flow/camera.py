"""Detects a static camera, and makes the flow of flat regions follow a moving camera.

A wall or a clear sky shows no motion, so the estimated flow follows noise there. The strokes on
such a flat region do show motion, and would make every error of the flow visible.

Frames are (h, w, 3) in [0, 255], and flows are (h, w, 2) in pixels, at the working resolution. Both
sides are at least 16 pixels long.

Known limits:

- In a pan, a sky's strokes stand still if a side of the frame is plain, blurred or covered, under
  strong parallax, or behind a wide subject that the camera follows.
- Flat regions slide in a split screen, creep above a road, and follow a river or a train that
  covers both sides of a static view.
- A plain shirt, border or banner can move like a sky. A wall can wobble right beside a subject.
"""

from collections.abc import Sequence

import cv2
import numpy as np
from torch import Tensor
from torch.nn import functional

from vidstyle.concurrency import parallel_map
from vidstyle.ops.dispatch import view_array, view_tensor
from vidstyle.ops.filters import band_pass, grow_mask, shrink_mask
from vidstyle.ops.resize import divide_size, resample, size_of
from vidstyle.ops.warp import sample
from vidstyle.types import AnyArray, BoolMask, FloatArray, Flow

_MIN_CONTRAST = 30
"""Lower limit of the standard deviation, in grey levels, by which a frame's luma is divided. In a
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
_DETAIL_PER_NOISE = 0.2 / 255
"""Local RMS of the detail that noise causes, per grey level of image noise."""
_DETAIL_RMS_GREY_LEVELS = 50
"""Local contrast, in 8-bit grey levels, to which `is_camera_static` scales the detail. Farnebäck's
method underestimates the motion of faint detail."""
_FLOW_NOISE_PX = 0.2
"""Length, in pixels, up to which a flow vector of noise-free footage counts as no motion. The
vector may span a keyframe interval."""
_FLOW_PX_PER_NOISE = 3 / 255
"""Expected error of a flow vector, in pixels per grey level of image noise."""
_BORDER_TOLERANCE = 12
"""Largest difference, in grey levels, between the colours of a plain border around a video."""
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
_MAX_FOLLOWED_FRACTION = 0.25
"""Fraction of the pixels of most rows that can stand still as a subject that the camera follows."""
_SIDE_FRACTION = 1 / 6
"""Width of the left and right sides of a frame, relative to the frame, to which the camera's motion
is fitted. Wider sides would include the head in a selfie."""
_MAX_RIGID_ERROR = 0.15
"""Error of a fitted path, relative to that path, up to which texture moves with the camera."""
_MIN_RIGID_FRACTION = 2 / 3
"""Fraction of the sides' texture that follows the fit in a rigid scene. A road has about half."""
_MIN_SHOWN_FRACTION = 0.2
"""Fraction of a fitted motion that the flow of flat regions must show to confirm that motion.
Compressed skies show about 0.3, and the wall behind a person or a turntable up to 0.15."""
_ROUNDING_ERROR = 0.7
"""Local RMS difference of two frames' detail, in grey levels, from rounding and compression."""
_MAX_SUBJECT_FRACTION = 0.5
"""Width of the largest flat subject that keeps its own motion, relative to the longer side."""
_CELL_PX = 4
"""Side, in pixels, of the cells on which the camera is fitted and outlines are filled."""


def is_camera_static(image: AnyArray, earlier: AnyArray, noise: float = 0.0) -> bool:
    """Returns whether the camera stood still between two frames.

    A moving camera moves the texture around the first and the last column inside any plain border.
    Subjects, captions and logos rarely reach these edges. Whatever moves there, the camera is
    static if most rows have texture that stands still. A caption covers too few rows for that, and
    a subject that the camera follows is narrow, and leaves nothing still at the sides.

    The frames need not be consecutive. `noise` is the colour difference, in grey levels, that
    sensor noise can cause. More noise raises the tolerances.
    """
    frames = np.stack([image, earlier], dtype=np.float32)
    left, right = _measure_left_border(frames), _measure_left_border(frames[:, :, ::-1])
    interiors = frames[:, :, left : image.shape[1] - right]
    details = np.stack([_extract_detail(interior) for interior in interiors])
    textures = np.stack([_local_rms(detail) for detail in details])
    after, before = _DETAIL_RMS_GREY_LEVELS * details / (textures + _MIN_TEXTURE)
    # Without a pyramid, a passing object cannot drag the flow of the scenery around it along.
    flow = cv2.calcOpticalFlowFarneback(after, before, None, 0.5, 0, _WINDOW_PX, 2, 5, 1.1, 0)
    is_slow = np.linalg.norm(flow, axis=2) <= _FLOW_NOISE_PX + _FLOW_PX_PER_NOISE * noise
    has_changed = _local_rms(details[0] - details[1]) > _MIN_CHANGE + _DETAIL_PER_NOISE * noise

    # A flat region cannot show that it stands still, and neither can a straight line.
    is_textured = textures.min(axis=0) > _MIN_TEXTURE
    is_corner = cv2.cornerHarris(details[0], _WINDOW_PX, ksize=3, k=_HARRIS_SENSITIVITY) > 0
    is_still = is_textured & is_corner & is_slow
    is_moving = has_changed & ~is_still
    edge_motion = (is_moving - _STILL_WEIGHT * is_still)[:, [0, -1]].mean()
    still_fraction = np.median(is_still.mean(axis=1))
    side_stillness = max(is_still[side].mean() for side in _find_sides(is_still))
    has_still_side = _STILL_WEIGHT * side_stillness > _MAX_MOVING_FRACTION
    min_fraction = _MIN_STILL_FRACTION if has_still_side else _MAX_FOLLOWED_FRACTION
    return bool(edge_motion < _MAX_MOVING_FRACTION or still_fraction > min_fraction)


def _measure_left_border(frames: FloatArray) -> int:
    """Returns the width in pixels of a plain, straight border of all frames, (N, h, w, 3), or 0."""
    half = frames[:, :, : frames.shape[2] // 2 - _BORDER_BLUR_PX]
    is_scene = np.abs(half - half[:, :1, :1]).max(axis=3) > _BORDER_TOLERANCE
    width = int(np.argmax(is_scene.mean(axis=(0, 1)) > 0.5))
    return 0 if is_scene[..., : max(width - _BORDER_BLUR_PX, 0)].any() else width


def stabilize_flows(
    images: Sequence[AnyArray], flows: Sequence[Flow], noises: Sequence[float]
) -> list[Flow]:
    """Returns consecutive flows of a moving camera, in which flat regions follow that camera.

    Textured regions keep their estimated flow, and so does a flat subject, such as a plain shirt.

    Args:
        images: N + 1 consecutive frames, each (h, w, 3) in [0, 255]. N must be at least 1.
        flows: the N flows from each frame into the frame before, each (h, w, 2) in pixels.
        noises: for each flow, the colour difference, in grey levels, that sensor noise can cause.
    """
    images = [image.astype(np.float32) for image in images]
    pairs = zip(images[1:], noises, strict=True)
    textured = np.stack([*parallel_map(lambda pair: _find_clear_texture(*pair), pairs)])
    cameras = _estimate_camera_motions(flows, textured.mean(axis=0) > 0.5)
    frames = zip(images[1:], images[:-1], flows, cameras, textured, strict=True)
    return [*parallel_map(lambda arguments: _stabilize_flow(*arguments), frames)]


def _find_clear_texture(image: FloatArray, noise: float) -> BoolMask:
    """Returns the pixels, (h, w), with twice the texture of noise, where the flow is reliable."""
    return _local_rms(_extract_detail(image)) > 2 * (_MIN_TEXTURE + _DETAIL_PER_NOISE * noise)


def _estimate_camera_motions(flows: Sequence[Flow], is_textured: BoolMask) -> FloatArray:
    """Returns the motion that flat regions get, (N, h, w, 2), given N flows and a mask, (h, w).

    If the texture at both sides moves rigidly, flat regions follow that texture. Otherwise they
    take only the texture's shift, or rest if their own flow does not show that shift.
    """
    lattice = np.s_[::_CELL_PX, ::_CELL_PX]
    tracks = np.stack([flow[lattice] for flow in flows], axis=3)
    sides = _find_sides(is_textured[lattice])
    sceneries = [scenery for scenery in sides & is_textured[lattice] if scenery.any()]
    at_rest = np.zeros_like(flows)
    # Texture on one side only can be a subject that enters or leaves before a plain wall.
    left, _, right = np.array_split(is_textured, 3, axis=1)
    if not (sceneries and left.any() and right.any()):
        return at_rest

    positions = np.indices(is_textured.shape, np.float32) / max(is_textured.shape)
    y, x = positions - positions.mean(axis=(1, 2), keepdims=True)
    ones, zeros = np.ones_like(x), np.zeros_like(x)
    pan, tilt, roll, zoom = (ones, zeros), (zeros, ones), (-y, x), (x, y)
    perspective = x * x, x * y  # as a camera turns, the sides move faster than the centre
    basis = np.array([pan, tilt, roll, zoom, perspective]).transpose(2, 3, 1, 0)
    motion, is_inlier = _fit_motion(basis[lattice], tracks, np.any(sceneries, axis=0))
    # The sides count equally, or a person who fills one side would pass for the scenery.
    if np.mean([is_inlier[scenery].mean() for scenery in sceneries]) > _MIN_RIGID_FRACTION:
        return np.tensordot(motion, basis, axes=(0, 3))
    if len(sceneries) == 1:
        return at_rest

    # Beside a road, the sides move apart, and must cancel out.
    shift, _ = _fit_motion(basis[lattice][..., :2], tracks, *sceneries)
    flat_tracks = tracks[sides.any(axis=0) & ~is_textured[lattice]]
    shows_shift = np.tensordot(flat_tracks, shift) > _MIN_SHOWN_FRACTION * np.square(shift).sum()
    is_contradicted = 2 * shows_shift.sum() < len(flat_tracks)
    return at_rest if is_contradicted else at_rest + shift.T[:, None, None]


def _fit_motion(basis: AnyArray, tracks: AnyArray, *masks: BoolMask) -> tuple[AnyArray, BoolMask]:
    """Fits K basis flows, (h, w, 2, K), to N flows, (h, w, 2, N), by least trimmed squares.

    All flows are fitted to the same half of each mask, (h, w). A choice per flow would alternate
    between a subject and the layers of the scenery, and the strokes would jerk.

    Returns:
        The coefficients, (K, N), and the positions that follow the fitted motion, (h, w).
    """
    chosen = np.any(masks, axis=0)
    for _ in range(6):  # each pass refits the half that the last pass matched best
        matrix, values = (field[chosen].reshape(-1, field.shape[3]) for field in (basis, tracks))
        motion, *_ = np.linalg.lstsq(matrix, values, rcond=None)
        fitted = basis @ motion
        # Along the summed path, noise cancels, whereas parallax adds up.
        paths = (tracks - fitted).cumsum(axis=3), fitted.cumsum(axis=3)
        error, length = (np.linalg.norm(path, axis=(2, 3)) for path in paths)
        chosen = np.any([mask & (error <= np.median(error[mask])) for mask in masks], axis=0)
    return motion, error < _MAX_RIGID_ERROR * length


def _stabilize_flow(
    image: FloatArray, previous: FloatArray, flow: Flow, camera: Flow, is_textured: BoolMask
) -> Flow:
    """Replaces a flow by the camera's motion in the flat regions outside of moving subjects."""
    lumas: list[AnyArray] = [cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY) for frame in (image, previous)]
    current, reference = (band_pass(luma, *_DETAIL_SIGMAS_PX) for luma in lumas)
    flow_error, camera_error = (
        _local_rms(current - sample(reference, motion)) for motion in (flow, camera)
    )
    # A flow that follows noise matches slightly better than the true motion, but not twice as well.
    is_subject = camera_error > 2 * flow_error + _ROUNDING_ERROR
    subjects = view_array(fill_outlines(view_tensor(is_subject)))
    keeps_flow: AnyArray = np.maximum(subjects, is_textured)
    weight = cv2.blur(keeps_flow, (_WINDOW_PX, _WINDOW_PX))
    return camera + weight[..., None] * (flow - camera)


def fill_outlines(mask: Tensor) -> Tensor:
    """Fills the space between the parts of a boolean mask, (1, 1, h, w), by a closing.

    The outline of a shirt gets filled, whereas a ball does not grow into the sky around the ball.
    """
    size = size_of(mask)
    cells = resample(mask.float(), divide_size(size, _CELL_PX), "area")
    radius = round(_MAX_SUBJECT_FRACTION * max(cells.shape) / 2)
    # Without padding, the space between a subject and the frame's edge would be filled too.
    padded = functional.pad((cells > 0).float(), 4 * [radius])
    closed = shrink_mask(grow_mask(padded, radius), radius)
    return resample(closed[..., radius:-radius, radius:-radius], size, "bilinear")


def _find_sides(mask: BoolMask) -> BoolMask:
    """Returns the left side and the right side, (2, h, w), of the frame of a mask, (h, w)."""
    is_left = np.indices(mask.shape)[1] < _SIDE_FRACTION * mask.shape[1]
    return np.stack([is_left, is_left[:, ::-1]])


def _extract_detail(image: FloatArray) -> FloatArray:
    """Returns a frame's luma without specks, grain and lighting, (h, w) in standard deviations."""
    luma: AnyArray = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    luma /= max(luma.std(), _MIN_CONTRAST)  # fog must not hide texture
    despeckled: AnyArray = cv2.medianBlur(luma, _SPECK_PX)
    return band_pass(despeckled, *_DETAIL_SIGMAS_PX)


def _local_rms(values: FloatArray) -> FloatArray:
    """Returns the root mean square of an array, (h, w), in a window around each pixel."""
    return np.sqrt(cv2.blur(np.square(values), (_WINDOW_PX, _WINDOW_PX)).clip(0))
