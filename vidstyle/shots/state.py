"""Starts the analysis of a shot, and carries its measurements from frame to frame."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import NamedTuple

import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.nst.skin import FaceTone
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.shots.bars import STABLE_BAR_FRAMES, do_bars_move, find_active_area
from vidstyle.shots.color_reference import ColorReference
from vidstyle.shots.exposure import (
    MAX_LOOKAHEAD_FRAMES,
    Exposure,
    Levels,
    count_fade_frames,
    measure_contrast,
)
from vidstyle.shots.noise import NOISE_GAP_FRAMES, Noise, measure_noise
from vidstyle.types import FloatArray, Frame, ImageUint8, Region

_MIN_REFERENCE_CONTRAST = 0.5
"""Lowest contrast of the first reference frame, as a fraction of the highest contrast at the shot's
start. With a higher value, a passing object would often be in the reference frame. With a lower
value, a plain title card could become the reference frame."""
_MIN_FADED_IN_CONTRAST = 0.9
"""Lowest contrast of the first reference frame if the shot starts with a fade, as a fraction of the
highest contrast at the shot's start."""
_MAX_FRAME_SECONDS = 0.125
"""Longest time step between two frames. A frame that is shown for longer counts as this long, so
that no adaptation of colours or exposure becomes a jump."""


class Outlook(NamedTuple):
    """A frame, with the measurements that depend on the following frames; see `look_ahead`."""

    frame: Frame
    levels: Levels
    """The brightness statistics of the frame's active area."""
    fade_frames: int
    """Length in frames of the input's fade to or from black that begins here, or 0."""
    images: list[ImageUint8]
    """The active areas of the frame and of the next frames, each (H, W, 3), for `measure_noise`."""


class ShotState(NamedTuple):
    """The measurements of a shot up to its latest frame. `analyze_shot` returns the first state."""

    active_area: Region
    """The part of the frames between the letterbox bars. Only the active area is stylized."""
    reference: ColorReference
    """The reference frame to which the colour transfer is fitted, with its background model."""
    exposure: Exposure
    """The darkening of the latest frame by a fade or by dimmed light."""
    noise: Noise
    """The current estimate of the sensor noise."""
    time: float
    """Presentation time of the latest frame, in seconds."""
    face: FaceTone | None = None
    """The skin tone of the shot's faces, once `temporal.analysis` has measured it."""
    is_painted: bool = False
    """Whether the shot has had a user keyframe: a frame that the user painted by hand."""

    def shrink(self, frame: Frame) -> FloatArray:
        """Returns a frame's active area at the working resolution, (h, w, 3) in [0, 1]."""
        return resize(frame.rgb[self.active_area], size_of(self.reference.image)) / np.float32(255)

    def follow(self, outlook: Outlook, settings: Settings) -> ShotState:
        """Returns the state with the exposure and the colour reference updated for the next frame.

        The noise is left unchanged; `Noise.follow` updates the noise.
        """
        time = float(outlook.frame.time)
        seconds = float(np.clip(time - self.time, 0, _MAX_FRAME_SECONDS))
        image = self.shrink(outlook.frame)
        reference = self.reference
        exposure = self.exposure.follow(
            outlook.levels, outlook.fade_frames, image, reference.image, seconds
        )
        shows_colors = outlook.levels.opacity and not exposure.fade_frames
        if shows_colors and settings.method.color_transfer:
            reference = reference.follow(image, exposure.brightness, seconds)
        return self._replace(reference=reference, exposure=exposure, time=time)


def analyze_shot(
    frames: Iterator[Frame], count: int, max_side: int, find_bars: bool, leader: Frame | None = None
) -> tuple[ShotState, Iterator[Frame]]:
    """Finds the letterbox bars, the noise and the first reference frame at the start of a shot.

    The reference frame, to which the colour transfer is fitted, is the first frame with enough
    contrast. If the contrast is still rising after `count` frames, as in a fade-in, more frames are
    read.

    Args:
        frames: the frames of the shot. There must be at least one.
        count: the number of frames among which the reference frame is chosen.
        max_side: the longer side of the working resolution, in pixels.
        find_bars: whether to look for bars. If not, the active area is the whole frame.
        leader: the black frame before `frames`, if the shot begins with black frames.

    Returns:
        The state before the first of `frames`, and an iterator over all of `frames`, including the
        frames that the analysis has read.
    """
    candidates = [*islice(frames, count)]
    contrasts = [measure_contrast(frame.rgb) for frame in candidates]
    if contrasts[-1] == max(contrasts):
        more = [*islice(frames, max(MAX_LOOKAHEAD_FRAMES - count, 0))]
        candidates += more
        contrasts += [measure_contrast(frame.rgb) for frame in more]
    is_fading = count_fade_frames(Levels.measure(frame.rgb) for frame in candidates)
    min_contrast = _MIN_FADED_IN_CONTRAST if is_fading else _MIN_REFERENCE_CONTRAST
    is_clear = np.array(contrasts) >= min_contrast * max(contrasts)
    height, width = size_of(candidates[0].rgb)
    area = slice(0, height), slice(0, width)
    if find_bars:
        inside = find_active_area(frame.rgb for frame in candidates)
        if inside != area:
            candidates += islice(frames, max(STABLE_BAR_FRAMES - len(candidates), 0))
            area = area if do_bars_move(candidates) else inside
    candidates += islice(frames, NOISE_GAP_FRAMES)
    images = [frame.rgb[area] for frame in candidates]
    reference = images[is_clear.argmax()]
    small = resize(reference, fit_size(size_of(reference), max_side)) / np.float32(255)
    levels = Levels.measure(leader.rgb[area] if leader else reference)
    state = ShotState(
        area,
        ColorReference.start(small),
        Exposure(levels, levels.background, opacity=levels.opacity),
        measure_noise(images, size_of(small)),
        float((leader or candidates[0]).time),
    )
    return state, chain(iter(candidates), frames)  # `iter` frees the list once it has been used


def look_ahead(frames: Iterable[Frame], area: Region) -> Iterator[Outlook]:
    """Yields each frame as an `Outlook`, with its brightness, its fade and the next few images.

    Only the active `area` is measured. Frames are read a few ahead, or up to the end of a fade.
    """
    unread = ((frame, Levels.measure(frame.rgb[area])) for frame in frames)
    window: deque[tuple[Frame, Levels]] = deque()

    def peek() -> Iterator[tuple[Frame, Levels]]:
        """Yields the upcoming frames without consuming them: they stay in `window`."""
        yield from window
        for item in unread:
            window.append(item)
            yield item

    while images := [frame.rgb[area] for frame, _ in islice(peek(), NOISE_GAP_FRAMES + 1)]:
        fade_frames = count_fade_frames(levels for _, levels in peek())
        yield Outlook(*window.popleft(), fade_frames, images)
