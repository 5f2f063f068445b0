"""Tells a thing from its background by colour.

Both have a histogram. The background also has a plate: a picture of it without the thing, which
moves with the camera. What looks like the plate, or like a shadow on it, is not the thing.
"""

from __future__ import annotations

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.tracking.matting import disc_kernel, dot, local_mean, search_region
from vidstyle.types import BoolMask, ImageUint8, Mask, Region

Floats = npt.NDArray[np.float32]

_BINS = (32, 64, 64)
"""Of a histogram, for L, a and b."""
_RARE = 4e-5
"""Share of the pixels that even an empty bin is given."""
_PEAK = 0.06
"""Chance that a pixel of the background falls into the very bin of its plate."""
_NOISE = 6.0
"""Deviation of a colour from the plate, of 255."""
_SHADOW = 0.55
"""Share of the light that is left in the darkest shadow."""
_MEMORY = 0.95
"""Weight of a frame in the plate, relative to the next one."""
_KNOWN = 0.1
"""Least weight at which the plate is known."""
_SURE = 3
"""Largest log odds that a colour can give."""


class Colors:
    """What a thing and its background have looked like so far."""

    def __init__(self, picture: ImageUint8, region: BoolMask) -> None:
        """`region`, (H, W), is where this picture shows the thing."""
        self._first = _bins(picture)[_without_rim(region)]
        """The thing's first colours. They always count, so that its histogram cannot drift."""
        self._plate = np.zeros((*region.shape, 4), np.float32)
        """Weighted sums of red, green and blue, and the sum of the weights."""
        self._gray = cv2.cvtColor(picture, cv2.COLOR_RGB2GRAY)
        """The last frame, as it was filmed."""
        self.learn(picture, region)

    def learn(self, picture: ImageUint8, region: BoolMask) -> None:
        """Takes in a frame, and where it shows the thing."""
        if not region.any():  # what hides the thing has spoilt the plate
            self._plate[:] = 0
            return
        bins = _bins(picture)
        outside = cv2.dilate(region.astype(np.uint8), disc_kernel(3)) == 0
        part = search_region(region)
        self._ground = _histogram(bins[part][outside[part]])
        now = bins[_without_rim(region)]
        self._thing = _histogram(np.concatenate([self._first, now]))
        with_weight = cv2.cvtColor(_smooth(picture), cv2.COLOR_RGB2RGBA)
        self._plate *= _MEMORY
        cv2.accumulate(with_weight, self._plate, outside.astype(np.uint8))

    def move(self, frame: ImageUint8, region: BoolMask) -> None:
        """Moves the plate on to the next frame. The last one showed the thing in `region`."""
        before = self._gray
        self._gray = cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY)
        outside = 1 - cv2.dilate(region.astype(np.uint8), disc_kernel(8))
        start = cv2.goodFeaturesToTrack(before, 150, 0.003, 10, mask=outside)
        if start is None or len(start) < 8:
            return
        end = cv2.calcOpticalFlowPyrLK(before, self._gray, start, 0 * start, winSize=(13, 13))[0]
        camera = cv2.findHomography(start, end, cv2.RANSAC, 1)[0]
        if camera is not None:
            moved = cv2.warpPerspective(self._plate, camera, before.shape[::-1])
            self._plate = np.asarray(moved, np.float32)

    def relit(self, frame: ImageUint8) -> ImageUint8:
        """Returns a frame with the exposure and white balance of the plate."""
        plate = self._plate[::4, ::4]
        known = plate[..., 3] > _KNOWN
        if not known.any():
            return frame
        before = plate[known][:, :3] / plate[known][:, 3:]
        gain = np.median((before + 1) / (_smooth(frame)[::4, ::4][known] + 1), axis=0)
        return np.asarray((frame * gain).round().clip(0, 255), np.uint8)

    def odds(self, frame: ImageUint8, part: Region, expected: Mask) -> Floats:
        """Returns the log odds that the pixels in a part of a frame belong to the thing.

        `expected` tells roughly where it is in this part.
        """
        colors = _smooth(frame[part])
        weight = self._plate[part][..., 3]
        known = weight > _KNOWN
        plate = self._plate[part][..., :3] / (weight[..., None] + 1e-6)
        light = dot(colors, plate) / (dot(plate, plate) + 1)
        shaded = light.clip(_SHADOW, 1)[..., None] * plate
        like_plate = _likeness(colors - plate)
        like_shadow = _likeness(colors - shaded)

        # Waves and leaves in the wind have no plate: it counts as far as it fits around the thing.
        fit = local_mean(like_shadow > 0.01, known & (expected < 0.1), 0.5)
        trust = 0.9 * known * fit
        bins = _bins(frame[part])
        by_plate = _PEAK * (like_plate + 0.3 * like_shadow)
        ground = trust * by_plate + (1 - trust) * self._ground[bins]
        return np.asarray(np.log(self._thing[bins] / ground).clip(-_SURE, _SURE), np.float32)


def _without_rim(region: BoolMask) -> BoolMask:
    """Removes the outermost pixels, whose colours are mixed with those of the background."""
    return np.asarray(cv2.erode(region.astype(np.uint8), disc_kernel(1)) > 0)


def _likeness(difference: Floats) -> Floats:
    """Returns 1 where a difference in colour, (H, W, 3), is none, and 0 where it is not noise."""
    return np.exp(dot(difference, difference) / (-2 * _NOISE**2))


def _smooth(picture: ImageUint8) -> Floats:
    return np.asarray(cv2.GaussianBlur(picture.astype(np.float32), (3, 3), 0), np.float32)


def _bins(picture: ImageUint8) -> npt.NDArray[np.intp]:
    """Returns the bin of each pixel, (H, W)."""
    smooth = cv2.GaussianBlur(picture, (3, 3), 0)
    lightness, a, b = np.moveaxis(cv2.cvtColor(smooth, cv2.COLOR_RGB2Lab).astype(np.intp), 2, 0)
    return np.asarray(np.ravel_multi_index((lightness // 8, a // 4, b // 4), _BINS))


def _histogram(bins: npt.NDArray[np.intp]) -> Floats:
    """Returns the share of each bin, blurred along L, a and b."""
    counts = np.bincount(bins, minlength=np.prod(_BINS)).astype(np.float32)
    along_b = cv2.GaussianBlur(counts.reshape(-1, _BINS[2]), (5, 1), 0.8)
    blurred = cv2.GaussianBlur(along_b.reshape(_BINS), (5, 5), 0.8)
    return np.asarray(blurred.ravel() / max(len(bins), 1) + _RARE, np.float32)
