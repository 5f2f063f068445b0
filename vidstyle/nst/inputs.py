"""The per-frame inputs of the optimisation: images, masks and the weights of the styles."""

from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import NamedTuple

import torch
from torch import Tensor

from vidstyle.ops.resize import resize, resize_planes
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.ops.tiling import crop
from vidstyle.subjects.saliency import Saliency
from vidstyle.types import Region, Size


class TemporalTarget(NamedTuple):
    """An image towards which the temporal loss pulls a frame (Ruder et al. 2016, eq. 7)."""

    image: Tensor
    """Another stylized frame, warped to the frame, (1, 3, H, W) in [0, 1]."""
    weights: Tensor
    """Weight of each pixel, (1, 1, h, w) in [0, 1]: 0 where the warp is not valid."""


class WarmStart(NamedTuple):
    """The image from which a frame starts, and how that image is to be updated.

    The masks are (1, 1, h, w) in [0, 1].
    """

    image: Tensor
    """Stylized frames, warped to the frame, (1, 3, H, W) in [0, 1]. In a first frame, the content
    image."""
    update: Tensor
    """Mask of the pixels to optimise. All other pixels keep their values."""
    reinitialize: Tensor
    """Mask of the pixels that restart from the content image instead of `image`."""
    targets: Sequence[TemporalTarget] = ()
    """The targets of the temporal loss, which need not include `image`. A first frame has none."""


class StylizationInputs(NamedTuple):
    """The images and masks from which a frame is stylized.

    Images are (1, 3, H, W) and masks (1, 1, h, w). Their sizes may differ until `resize` is called.
    """

    blend: StyleBlend
    """The weight of each style."""
    content: Tensor
    """The content image after colour transfer, (1, 3, H, W) in [0, 1]."""
    start: WarmStart
    saliency: Saliency

    @property
    def restarted(self) -> Tensor:
        """The warm start, with `content` in the reinitialised pixels. All sizes must be equal."""
        return torch.lerp(self.start.image, self.content, self.start.reinitialize)

    def with_update(self, mask: Tensor) -> StylizationInputs:
        """Returns the inputs with another mask of the pixels to optimise, (1, 1, h, w)."""
        return self._replace(start=self.start._replace(update=mask))

    def resize(self, size: Size) -> StylizationInputs:
        """Returns the inputs at `size`. Images are resized bicubically, and masks bilinearly."""
        return self.transform(
            lambda x: resize(x, size, "bilinear") if x.shape[1] == 1 else resize_planes(x, size)
        )

    def crop(self, tile: Region) -> StylizationInputs:
        """Returns the inputs cropped to a tile. All images and masks must have the same size."""
        return self.transform(partial(crop, tile=tile))

    def transform(self, function: Callable[[Tensor], Tensor]) -> StylizationInputs:
        """Returns the inputs with a function applied to every image and mask, style masks too."""
        function = cache(function)  # several fields can be the same tensor
        image, update, reinitialize, targets = self.start
        targets = [TemporalTarget(*map(function, target)) for target in targets]
        return StylizationInputs(
            self.blend.transform(function),
            function(self.content),
            WarmStart(function(image), function(update), function(reinitialize), targets),
            self.saliency.transform(function),
        )
