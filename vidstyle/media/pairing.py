"""Pairs mask videos and mask directories with the frames of an input."""

from __future__ import annotations

from bisect import bisect_right
from pathlib import Path

from vidstyle.errors import UsageError
from vidstyle.media.sequences import measure_steps, parse_numbers
from vidstyle.media.source import Source


def pair_masks(masks: Source, source: Source) -> list[int]:
    """Returns the number of the mask, from 0, for each selected frame of `source`.

    The k-th mask of a directory belongs to the k-th frame of the whole input. File names only set
    the order. A number beyond the last mask stands for the last mask, which the caller repeats.

    Args:
        masks: a whole mask input: an image, a video or an image sequence.

    Raises:
        UsageError: an image sequence has the wrong length, or its file numbers skip frames.
    """
    frame_names = source.input_names
    count, frame_count = masks.info.frames, len(frame_names)
    times = [time - source.input_times[0] for time in source.input_times]
    if count == 1:
        return [0] * source.info.frames
    if masks.info.kind == "video":
        if count == frame_count:
            return source.numbers
        # A quarter of a frame tolerates the jitter of timestamps.
        offset = masks.input_times[0] + 1 / (4 * max(source.input_rate, masks.input_rate))
        return [bisect_right(masks.input_times, times[n] + offset) - 1 for n in source.numbers]

    numbers, frame_numbers = parse_numbers(masks.names), parse_numbers(frame_names)
    steps = measure_steps(numbers)
    # FFmpeg extracts a video at a constant rate, and repeats or drops frames to keep that rate.
    is_extracted = count == round(times[-1] * source.input_rate)
    is_shifted = count < frame_count and not is_extracted and numbers != frame_numbers[:count]
    first_name = masks.names[0]
    if set(steps) - {1} and steps != measure_steps(frame_numbers[:count]):
        problem = "has gaps in its numbers"
    # Masks may count from 1, unless the first mask is then named after the second frame.
    elif is_shifted and (numbers[:1] > [1] or first_name.startswith(Path(frame_names[1]).stem)):
        problem = f"starts at {first_name}, and is not numbered like the first frames"
    elif count in (frame_count, source.input_stop):
        return source.numbers
    elif is_extracted:
        return [round(times[number] * source.input_rate) for number in source.numbers]
    else:
        problem = f"has {count} images"
    raise UsageError(
        f"--mask: {masks.info.path} {problem}; give one mask for each frame of the whole input "
        f"({frame_count}), or up to --end, black where nothing is selected"
    )
