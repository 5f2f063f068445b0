"""Per-frame style weights and masks, from the blend, schedule and mask settings."""

from __future__ import annotations

import logging
from collections.abc import Callable
from fractions import Fraction
from functools import partial
from pathlib import Path

import cv2
import numpy as np
import torch

from vidstyle.config.settings import Position, RunSettings, Settings, schedule_entries
from vidstyle.device import resolve_device
from vidstyle.media.masks import is_label_map, to_mask
from vidstyle.media.source import input_kind, open_matching, open_source
from vidstyle.nst.inputs import StyleBlend
from vidstyle.ops.resize import resize, size_of
from vidstyle.tracking.matting import matte
from vidstyle.tracking.segment import Point, coarse_size, refine_mask, segment
from vidstyle.types import BoolMask, FloatArray, Frame, Mask, MediaInfo

logger = logging.getLogger(__name__)

_RISE_DISTANCE_PER_SIGMA = 2.56
"""Distance, in standard deviations, over which a Gaussian-blurred edge rises from 10 % to 90 %."""


class StyleSchedule:
    """Provides the style weights and masks of each frame, in any order.

    Args:
        settings: the `style`, `mask` and `run` sections are used.
        num_styles: number of style images.
        info: properties of the input.
        tracked_masks: a directory with one tracked sequence (`0/`, `1/`, …) in place of each mask.
            Without it, the objects to track are selected in each frame independently.

    Raises:
        UsageError: the number of weights or masks does not match `num_styles`.
        MediaError: a mask cannot be read.
    """

    def __init__(
        self,
        settings: Settings,
        num_styles: int,
        info: MediaInfo,
        tracked_masks: Path | None = None,
    ) -> None:
        self._settings = settings
        self._info = info
        self._weights = settings.style_weights(num_styles)
        self._style_starts: list[Position] = []
        if settings.style.schedule:
            self._style_starts = [start for start, _ in schedule_entries(settings.style.schedule)]
        self._readers: list[Callable[[Frame], Mask]]
        if tracked_masks is not None:  # they exist only for the selected frames
            paths = [tracked_masks / str(index) for index in range(settings.mask.count)]
            self._readers = [MaskSequence(path, RunSettings(), info).at for path in paths]
        elif settings.mask.tracks_objects:
            selectors = object_selectors(settings, info)
            self._readers = [partial(_select_matte, select) for select in selectors]
        else:
            paths = [Path(path) for path in settings.mask.paths]
            self._readers = [MaskSequence(path, settings.run, info).at for path in paths]
        self._has_background_style = settings.mask.count < num_styles

    def composite_masks(self, frame: Frame) -> torch.Tensor | None:
        """Returns the masks outside which a frame stays unstylized. None if the styles cover it."""
        return None if self._has_background_style else self.at(frame).masks

    def at(self, frame: Frame) -> StyleBlend:
        """Returns the style weights of a frame and, if there are any, its masks.

        The masks are (num_styles, 1, H, W) at the frame's size, and sum to at most 1 per pixel.

        Raises:
            MediaError: a mask cannot be decoded.
        """
        if self._style_starts:
            return StyleBlend(self._scheduled_weights(frame))
        if not self._readers:
            return StyleBlend(self._weights)
        masks = np.stack([read(frame) for read in self._readers])
        if self._settings.mask.invert:
            masks = 1 - masks
        if self._settings.mask.feather:
            masks = _feather(masks, self._settings.mask.feather)
        masks = masks / np.maximum(masks.sum(axis=0), 1)
        if self._has_background_style:
            background = 1 - masks.sum(axis=0, keepdims=True)
            masks = np.concatenate([masks, background.clip(0)])
        return StyleBlend(self._weights, torch.from_numpy(masks)[:, None])

    def _scheduled_weights(self, frame: Frame) -> tuple[float, ...]:
        """Returns the weights when each style fades in linearly over `style.fade` seconds."""
        fade = self._settings.style.fade
        weights = [1.0]
        for start in self._style_starts[1:]:
            alpha = float(np.interp(self._seconds_since(start, frame), (0, fade), (0, 1)))
            weights = [weight * (1 - alpha) for weight in weights]
            weights.append(alpha)
        return tuple(weights)

    def _seconds_since(self, start: Position, frame: Frame) -> float:
        if start.frames is not None:
            return float((frame.index - start.frames) / self._info.rate)
        elapsed = frame.time - self._info.start - (start.seconds or 0)
        return round(float(elapsed), 6)


def object_selectors(settings: Settings, info: MediaInfo) -> list[Callable[[Frame], BoolMask]]:
    """Returns one function per mask, from the first frame of a shot to the object's coarse mask.

    The points of `mask.select` refer to frame 0, so they select nothing in other frames.
    """
    device = resolve_device(settings.run.device)

    def from_mask(sequence: MaskSequence, frame: Frame) -> BoolMask:
        return refine_mask(frame.rgb, sequence.at(frame), device)

    def from_points(frame: Frame) -> BoolMask:
        if frame.index:
            return np.zeros(coarse_size(size_of(frame.rgb)), np.bool_)
        unscaled = open_source(info.path, RunSettings()).info
        points = [Point(p.x / unscaled.width, p.y / unscaled.height) for p in settings.mask.select]
        # One prompt per point, since a joint one fails for points on different objects.
        return np.logical_or.reduce([segment(frame.rgb, [point], device) for point in points])

    if settings.mask.select:
        return [from_points]
    sequences = [MaskSequence(Path(path), settings.run, info) for path in settings.mask.paths]
    return [partial(from_mask, sequence) for sequence in sequences]


def _select_matte(select: Callable[[Frame], BoolMask], frame: Frame) -> Mask:
    return matte(frame.rgb, select(frame))


class MaskSequence:
    """Reads masks from an image, a video or an image sequence, synchronised with the input.

    If there are fewer masks than frames, the last one is repeated.

    Args:
        path: white, or opaque in an image with transparency, selects a pixel.
        run: its start, end and frame rate select the same range as they do of the input.
        info: properties of the input.

    Raises:
        UsageError: the path does not exist or has an unsupported format.
        MediaError: the masks cannot be read.
    """

    def __init__(self, path: Path, run: RunSettings, info: MediaInfo) -> None:
        reference = info
        if run.fps and info.kind == "video" and input_kind(path) == "frames":
            # An image sequence has a mask for every input frame, including those run.fps drops.
            reference = open_source(info.path, run.model_copy(update={"fps": None})).info
        self._masks_per_frame = reference.rate / info.rate
        selection = RunSettings(start=run.start, end=run.end, fps=run.fps)
        self._source = open_matching(path, selection, reference)
        self._has_labels = is_label_map(path)
        self._size = info.size
        num_masks = self._source.info.frames
        if 1 < num_masks < reference.frames - 1:
            logger.warning(
                "--mask: %s has only %d frames, but the input has %d; repeating the last mask",
                path,
                num_masks,
                reference.frames,
            )
        self._frames = self._source.frames()
        self._cached_index = -1
        self._cached_mask = np.zeros(self._size, np.float32)

    def at(self, frame: Frame) -> Mask:
        """Returns the mask for a frame, at the frame's size."""
        tolerance = min(self._masks_per_frame, Fraction(1)) / 4  # same rounding as run.fps
        last_index = self._source.info.frames - 1
        mask_index = min(int(frame.index * self._masks_per_frame + tolerance), last_index)
        if mask_index == self._cached_index:
            return self._cached_mask
        if mask_index != self._cached_index + 1:
            self._frames = self._source.frames(mask_index)
        self._cached_mask = resize(to_mask(next(self._frames), self._has_labels), self._size)
        self._cached_index = mask_index
        return self._cached_mask


def _feather(masks: FloatArray, width: float) -> FloatArray:
    """Blurs masks, (N, H, W), so that edges rise from 10 % to 90 % over `width` pixels."""
    sigma = width / _RISE_DISTANCE_PER_SIGMA
    return np.stack(
        [cv2.GaussianBlur(mask, (0, 0), sigma, borderType=cv2.BORDER_REPLICATE) for mask in masks]
    )
