"""Per-frame style weights and masks, from the blend, schedule and mask settings."""

from __future__ import annotations

from collections.abc import Sequence
from fractions import Fraction

import cv2
import numpy as np
import torch

from vidstyle.config.settings import Settings
from vidstyle.config.values import Position, schedule_entries
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.types import FloatArray, Frame, MaskReader, Size

_RISE_DISTANCE_PER_SIGMA = 2.56
"""Distance, in standard deviations, over which a Gaussian-blurred edge rises from 10 % to 90 %."""


class StyleSchedule:
    """Provides the style weights and style masks of each frame. Frames may come in any order.

    Args:
        masks: a mask reader per style. With one reader fewer, the last style fills the rest of the
            frame. With no readers, the styles cover the whole frame.
        rate: the frame rate in frames per second, for positions in `style_schedule`.
        start: the presentation time of frame 0 in seconds, for positions in `style_schedule`.
        output_size: the size of the output, if not the frames' own. `mask_feather` counts in its
            pixels.

    Attributes:
        shows_content: whether every style has a mask, so that pixels outside the masks stay
            unstylized.
    """

    def __init__(
        self,
        settings: Settings,
        num_styles: int,
        masks: Sequence[MaskReader] = (),
        rate: Fraction = Fraction(1),
        start: Fraction = Fraction(0),
        output_size: Size | None = None,
    ) -> None:
        self.output_size = output_size
        self._settings = settings
        self._readers = masks
        self._rate = rate
        self._start = start
        self._weights = settings.blend_weights(num_styles, len(masks))
        self._style_starts = [start for start, _ in schedule_entries(settings.style_schedule)]
        self._has_background_style = len(masks) < num_styles
        self.shows_content = bool(masks) and not self._has_background_style

    def composite_masks(self, frame: Frame) -> torch.Tensor | None:
        """Returns the style masks for compositing, outside which a frame stays unstylized.

        The masks are (num_styles, 1, H, W) in [0, 1]. Returns None if the styles cover the frame.
        """
        return self.at(frame).masks if self.shows_content else None

    def at(self, frame: Frame) -> StyleBlend:
        """Returns the style weights of a frame, and the frame's style masks if there are any.

        The masks are (num_styles, 1, H, W) at the frame's size, and sum to at most 1 per pixel.
        """
        if self._style_starts:
            return StyleBlend(self._scheduled_weights(frame))
        if not self._readers:
            return StyleBlend(self._weights)
        masks = np.stack([read(frame) for read in self._readers])
        masks = masks.clip(0, 1)  # an enlarged mask overshoots, and no weight may be negative
        if self._settings.mask_invert:
            masks = 1 - masks
        if self._settings.mask_feather:
            size = masks.shape[1:]
            scale = max(size) / max(self.output_size or size)
            masks = _feather(masks, scale * self._settings.mask_feather)
        masks = masks / np.maximum(masks.sum(axis=0), 1)
        if self._has_background_style:
            background = 1 - masks.sum(axis=0, keepdims=True)
            masks = np.concatenate([masks, background.clip(0)])
        return StyleBlend(self._weights, torch.from_numpy(masks)[:, None])

    def _scheduled_weights(self, frame: Frame) -> tuple[float, ...]:
        """Returns a frame's style weights. Styles fade in linearly over `style_fade` seconds."""
        fade = self._settings.style_fade
        weights = [1.0]
        for start in self._style_starts[1:]:
            alpha = float(np.interp(self._seconds_since(start, frame), (0, fade), (0, 1)))
            weights = [weight * (1 - alpha) for weight in weights]
            weights.append(alpha)
        return tuple(weights)

    def _seconds_since(self, start: Position, frame: Frame) -> float:
        """Returns the seconds from a schedule position to a frame; negative before the position."""
        if start.frames is not None:
            return float((frame.index - start.frames) / self._rate)
        elapsed = frame.time - self._start - start.seconds
        return round(float(elapsed), 6)


def _feather(masks: FloatArray, width: float) -> FloatArray:
    """Blurs masks, (N, H, W), so that edges rise from 10 % to 90 % over `width` pixels."""
    sigma = width / _RISE_DISTANCE_PER_SIGMA
    return np.stack(
        [cv2.GaussianBlur(mask, (0, 0), sigma, borderType=cv2.BORDER_REPLICATE) for mask in masks]
    )
