"""Measures the sensor noise of a shot, so that noise does not count as motion or as a change."""

from collections.abc import Sequence
from typing import NamedTuple

import cv2
import numpy as np
from torch import Tensor

from vidstyle.flow.estimators import farneback
from vidstyle.ops.filters import high_pass
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import resize_flow
from vidstyle.types import Flow, ImageUint8, Size

NOISE_GAP_FRAMES = 2
"""Distance, in frames, between the two frames that a noise measurement compares. Adjacent frames
can have identical noise, because of the codec or because a frame is repeated."""
NOISE_INTERVAL_FRAMES = 8
"""Number of frames from one noise measurement to the next. Noise that sets in causes flicker for up
to this many frames, but each measurement costs an optical flow."""
_DECAY = 0.8
"""Smallest fraction of the noise estimate that remains after a measurement. The estimate falls
slowly, because frozen frames hide the noise."""
_PAIRS = 3
"""Most pairs of frames that `measure_noise` compares."""
_MAX_MOTION_PX = 6
"""Median motion, in pixels of the working resolution, from which a pair of frames is skipped. With
more motion, the flow may fail, and the motion hides the noise anyway."""
_GRAIN_SIGMA_PX = 2
"""Standard deviation, in pixels, of the high-pass filter that extracts a frame's finest detail."""
_BLOCKS = 8, 8
"""Rows and columns of the grid of blocks in which the noise is measured separately."""
_MAX_BLOCK_PX = 48
"""Side, in pixels, of the part of a block in which the noise is measured. More only takes time."""
_CALM_QUANTILE = 0.25
"""Quantile of the blocks' residuals that is taken as the noise. Blocks with larger residuals may
show errors of the flow. At least this fraction of the blocks must also be unclipped."""
_MAX_RESIDUAL_PER_GRAIN = 2.0
"""Upper limit of a block's residual, as a multiple of the block's finest detail. Noise also shows
as the finest detail of a single frame, whereas the residual of fast motion does not."""
_MAX_NOISE_GREY_LEVELS = 20
"""Noise, in 8-bit grey levels, from which a measurement counts as 0. Frames that differ by this
much show different content."""
_LIGHTING_SIGMA_PX = 8
"""Standard deviation, in pixels, of the blur that separates lighting from noise. The part of a
frame difference that survives this blur counts as lighting."""
_CLIPPED_GREY_LEVELS = 2, 253
"""Range of a block's mean, in 8-bit grey levels, outside which clipping has removed the block's
noise."""
_CLEAN_NOISE_GREY_LEVELS = 1.5
"""Noise, in 8-bit grey levels, that the fixed tolerances for comparing frames already allow for.
Ordinary footage has less noise."""
_PEAK_TO_MEAN_RATIO = 4
"""Assumed ratio of the largest difference that noise causes to the mean absolute difference."""


class Noise(NamedTuple):
    """Sensor noise: the mean absolute difference of two aligned frames, in 8-bit grey levels."""

    coarse: float = 0.0
    """Noise at the working resolution, in 8-bit grey levels."""
    fine: float = 0.0
    """Noise at the render size, in 8-bit grey levels."""

    def amplify(self, gain: float) -> Noise:
        """Returns the noise after the contrast has been multiplied by `gain`."""
        return Noise(gain * self.coarse, gain * self.fine)

    @property
    def margin(self) -> float:
        """Colour difference, in grey levels, that noise can cause between two aligned frames.

        Comparisons at the working resolution add this margin to their fixed tolerances. Those
        tolerances already cover the noise of ordinary footage, whose margin is therefore 0.
        """
        return _PEAK_TO_MEAN_RATIO * max(self.coarse - _CLEAN_NOISE_GREY_LEVELS, 0)

    def round(self, min_fine: float) -> Noise:
        """Returns the noise with `margin` and `fine` in whole grey levels, and at least `min_fine`.

        Most frames of a shot then have equal noise, so that a GPU can replay their work.
        """
        coarse = _CLEAN_NOISE_GREY_LEVELS + round(self.margin) / _PEAK_TO_MEAN_RATIO
        return Noise(coarse, max(round(self.fine), min_fine))

    def follow(self, measured: Noise) -> Noise:
        """Returns the estimate after a new measurement. It rises at once, and falls slowly."""
        return Noise(*np.maximum(measured, self.amplify(_DECAY)).tolist())

    def remove(self, difference: Tensor) -> Tensor:
        """Removes the noise from the difference, (1, C, h, w), of two frames in grey levels.

        Fine detail is shrunk towards 0 by `margin`. Smooth changes, such as lighting, remain.
        """
        if not self.margin:
            return difference
        grain = high_pass(difference, _LIGHTING_SIGMA_PX)
        return difference - grain.clip(-self.margin, self.margin)


def measure_noise(images: Sequence[ImageUint8], working_size: Size) -> Noise:
    """Measures noise as the difference between frames that optical flow does not explain.

    The result is the median over a few pairs of frames. It is 0 if there are too few frames, or if
    the frames move or differ too much for a measurement.

    Args:
        images: consecutive frames, each (H, W, 3).
        working_size: (height, width) at which the flow and `Noise.coarse` are measured.
    """
    pairs = [*zip(images, images[NOISE_GAP_FRAMES:], strict=False)]
    residuals = []
    for large in pairs[:: len(pairs) // _PAIRS + 1]:
        small = resize(large[0], working_size), resize(large[1], working_size)
        flow = farneback(*small)
        if np.median(np.linalg.norm(flow, axis=2)) < _MAX_MOTION_PX:
            residuals.append([_measure_residual(*small, flow), _measure_residual(*large, flow)])
    noise = Noise(*np.median(residuals or [[0, 0]], axis=0).tolist())
    return noise if noise.fine < _MAX_NOISE_GREY_LEVELS else Noise()


def _measure_residual(image: ImageUint8, other: ImageUint8, flow: Flow) -> float:
    """Returns the mean absolute difference of `image` and the warped `other`, in 8-bit grey levels.

    Lighting is filtered out, and the result is a low quantile over the blocks of the image. `flow`
    points from `image` into `other`, and may have any size.
    """
    rows, columns = (
        np.concatenate([block[:_MAX_BLOCK_PX] for block in np.array_split(np.arange(side), count)])
        for side, count in zip(size_of(image), _BLOCKS, strict=True)
    )
    samples, grid = np.ix_(rows, columns), np.dstack(np.meshgrid(columns, rows))
    positions = resize_flow(flow, size_of(other))[samples] + grid.astype(np.float32)
    warped = cv2.remap(other, positions, None, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE)
    image = image[samples]
    residual = high_pass(image.astype(np.float32) - warped, _LIGHTING_SIGMA_PX)
    brightness = resize(image, _BLOCKS, "area")
    is_unclipped = brightness == brightness.clip(*_CLIPPED_GREY_LEVELS)
    if is_unclipped.mean() < _CALM_QUANTILE:
        return 0.0
    grain = _MAX_RESIDUAL_PER_GRAIN * high_pass(image.astype(np.float32), _GRAIN_SIGMA_PX)
    blocks = np.minimum(*(resize(np.abs(band), _BLOCKS, "area") for band in (residual, grain)))
    return float(np.quantile(blocks[is_unclipped], _CALM_QUANTILE))
