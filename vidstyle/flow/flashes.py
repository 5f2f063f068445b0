"""Estimates the flow between two frames whose light may differ, as it does after a flash."""

from collections.abc import Callable, Iterator
from dataclasses import replace

import numpy as np

from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.warp import sample
from vidstyle.types import Flow, Frame, to_float

_FLASH_THRESHOLD = 0.02
"""Mean absolute illumination change between two frames, in [0, 1], above which the flow is
estimated again on high-pass filtered frames. Ordinary footage stays below 0.01."""
_FLASH_SIGMA_PX = 4
"""Sigma of the Gaussian that separates illumination from texture, in pixels."""


def estimate_both_ways(
    estimate: Callable[[Frame, Frame], Flow], later: Frame, earlier: Frame
) -> Iterator[Flow]:
    """Yields the flow from `later` into `earlier`, and on demand the flow back, (h, w, 2).

    If the light differs, the flows are estimated on high-pass filtered frames.
    """
    backward = estimate(later, earlier)
    difference = to_float(later.rgb) - sample(to_float(earlier.rgb), backward)
    if np.abs(gaussian_blur(difference, _FLASH_SIGMA_PX)).mean() > _FLASH_THRESHOLD:
        later, earlier = map(_extract_texture, (later, earlier))
        backward = estimate(later, earlier)
    yield backward
    yield estimate(earlier, later)


def _extract_texture(frame: Frame) -> Frame:
    texture = high_pass(to_float(frame.rgb), _FLASH_SIGMA_PX, offset=0.5)
    return replace(frame, image=(255 * texture.clip(0, 1)).round().astype(np.uint8))
