"""Carries the colour reference and the noise of a shot from frame to frame."""

from collections.abc import Iterator
from itertools import chain, islice
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.ops.resize import resize, shrink, size_of
from vidstyle.shots.black import is_black
from vidstyle.shots.color_reference import ColorReference
from vidstyle.shots.noise import Noise, measure_noise
from vidstyle.shots.normalization import NormalizedFrame
from vidstyle.shots.scan import MAX_HELD_FRAMES
from vidstyle.subjects.captions import CaptionHistory
from vidstyle.types import AnyArray, FloatArray, ImageArray, ImageUint8, to_float

_NOISE_FRAMES = 27
"""Number of frames, from the reference frame on, in which a shot's noise is first measured."""
_MAX_FRAME_SECONDS = 0.125
"""Longest time step between two frames. A frame that is shown for longer counts as this long, so
that no adaptation of the colours becomes a jump."""


class Painting(NamedTuple):
    """An image that the user has painted, with the frame under the paint."""

    image: AnyArray
    """The normalised painting, (H, W, 3) roughly in [0, 255]. Every checkpoint holds the
    image, so the dtype is uint8, or float16 over a frame of 16 bits."""
    frame: ImageArray
    """The normalised input frame, (H, W, 3)."""
    guide: FloatArray
    """The `Analogy` guide of the input frame."""

    @classmethod
    def create(cls, image: FloatArray, frame: ImageArray, guide: FloatArray) -> Painting:
        """Returns the record of a normalised painting, (H, W, 3) roughly in [0, 255]."""
        if frame.dtype == np.uint8:
            return cls(cv2.convertScaleAbs(image), frame, guide)
        return cls(image.astype(np.float16), frame, guide)

    def __hash__(self) -> int:
        """Returns a hash of the identity, by which a painting's search index is cached."""
        return id(self)


class ShotState(NamedTuple):
    """The measurements of a shot's normalised frames up to the latest one; see `analyze_shot`."""

    reference: ColorReference
    """The reference frame to which the colour transfer is fitted, with its background model."""
    noise: Noise
    """The current estimate of the sensor noise."""
    image: ImageUint8
    """The latest normalised frame at the working resolution, (h, w, 3)."""
    time: float
    """Time of the latest frame since the start of the shot, in seconds."""
    paintings: tuple[Painting, ...] = ()
    """The shot's latest paintings, oldest first. Only two are kept, which bounds memory."""
    captions: CaptionHistory = CaptionHistory()
    """The lines of text near the latest frame."""

    def follow(
        self, frame: NormalizedFrame, settings: Settings, small: ImageUint8 | None = None
    ) -> ShotState:
        """Returns the state with the colour reference updated for the next frame.

        The noise is left unchanged; `Noise.follow` updates the noise.

        Args:
            small: the frame at the working resolution, if the caller has that image already.
        """
        time = float(frame.time)
        seconds = float(np.clip(time - self.time, 0, _MAX_FRAME_SECONDS))
        small = resize(frame.rgb, size_of(self.image)) if small is None else small
        reference = self.reference
        if settings.color_transfer and not (frame.is_black or is_black(small)):
            reference = reference.follow(to_float(small), seconds)
        return self._replace(reference=reference, image=small, time=time)


def analyze_shot(
    frames: Iterator[NormalizedFrame], reference: int, settings: Settings
) -> tuple[ShotState, Iterator[NormalizedFrame]]:
    """Measures the colours and the noise at the reference frame of a shot.

    Args:
        frames: the frames of the shot, which must include the reference frame.
        reference: the `Frame.index` of the reference frame, from `ShotScan.reference`.

    Returns:
        The state before the first of `frames`, and an iterator over all of `frames`, including the
        frames that the analysis has read.
    """
    first = next(frames)
    position = min(max(reference - first.index, 0), MAX_HELD_FRAMES)
    start = [first, *islice(frames, position + _NOISE_FRAMES - 1)]
    image = start[position].rgb
    small = shrink(image, settings.working_size)
    state = ShotState(
        ColorReference.start(to_float(small)),
        measure_noise([frame.filmed for frame in start[position:]], size_of(small)),
        small,
        float(first.time),
    )
    return state, chain(iter(start), frames)  # `iter` frees the list once it has been used
