"""The `Canvas`: a stylized frame, with all that follows the scene from frame to frame.

To add a map that follows the scene, add its name to `Map`. The map starts at 0, is warped and
blended with the strokes, and is saved in checkpoints.
"""

from collections.abc import Mapping
from enum import IntEnum, auto
from typing import NamedTuple

import torch
from torch import Tensor

from vidstyle.ops.filters import is_blank
from vidstyle.ops.pixels import (
    add_change,
    blend_images,
    change_dtype,
    join_channel,
    take_colors,
    take_fourth_channel,
    widen,
)
from vidstyle.ops.resize import resample, size_of
from vidstyle.ops.warp import oversample, sample, warp_oversampled, warp_pixels
from vidstyle.synthesis.sharpness import measure_variance
from vidstyle.temporal.analysis import FrameContent
from vidstyle.types import People, Size

_MAX_OVERSAMPLED_SIDE_PX = 16383
"""Longest side, in pixels, of an image that OpenCV still accepts at twice the size."""


class Map(IntEnum):
    """The names of the single channels of `Canvas.maps`. Masks are in [0, 1]."""

    FACES = 0
    """Mask of the faces at the time when each pixel was stylized, like `SKIN` and `HAIR`."""
    SKIN = auto()
    HAIR = auto()
    FINE_VARIANCE = auto()
    """This map and `COARSE_VARIANCE` hold each pixel's `measure_variance` when it was stylized."""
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

    pixels: Tensor
    """The stylized RGB image and the depicted `detail`, (1, 4, H, W), as uint8 or float32. A GPU
    computes in float32, and returns to the frames' dtype only at the end of an interval."""
    maps: Tensor
    """Each `Map`, then `correction` and `descriptor`, (1, C, h, w)."""

    @classmethod
    def create(
        cls, image: Tensor, content: FrameContent, people: People[Tensor], is_painted: bool
    ) -> Canvas:
        """Returns the canvas of a newly stylized frame, (1, 3, H, W) in grey levels.

        The canvas has the dtype of `image`. `is_painted` says whether the shot has paintings.
        """
        # People in a painting never restart, so no blend of strokes weakens their coarse band.
        variances = measure_variance(image, people.skin * (not is_painted))
        zeros = torch.zeros_like(people.skin).expand(-1, _DESCRIPTOR.start - Map.BRUSHWORK, -1, -1)
        maps = torch.cat([*people, variances, zeros, content.descriptor], dim=1)
        return cls(join_channel(image, content.detail.to(image.dtype)), maps)

    def __hash__(self) -> int:
        """Returns a hash of the identity, by which a keyframe's `oversample` is cached."""
        return id(self)

    @property
    def working_size(self) -> Size:
        """The size of the maps, (h, w)."""
        return size_of(self.maps)

    @property
    def detail(self) -> Tensor:
        """The `FrameContent.detail` that the image depicts, (1, 1, H, W), in the image's dtype."""
        return take_fourth_channel(self.pixels)

    @property
    def descriptor(self) -> Tensor:
        """The `FrameContent.descriptor` that the image depicts, (1, C, h, w)."""
        return self.maps[:, _DESCRIPTOR]

    @property
    def correction(self) -> Tensor:
        """The smooth RGB change, (1, 3, h, w) in grey levels, that `to_image` adds to `pixels`."""
        return self.maps[:, _CORRECTION]

    @property
    def people(self) -> People[Tensor]:
        """The masks of people with which the pixels were stylized."""
        return People(self.get(Map.FACES), self.get(Map.SKIN), self.get(Map.HAIR))

    def get(self, name: Map) -> Tensor:
        """Returns a map, (1, 1, h, w), without a copy."""
        return self.maps.narrow(1, name, 1)

    def to_image(self, change: Tensor | float = 0) -> Tensor:
        """Returns the stylized image, (1, 3, H, W), plus a further smooth change, (1, 3, h, w)."""
        return add_change(take_colors(self.pixels), self.correction + change)

    def to_working_image(self) -> Tensor:
        """Returns the stylized image at the working resolution, (1, 3, h, w) in [0, 1]."""
        colors = resample(self.pixels, self.working_size, "area")[:, :3].contiguous()
        return (self.correction + colors).div_(255).clamp_(0, 1)

    def with_maps(self, values: Mapping[Map, Tensor]) -> Canvas:
        """Returns a canvas in which these maps have other values, each (1, 1, h, w)."""
        canvas = Canvas(self.pixels, self.maps.clone())
        for name, value in values.items():
            canvas.get(name).copy_(value)
        return canvas

    def correct(self, change: Tensor, depicted_change: Tensor | None = None) -> Canvas:
        """Adds a smooth change to the image, and another to the depicted colours, (1, 3, h, w)."""
        canvas = Canvas(self.pixels, self.maps.clone())
        canvas.correction.add_(change)
        if depicted_change is not None:
            canvas.descriptor[:, :3].add_(depicted_change)
        return canvas

    def widen(self) -> Canvas:
        """Returns the canvas in the dtype that its device computes in."""
        return self if (pixels := widen(self.pixels)) is self.pixels else Canvas(pixels, self.maps)

    def narrow(self, dtype: torch.dtype) -> Canvas:
        """Returns the canvas with pixels of the dtype in which it is stored."""
        return Canvas(change_dtype(self.pixels, dtype), self.maps)

    def oversample(self) -> Tensor | None:
        """Returns `pixels`, prepared for a fast `warp`, or None if they are too large for that."""
        fits = max(size_of(self.pixels)) <= _MAX_OVERSAMPLED_SIDE_PX
        return oversample(self.pixels) if fits else None

    def warp(self, flow: Tensor, oversampled: Tensor | None = None) -> Canvas:
        """Warps all channels backwards by a flow, (1, 2, h, w). Zero flow keeps a pixel exactly.

        Args:
            oversampled: the result of `oversample`, which is several times faster to warp. Omit it
                for a result that lasts beyond an interval, which needs Lanczos interpolation.
        """
        if is_blank(flow):
            return self
        # Colours must stay sharp, whereas masks must not overshoot.
        masks, colors = self.maps[:, : len(Map)], self.maps[:, len(Map) :]
        maps = torch.cat([sample(masks, flow), sample(colors, flow, "bicubic")], dim=1)
        maps[:, Map.PADDING, None] = sample(self.get(Map.PADDING), flow, fill=1)
        if oversampled is None:
            return Canvas(warp_pixels(self.pixels, flow), maps)
        return Canvas(warp_oversampled(oversampled, flow), maps)

    def blend(self, other: Canvas, alpha: Tensor) -> Canvas:
        """Interpolates all channels towards `other`, by a mask. Equal pixels stay as they are."""
        if is_blank(alpha):
            return self
        pixels = blend_images(self.pixels, other.pixels, alpha)
        return Canvas(pixels, torch.lerp(self.maps, other.maps, alpha))
