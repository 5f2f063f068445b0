"""Tracks a selection through a video as one mask: given objects, and all objects of some classes.

The detector searches each shot once per second, and in the shot's first and last frame. A search
only adds objects that the tracked mask lacks, so a tracked object does not change when it is found
again. A new object is tracked backwards too, to the frame in which it appeared or was lost.
"""

import math
from collections.abc import Callable, Collection, Iterable, Iterator
from fractions import Fraction
from itertools import groupby
from typing import NamedTuple

import numpy as np
import torch

from vidstyle.ops.filters import grow_mask
from vidstyle.ops.resize import size_of
from vidstyle.progress import ignore_progress
from vidstyle.shots.cuts import split_shots
from vidstyle.tracking.detect import detect
from vidstyle.tracking.segment import coarse_size, segment_detection
from vidstyle.tracking.track import track
from vidstyle.types import BoolMask, Frame, ObjectSelector

_OUTLINE_TOLERANCE = 0.01
"""Distance, as a fraction of the frame's longer side, by which two outlines of an object differ."""
_MAX_UNCOVERED_FRACTION = 0.01
"""Largest fraction of an object that may lie further than `_OUTLINE_TOLERANCE` outside a mask that
covers the object. The fraction is smaller than a raised hand's share of a person."""

type _Tracked = tuple[Frame, BoolMask]
"""A frame, and the mask of the selection in the frame."""


class Prompt(NamedTuple):
    """A mask from which the tracker starts anew, so that tracking can resume there exactly."""

    frame: int
    """`Frame.index` of a frame that was searched."""
    mask: BoolMask
    """The selection in that frame, of `coarse_size`."""


def select_nothing(frame: Frame) -> BoolMask:
    """Returns an empty mask of the frame's `coarse_size`."""
    return np.zeros(coarse_size(size_of(frame.rgb)), np.bool_)


def track_selection(
    frames: Iterable[Frame],
    names: Collection[str],
    device: torch.device,
    select: ObjectSelector = select_nothing,
) -> Iterator[_Tracked]:
    """Yields each frame of a video, which may have cuts, with its mask from `track_shot`."""
    for shot in split_shots(frames):
        yield from track_shot(shot.frames, names, device, select)


def track_shot(
    frames: Iterator[Frame],
    names: Collection[str],
    device: torch.device,
    select: ObjectSelector,
    resume: BoolMask | None = None,
    on_prompt: Callable[[Prompt], object] = ignore_progress,
    start_time: Fraction | None = None,
) -> Iterator[_Tracked]:
    """Yields each frame of a shot, in order, with the mask of all selected objects.

    The masks are boolean, of `coarse_size`, and empty where no such object is visible. At most two
    seconds of frames are held back, which limits how far a new object is tracked backwards.

    Args:
        frames: one or more consecutive frames. Without `names`, the order may be reversed.
        names: the classes to search for, from `config.object_names.CLASS_NAMES`. May be empty.
        select: a function that returns the mask of further objects in the first frame.
        resume: the `Prompt.mask` of an earlier call. `frames` must begin at the prompt's frame.
        on_prompt: a function that receives each prompt, once all earlier frames have been yielded.
        start_time: the time of the shot's first frame, from which the searches are a whole number
            of seconds away. Needed with `resume`.
    """
    first = next(frames)
    pending = [(first, select(first) if resume is None else resume)]
    if not names:  # one tracker for the whole shot remembers an object that is hidden
        yield pending[0]
        yield from track(*pending[0], frames, device)
        return
    if resume is None:
        _add_new_objects(pending, names, device)
    origin = first.time if start_time is None else start_time
    for _, second in groupby(frames, key=lambda frame: math.ceil(frame.time - origin)):
        earlier_count = len(pending)
        searched, mask = pending[-1]
        prompt = Prompt(searched.index, mask.copy())  # the next search may extend the mask
        pending += track(searched, mask, second, device)
        _add_new_objects(pending, names, device)
        yield from pending[:earlier_count]
        del pending[:earlier_count]
        on_prompt(prompt)
    yield from pending


def _add_new_objects(pending: list[_Tracked], names: Collection[str], device: torch.device) -> None:
    """Searches the last of some consecutive frames, and adds new objects to all masks in place."""
    *earlier, (frame, mask) = pending
    boxes = [box for name, box in detect(frame.rgb, device) if name in names]
    objects = [segment_detection(frame.rgb, box, device) for box in boxes]
    new_objects = [
        found for found in objects if _count_uncovered(found, mask) > _tolerate_pixels(found)
    ]
    if not new_objects:
        return
    new = np.any(new_objects, axis=0)
    tolerance = min(map(_tolerate_pixels, new_objects))
    mask |= new
    earlier.reverse()
    backwards = track(frame, new, (earlier_frame for earlier_frame, _ in earlier), device)
    for (_, earlier_mask), (_, tracked) in zip(earlier, backwards, strict=True):
        # The new objects are absent from this frame, or its mask covers them already.
        if _count_uncovered(tracked, earlier_mask) <= tolerance:
            break
        earlier_mask |= tracked


def _count_uncovered(found: BoolMask, mask: BoolMask) -> int:
    """Returns how many pixels of an object lie clearly outside a mask of the same size."""
    is_near = grow_mask(mask.astype(np.uint8), round(_OUTLINE_TOLERANCE * max(mask.shape)))
    return int(np.count_nonzero(found > is_near))


def _tolerate_pixels(found: BoolMask) -> float:
    """Returns how many pixels of an object may lie outside a mask that covers the object."""
    return _MAX_UNCOVERED_FRACTION * found.sum()
