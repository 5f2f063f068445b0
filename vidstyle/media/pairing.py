"""Pairs mask videos and mask directories with the frames of an input.

The table under "Multiple styles" in docs/recipes.md lists the rules.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import product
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
        UsageError: neither the names nor the count of an image sequence fits the frames.
    """
    if masks.info.kind != "frames":
        return _pair_video(masks, source)
    named = find_named_frames(masks.names, source.input_names)
    by_name = {number: position for position, number in enumerate(named) if number is not None}
    is_unique = len(by_name) == len(named) - named.count(None)
    is_named = is_unique and len(by_name) in (len(named), len(source.input_names))
    if masks.info.frames == 1 and not is_named:
        return Pairing([0] * source.info.frames)
    # Other programs number a video's frames from 1, and vidstyle renumbers them under `--fps`.
    is_renumbered = source.info.kind == "video" and (
        named[0] in (0, 1, source.numbers[0] + 1) or masks.names == source.names
    )
    by_count = _pair_by_count(masks, source) if is_renumbered or not is_named else None
    if not (by_count or is_named):
        counts = " or ".join(map(str, sorted(_list_layouts(source))))
        raise UsageError(
            f"--mask: {masks.info.path} has {len(named)} images, which do not fit the frames; "
            f"give {counts} masks, or name each like its frame, such as {source.names[0]}"
        )
    pairing = by_count or Pairing([*map(by_name.get, source.numbers)])
    pairs = zip(source.numbers, pairing.masks, strict=True)
    if missing := {number for number, mask in pairs if mask is None}:
        doubt = f"has no mask for {format_frames(missing)}, where nothing is selected"
        return pairing._replace(doubt=doubt)
    return pairing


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


def _pair_by_count(masks: Source, source: Source) -> Pairing | None:
    """Pairs an image sequence whose count fits the input, or returns None.

    The count is tried with the gaps in the numbers of the file names, and then without the gaps.
    One mask may be left over.
    """
    in_order = range(masks.info.frames)
    layouts = _list_layouts(source)
    for spare, numbers in product((0, 1), (parse_numbers(masks.names) or in_order, in_order)):
        if slots := layouts.get(numbers[-1] + 1 - numbers[0] - spare):
            positions = {number - numbers[0]: position for position, number in enumerate(numbers)}
            doubt = "has one mask too many; leaving out the last" if spare else ""
            return Pairing([*map(positions.get, slots)], doubt)
    return None


def _list_layouts(source: Source) -> dict[int, list[int]]:
    """Maps each count of masks that fits a source to the position of each selected frame's mask."""
    times, numbers, input_range = source.input_times, source.numbers, source.input_range
    # FFmpeg extracts a video at a constant rate, and repeats frames to fill the gaps.
    slots = [round((time - times[0]) * source.input_rate) for time in times]
    return {  # a later entry replaces an earlier entry with the same count
        slots[-1]: [min(slots[number], slots[-1] - 1) for number in numbers],
        len(input_range): [number - input_range.start for number in numbers],
        len(numbers): [*range(len(numbers))],
        len(source.input_names): numbers,
    }
