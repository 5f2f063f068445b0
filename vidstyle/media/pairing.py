"""Pairs mask videos and mask directories with the frames of an input.

The table under "Multiple styles" in docs/recipes.md lists the rules. No rule overrules another:
masks that fit two rules with different results are refused.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import pairwise
from typing import NamedTuple

from vidstyle.errors import UsageError
from vidstyle.media.sequences import find_named_frames, format_frames, parse_numbers
from vidstyle.media.source import Source


class Pairing(NamedTuple):
    """The masks that belong to the selected frames of an input."""

    masks: list[int | None]
    """The number of each selected frame's mask, from 0, or None if the frame has no mask."""
    doubt: str = ""
    """Warning about a pairing that the user may not have intended, or an empty string."""


def pair_masks(masks: Source, source: Source) -> Pairing:
    """Returns the mask of each selected frame of `source`.

    Args:
        masks: a whole mask input: an image, a video or an image sequence.

    Raises:
        UsageError: an image sequence fits the frames in no way, or in two different ways.
    """
    if masks.info.kind != "frames" or masks.info.frames == 1:
        return _pair_video(masks, source)
    frames = find_named_frames(masks.names, source.input_names)
    numbers = parse_numbers(masks.names)
    has_gaps = _has_gaps(numbers, source)
    by_name = _pair_by_name(frames, source)
    by_count = [] if has_gaps else _pair_by_count(masks.info.frames, source)
    # FFmpeg numbers frames from 1, so its file for frame 0 can have the name of frame 1.
    is_video = source.info.kind == "video"
    may_count_from_1 = frames[0] != 0 if is_video else numbers[:1] == frames[:1] == [1]
    pairings = by_name + by_count
    if not pairings:
        problem = "have gaps in their numbers" if has_gaps else "do not fit the frames"
    elif any(pairing.masks != pairings[0].masks for pairing in pairings):
        problem = "fit the frames in two different ways"
    elif may_count_from_1 and not by_count:
        problem = "may be numbered from 0 or from 1"
    else:
        return pairings[0]
    counts = " or ".join(map(str, sorted({len(source.numbers), len(source.input_names)})))
    raise UsageError(
        f"--mask: the {masks.info.frames} images in {masks.info.path} {problem}; "
        f"give {counts} masks named mask_1.png, mask_2.png and so on, "
        f"or name each like its frame and start with {source.input_names[0]}, or give a mask video"
    )


def _has_gaps(numbers: list[int], source: Source) -> bool:
    """Returns whether the numbers in the masks' names skip frames, so that a count misleads."""
    steps = {following - number for number, following in pairwise(numbers)}
    if len(steps) > 1 and numbers != parse_numbers(source.input_names):
        return True
    if not 0 < len(numbers) < len(source.input_names):
        return False
    # The masks of a range have their frames' numbers, or else count on from the range or anew.
    own, start = parse_numbers(source.names), source.numbers[0]
    has_own_numbers = own and numbers[: len(own)] == own
    return not has_own_numbers and numbers[0] not in (0, 1, start, start + 1)


def _pair_video(masks: Source, source: Source) -> Pairing:
    """Pairs a mask video by number if both inputs are equally long, and otherwise by time."""
    count = masks.info.frames
    numbers = source.numbers
    if count != len(source.input_names):
        # A quarter of a frame tolerates the jitter of timestamps.
        jitter = 1 / (4 * max(source.input_rate, masks.input_rate))
        offset = masks.input_times[0] - source.input_times[0] + jitter
        times = (source.input_times[number] + offset for number in numbers)
        numbers = [bisect_right(masks.input_times, time) - 1 for time in times]
    uncovered = sum(number >= count for number in numbers)
    doubt = f"ends {uncovered} frames before the input; repeating the last mask"
    is_short = count > 1 and uncovered > 1
    return Pairing([min(number, count - 1) for number in numbers], doubt if is_short else "")


def _pair_by_name(frames: list[int | None], source: Source) -> list[Pairing]:
    """Returns the pairing by name, if every mask has its own frame or every frame its own mask.

    Args:
        frames: the number of the frame after which each mask is named, or None for another name.
    """
    positions = {frame: position for position, frame in enumerate(frames) if frame is not None}
    is_unique = len(positions) == len(frames) - frames.count(None)
    if not is_unique or len(positions) not in (len(frames), len(source.input_names)):
        return []
    missing = set(source.numbers).difference(positions)
    doubt = f"has no mask for {format_frames(missing)}, where nothing is selected"
    return [Pairing([*map(positions.get, source.numbers)], doubt if missing else "")]


def _pair_by_count(count: int, source: Source) -> list[Pairing]:
    """Returns every pairing in order that uses up `count` masks, or else all masks but the last."""
    times, numbers, input_range = source.input_times, source.numbers, source.input_range
    of_range = {  # a range that keeps its count under `--fps` has the masks of its input frames
        len(numbers): [*range(len(numbers))],
        len(input_range): [number - input_range.start for number in numbers],
    }
    layouts = [(len(source.input_names), numbers), *of_range.items()]
    # FFmpeg extracts a video at a constant rate, and repeats frames to fill the gaps.
    slots = [round((time - times[0]) * source.input_rate) for time in times]
    if slots[-1] not in dict(layouts):
        layouts.append((slots[-1], [min(slots[number], slots[-1] - 1) for number in numbers]))
    has_spare = count not in dict(layouts)
    doubt = "has one mask too many; leaving out the last" if has_spare else ""
    return [Pairing([*masks], doubt) for length, masks in layouts if length == count - has_spare]
