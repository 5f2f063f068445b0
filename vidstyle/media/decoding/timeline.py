"""The timeline: which source frame is shown when, computed before anything is decoded.

Trimming, frame rate conversion and resuming all reduce to iterating over a timeline, which is a
list of `TimelineEntry`.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from fractions import Fraction
from itertools import pairwise
from statistics import median_low
from typing import NamedTuple

from vidstyle.config.sections import SourceSettings
from vidstyle.config.values import Position, ShotEntry
from vidstyle.errors import UsageError

type FrameTimes = Sequence[Fraction]
"""The start time of every frame, followed by the end of the last frame, in seconds."""

AUDIO_PRIMING_SECONDS = Fraction(1, 20)
"""Duration of the audio that is kept before time 0, as pre-roll for the audio decoder."""
_TIMESTAMP_TOLERANCE_SECONDS = Fraction(1, 1000)
"""Largest distance of a timestamp from the grid of a frame rate that still counts as constant.

Many containers and phones round timestamps to milliseconds.
"""
_MAX_JITTER_SECONDS = Fraction(1, 20)
"""Largest offset of a frame from a constant rate that counts as jitter, however low the rate is.
Viewers begin to notice when audio and video are about this far apart."""
_MAX_NOMINAL_FPS = Fraction(24)
"""Upper bound of the frame rate whose frame duration is the shortest that counts as a held frame.
The nominal rate of a video with a variable rate can be several times the real rate."""
_MAX_PAUSE_FRAMES = 216_000
"""Most copies that resampling may make of one frame: an hour at 60 fps. A longer pause counts as a
wrong timestamp."""
_MAX_ADDED_FRAMES = 1_000_000
"""Most frames that resampling may add to a timeline in all, since a timeline is held in memory."""


class TimelineEntry(NamedTuple):
    """A frame of the output, shown from `start` to `end`, in seconds of the input's clock."""

    start: Fraction
    end: Fraction
    number: int
    """The zero-based position of the source frame in the whole input."""


def build_timeline(
    times: FrameTimes, rate: Fraction, settings: SourceSettings
) -> list[TimelineEntry]:
    """Returns the timeline of an input of a nominal `rate`, trimmed to `start` and `end`.

    The timeline is empty if the range contains no frame.
    """
    start = _to_seconds(settings.start, times) if settings.start else times[0]
    end = _to_seconds(settings.end, times) if settings.end else times[-1]
    min_rest = 1 / min(rate, _MAX_NOMINAL_FPS)
    entries = []
    for number, (frame_start, frame_end) in enumerate(pairwise(times)):
        # A frame belongs to the range in which it starts. Only a held frame is split between two.
        is_held_at_start, is_held_at_end = (frame_end - time >= min_rest for time in (start, end))
        if frame_start < end and (frame_start >= start or is_held_at_start):
            stop = end if is_held_at_end else frame_end
            entries.append(TimelineEntry(max(frame_start, start), stop, number))
    return entries


def measure_audio_overhang(
    audio: tuple[Fraction, Fraction], times: FrameTimes, settings: SourceSettings
) -> tuple[Fraction, Fraction]:
    """Returns the seconds of audio before the first frame and after the last that are not trimmed.

    Args:
        audio: the start and the end of the input's audio, in seconds.
    """
    start, end = audio
    if settings.start:
        start = max(start, _to_seconds(settings.start, times))
    if settings.end:
        end = min(end, _to_seconds(settings.end, times))
    lead, tail = times[0] - start, end - times[-1]
    return lead if lead > AUDIO_PRIMING_SECONDS else Fraction(0), max(tail, Fraction(0))


def cut_numbers(times: FrameTimes, settings: SourceSettings) -> list[int]:
    """Returns the zero-based number of the first frame after each cut in `cuts`, ascending.

    Raises:
        UsageError: a cut lies after the start of the last frame.
    """
    numbers = []
    last = len(times) - 2
    for cut in settings.cuts:
        if cut == "none":
            continue
        number = bisect_left(times, _to_seconds(cut, times))
        if number > last:
            raise UsageError(
                f"--cuts: {cut} is after the last frame, which is {last}f, "
                f"at {float(times[last]):.2f} s; give seconds, or a frame such as 48f"
            )
        numbers.append(number)
    return sorted(numbers)


def locate_shot_entries(times: FrameTimes, entries: Sequence[ShotEntry]) -> list[int]:
    """Returns the zero-based number of the frame that each entry of `shots` names.

    Raises:
        UsageError: a position lies beyond the input.
    """
    last = len(times) - 2
    seconds = [_to_seconds(entry.at, times) for entry in entries]
    for number, (entry, time) in enumerate(zip(entries, seconds, strict=True), 1):
        if time >= times[-1]:
            raise UsageError(
                f"shots, entry {number}: at: {entry.at} is after the last frame, which is {last}f, "
                f"at {float(times[last]):.2f} s; give seconds, or a frame such as 48f"
            )
    return [min(bisect_left(times, time), last) for time in seconds]


def _to_seconds(position: Position, times: FrameTimes) -> Fraction:
    """Converts a position to seconds. A frame number beyond the input gives the input's end."""
    if position.frames is None:
        return position.seconds
    return times[min(position.frames, len(times) - 1)]


def resample_timeline(entries: list[TimelineEntry], rate: Fraction) -> list[TimelineEntry]:
    """Resamples a timeline to `rate` frames per second, by dropping or repeating frames.

    Samples are taken a quarter of a step late, to tolerate the timestamp jitter of phones and GIFs.

    Raises:
        UsageError: the result would exceed `_MAX_PAUSE_FRAMES` or `_MAX_ADDED_FRAMES`.
    """
    step = 1 / rate
    starts = [entry.start for entry in entries]
    duration = entries[-1].end - starts[0]
    count = math.ceil(duration / step - 0.25) or 1
    pause = max(entry.end - entry.start for entry in entries)
    if pause * rate > _MAX_PAUSE_FRAMES or count - len(entries) > _MAX_ADDED_FRAMES:
        raise UsageError(
            f"--fps: {len(entries)} frames with pauses of up to {float(pause):g} s "
            f"would become {count} frames, which is too many; omit or lower --fps, "
            "or choose a shorter range with --start and --end"
        )
    times = [starts[0] + index * step for index in range(count)]
    return [
        TimelineEntry(time, time + step, entries[bisect_right(starts, time + step / 4) - 1].number)
        for time in times
    ]


def exact_rate(fps: float) -> Fraction:
    """Returns the exact fraction for a rounded frame rate.

    For example, 23.976 and 23.98 give 24000/1001, and 12.5 gives 25/2.
    """
    for nominal in (24, 30, 60, 120):
        ntsc = Fraction(nominal * 1000, 1001)
        if abs(fps - ntsc) < 0.005:
            return ntsc
    return Fraction(fps).limit_denominator(100_000)


def has_variable_rate(times: FrameTimes, rate: Fraction) -> bool:
    """Returns whether playing frames at a constant rate would shift any by more than jitter.

    Jitter is an offset of up to one frame or `_MAX_JITTER_SECONDS`, whichever is shorter.

    Args:
        rate: the nominal frames per second, which may be the mean of a variable rate.
    """
    tolerance = min(1 / rate, _MAX_JITTER_SECONDS)
    offsets = (time - times[0] - number / rate for number, time in enumerate(times))
    return any(abs(offset) > tolerance for offset in offsets)


def find_regular_rate(times: Sequence[Fraction], rate: Fraction) -> Fraction:
    """Estimates a video's frames per second, ignoring irregular timestamps.

    Args:
        rate: the nominal rate, which a single irregular timestamp can falsify.
    """
    steps = [later - earlier for earlier, later in pairwise(times)]
    usual: Fraction = median_low(steps or [Fraction(0)])
    if not usual:
        return rate
    regular = [step for step in steps if abs(step - usual) <= _TIMESTAMP_TOLERANCE_SECONDS]
    whole = Fraction(max(round(len(regular) / sum(regular)), 1))
    rates = rate, whole, whole * Fraction(1000, 1001)
    errors = {other: abs(sum(regular) - len(regular) / other) for other in rates}
    best = min(errors, key=errors.__getitem__)
    return rate if errors[best] and errors[rate] <= _TIMESTAMP_TOLERANCE_SECONDS else best


def snap_to_frame_rate(times: Sequence[Fraction], rate: Fraction) -> Sequence[Fraction]:
    """Snaps timestamps to the grid of a constant frame rate, undoing millisecond rounding.

    Returns `times` unchanged if any timestamp is more than 1 ms off the grid (variable frame rate).
    """
    first = times[0]
    snapped = [first + round((time - first) * rate) / rate for time in times]
    is_constant = all(
        abs(a - b) <= _TIMESTAMP_TOLERANCE_SECONDS for a, b in zip(times, snapped, strict=True)
    )
    return snapped if is_constant else times
