"""Follows a thing through a film.

Optical flow moves its outline on from the last frame, and colours correct it. Where the thing still
looks as in the first frame, it gets the outline that it had there, so that errors do not add up.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.tracking.colors import Colors, Floats
from vidstyle.tracking.matting import (
    disc_kernel,
    dot,
    downscale_for_tracking,
    local_mean,
    matte,
    refine_mask,
    resize_mask_like,
    search_region,
)
from vidstyle.types import BoolMask, Flow, ImageUint8, Mask, Region

Point = npt.NDArray[np.float64]
"""x and y in pixels."""

_APART = 3
"""Difference in motion, in pixels, between the thing and a ground that moves by itself."""
_NOISE = 15.0
"""Difference in colour, of 255, that noise, blur and light can make."""
_FOUND = 0.3
"""Least share of a thing that has to be seen. It is low, so that a lost thing is found while it is
still half hidden."""
_FIRST = 12
"""Log odds that the first outline gives, where the thing has not changed at all."""
_LAST = 1.5
"""Log odds that the last outline gives, and twice that where the thing looks as it did there."""
_REACH = 12
"""Distance in pixels from the last outline that lowers the log odds by 1."""


class Follower:
    """Follows a thing from frame to frame, forwards or backwards."""

    def __init__(self, picture: ImageUint8, mask: Mask) -> None:
        """`mask`, (H, W), is above 0.5 where this picture shows the thing. It may be rough."""
        small = downscale_for_tracking(picture)
        self._first = _Look(small, refine_mask(small, resize_mask_like(mask > 0.5, small)))
        self._last = self._first
        self._colors = Colors(*self._first)
        self._place = np.zeros(2)
        """How far the thing has moved since the first picture."""
        self._step = np.zeros(2)
        """How far it moved last."""
        self.mask = matte(picture, self._first.region)
        """The mask in the last frame, (H, W), with a clean edge."""

    @property
    def lost(self) -> bool:
        """Whether the thing was not found in the last frame."""
        return bool(self.mask.max() < 0.5)

    def follow(self, picture: ImageUint8) -> Mask:
        """Returns the mask of the thing in the next frame, (H, W). It is empty if it is lost."""
        small = downscale_for_tracking(picture)
        self._colors.move(small, self._last.region)
        small = self._colors.relit(small)
        if self._last.region.sum() < _FOUND * self._first.region.sum():
            self._search(small)
        region = self._last.region
        if region.any():
            region = self._find(small)
        self._last = _Look(small, region)
        self._colors.learn(small, region)
        self.mask = matte(picture, region)
        return self.mask

    def _search(self, small: ImageUint8) -> None:
        """Goes on from the first look if a frame shows it anywhere."""
        place = self._first.search(small)
        first = self._first.moved(place)
        if first.compare(small, search_region(first.region)).seen > _FOUND:
            self._last = first
            self._place = place
            self._step = np.zeros(2)

    def _find(self, small: ImageUint8) -> BoolMask:
        """Returns where the thing is in a frame."""
        step = self._last.search(small)
        first, last = self._compare(small, step)
        if max(first.seen, last.seen) < _FOUND:  # it may be leaving the frame, as fast as before
            step = self._step
            first, last = self._compare(small, step)
        region = np.zeros_like(self._last.region)
        part = last.part
        by_color = self._colors.odds(small, part, last.region)
        has_its_colors = last.region[by_color > 1].sum() > self._last.region.sum() / 2
        if max(first.seen, last.seen) < _FOUND and not has_its_colors:
            return region
        best = last
        if first.seen > _FOUND:
            best = first
        self._step = step + best.step
        self._place = self._place + self._step
        odds = _expected(first, last) + by_color
        likely = (1 + np.tanh(cv2.GaussianBlur(odds, (0, 0), 1) / 2)) / 2
        region[part] = matte(small[part], likely.round(2)) > 0.5
        return _without_crumbs(region)

    def _compare(self, small: ImageUint8, step: Point) -> tuple[_Match, _Match]:
        """Compares a frame with the thing's first look and its last one, a step further on."""
        first = self._first.moved(self._place + step)
        last = self._last.moved(step)
        part = search_region(first.region | last.region)
        return first.compare(small, part), last.compare(small, part)


class _Match(NamedTuple):
    """What a frame shows of a look."""

    part: Region
    region: Mask
    """Where the thing should be in this part."""
    same: BoolMask
    """Where the frame looks as before."""
    ground: BoolMask
    """Where it shows something that was not the thing, and moves in another way."""
    seen: float
    """Share of the thing that looks as before."""
    step: Point
    """How far it is from where it was expected."""


class _Look(NamedTuple):
    """A frame, and where it shows the thing."""

    image: ImageUint8
    region: BoolMask

    def moved(self, step: Point) -> _Look:
        view = np.column_stack([np.eye(2), step.round()])
        height, width = self.region.shape
        size = (width, height)
        border = cv2.BORDER_REPLICATE  # what the frame cuts off goes on beyond it
        picture = cv2.warpAffine(self.image, view, size, borderMode=border)
        region = cv2.warpAffine(self.region.astype(np.uint8), view, size, borderMode=border)
        return _Look(np.asarray(picture, np.uint8), region > 0)

    def search(self, small: ImageUint8) -> Point:
        """Returns how far the thing has to move to fit another frame best."""
        shrink = 4
        left, top, width, height = cv2.boundingRect(self.region.astype(np.uint8))
        size = (max(width // shrink, 1), max(height // shrink, 1))
        part = slice(top, top + height), slice(left, left + width)
        colors = cv2.resize(_lab(self.image)[part], size, interpolation=cv2.INTER_AREA)
        region = self.region[part].astype(np.float32)
        weight = cv2.resize(region, size, interpolation=cv2.INTER_AREA)
        frame = cv2.resize(_lab(small), None, fx=1 / shrink, fy=1 / shrink)
        across = size[0] // 2
        down = size[1] // 2
        frame = cv2.copyMakeBorder(frame, down, down, across, across, cv2.BORDER_REPLICATE)
        misfit = cv2.matchTemplate(frame, colors, cv2.TM_SQDIFF, mask=np.dstack([weight] * 3))
        x, y = cv2.minMaxLoc(misfit)[2]
        return np.array([shrink * (x - across) - left, shrink * (y - down) - top], np.float64)

    def compare(self, frame: ImageUint8, part: Region) -> _Match:
        """Looks for the thing in a part of another frame."""
        thing = self.region[part].astype(np.float32)
        places = _places(thing)
        back, same = _flow(frame[part], self.image[part])
        own = _at(thing, places + back)

        # The flow is exact inside of the thing, but not at its edge: there, the inside decides.
        known = same & (own > 0.5)
        motion = _motion(back, known)
        region = _at(thing, places + motion)
        seen = (region * same).sum() / max(region.sum(), thing.sum(), 1)
        apart = dot(back - motion, back - motion) > _APART**2
        ground = same & apart & (own < 0.5)
        region[ground] = 0
        step = -back[known].sum(axis=0) / max(known.sum(), 1)
        return _Match(part, region, same, ground, float(seen), step)


def _expected(first: _Match, last: _Match) -> Floats:
    """Returns the log odds that each pixel belongs to the thing, by its outlines alone."""
    outside = (last.region < 0.5).astype(np.uint8)
    distance = cv2.distanceTransform(outside, cv2.DIST_L2, 3)
    side = 2 * cv2.GaussianBlur(last.region, (0, 0), 2) - 1
    seen_again = last.same * cv2.erode(last.region, disc_kernel(2))
    by_last = _LAST * (side + seen_again - 2 * last.ground) - distance / _REACH

    inner = np.asarray(cv2.erode(first.region, disc_kernel(2)), np.float32)
    unchanged = local_mean(first.same, inner, first.seen)
    by_first = first.region * first.same - (1 - first.region)  # what differs may hide it
    return np.asarray(by_last + _FIRST * unchanged**3 * by_first, np.float32)


def _flow(now: ImageUint8, before: ImageUint8) -> tuple[Flow, BoolMask]:
    """Returns the flow from one frame back to another, and where both look the same along it."""
    search = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    search.setPatchStride(4)
    search.setVariationalRefinementIterations(2)
    gray_now = cv2.cvtColor(now, cv2.COLOR_RGB2GRAY)
    gray_before = cv2.cvtColor(before, cv2.COLOR_RGB2GRAY)
    places = _places(gray_now)
    back = np.asarray(search.calc(gray_now, gray_before, 0 * places), np.float32)
    forth = search.calc(gray_before, gray_now, 0 * places)
    places = places + back
    miss = back + _at(forth, places)
    returns = dot(miss, miss) < 2  # else it finds likes anywhere
    change = _at(_lab(before), places) - _lab(now)
    return back, returns & (cv2.GaussianBlur(dot(change, change), (0, 0), 1) < _NOISE**2)


def _motion(flow: Flow, known: BoolMask) -> Flow:
    """Returns a smooth flow like the known one: a shift, turn and zoom, and how parts differ."""
    places = _places(known)
    start = places[::2, ::2][known[::2, ::2]]
    end = start + flow[::2, ::2][known[::2, ::2]]
    whole = np.zeros_like(flow)
    if len(start) > 8:
        similarity = cv2.estimateAffinePartial2D(start, end)[0]
        whole = np.asarray(cv2.transform(places, similarity) - places, np.float32)
    parts = [local_mean(rest, known, 0) for rest in cv2.split(flow - whole)]
    return np.asarray(whole + np.dstack(parts), np.float32)


def _without_crumbs(region: BoolMask) -> BoolMask:
    """Removes parts that are much smaller than the largest, and fills holes such as an eye."""
    parts = _areas(region)
    largest = parts.max()
    kept = parts > largest / 5
    return np.asarray(_areas(~kept) < largest / 100)


def _areas(region: BoolMask) -> npt.NDArray[np.int32]:
    """Returns the area of the part that each pixel is in, (H, W), and 0 outside of the region."""
    parts, figures = cv2.connectedComponentsWithStats(region.astype(np.uint8))[1:3]
    areas = figures[:, cv2.CC_STAT_AREA][parts.astype(np.intp)]
    return np.asarray(areas * region, np.int32)


def _lab(picture: ImageUint8) -> npt.NDArray[np.float32]:
    lab = cv2.cvtColor(picture, cv2.COLOR_RGB2Lab)
    return np.asarray(cv2.GaussianBlur(lab, (0, 0), 1), np.float32)


def _at(values: npt.NDArray[Any], places: npt.NDArray[Any]) -> npt.NDArray[Any]:
    """Samples values of a frame, (H, W, C), at these places."""
    return cv2.remap(values, places, None, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)


def _places(frame: npt.NDArray[Any]) -> npt.NDArray[np.float32]:
    """Returns the place of each pixel, (H, W, 2), x and y."""
    height, width = frame.shape
    return np.dstack(np.meshgrid(np.arange(width), np.arange(height))).astype(np.float32)
