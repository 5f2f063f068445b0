"""Chooses the styles of each frame, and their places: from blends, schedules and masks."""

from __future__ import annotations

import logging
from fractions import Fraction
from pathlib import Path

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.media.images import resize_picture
from vidstyle.media.reader import kind_of, open_matching, open_source
from vidstyle.nst.target import Blend
from vidstyle.settings import Position, RunSettings, Settings, schedule_entries
from vidstyle.types import Frame, MediaInfo
from vidstyle.video.follow import Follower

logger = logging.getLogger(__name__)

Mask = npt.NDArray[np.float32]
"""(H, W) in [0, 1]."""
Masks = npt.NDArray[np.float32]
"""(masks, H, W) in [0, 1]."""


class Guide:
    """Returns the styles of any frame."""

    def __init__(
        self, settings: Settings, styles: int, info: MediaInfo, followed: Path | None = None
    ) -> None:
        """Opens the masks.

        Args:
            settings: those of the job.
            styles: the number of style pictures.
            info: describes the input.
            followed: a folder of masks for each one in the settings, to take instead. Without it,
                the masks of `mask.follow` are fitted to every frame by itself.

        Raises:
            UsageError: the number of weights or masks does not fit the styles.
            MediaError: a mask cannot be read.
        """
        self._settings = settings
        self._info = info
        self._weights = settings.shares(styles)
        self._starts: list[Position] = []
        """When each scheduled style starts."""
        if settings.style.schedule:
            self._starts = [start for start, _ in schedule_entries(settings.style.schedule)]
        run = settings.run
        paths = [Path(path) for path in settings.mask.paths]
        if followed is not None:
            run = RunSettings()  # they have the frames that it selects
            paths = [followed / str(number) for number in range(len(paths))]
        self._masks = [MaskFilm(path, run, info) for path in paths]
        self._takes_rest = len(paths) < styles
        self._are_rough = settings.mask.follow and followed is None

    @property
    def covers(self) -> bool:
        """Whether every pixel is painted. If not, the masks can leave parts of the source."""
        return not self._masks or self._takes_rest

    def at(self, frame: Frame) -> Blend:
        """Returns the styles of a frame, with masks of its size.

        Raises:
            MediaError: a mask is damaged.
        """
        if self._starts:
            return Blend(self._scheduled(frame))
        if not self._masks:
            return Blend(self._weights)
        masks = np.stack([self._mask(film, frame) for film in self._masks])
        if self._settings.mask.invert:
            masks = 1 - masks
        if self._settings.mask.feather:
            masks = _feathered(masks, self._settings.mask.feather)
        masks = masks / np.maximum(masks.sum(axis=0), 1)
        if self._takes_rest:
            rest = 1 - masks.sum(axis=0, keepdims=True)
            masks = np.concatenate([masks, rest.clip(0)])
        return Blend(self._weights, torch.from_numpy(masks)[:, None])

    def _mask(self, film: MaskFilm, frame: Frame) -> Mask:
        mask = film.at(frame.index)
        if self._are_rough:
            return Follower(frame.rgb, mask).mask
        return mask

    def _scheduled(self, frame: Frame) -> tuple[float, ...]:
        """Returns the weight of each scheduled style. Each fades in within `style.fade` seconds."""
        fade = self._settings.style.fade
        weights = [1.0]
        for start in self._starts[1:]:
            share = float(np.interp(self._seconds_since(start, frame), (0, fade), (0, 1)))
            weights = [weight * (1 - share) for weight in weights]
            weights.append(share)
        return tuple(weights)

    def _seconds_since(self, start: Position, frame: Frame) -> float:
        if start.frames is not None:
            return float((frame.index - start.frames) / self._info.rate)
        elapsed = frame.time - self._info.start - (start.seconds or 0)
        return round(float(elapsed), 6)


def _feathered(masks: Masks, feather: float) -> Masks:
    """Softens edges: they rise from 10 % to 90 % within `feather` pixels."""
    sigma = feather / 2.56
    soft = [cv2.GaussianBlur(m, (0, 0), sigma, borderType=cv2.BORDER_REPLICATE) for m in masks]
    return np.stack(soft)


class MaskFilm:
    """A mask, which may be a film. Its last frame is used for all that follow."""

    def __init__(self, path: Path, run: RunSettings, info: MediaInfo) -> None:
        """`run` selects a part of it, as of the film that `info` describes.

        Raises:
            UsageError, MediaError: it cannot be read.
        """
        film = info
        if run.fps and info.kind == "video" and kind_of(path) == "frames":
            # A folder has a mask for each frame, also for those that run.fps leaves out.
            film = open_source(info.path, run.model_copy(update={"fps": None})).info
        self._pace = film.rate / info.rate
        """Masks for each frame that is painted."""
        part = RunSettings(start=run.start, end=run.end, fps=run.fps)
        self._source = open_matching(path, part, film)
        self._size = (info.height, info.width)
        own = self._source.info
        if 1 < own.frames < film.frames - 1:
            logger.warning(
                "mask.paths %s: has only %d frames for %d of the film; the last one is repeated",
                path,
                own.frames,
                film.frames,
            )
        self._frames = self._source.frames()
        self._number = -1
        """Of the frame that was read last."""
        self._mask = np.zeros(self._size, np.float32)

    def at(self, index: int) -> Mask:
        """Returns the mask for the frame with this index: (H, W), 1 where it is white."""
        slack = min(self._pace, Fraction(1)) / 4  # as run.fps chooses frames
        number = min(int(index * self._pace + slack), self._source.info.frames - 1)
        if number == self._number:
            return self._mask
        if number != self._number + 1:
            self._frames = self._source.frames(number)
        self._mask = resize_picture(_white(next(self._frames)), self._size)
        self._number = number
        return self._mask


def _white(frame: Frame) -> Mask:
    """Returns how white a mask is, (H, W) in [0, 1]. For a cut-out, that is how opaque it is."""
    if frame.alpha is not None:
        opacity = np.asarray(frame.alpha / np.iinfo(frame.alpha.dtype).max, np.float32)
        if opacity.min() < 1:
            return opacity
    return frame.rgb.mean(axis=2, dtype=np.float32) / 255
