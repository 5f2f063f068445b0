"""The objects that the user has selected with clicks and drags, and their tracked masks.

A *stroke* in this module is the path of one such click or drag, not a brush stroke of the style.
"""

import math
import tempfile
import time
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice, product
from pathlib import Path
from statistics import fmean, median
from typing import NamedTuple

import cv2
import numpy as np
import torch

from vidstyle.concurrency import stop_if_abandoned
from vidstyle.device import resolve_device
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import Source
from vidstyle.media.images.sequences import frame_name
from vidstyle.ops.resize import size_of
from vidstyle.pipeline.workspace.mask_directory import MAX_MASK_SIDE_PX, MaskDirectory, write_mask
from vidstyle.shots.cuts import split_shots
from vidstyle.tracking.model import load_model
from vidstyle.tracking.named import select_nothing
from vidstyle.tracking.segment import NEGATIVE, POSITIVE, Point, segment
from vidstyle.types import BoolMask, Frame, Mask

_REVERSE_CHUNK_FRAMES = 16
"""Number of frames decoded per seek when reading a video backwards."""
_TIMED_FRAMES = 5
"""Number of the latest tracked frames from whose times the rest is estimated."""
_MAX_CLICK_LENGTH = 0.02
"""Distance, as a fraction of the frame's width and height, up to which two points count as the same
click. A stroke that stays this close to its start is a click."""
_STROKE_SAMPLES = (0.1, 0.5, 0.9)
"""Positions along a stroke that become point prompts, as fractions of the stroke's length."""


class Prompt(NamedTuple):
    """The user's point prompts in one frame, and the mask that SAM 2 segments from the points."""

    points: tuple[Point, ...]
    mask: BoolMask


class TrackedObject:
    """One selected object: the user's prompts by frame index, and the object's mask files.

    The masks of the prompted frames are written at once. `track` writes the masks of other frames.
    Each prompt is tracked forwards up to the next prompt or cut, and the first prompt of a shot
    backwards too. Shots without a prompt get empty masks.

    Args:
        frame_seconds: a first estimate of the time in which one frame is tracked.
    """

    def __init__(
        self, source: Source, prompts: dict[int, Prompt], device: torch.device, frame_seconds: float
    ) -> None:
        self.prompts = prompts
        self.masks = MaskDirectory(make_directory(source))
        self._source = source
        self._device = device
        self._durations = deque([frame_seconds], _TIMED_FRAMES)
        self._routes: dict[range, list[range]] = {}
        """Requested frames → for each prompt, the route to the farthest frame that it reaches."""
        self._trackers: dict[int, tuple[int, Iterator[int]]] = {}
        """A direction, 1 or -1 → the frame index of the latest tracked prompt, and its tracker."""
        for frame in map(source.frame_at, prompts):
            self.masks.write(frame, prompts[frame.index].mask)

    def list_missing(self, frames: range) -> set[int]:
        """Returns the frames without a mask, in `frames` and on the known routes to `frames`."""
        needed = {*frames}.union(*self._routes.get(frames, []))
        return {index for index in needed if not self.masks.file(index).exists()}

    def estimate_seconds(self, frames: range) -> float:
        """Returns the time that `track` will take. Shots without a prompt take none."""
        tracked = set().union(*self._routes.get(frames, [frames]))
        return len(tracked & self.list_missing(frames)) * median(self._durations)

    def track(self, frames: range) -> Iterator[int]:
        """Tracks the object until these frames have masks, and yields each index on the way.

        A later call resumes tracking, also after an error.
        """
        if not self.list_missing(frames):
            return
        if frames not in self._routes:
            routes: list[range] = []
            for step, start in product((1, -1), self.prompts):
                route = self._find_route(start, step, frames)
                if route[-1] in frames and not any(route[-1] in other for other in routes):
                    routes.append(route)
            self._routes[frames] = routes
        try:
            for route in self._routes[frames]:
                yield from self._follow(route)
        except Exception:
            self.release_tracker()
            raise
        blank = self._source.frame_at(frames.start)
        for index in sorted(self.list_missing(frames)):
            self.masks.write(replace(blank, index=index), select_nothing(blank))
            yield index

    def release_tracker(self) -> None:
        """Frees the trackers' memory and decoders. `track` then resumes from a prompt."""
        self._trackers.clear()

    def _read(self, step: int, start: int) -> Iterator[Frame]:
        return self._source.frames(start) if step > 0 else _read_backwards(self._source, start)

    def _read_shot(self, step: int, start: int) -> Iterator[Frame]:
        """Yields the frames from a prompt up to the next prompt or cut in one direction."""
        for frame in next(split_shots(self._read(step, start))).frames:
            if frame.index != start and frame.index in self.prompts:
                return
            stop_if_abandoned()
            yield frame

    def _find_route(self, start: int, step: int, frames: range) -> range:
        """Returns the frames from a prompt to the far end of `frames`, or to its shot's end."""
        count = max(step * (frames[-1 if step > 0 else 0] - start), 0) + 1
        *_, last = (frame.index for frame in islice(self._read_shot(step, start), count))
        return range(start, last + step, step)

    def _follow(self, route: range) -> Iterator[int]:
        """Tracks along a route, as far as masks are missing."""
        start, step = route.start, route.step
        missing = [index for index in route if not self.masks.file(index).exists()]
        if not missing:
            return
        if self._trackers.get(step, (None,))[0] != start:
            frames, mask = self._read_shot(step, start), self.prompts[start].mask
            read = partial(self._read, step)
            self._trackers[step] = (
                start,
                self.masks.track(frames, read, lambda _: mask, self._device),
            )
        began = time.monotonic()
        for index in self._trackers[step][1]:
            self._durations.append(time.monotonic() - began)
            yield index
            if index == missing[-1]:
                return
            began = time.monotonic()


@dataclass(frozen=True, eq=False)
class Selection:
    """The objects that the user has selected. They are tracked separately, and form one mask."""

    source: Source
    objects: tuple[TrackedObject, ...] = ()
    directory: Path = Path()
    """The directory that receives the union of the objects' masks, as one image per frame."""
    previous: Selection | None = None
    """The selection before the last stroke, for undo."""
    starts_object: bool = False
    """Whether the next stroke selects a new object, instead of correcting an existing object."""
    _united: set[int] = field(default_factory=set)
    """Indices of the frames whose file in `directory` is the union of tracked masks."""

    @property
    def absent(self) -> set[int]:
        """Indices of the frames, among those tracked so far, from which an object is absent."""
        return set().union(*(tracked.masks.absent for tracked in self.objects))

    def count_missing(self, frames: range) -> int:
        """Returns how many masks the objects lack for these frames, on average."""
        return math.ceil(fmean(len(tracked.list_missing(frames)) for tracked in self.objects))

    def estimate_seconds(self, frames: range) -> float:
        """Returns the time that `track` will take."""
        return sum(tracked.estimate_seconds(frames) for tracked in self.objects)

    def mask(self, index: int) -> Mask | None:
        """Returns the union of the objects' masks in a frame, (H, W) in [0, 1].

        Objects whose tracking has not reached the frame are left out. If no object is left, the
        result is None.
        """
        masks = [tracked.masks.read(index) for tracked in self.objects]
        available = [mask for mask in masks if mask is not None]
        return np.maximum.reduce(available) if available else None

    def track(self, frames: range) -> Iterator[int]:
        """Tracks all objects in some frames, and writes the union of their masks to `directory`.

        The generator yields the index of each frame that it works on, so that the caller can stop
        and resume.
        """
        for tracked in self.objects:
            yield from tracked.track(frames)
        for index in frames:
            if index not in self._united and (mask := self.mask(index)) is not None:
                write_mask(self.directory / frame_name(index), mask)
                self._united.add(index)
                yield index

    def fill_directory(self) -> None:
        """Writes black masks for the untracked frames, since a job needs a file for each frame."""
        files = (self.directory / frame_name(index) for index in range(self.source.info.frames))
        if self.objects and (missing := [file for file in files if not file.exists()]):
            write_mask(missing[0], np.zeros(self.source.downscale(MAX_MASK_SIDE_PX).info.size, "f"))
            for file in missing[1:]:
                missing[0].copy(file)

    def with_stroke(self, index: int, stroke: Sequence[Sequence[float]], device: str) -> Selection:
        """Returns a new selection that includes the user's click or drag in frame `index`.

        The stroke adds a region to the nearest object, or removes a region if the stroke lies
        mostly inside that object. If there is no object yet, or `starts_object` is set, the stroke
        selects a new object.

        Args:
            stroke: the pointer's path as points (x, y), both as fractions of the frame width.
        """
        source = self.source.downscale(MAX_MASK_SIDE_PX)
        points = _sample_stroke(stroke, source.info.width / source.info.height)
        if not points:
            return self
        objects = [*self.objects]
        prompts: dict[int, Prompt] = {}
        mask = None
        if objects and not self.starts_object:
            masks = {tracked: _read_tracked(tracked, index) for tracked in reversed(objects)}
            nearest = min(masks, key=lambda tracked: _distance(masks[tracked], points))
            objects.remove(nearest)
            nearest.release_tracker()  # the undo history keeps the object
            prompts = nearest.prompts
            if masks[nearest].max() > 0.5:
                mask = masks[nearest]
        if mask is not None:
            is_inside = np.mean(mask[_to_pixels(points, mask)] > 0.5) > 0.5
            points = [point._replace(label=NEGATIVE if is_inside else POSITIVE) for point in points]
            earlier = prompts[index].points if index in prompts else ()
            kept = [point for point in earlier if not _is_near(point, points)]
            if not any(point.label == POSITIVE for point in kept):
                kept.append(_anchor(mask, points))
            points = kept + points
        torch_device = resolve_device(device)
        image = source.frame_at(index).rgb
        load_model(torch_device)  # loading must not count as tracking
        began = time.monotonic()
        prompts = {
            **prompts,
            index: Prompt(tuple(points), segment(image, points, torch_device, mask)),
        }
        objects.append(TrackedObject(source, prompts, torch_device, time.monotonic() - began))
        previous = replace(self, starts_object=False) if self.starts_object else self
        return Selection(self.source, tuple(objects), make_directory(source), previous)


def _sample_stroke(stroke: Sequence[Sequence[float]], aspect_ratio: float) -> list[Point]:
    """Returns point prompts along the part of a stroke that is inside the frame."""
    points = [Point(x, y * aspect_ratio) for x, y in stroke]
    points = [point for point in points if 0 <= point.x < 1 and 0 <= point.y < 1]
    if all(_is_near(point, points[:1]) for point in points):
        return points[:1]
    xs, ys, _ = np.transpose(points)
    lengths = np.cumsum([0, *map(math.dist, points[:-1], points[1:], strict=True)])
    samples = np.multiply(_STROKE_SAMPLES, lengths[-1])
    return [
        *map(Point, np.interp(samples, lengths, xs), np.interp(samples, lengths, ys), strict=True)
    ]


def _is_near(point: Point, others: Sequence[Point]) -> bool:
    """Returns whether any of `others` is close enough to `point` to count as the same click."""
    return any(math.dist(point[:2], other[:2]) <= _MAX_CLICK_LENGTH for other in others)


def _to_pixels(points: Sequence[Point], mask: Mask) -> tuple[list[int], list[int]]:
    """Returns the rows and columns of points in a mask."""
    height, width = size_of(mask)
    return [int(point.y * height) for point in points], [int(point.x * width) for point in points]


def _read_tracked(tracked: TrackedObject, index: int) -> Mask:
    """Returns an object's mask in a frame. Raises UsageError if the frame is not tracked yet."""
    mask = tracked.masks.read(index)
    if mask is None:
        raise UsageError("tracking has not reached this frame; wait for the outline")
    return mask


def _distance(mask: Mask, points: Sequence[Point]) -> float:
    """Returns the mean distance in pixels from points to a mask, or infinity for an empty mask."""
    if mask.max() <= 0.5:
        return math.inf
    distances = cv2.distanceTransform((mask <= 0.5).astype(np.uint8), cv2.DIST_L2, 3)
    return float(distances[_to_pixels(points, mask)].mean())


def _anchor(mask: Mask, corrections: Sequence[Point]) -> Point:
    """Returns a positive point deep inside a mask, so that corrections do not lose the object."""
    inside = (mask > 0.5).astype(np.uint8)
    inside[_to_pixels(corrections, mask)] = 0
    depth = cv2.distanceTransform(np.pad(inside, 1), cv2.DIST_L2, 3)[1:-1, 1:-1]
    height, width = size_of(mask)
    *_, (column, row) = cv2.minMaxLoc(depth)
    return Point(column / width, row / height)


def make_directory(source: Source) -> Path:
    """Creates a uniquely named directory beside the source file, to be deleted with the upload."""
    return Path(tempfile.mkdtemp(prefix="studio-", dir=source.info.path.parent))


def _read_backwards(source: Source, start: int) -> Iterator[Frame]:
    """Yields the frames from index `start` down to 0."""
    for end in range(start + 1, 0, -_REVERSE_CHUNK_FRAMES):
        first = max(end - _REVERSE_CHUNK_FRAMES, 0)
        yield from reversed([*islice(source.frames(first), end - first)])
