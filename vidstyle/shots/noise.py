"""Measures the sensor noise of a shot, so that it does not count as motion or as a change."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.flow.estimators import farneback
from vidstyle.ops.filters import high_pass
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import resize_flow, sample
from vidstyle.types import FloatArray, Flow, ImageUint8, Size

NOISE_GAP_FRAMES = 2
"""Between two frames that are compared. A codec or a repetition can freeze the noise."""
_MEASUREMENT_INTERVAL_FRAMES = 8
"""Noise that sets in flickers for up to this many frames. A measurement costs an optical flow."""
_DECAY = 0.8
"""Most by which the estimate can fall per measurement, as a factor. Frozen frames hide noise."""
_PAIRS = 3
_MAX_MOTION_PX = 6
"""With more between them, the flow may fail, and the motion hides the noise anyway."""
_GRAIN_SIGMA_PX = 2
_BLOCKS = 8, 8
_CALM_QUANTILE = 0.25
"""The blocks that differ more may show errors of the flow."""
_MAX_RESIDUAL_PER_GRAIN = 2.0
"""Noise also shows as the finest detail of a single frame. Fast motion does not."""
_MAX_NOISE_LEVELS = 20
"""Frames that differ by more show different content."""
_LIGHTING_SIGMA_PX = 8
"""A change that is smoother than this is lighting."""
_CLIPPED_LEVELS = 2, 253
"""Blocks outside this range have lost their noise."""
_CLEAN_NOISE_LEVELS = 1.5
"""Noise that the fixed tolerances allow for. Ordinary footage has less."""
_PEAK_TO_MEAN_RATIO = 4


class Noise(NamedTuple):
    """The mean absolute difference between two frames of the same scene, in 8-bit levels."""

    coarse: float = 0.0
    """At the working resolution."""
    fine: float = 0.0
    """At the output size."""

    def amplify(self, gain: float) -> Noise:
        """Returns the noise after the contrast has been multiplied by `gain`."""
        return Noise(gain * self.coarse, gain * self.fine)

    @property
    def margin(self) -> float:
        """The difference of colours in [0, 1] that noise can add. It is 0 for ordinary footage."""
        return _PEAK_TO_MEAN_RATIO * max(self.coarse - _CLEAN_NOISE_LEVELS, 0) / 255

    def follow(self, index: int, images: Sequence[ImageUint8], working_size: Size) -> Noise:
        """Returns the noise at the frame with this index, which begins `images`, (H, W, 3)."""
        if index % _MEASUREMENT_INTERVAL_FRAMES:
            return self
        measured = measure_noise(images, working_size)
        return Noise(*np.maximum(measured, self.amplify(_DECAY)).tolist())

    def remove(self, difference: FloatArray) -> FloatArray:
        """Denoises the difference of two frames in [0, 1], (h, w, C). Lighting remains."""
        if not self.margin:
            return difference
        grain = high_pass(difference, _LIGHTING_SIGMA_PX)
        return difference - grain.clip(-self.margin, self.margin)


def measure_noise(images: Sequence[ImageUint8], working_size: Size) -> Noise:
    """Returns what the flow does not explain of consecutive frames, (H, W, 3)."""
    pairs = [*zip(images, images[NOISE_GAP_FRAMES:], strict=False)]
    levels = []
    for large in pairs[:: len(pairs) // _PAIRS + 1]:
        small = resize(large[0], working_size), resize(large[1], working_size)
        flow = farneback(*small)
        if np.median(np.linalg.norm(flow, axis=2)) < _MAX_MOTION_PX:
            levels.append([_measure_residual(*small, flow), _measure_residual(*large, flow)])
    noise = Noise(*np.median(levels or [[0, 0]], axis=0).tolist())
    return noise if noise.fine < _MAX_NOISE_LEVELS else Noise()


def _measure_residual(image: ImageUint8, other: ImageUint8, flow: Flow) -> float:
    warped = sample(other, resize_flow(flow, size_of(other)), cv2.INTER_CUBIC)
    residual = high_pass(image.astype(np.float32) - warped, _LIGHTING_SIGMA_PX)
    brightness = resize(image, _BLOCKS, "area")
    is_unclipped = brightness == brightness.clip(*_CLIPPED_LEVELS)
    if is_unclipped.mean() < _CALM_QUANTILE:
        return 0.0
    grain = _MAX_RESIDUAL_PER_GRAIN * high_pass(image.astype(np.float32), _GRAIN_SIGMA_PX)
    blocks = np.minimum(*(resize(np.abs(one), _BLOCKS, "area") for one in (residual, grain)))
    return float(np.quantile(blocks[is_unclipped], _CALM_QUANTILE))
