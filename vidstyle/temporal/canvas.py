"""The `Canvas`: a stylized frame, with all that follows the scene from frame to frame.

To add a map that follows the scene, add its name to `Map`. The map starts at 0, is warped and
blended with the strokes, and is saved in checkpoints.
"""

from collections.abc import Mapping
from enum import IntEnum, auto
from typing import NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.ops.filters import add_change, blend_images
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.warp import flow_to_positions, oversample, warp_array, warp_oversampled
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.sharpness import measure_variance
from vidstyle.types import AnyArray, FloatArray, Flow, Mask, People, Size

_MAX_OVERSAMPLED_SIDE_PX = 16383
"""Longest side, in pixels, of an image that `cv2.remap` still accepts at twice the size."""


class Map(IntEnum):
    """The names of the single channels of `Canvas.maps`. Masks are in [0, 1]."""

    FACES = 0
    """Mask of the faces with which the pixels were stylized. `SKIN` and `HAIR` are alike."""
    SKIN = auto()
    HAIR = auto()
    FINE_VARIANCE = auto()
    """The strokes' `measure_variance` when they were made, together with `COARSE_VARIANCE`."""
    COARSE_VARIANCE = auto()
    BRUSHWORK = auto()
    """Mask of the user's paint that hides the content's fine detail."""
    CHANGED_DETAIL = auto()
    """Mask of the thin structures, such as text, that differ from the current frame's."""
    PADDING = auto()
    """Mask of the pixels that warps have filled by repeating the border. In a slow pan, no single
    warp leaves the view by a whole pixel, but the warps add up to streaks."""
    SURROUND = auto()
    """Mask of the strokes that need renewing once no person is near; see `choose_restart`."""
    LOG_MAGNIFICATION = auto()
    """Natural logarithm of the factor by which the warps between keyframes have scaled strokes."""


_CORRECTION = slice(len(Map), len(Map) + 3)
"""The channels of `Canvas.maps` that hold `Canvas.correction`."""
_DESCRIPTOR = slice(_CORRECTION.stop, None)
"""The channels of `Canvas.maps` that hold `Canvas.descriptor`."""


class Canvas(NamedTuple):
    """A stylized image, together with a record of the unstylized content that the image depicts.

    All channels are warped and blended alike, so each pixel keeps the record of the frame in which
    it was last stylized. Comparing the record with a later frame shows where the image is valid.
    """

    pixels: AnyArray
    """The stylized RGB image and the depicted `detail`, (H, W, 4), as uint8 or float32."""
    maps: FloatArray
    """Each `Map`, then `correction` and `descriptor`, (C, h, w). Channels come first, so that
    reading a map needs no copy."""

    @classmethod
    def create(
        cls, image: AnyArray, frame: FrameAnalysis, people: People[Mask], dtype: npt.DTypeLike
    ) -> Canvas:
        """Returns the canvas of a frame that has just been stylized, given its image, (H, W, 3)."""
        if image.dtype != dtype:
            image = cv2.convertScaleAbs(image)
        pixels = cv2.cvtColor(image, cv2.COLOR_RGB2RGBA)
        cv2.insertChannel(frame.content.detail.astype(dtype, copy=False), pixels, 3)
        descriptor = np.moveaxis(frame.content.descriptor, 2, 0)
        maps = np.zeros((_DESCRIPTOR.start + len(descriptor), *people.skin.shape), np.float32)
        maps[_DESCRIPTOR] = descriptor
        maps[[Map.FACES, Map.SKIN, Map.HAIR]] = people
        # People in a painting never restart, so no blend of strokes weakens their coarse band.
        skin = people.skin * (not frame.shot.paintings)
        maps[[Map.FINE_VARIANCE, Map.COARSE_VARIANCE]] = measure_variance(image, skin)
        return cls(pixels, maps)

    def __hash__(self) -> int:
        """Returns a hash of the identity, by which a keyframe's `oversample` is cached."""
        return id(self)

    @property
    def working_size(self) -> Size:
        """The size of the maps, (h, w)."""
        return size_of(self.maps[0])

    @property
    def detail(self) -> AnyArray:
        """The `FrameContent.detail` that the image depicts, (H, W), in the image's dtype."""
        return cv2.extractChannel(self.pixels, 3)

    @property
    def descriptor(self) -> FloatArray:
        """The `FrameContent.descriptor` that the image depicts, (h, w, C)."""
        return np.dstack([*self.maps[_DESCRIPTOR]])

    @property
    def correction(self) -> FloatArray:
        """The sum of the smooth changes that belong to the image but not to `pixels`, (h, w, 3)."""
        return np.dstack([*self.maps[_CORRECTION]])

    @property
    def people(self) -> People[Mask]:
        """The masks of people with which the pixels were stylized."""
        return People(self.maps[Map.FACES], self.maps[Map.SKIN], self.maps[Map.HAIR])

    def to_image(self, change: FloatArray | float = 0) -> AnyArray:
        """Returns the stylized image, (H, W, 3), plus a further smooth change, (h, w, 3)."""
        colors = cv2.cvtColor(self.pixels, cv2.COLOR_RGBA2RGB)
        return add_change(colors, self.correction + change)

    def to_working_image(self) -> FloatArray:
        """Returns the stylized image at the working resolution, (h, w, 3)."""
        return resize(self.pixels, self.working_size, "area")[..., :3] + self.correction

    def with_maps(self, values: Mapping[Map, FloatArray | float]) -> Canvas:
        """Returns a canvas in which these maps have other values, each (h, w) or a number."""
        maps = self.maps.copy()
        for name, value in values.items():
            maps[name] = value
        return Canvas(self.pixels, maps)

    def correct(self, change: FloatArray, depicted_change: FloatArray | None = None) -> Canvas:
        """Adds a smooth change to the image, and another to the depicted colours, (h, w, 3)."""
        maps = self.maps.copy()
        maps[_CORRECTION] += np.moveaxis(change, 2, 0)
        if depicted_change is not None:
            maps[_DESCRIPTOR][:3] += np.moveaxis(depicted_change, 2, 0)
        return Canvas(self.pixels, maps)

    def oversample(self) -> AnyArray | None:
        """Returns `pixels` at twice the size for `warp`, or None if that would be too large."""
        fits = max(size_of(self.pixels)) <= _MAX_OVERSAMPLED_SIDE_PX
        return oversample(self.pixels) if fits else None

    def warp(self, flow: Flow, oversampled: AnyArray | None = None) -> Canvas:
        """Warps all channels backwards by a flow, (h, w, 2). Zero flow keeps a pixel exactly.

        Args:
            oversampled: the result of `oversample`, which is several times faster to warp. Omit it
                for a result that lasts beyond an interval, which needs Lanczos interpolation.
        """
        if not flow.any():
            return self
        positions, maps = flow_to_positions(flow), np.zeros_like(self.maps)
        for channel, (source, target) in enumerate(zip(self.maps, maps, strict=True)):
            # Colours must stay sharp, whereas masks must not overshoot.
            mode = cv2.INTER_LINEAR if channel < len(Map) else cv2.INTER_CUBIC
            if channel == Map.PADDING:
                cv2.remap(source, positions, None, mode, target, borderValue=1)
            elif source.any():
                cv2.remap(source, positions, None, mode, target, cv2.BORDER_REPLICATE)
        if oversampled is None:
            return Canvas(warp_array(self.pixels, flow), maps)
        return Canvas(warp_oversampled(oversampled, flow), maps)

    def blend(self, other: Canvas, alpha: Mask) -> Canvas:
        """Interpolates all channels towards `other`, by `alpha`, (h, w). Equal pixels stay."""
        if other is self or not alpha.any():
            return self
        maps = np.empty_like(self.maps)
        for target, start, end in zip(maps, self.maps, other.maps, strict=True):
            np.add(start, alpha * (end - start), out=target)  # one plane stays in the CPU's cache
        return Canvas(blend_images(self.pixels, other.pixels, alpha), maps)
