"""Per-frame style weights and masks, from the blend, schedule and mask settings."""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass
from fractions import Fraction
from itertools import compress

import cv2
import numpy as np
import torch

from vidstyle.config.settings import Settings
from vidstyle.config.values import NO_STYLE, Position, schedule_entries
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.types import FloatArray, Frame, MaskReader, Size

_RISE_DISTANCE_PER_SIGMA = 2.56
"""Distance, in standard deviations, over which a Gaussian-blurred edge rises from 10 % to 90 %."""


@dataclass(eq=False)
class StyleSchedule:
    """Provides the style weights and style masks of each frame. Frames may come in any order.

    Args:
        masks: a mask reader per style. With one reader fewer, the last style fills the rest of the
            frame. With no readers, the styles cover the whole frame. The styles of
            `style_schedule` share one reader.
        rate: the frame rate in frames per second, for positions in `style_schedule`.
        start: the presentation time of frame 0 in seconds, for positions in `style_schedule`.
        output_size: the size of the output, if not the frames' own. `mask_feather` counts in its
            pixels.
        times: the presentation time of each frame in seconds, if `rate` does not give it.

    Attributes:
        shows_content: whether every style has a mask, so that pixels outside the masks stay
            unstylized.
        has_filmed_entries: whether `style_schedule` shows the footage as filmed at some time.
    """

    settings: Settings
    num_styles: int
    masks: Sequence[MaskReader] = ()
    rate: Fraction = Fraction(1)
    start: Fraction = Fraction(0)
    output_size: Size | None = None
    times: Sequence[Fraction] = ()

    def __post_init__(self) -> None:
        settings, num_styles, masks = self.settings, self.num_styles, self.masks
        self._shown = [[style] for style in range(num_styles)]
        """Each shown style's positions in the weights: several if the schedule repeats it."""
        self._weights = settings.blend_weights(num_styles, len(masks))
        entries = schedule_entries(settings.style_schedule)
        self._style_starts = [start for start, _ in entries]
        self._is_style = [name != NO_STYLE for _, name in entries]
        self.has_filmed_entries = not all(self._is_style)
        self._has_background_style = settings.has_background_style(num_styles, len(masks))
        self.shows_content = bool(masks) and not self._has_background_style

    def list_weights(self, indices: range) -> list[tuple[float, ...]]:
        """Returns the weights of all styles in each frame with one of these indices."""
        return [self._weigh(index, self._find_time(index))[0] for index in indices]

    def list_paint(self, indices: range) -> list[float]:
        """Returns the `measure_paint` of each frame with one of these indices."""
        return [self._weigh(index, self._find_time(index))[1] for index in indices]

    def measure_paint(self, frame: Frame) -> float:
        """Returns a frame's progress in a fade: 0 for the footage as filmed, 1 for the styles."""
        return self._weigh(frame.index, frame.time)[1]

    def list_shown(self, indices: range) -> list[int]:
        """Returns the positions of the styles that have a weight in any of these frames."""
        columns = zip(*self.list_weights(indices), strict=True)
        return [style for style, weights in enumerate(columns) if any(weights)]

    def select(self, indices: range) -> tuple[list[int], StyleSchedule]:
        """Returns a position of each style that some frames show, and a schedule of only those.

        A style that is not shown would still affect the frames, through the pruning of the network.
        """
        paths = self.settings.scheduled_paths
        positions: dict[object, list[int]] = {}
        for style in self.list_shown(indices):
            positions.setdefault(paths[style] if paths else style, []).append(style)
        selected = copy(self)
        selected._shown = [*positions.values()]
        return [first for first, *_ in selected._shown], selected

    def composite_masks(self, frame: Frame) -> torch.Tensor | None:
        """Returns the style masks for compositing, outside which a frame stays unstylized.

        The masks are (N, 1, H, W) in [0, 1]. Returns None if the styles cover the frame.
        """
        return self._read_masks(frame) if self.shows_content else None

    def at(self, frame: Frame) -> StyleBlend:
        """Returns the style weights of a frame, and the frame's style masks if there are any.

        The masks are (num_styles, 1, H, W) at the frame's size, and sum to at most 1 per pixel.
        """
        weights, _ = self._weigh(frame.index, frame.time)
        shown = tuple(sum(weights[style] for style in group) for group in self._shown)
        if not any(shown):  # the first frame, into which a loop ends, can show other styles
            shown = tuple(1 / len(shown) for _ in shown)
        if not self.masks:
            return StyleBlend(shown)
        masks = self._read_masks(frame)
        if self._style_starts:
            masks = masks * masks.new_tensor(shown).view(-1, 1, 1, 1)
        return StyleBlend(shown, masks)

    def _read_masks(self, frame: Frame) -> torch.Tensor:
        """Returns a frame's masks, (N, 1, H, W), including the mask of a background style."""
        masks = np.stack([read(frame) for read in self.masks])
        masks = masks.clip(0, 1)  # an enlarged mask overshoots, and no weight may be negative
        if self.settings.mask_invert:
            masks = 1 - masks
        if self.settings.mask_feather:
            size = masks.shape[1:]
            scale = max(size) / max(self.output_size or size)
            masks = _feather(masks, scale * self.settings.mask_feather)
        masks = masks / np.maximum(masks.sum(axis=0), 1)
        if self._has_background_style:
            background = 1 - masks.sum(axis=0, keepdims=True)
            masks = np.concatenate([masks, background.clip(0)])
        return torch.from_numpy(masks)[:, None]

    def _find_time(self, index: int) -> Fraction:
        return self.times[index] if self.times else self.start + index / self.rate

    def _weigh(self, index: int, time: Fraction) -> tuple[tuple[float, ...], float]:
        """Returns a frame's style weights, all 0 for footage as filmed, and its `measure_paint`.

        In the order of their times, the entries fade in linearly over `style_fade` seconds.
        """
        if not self._style_starts:
            return self._weights, 1.0
        fade = self.settings.style_fade
        elapsed = [self._seconds_since(start, index, time) for start in self._style_starts]
        weights = [1.0] + [0.0] * (len(elapsed) - 1)
        for entry in sorted(range(1, len(elapsed)), key=lambda entry: -elapsed[entry]):
            alpha = float(np.interp(elapsed[entry], (0, fade), (0, 1)))
            weights = [weight * (1 - alpha) for weight in weights]
            weights[entry] = alpha
        painted = [*compress(weights, self._is_style)]
        paint = sum(painted) / sum(weights)
        return tuple(weight and weight / paint for weight in painted), paint

    def _seconds_since(self, start: Position, index: int, time: Fraction) -> float:
        """Returns the seconds from a schedule position to a frame; negative before the position."""
        if start.frames is not None:
            return float((index - start.frames) / self.rate)
        elapsed = time - self.start - start.seconds
        return round(float(elapsed), 6)


def _feather(masks: FloatArray, width: float) -> FloatArray:
    """Blurs masks, (N, H, W), so that edges rise from 10 % to 90 % over `width` pixels."""
    sigma = width / _RISE_DISTANCE_PER_SIGMA
    return np.stack(
        [cv2.GaussianBlur(mask, (0, 0), sigma, borderType=cv2.BORDER_REPLICATE) for mask in masks]
    )
