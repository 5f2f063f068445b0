"""`FrameFinisher`, the one way from a stylized image to a frame of the output.

(h, w) is the render size, and (H, W) the output size.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import repeat
from typing import NamedTuple

import torch

from vidstyle.color.preservation import transfer_luminance
from vidstyle.concurrency import parallel_map
from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import RenderFormat
from vidstyle.ops.blending import (
    add_difference,
    blend_poisson,
    mix_integers,
    reveal_mask,
    transfer_brightness,
)
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import enlarge, resize, size_of
from vidstyle.shots.style_schedule import StyleSchedule
from vidstyle.types import Frame, ImageArray


class _Input(NamedTuple):
    """The input of one frame, over which the stylized image is composited."""

    frame: Frame
    """The input frame as it was stylized, (h, w)."""
    original: Frame
    """The input frame in the output's format, (H, W), if `needs_original`. Otherwise `frame`."""
    masks: torch.Tensor | None
    """The style masks, (N, 1, H, W) in [0, 1]. None if the styles cover the frame."""
    paint: float
    """The frame's `StyleSchedule.measure_paint`."""


@dataclass(frozen=True)
class FrameFinisher:
    """Composites, enlarges and adds alpha, for jobs, workers, previews and `Stylizer` alike.

    An effect on the finished frame belongs in `_finish`. An effect that reads the input belongs in
    `_composite`, and must turn on `_composites`, or `_reveals_input` if it needs the output size.
    """

    settings: Settings
    render_format: RenderFormat
    schedule: StyleSchedule
    """The source of the style masks at the output size, which the calling thread reads."""
    is_painted: bool = False
    """Whether the user has paintings, which cover the input at any style weight."""

    @property
    def _detail_amount(self) -> float:
        """The fraction of the input's detail above the render size that a weak style returns."""
        is_lost = self.render_format.is_enlarged and not self.is_painted
        return 1 - self.settings.balance.style if is_lost else 0

    @property
    def _reveals_input(self) -> bool:
        """Whether the input's own pixels, at the output size, can show in the output."""
        return self.schedule.shows_content or self.settings.strength < 1 or self._detail_amount > 0

    @property
    def _composites(self) -> bool:
        """Whether `_composite` changes the stylized image, and so needs the input at any size."""
        adjusts_colors = self.settings.preserve_color or self.settings.preserve_brightness
        return bool(adjusts_colors or self._reveals_input)

    def needs_original(self, has_alpha: bool) -> bool:
        """Returns whether finishing needs the input at the output size."""
        return has_alpha or self._reveals_input or self.schedule.has_filmed_entries

    def finish(self, image: ImageArray, frame: Frame, original: Frame) -> Frame:
        """Returns the output frame, (H, W), for a stylized image, (h, w, 3).

        Args:
            frame: the input frame as it was stylized, (h, w).
            original: the input frame in the output's format if `needs_original` holds. Otherwise,
                pass `frame` again.
        """
        return self._finish(replace(frame, image=image), self._read_masks((frame, original)))

    def finish_all(
        self,
        stylized: Iterable[Frame],
        read_inputs: Callable[[bool], Iterable[tuple[Frame, Frame]]],
        has_alpha: bool,
    ) -> Iterator[Frame]:
        """Finishes consecutive stylized frames in a pool, and decodes the input only if needed.

        Args:
            read_inputs: given `needs_original`, yields the arguments `frame` and `original` of
                `finish` for each frame.
            has_alpha: whether any frame of the input has alpha.
        """
        inputs: Iterable[_Input | None] = repeat(None)
        if self._composites or self.needs_original(has_alpha):
            inputs = map(self._read_masks, read_inputs(self.needs_original(has_alpha)))
        return parallel_map(lambda pair: self._finish(*pair), zip(stylized, inputs, strict=False))

    def _read_masks(self, frames: tuple[Frame, Frame]) -> _Input:
        """Adds the masks to an input frame at the render size and at the output size."""
        paint = self.schedule.measure_paint(frames[0])
        return _Input(*frames, self.schedule.composite_masks(frames[1]) if paint else None, paint)

    def _finish(self, stylized: Frame, footage: _Input | None) -> Frame:
        """Returns the output frame for a stylized frame, whose image must not be modified.

        `footage` is None if `finish_all` has not decoded the input.
        """
        image = stylized.image
        if footage and not footage.paint:
            image = footage.original.image
        elif footage and (self._composites or footage.paint < 1):
            image = self._composite(image, footage)
        image = enlarge(image, self.render_format.output_size)
        return replace(stylized, image=image, alpha=footage.original.alpha if footage else None)

    def _composite(self, stylized: ImageArray, footage: _Input) -> ImageArray:
        """Composites a stylized image, (h, w, 3), over the input, in the format of `original`.

        The opacity of the stylized image is `strength` times the sum of the style masks, and in a
        fade from or to the footage, times the `reveal_mask`.
        `preserve_color` blends linearly towards stylizing only the luminance (Gatys et al. 2016,
        "Preserving Color in Neural Artistic Style Transfer"). For `preserve_brightness`, see
        `transfer_brightness`. Colours are adjusted at the render size.

        Below a style weight of 1, the enlarged image gets a part of the detail that the input loses
        by the same shrinking and enlarging. Towards a weight of 0, the result is thus the input.
        """
        settings = self.settings
        frame, original, masks, paint = footage
        image = to_tensor(stylized)
        content = to_tensor(frame.image)
        coverage = torch.ones(()) if masks is None else masks.sum(dim=0, keepdim=True).clamp(0, 1)
        opacity = settings.strength * coverage
        if paint < 1:
            revealed = reveal_mask(stylized, frame.image, paint, size_of(original.image))
            opacity = opacity * to_tensor(revealed)
        if masks is not None:
            coverage = resize(coverage, size_of(stylized), "bilinear")
        if settings.preserve_brightness:
            image = transfer_brightness(image, content, settings.preserve_brightness, coverage)
        if settings.preserve_color:
            image = torch.lerp(image, transfer_luminance(image, content), settings.preserve_color)
        if masks is not None and settings.mask_blend == "poisson":
            image = blend_poisson(image, content, coverage)
        if original is frame:  # nothing to enlarge, so round only once
            return to_array(content.lerp_(image, opacity), frame.image.dtype)
        dtype, size = original.image.dtype, size_of(original.image)
        foreground = enlarge(to_array(image, dtype), size)
        if self._detail_amount:
            softened = enlarge(to_array(content, dtype), size)
            foreground = add_difference(foreground, original.image, softened, self._detail_amount)
        return mix_integers(original.image, foreground, opacity)
