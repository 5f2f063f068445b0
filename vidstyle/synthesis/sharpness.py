"""Restores the contrast of the strokes, which warping and blending average away.

This is variance-preserving blending (Heitz & Neyret 2018) of two frequency bands of the luma. A
band's local variance is measured when the strokes are made, and is warped and blended along with
the image. For the output, the band is amplified to reach the recorded variance again.

Warping weakens only the fine band. People get new strokes in every keyframe, and a blend of two
sets of strokes weakens the coarse band too.
"""

from functools import reduce
from itertools import pairwise

import torch
from torch import Tensor

from vidstyle.ops.filters import box_filter, gaussian_blur, gaussian_filter, is_blank
from vidstyle.ops.pixels import add_change, to_luma
from vidstyle.ops.resize import pool, resample, size_of

_BAND_PX = 3
"""Side of the binomial filter that separates the fine band, in output pixels."""
_COARSE_SIGMA_PX = 1.15
"""Sigma of the Gaussian that separates the coarse band from shading, in pairs of output pixels."""
_WINDOW_PX = 9
"""Side of the window over which the recorded and the current variance are averaged before they are
compared, in working-resolution pixels."""
_MAX_GAIN = 2.0
"""Largest factor by which the amplitude of a band is raised. More would give halos."""
_FLAT_VARIANCES = 1.0, 0.1
"""Variance added to both the recorded and the current variance of the fine and the coarse band, in
squared 8-bit grey levels. The offset keeps rounding errors in flat regions from being amplified."""


def measure_variance(image: Tensor, skin: Tensor) -> Tensor:
    """Returns the local variance of the fine and coarse bands, (1, 2, h, w) in grey levels².

    `image` is RGB, (1, 3, H, W). Outside the mask `skin`, the coarse band's variance is 0.
    """
    bands = _extract_bands(image, not is_blank(skin))
    fine, *coarse = (pool(band.square_(), size_of(skin)) for band in bands)
    return torch.cat([fine, skin * coarse[0] if coarse else skin], dim=1)


def restore_variance(image: Tensor, target: Tensor) -> Tensor:
    """Amplifies each luma band of an image where the band's local variance is below a target.

    The amplitude is never reduced, and is raised by at most `_MAX_GAIN`. `target` is a result of
    `measure_variance`. The result has the shape and dtype of the RGB image, (1, 3, H, W).
    """
    bands = _extract_bands(image, not is_blank(target[:, 1]))
    for band, recorded, flat in zip(bands, target.chunk(2, dim=1), _FLAT_VARIANCES, strict=False):
        current = pool(band.square(), size_of(recorded))
        before, after = (box_filter(x, _WINDOW_PX) + flat for x in (recorded, current))
        gain = (before / after).sqrt().clamp(1, _MAX_GAIN)
        band.mul_(resample(gain - 1, size_of(image), "bilinear"))
    return add_change(image, reduce(Tensor.add_, bands))


def _extract_bands(image: Tensor, needs_coarse: bool) -> list[Tensor]:
    """Returns the fine band of an RGB image's luma, and the coarse band if needed."""
    luma, (height, width) = to_luma(image), size_of(image)
    levels = [luma, gaussian_filter(luma, side=_BAND_PX)]
    if needs_coarse:  # the shading is smooth enough to be found at half the size
        half = resample(levels[1], (round(height / 2), round(width / 2)), "bilinear").float()
        levels.append(resample(gaussian_blur(half, _COARSE_SIGMA_PX), (height, width), "bilinear"))
    return [fine.float() - coarse for fine, coarse in pairwise(levels)]
