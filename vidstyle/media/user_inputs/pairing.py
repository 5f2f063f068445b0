"""Pairs mask videos and mask directories with the frames of an input."""

import logging
import math
from bisect import bisect_right
from fractions import Fraction
from itertools import pairwise
from pathlib import Path

from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import Source
from vidstyle.media.decoding.timeline import has_variable_rate
from vidstyle.media.images.sequences import measure_steps, parse_numbers

logger = logging.getLogger(__name__)

_EXTRACTION_COMMAND = "ffmpeg -i INPUT -fps_mode passthrough %04d.png"
"""Command that extracts exactly one image per frame. By default, FFmpeg repeats and drops frames to
resample a video to a constant rate."""
_MAX_RESAMPLING_LEAD_FRAMES = 2
"""Most images by which FFmpeg's resampling runs ahead of a video's clock before dropping one."""


type _Resampling = list[int]
"""An estimate of the images that FFmpeg extracts when it resamples a video: the number of the
image, from 0, that shows each frame of the whole video, followed by the count of the images."""


def pair_masks(masks: Source, source: Source) -> tuple[list[int], bool]:
    """Pairs each selected frame of `source` with a mask.

    The k-th mask of a directory belongs to the k-th frame of the whole input. File names only set
    the order. Masks are paired by time instead if there are as many as FFmpeg extracts by default,
    or if they are a video of another length. A number beyond the last mask stands for the last
    mask, which the caller repeats.

    Args:
        masks: a whole mask input: an image, a video or an image sequence.

    Returns:
        The zero-based number of each selected frame's mask, and whether the masks were paired as
        images that FFmpeg has resampled.

    Raises:
        UsageError: an image sequence has the wrong length, or its file numbers skip frames.
    """
    count, frame_count = masks.info.frames, len(source.input_names)
    if count == 1:
        return [0] * source.info.frames, False
    if masks.info.kind == "video":
        numbers = source.numbers if count == frame_count else _pair_by_timestamps(masks, source)
        return numbers, False

    resampled = _pair_resampled(count, source)
    covers_only_a_part = count < frame_count and resampled is None
    if _has_own_gaps(masks.names, source.input_names):
        problem = "has gaps in its numbers"
    elif covers_only_a_part and _is_named_after_later_frames(masks.names, source.input_names):
        problem = f"starts at {masks.names[0]}, and is not numbered like the first frames"
    elif count in (frame_count, source.input_stop):
        return source.numbers, False
    elif resampled is not None:
        return resampled, True
    else:
        problem = f"has {count} images"
    is_video = source.info.kind == "video"
    advice = f"; extract the frames with {_EXTRACTION_COMMAND}" if is_video else ""
    raise UsageError(
        f"--mask: {masks.info.path} {problem}; give one mask for each frame of the whole input "
        f"({frame_count}), or up to --end, black where nothing is selected{advice}"
    )


def report_pairing(masks: Source, source: Source, is_tracked: bool) -> None:
    """Logs a warning that says how masks are paired, wherever the user may expect another pairing.

    Args:
        is_tracked: whether the masks only start the tracking, which reads one mask per shot.
    """
    pairs, is_resampled = pair_masks(masks, source)
    path, count, frame_count = masks.info.path, masks.info.frames, len(source.input_names)
    uncovered = sum(number >= count for number in pairs)
    if uncovered > 1 and not is_tracked:
        logger.warning(
            "--mask: %s ends %d frames before the input; repeating the last mask", path, uncovered
        )
    is_tracking_prompt = is_tracked and count == 1
    if masks.info.kind == "frames" and count < frame_count and not is_tracking_prompt:
        first, last = (masks.names[min(number, count - 1)] for number in (pairs[0], pairs[-1]))
        logger.warning(
            "--mask: %s has masks for %d of %d frames; "
            "the first stylized frame, %d, gets %s, and the last, %d, gets %s",
            *(path, count, frame_count),
            *(source.numbers[0], first, source.numbers[-1], last),
        )
    is_ambiguous = count == frame_count and has_variable_rate(source.input_times, source.input_rate)
    if is_ambiguous and (shift := _measure_possible_shift(masks, source)):
        logger.warning(
            "--mask: %s is paired in order, but %s has an irregular clock, so masks can be up to "
            "%d frames off, unless their frames were extracted as by %s",
            *(path, source.info.path, shift, _EXTRACTION_COMMAND),
        )
    if is_resampled and not _is_resampling_predictable(source):
        logger.warning(
            "--mask: %s is paired by time, but %s has an irregular clock, so masks can be several "
            "frames off; for exact masks, extract the frames with %s",
            *(path, source.info.path, _EXTRACTION_COMMAND),
        )


def _has_own_gaps(mask_names: list[str], frame_names: list[str]) -> bool:
    """Returns whether the masks' file numbers have gaps that the frames' file numbers lack."""
    steps = measure_steps(parse_numbers(mask_names))
    frame_steps = measure_steps(parse_numbers(frame_names)[: len(mask_names)])
    return any(step != 1 for step in steps) and steps != frame_steps


def _is_named_after_later_frames(mask_names: list[str], frame_names: list[str]) -> bool:
    """Returns whether the file names of masks suggest that the first frame has no mask."""
    numbers = parse_numbers(mask_names)
    has_numbers_of_first_frames = numbers == parse_numbers(frame_names)[: len(mask_names)]
    starts_above_1 = bool(numbers) and numbers[0] > 1
    has_name_of_second_frame = mask_names[0].startswith(Path(frame_names[1]).stem)
    return (starts_above_1 or has_name_of_second_frame) and not has_numbers_of_first_frames


def _pair_by_timestamps(masks: Source, source: Source) -> list[int]:
    """Returns the frame of a mask video that is shown with each selected frame of `source`."""
    jitter = 1 / (4 * max(source.input_rate, masks.input_rate))
    offset = masks.input_times[0] - source.input_times[0] + jitter
    times = (source.input_times[number] + offset for number in source.numbers)
    return [bisect_right(masks.input_times, time) - 1 for time in times]


def _resample_from_first_frame(source: Source) -> _Resampling:
    """Estimates FFmpeg's resampling of a file with one stream, which starts at the first frame."""
    start = source.input_times[0]
    return [round((time - start) * source.input_rate) for time in source.input_times]


def _resample_from_file_start(source: Source) -> _Resampling:
    """Estimates FFmpeg's resampling that repeats the first frame until a late video begins."""
    half = Fraction(1, 2)  # `round` would send ties to even numbers, and so alternate
    return [math.floor(time * source.input_rate + half) for time in source.input_times]


def _pair_resampled(count: int, source: Source) -> list[int] | None:
    """Returns each selected frame's image number, or None unless FFmpeg extracts `count` images."""
    for resample in _resample_from_first_frame, _resample_from_file_start:
        *images, image_count = resample(source)
        if count == image_count:
            return [images[number] for number in source.numbers]
    return None


def _is_resampling_predictable(source: Source) -> bool:
    """Returns whether a video's frames are evenly spaced, or all lie on the grid of its rate.

    Otherwise, which frames FFmpeg repeats and drops depends on its version and its rounding.
    """
    positions = [time * source.input_rate for time in source.input_times[:-1]]
    is_even = all(later - earlier == 1 for earlier, later in pairwise(positions))
    return is_even or all(position.denominator == 1 for position in positions)


def _measure_possible_shift(masks: Source, source: Source) -> int:
    """Returns the most frames by which pairing in order differs from pairing by time.

    The result is 0 if FFmpeg's resampling cannot have given this number of masks.
    """
    *images, image_count = _resample_from_first_frame(source)
    # Whether a long last frame is repeated depends on the version of FFmpeg.
    if not images[-1] < masks.info.frames <= image_count + _MAX_RESAMPLING_LEAD_FRAMES:
        return 0
    if masks.info.kind == "video":
        by_time = _pair_by_timestamps(masks, source)
    else:
        by_time = [images[number] for number in source.numbers]
    return max(abs(mask - number) for mask, number in zip(by_time, source.numbers, strict=True))
