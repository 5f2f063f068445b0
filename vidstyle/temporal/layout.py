"""Per-shot analysis: letterbox bars, the reference frame and the noise."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from typing import NamedTuple

import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.temporal.black_regions import (
    STABLE_BAR_FRAMES,
    Highlights,
    do_bars_move,
    find_active_area,
    has_black_ground,
)
from vidstyle.temporal.color_reference import ColorReference, measure_contrast
from vidstyle.temporal.noise import NOISE_GAP_FRAMES, Noise, measure_noise
from vidstyle.types import FloatArray, Frame, Region

MAX_LOOKAHEAD_FRAMES = 64
"""Frames held in memory to find the end of a fade-in, or the next user keyframe."""
_MIN_REFERENCE_CONTRAST = 0.9
"""Contrast of the reference frame, relative to the highest. Frames in a fade have less."""


class ShotLayout(NamedTuple):
    """What carries over from frame to frame within a shot; see `analyze_shot`."""

    active_area: Region
    """The part of the frames between their letterbox bars. Only that is stylized."""
    reference: ColorReference
    noise: Noise = Noise()
    highlights: Highlights | None = None
    """Only for a shot with a black ground."""
    is_painted: bool = False
    """Whether the shot has had a user keyframe."""

    def shrink(self, frame: Frame) -> FloatArray:
        """Returns the active area at the working resolution, (h, w, 3) in [0, 1]."""
        return resize(frame.rgb[self.active_area], size_of(self.reference.image)) / np.float32(255)

    def follow(self, frame: Frame, settings: Settings) -> ShotLayout:
        """Returns the layout after a frame."""
        reference = self.reference
        if settings.method.color_transfer:
            reference = reference.follow(self.shrink(frame))
        highlights = self.highlights and self.highlights.follow(frame.rgb[self.active_area])
        return self._replace(reference=reference, highlights=highlights)


def analyze_shot(
    frames: Iterator[Frame], count: int, max_side: int, find_bars: bool
) -> tuple[ShotLayout, Iterator[Frame]]:
    """Finds the bars and the first frame with nearly full contrast among the next `count` frames.

    If the contrast is still rising then, as in a fade-in, it reads further.

    Returns:
        The layout of the shot, and all its frames.
    """
    candidates = [*islice(frames, count)]
    contrasts = [measure_contrast(frame.rgb) for frame in candidates]
    if contrasts[-1] == max(contrasts):
        more = [*islice(frames, max(MAX_LOOKAHEAD_FRAMES - count, 0))]
        candidates += more
        contrasts += [measure_contrast(frame.rgb) for frame in more]
    has_full_contrast = np.array(contrasts) >= _MIN_REFERENCE_CONTRAST * max(contrasts)
    height, width = size_of(candidates[0].rgb)
    area = slice(0, height), slice(0, width)
    if find_bars:
        inside = find_active_area(frame.rgb for frame in candidates)
        if inside != area:
            candidates += islice(frames, max(STABLE_BAR_FRAMES - len(candidates), 0))
            area = area if do_bars_move(candidates) else inside
    candidates += islice(frames, NOISE_GAP_FRAMES)
    images = [frame.rgb[area] for frame in candidates]
    reference = images[has_full_contrast.argmax()]
    small = resize(reference, fit_size(size_of(reference), max_side)) / np.float32(255)
    all_frames = chain(iter(candidates), frames)  # `iter` frees the list once it has been used
    highlights = Highlights.measure(reference) if has_black_ground(reference) else None
    noise = measure_noise(images, size_of(small))
    return ShotLayout(area, ColorReference(small, anchor=small), noise, highlights), all_frames
