"""The first pass over a shot, which finds its end, illumination gain and reference frame."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain, islice
from typing import NamedTuple

import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.config.values import FLOW_ESTIMATORS
from vidstyle.progress import timed
from vidstyle.shots.black import MAX_BLACK_LEVEL, measure_highlight
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.illumination import (
    MIN_MEASURED_HIGHLIGHT,
    estimate_illumination_gain,
    measure_frames,
)
from vidstyle.shots.letterbox import STABLE_LETTERBOX_FRAMES
from vidstyle.types import WHOLE_IMAGE, FloatArray, Frame, Region

MAX_HELD_FRAMES = 180
"""Most frames of a shot's start that are held in memory, whatever the frame rate."""
_OPENING_SECONDS = 1
"""Time at the start of a shot that is scanned in a source that may be endless."""
_MAX_LEADER_RISE_GREY_LEVELS = 2
"""Rise of the highlights, in 8-bit grey levels, that ends a steady part of a black leader. Colours
that are fitted to the leader would turn the first frames of a fade-in into a flash."""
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
    illumination_gain: FloatArray
    """The illumination gain of each frame, (T, 3), from `estimate_illumination_gain`."""
    opacity: FloatArray
    """Opacity of each stylized frame over its input, (T,) in [0, 1]. It is 0 if the frame stays
    black."""
    start_time: tuple[int, int] = 0, 1
    """Presentation time of the shot's first frame in seconds, as (numerator, denominator)."""

    @property
    def frames(self) -> range:
        """The `Frame.index` of each frame of the shot."""
        return range(self.first, self.first + len(self.illumination_gain))

    def crop(self, frames: range) -> ShotScan:
        """Returns the scan of some of the shot's frames, as if they were a shot of their own."""
        part = slice(frames.start - self.first, frames.stop - self.first)
        return self._replace(
            first=frames.start,
            reference=min(max(self.reference, frames.start), frames[-1]),
            illumination_gain=self.illumination_gain[part],
            opacity=self.opacity[part],
        )


@timed("scanning")
def scan_shot(frames: Iterable[Frame], settings: Settings) -> ShotScan:
    """Reads a whole shot, and returns its extent, letterbox, illumination gain and reference frame.

    A still image has a gain and an opacity of 1. So has any shot without `follow_light`.

    Args:
        frames: one or more frames from `split_shots`, which has found their letterbox.
    """
    frames = iter(frames)
    first = next(frames)
    frames = chain([first], frames)
    # Precomputed flow files cover the whole frame, so the letterbox cannot be cropped.
    reads_flow_files = settings.flow not in FLOW_ESTIMATORS and not first.is_still
    crops_letterbox = settings.keep_bars and not reads_flow_files
    areas: list[Region] = []
    seconds = 0.0

    def record(frame: Frame) -> Frame:
        nonlocal seconds
        seconds = float(frame.time - first.time)
        areas.append(frame.active_area if crops_letterbox else WHOLE_IMAGE)
        return replace(frame, active_area=areas[-1])

    statistics = measure_frames(map(record, frames))
    fps = (len(statistics) - 1) / seconds if seconds > 0 else 1
    start = int(np.argmin(statistics["is_black"]))
    if first.is_still or not settings.follow_light:
        illumination_gain = np.ones((len(statistics), 3), np.float32)
        opacity = illumination_gain[:, 0]
    else:
        illumination_gain = estimate_illumination_gain(statistics, fps)
        opacity = _choose_opacity(
            statistics["highlight"], illumination_gain.max(axis=1), start, fps
        )
    reference = start + _choose_reference(statistics["contrast"][start:], fps)
    area = areas[: reference + STABLE_LETTERBOX_FRAMES][-1]  # a fade-in hides the letterbox
    time = first.time.as_integer_ratio()
    return ShotScan(first.index, first.index + reference, area, illumination_gain, opacity, time)


def list_scan_settings(settings: Settings) -> tuple[bool, ...]:
    """Returns all of the settings that `scan_shot` depends on."""
    return settings.keep_bars, settings.follow_light, settings.flow in FLOW_ESTIMATORS


def cut_after_leader(frames: Iterable[Frame]) -> Iterator[Frame]:
    """Yields the frames of a video, with cuts in `Frame.section` that set a black leader apart.

    A cut follows each part of the leader that keeps a steady grey level for over half a second. If
    only a shot's opening is scanned, the shot's colours would otherwise be fitted to the leader.
    """
    frames = iter(frames)
    cuts = 0
    part_start, max_highlight = None, 0.0
    for frame in frames:
        highlight = measure_highlight(frame.rgb)
        if part_start is None or highlight > max_highlight:
            if part_start is not None and frame.time - part_start > _OPENING_SECONDS / 2:
                cuts += 1
            part_start = float(frame.time)
            max_highlight = min(highlight + _MAX_LEADER_RISE_GREY_LEVELS, MAX_BLACK_LEVEL)
        yield replace(frame, section=frame.section + cuts)
        if highlight > MAX_BLACK_LEVEL:
            break
    for frame in frames:
        yield replace(frame, section=frame.section + cuts)


def scan_uncut(frames: Iterable[Frame], settings: Settings) -> ShotScan:
    """Returns the scan of one or more frames that are stylized as one shot, whatever their cuts."""
    return scan_shot(chain.from_iterable(shot.frames for shot in split_shots(frames)), settings)


def read_opening(frames: Iterator[Frame]) -> list[Frame]:
    """Takes the first `_OPENING_SECONDS` from the frames of a shot, and leaves the rest unread."""
    opening = []
    for frame in islice(frames, MAX_HELD_FRAMES):
        opening.append(frame)
        if frame.time - opening[0].time >= _OPENING_SECONDS:
            break
    return opening


def _choose_opacity(
    highlights: FloatArray, gains: FloatArray, leader_frames: int, fps: float
) -> FloatArray:
    """Returns `ShotScan.opacity`, given each frame's highlights and top illumination gain, (T,)."""
    # The style is much brighter than a dark scene, so a fade blends into the input's last frames.
    opacity = np.interp(highlights, (MIN_MEASURED_HIGHLIGHT, MAX_BLACK_LEVEL), (0, 1))
    opacity = np.where(gains < 1, opacity * (gains > 0), 1)
    if leader_frames and gains[0] == 1:  # the leader stays black, so a stage gets colour slowly
        seconds = (np.arange(len(gains)) + 1 - leader_frames) / fps
        opacity *= np.clip(seconds / _STAGE_RISE_SECONDS, 0, 1)
    return opacity.astype(np.float32)


def _choose_reference(contrasts: FloatArray, fps: float) -> int:
    """Returns the position of the first clear frame, given the contrast of each frame, (T,)."""
    for seconds in _REFERENCE_SECONDS:
        window = contrasts[: round(seconds * fps) + 1]
        if window[-1] <= _MIN_CONTRAST_RISE * window[len(window) // 2]:
            break
    clear = np.quantile(window, _CLEAR_CONTRAST_QUANTILE, method="higher")
    return 0 if window[0] > _MIN_REFERENCE_CONTRAST * clear else int(np.argmax(window >= clear))
