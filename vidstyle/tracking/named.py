"""Finds all objects of some classes in a video, and tracks them together as one mask.

The detector searches each shot once per second, and in the shot's first and last frame. A search
only adds objects that the tracked mask lacks, so a tracked object does not change when it is found
again. A new object is tracked backwards too, to the frame in which it appeared or was lost.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator
from itertools import groupby

import numpy as np
import torch

from vidstyle.ops.resize import size_of
from vidstyle.shots.cuts import split_shots
from vidstyle.tracking.detect import detect
from vidstyle.tracking.segment import coarse_size, segment_box
from vidstyle.tracking.track import track
from vidstyle.types import BoolMask, Frame

_MAX_UNCOVERED_FRACTION = 0.2
"""Largest fraction of an object that may lie outside a mask if the object is to count as part of
the mask. Two outlines of one object differ by less."""


def track_named(
    frames: Iterable[Frame],
    names: Collection[str],
    device: torch.device,
    known: BoolMask | None = None,
) -> Iterator[tuple[Frame, BoolMask]]:
    """Yields each frame of a video, in order, with the mask of all objects of the named classes.

    The masks are boolean, of `coarse_size`, and empty where no such object is visible. At most two
    seconds of frames are held back, which limits how far a new object is tracked backwards.

    Args:
        names: entries of `config.classes.CLASS_NAMES`.
        known: the mask of further objects to track from the first frame on, of `coarse_size`.

    Raises:
        UsageError: Transformers is not installed.
        WeightsError: the detector or SAM 2 cannot be downloaded or loaded.
    """
    for shot in split_shots(frames):
        first = next(shot.frames)
        if known is None or shot.index:
            known = np.zeros(coarse_size(size_of(first.rgb)), np.bool_)
        pending = [(first, known.copy())]
        _add_new_objects(pending, names, device)
        for _, second in groupby(shot.frames, key=lambda frame: math.ceil(frame.time)):
            earlier_count = len(pending)
            pending += track(*pending[-1], second, device)
            _add_new_objects(pending, names, device)
            yield from pending[:earlier_count]
            del pending[:earlier_count]
        yield from pending


def _add_new_objects(
    pending: list[tuple[Frame, BoolMask]], names: Collection[str], device: torch.device
) -> None:
    """Searches the last of some consecutive frames, and adds new objects to all masks in place."""
    *earlier, (frame, mask) = pending
    boxes = [box for name, box in detect(frame.rgb, device) if name in names]
    objects = [segment_box(frame.rgb, box, device) for box in boxes]
    new_objects = [found for found in objects if (found & ~mask).sum() > _tolerate_pixels(found)]
    if not new_objects:
        return
    new = np.any(new_objects, axis=0)
    tolerance = min(map(_tolerate_pixels, new_objects))
    mask |= new
    earlier.reverse()
    backwards = track(frame, new, (earlier_frame for earlier_frame, _ in earlier), device)
    for (_, earlier_mask), (_, tracked) in zip(earlier, backwards, strict=True):
        if (tracked & ~earlier_mask).sum() <= tolerance:  # no object had appeared or been lost yet
            break
        earlier_mask |= tracked


def _tolerate_pixels(found: BoolMask) -> float:
    """Returns how many pixels of an object may lie outside a mask that covers the object."""
    return _MAX_UNCOVERED_FRACTION * found.sum()
