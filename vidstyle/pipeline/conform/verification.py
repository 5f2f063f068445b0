"""Tells a frame that was only encoded again from one that was changed, given the frame's proof.

A codec errs in the whole frame, most where there is texture, and differently in each frame. A
correction stands out in one spot, and lasts. Each score is 1 at the limit of what a codec explains.
"""

from collections import deque
from collections.abc import Iterable
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.concurrency import parallel_map
from vidstyle.ops.filters import gaussian_blur
from vidstyle.ops.resize import resize, size_of
from vidstyle.pipeline.workspace.proofs import make_proof
from vidstyle.types import BoolMask, FloatArray, ImageUint8

_FINE_SIGMA_PX, _TEXTURE_SIGMA_PX = 0.8, 3
"""Sigmas of the Gaussians that smooth the change of the luma, and that measure texture."""
_COARSE_CELL_PX, _COARSE_SIGMA_CELLS = 4, 1.2
"""Side of the cells in which luma and chroma are compared, and the sigma of their smoothing."""
_FINE_LIMIT, _COARSE_LIMIT = (5, 2.5, 0.375), (2.9, 3.4, 0.11)
"""Largest change of a spot: in grey levels, plus multiples of the frame's noise and of the spot's
texture."""
_OVERALL_LIMIT = 1.6, 0.16
"""Largest root mean square change of the luma: in grey levels, plus a multiple of the texture. It
keeps a change of the whole frame, such as a blur, from passing for noise."""
_MAX_GRADE_GREY_LEVELS = 1.3
"""Largest root mean square of the change that the colours and the places of the cells explain."""
_LASTING_FRAMES, _MAX_LASTING_SCORE = 4, 0.5
"""A spot that changes the same way in this many consecutive frames has this lower limit."""
_MAX_LAPSE_FRAMES = 3
"""Number of frames between two changed frames in which the change may merely have been missed."""


class _Change(NamedTuple):
    """The scores of a frame."""

    overall: float
    spots: FloatArray
    """The signed score of each pixel and each cell, flattened."""


def find_unchanged_frames(pairs: Iterable[tuple[ImageUint8 | None, ImageUint8]]) -> BoolMask:
    """Returns which of some consecutive frames equal their proofs, apart from their encoding.

    Args:
        pairs: the proof and the image of each frame. A frame without a proof counts as changed.
    """
    is_changed: list[bool] = []
    window: deque[FloatArray] = deque(maxlen=_LASTING_FRAMES)
    for change in parallel_map(lambda pair: _measure_change(*pair), pairs):
        if change is None:
            is_changed.append(True)
            window.clear()
            continue
        is_changed.append(max(change.overall, float(np.abs(change.spots).max())) > 1)
        window.append(change.spots)
        if len(window) == _LASTING_FRAMES:
            lasting = max(np.min(window, axis=0).max(), -np.max(window, axis=0).min())
            if lasting > _MAX_LASTING_SCORE:
                is_changed[-_LASTING_FRAMES:] = [True] * _LASTING_FRAMES
    is_unchanged, changed = ~np.array(is_changed, bool), np.flatnonzero(is_changed)
    for position in np.flatnonzero(np.diff(changed) <= _MAX_LAPSE_FRAMES + 1):
        is_unchanged[changed[position] : changed[position + 1]] = False
    return is_unchanged


def _measure_change(proof: ImageUint8 | None, image: ImageUint8) -> _Change | None:
    """Returns the scores of a frame, or None if the frame has no proof of its size."""
    # A JPEG errs alike in every frame of a title, so the image must get the same errors.
    if proof is None or (image := make_proof(image)).shape != proof.shape:
        return None
    old, new = _to_ycbcr(proof), _to_ycbcr(image)
    texture = np.minimum(_measure_texture(old[..., 0]), _measure_texture(new[..., 0]))

    fine = gaussian_blur(new[..., 0] - old[..., 0], _FINE_SIGMA_PX)
    usual, high = np.quantile(np.abs(fine[::3, ::3]), [0.7, 0.99]).tolist()
    noise = min(high, 3 * usual + 3)  # or else a large change would pass for noise
    limit = _OVERALL_LIMIT[0] + _OVERALL_LIMIT[1] * texture.mean()
    overall = float(np.sqrt(np.square(fine).mean()) / limit)
    fine /= _find_limit(_FINE_LIMIT, noise, texture)

    rows, columns = (-(-side // _COARSE_CELL_PX) for side in size_of(proof))
    before, after = (resize(x, (rows, columns), "area") for x in (old, new))
    coarse = gaussian_blur(after - before, _COARSE_SIGMA_CELLS)
    noises = np.quantile(np.abs(coarse), 0.7, axis=(0, 1)).astype(np.float32)
    coarse /= _find_limit(
        _COARSE_LIMIT, noises, resize(texture, (rows, columns), "area")[..., None]
    )

    grade = _measure_grade(before, after) / _MAX_GRADE_GREY_LEVELS
    return _Change(max(overall, grade), np.concatenate([fine.ravel(), coarse.ravel()]))


def _to_ycbcr(image: ImageUint8) -> FloatArray:
    return np.asarray(cv2.cvtColor(image.astype(np.float32), cv2.COLOR_RGB2YCrCb), np.float32)


def _find_limit(
    terms: tuple[float, float, float], noise: float | FloatArray, texture: FloatArray
) -> FloatArray:
    return terms[0] + terms[1] * noise + terms[2] * texture


def _measure_texture(luma: FloatArray) -> FloatArray:
    """Returns the local standard deviation of an image's detail, in grey levels."""
    detail = luma - gaussian_blur(luma, _TEXTURE_SIGMA_PX)
    return np.sqrt(gaussian_blur(np.square(detail), _TEXTURE_SIGMA_PX))


def _measure_grade(before: FloatArray, after: FloatArray) -> float:
    """Returns the change of a YCbCr image that a grade or a vignette explains, in grey levels."""
    before, after = (resize(x, (18, 32), "area") for x in (before, after))
    y, x = np.mgrid[-1:1:18j, -1:1:32j]
    luma = before[..., 0]
    terms = np.dstack([before, luma * luma / 255, x, y, x * x + y * y, 1 + 0 * x]).reshape(
        x.size, -1
    )
    fitted = terms @ np.linalg.lstsq(terms, (after - before).reshape(x.size, -1))[0]
    return float(np.sqrt(np.square(fitted).sum(axis=1).mean()))
