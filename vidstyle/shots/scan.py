"""The first pass over a shot, which finds the shot's end, bars, light and reference frame."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import NamedTuple

import numpy as np

from vidstyle.config.settings import FLOW_ESTIMATORS, Settings
from vidstyle.ops.resize import size_of
from vidstyle.progress import timed
from vidstyle.shots.bars import MAX_BLACK_LEVEL, STABLE_BAR_FRAMES, do_bars_move, find_active_area
from vidstyle.shots.light import MIN_MEASURED_HIGHLIGHT, estimate_light, measure_frames
from vidstyle.types import FloatArray, Frame, ImageUint8, Region

_STAGE_RISE_SECONDS = 1.0
"""Time in which the stylization fades in over a subject on black, after a shot's black leader."""
_REFERENCE_SECONDS = 1, 3
"""Time after a shot's black leader in which the reference frame is chosen: usually, and if the
contrast is still rising."""
_MIN_CONTRAST_RISE = 1.15
"""Factor by which the contrast must grow in the second half of a shot's first second to count as
still rising."""
_CLEAR_CONTRAST_QUANTILE = 0.75
"""Quantile of the contrast at a shot's start that a clear frame has. A flash lies above."""
_MIN_REFERENCE_CONTRAST = 0.5
"""Lowest contrast at which a shot's first frame is the reference frame, as a fraction of a clear
frame's contrast. With a higher value, a passing object would often be in the reference frame. With
a lower value, a plain title card could become the reference frame."""


class ShotScan(NamedTuple):
    """The result of the first pass over a shot: a few numbers per frame, and no images."""

    first: int
    """`Frame.index` of the shot's first frame."""
    reference: int
    """`Frame.index` of the shot's first clear frame, to which the colour transfer is fitted."""
    active_area: Region
    """The part of the frames between the letterbox bars. Only the active area is stylized."""
    light: FloatArray
    """The light on each frame, (T, 3), from `estimate_light`."""
    opacity: FloatArray
    """Opacity of each stylized frame over its input, (T,) in [0, 1]. It is 0 if the frame stays
    black."""

    @property
    def frames(self) -> range:
        """The `Frame.index` of each frame of the shot."""
        return range(self.first, self.first + len(self.light))


@timed("scanning")
def scan_shot(frames: Iterable[Frame], settings: Settings) -> ShotScan:
    """Reads all frames of a shot, and returns the shot's extent, bars, light and reference frame.

    There must be at least one frame. At most `STABLE_BAR_FRAMES` frames are in memory at a time.
    Without `method.keep_black`, the shot has no bars. Such a shot, like a still image, has a light
    and an opacity of 1.
    """
    frames = iter(frames)
    first = next(frames)
    # Precomputed flow files cover the whole frame, so the bars cannot be cropped.
    crops_bars = settings.method.keep_black and settings.flow.estimator in FLOW_ESTIMATORS
    areas: list[Region] = []
    seconds = 0.0

    def crop_bars(frames: Iterator[Frame]) -> Iterator[ImageUint8]:
        """Yields the active areas. Dim frames hide the bars, so each batch is searched anew."""
        nonlocal seconds
        height, width = size_of(first.image)
        area = slice(0, height), slice(0, width)
        while batch := [*islice(frames, STABLE_BAR_FRAMES)]:
            area = (crops_bars and _find_stable_area(batch)) or area
            areas.extend([area] * len(batch))
            seconds = float(batch[-1].time - first.time)
            yield from (frame.rgb[area] for frame in batch)

    statistics = measure_frames(crop_bars(chain([first], frames)))
    fps = (len(statistics) - 1) / seconds if seconds > 0 else 1
    light = estimate_light(statistics, fps)
    highlights, peaks = statistics["highlight"], light.max(axis=1)
    # The style is much brighter than a dark scene, so a fade blends into the input's last frames.
    opacity = np.interp(highlights, (MIN_MEASURED_HIGHLIGHT, MAX_BLACK_LEVEL), (0, 1))
    opacity = np.where(peaks < 1, opacity * (peaks > 0), 1).astype(np.float32)
    start = int(np.argmax(highlights > MAX_BLACK_LEVEL))
    if first.is_still or not settings.method.keep_black:
        light[:] = opacity[:] = 1
    elif start and peaks[0] == 1:  # a black leader stays black, so a stage gets its colour slowly
        opacity *= np.clip((np.arange(len(light)) + 1 - start) / (_STAGE_RISE_SECONDS * fps), 0, 1)
    reference = start + _choose_reference(statistics["contrast"][start:], fps)
    return ShotScan(first.index, first.index + reference, areas[reference], light, opacity)


def _find_stable_area(frames: list[Frame]) -> Region | None:
    """Returns the region between the bars of consecutive frames, or None without stable bars."""
    visible = [frame for frame in frames if frame.rgb.max() > MAX_BLACK_LEVEL] or frames
    area = find_active_area(frame.rgb for frame in visible)
    has_bars = frames[0].rgb[area].shape != frames[0].rgb.shape
    return area if has_bars and not do_bars_move(visible) else None


def _choose_reference(contrasts: FloatArray, fps: float) -> int:
    """Returns the position of the first clear frame, given the contrast of each frame, (T,)."""
    for seconds in _REFERENCE_SECONDS:
        window = contrasts[: round(seconds * fps) + 1]
        if window[-1] <= _MIN_CONTRAST_RISE * window[len(window) // 2]:
            break
    clear = np.quantile(window, _CLEAR_CONTRAST_QUANTILE, method="higher")
    return 0 if window[0] > _MIN_REFERENCE_CONTRAST * clear else int(np.argmax(window >= clear))
