"""The objects that the user has selected with clicks and drags, and their tracked masks.

A *stroke* in this module is the path of one such click or drag, not a brush stroke of the style.
"""

import math
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, islice, takewhile
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import cv2
import numpy as np
import torch

from vidstyle.device import resolve_device
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import Source
from vidstyle.media.images.sequences import frame_name, list_images
from vidstyle.ops.resize import size_of
from vidstyle.pipeline.workspace.mask_directory import MAX_MASK_SIDE_PX, MaskDirectory, write_mask
from vidstyle.shots.cuts import split_shots
from vidstyle.tracking.named import select_nothing
from vidstyle.tracking.segment import NEGATIVE, POSITIVE, Point, segment
from vidstyle.types import BoolMask, Frame, Mask

_REVERSE_CHUNK_FRAMES = 16
"""Number of frames decoded per seek when reading a video backwards."""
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
    """

    def __init__(self, source: Source, prompts: dict[int, Prompt], device: torch.device) -> None:
        self.prompts = prompts
        self.masks = MaskDirectory(make_directory(source))
        self._source = source
        self._device = device
        self._pending = self._track_prompts()
        for frame in map(source.frame_at, prompts):
            self.masks.write(frame, prompts[frame.index].mask)

    def track(self, until: int | None = None) -> Iterator[int]:
        """Tracks the object until frame `until` has a mask, or through all frames by default.

        Yields the index of each tracked frame. A later call resumes tracking, also after an error.
        """
        if until is not None and self.masks.file(until).exists():
            return
        try:
            for index in self._pending:
                yield index
                if index == until:
                    return
        except Exception:
            self.release_tracker()
            raise

    def release_tracker(self) -> None:
        """Frees the tracker's memory and decoder. `track` then resumes from a prompt."""
        self._pending = self._track_prompts()

    def _track_prompts(self) -> Iterator[int]:
        """Writes the object's missing masks, and yields the index of each frame.

        Each prompt is tracked forwards up to the next prompt or cut. The first prompt of a shot is
        tracked backwards too. Shots without a prompt get empty masks.
        """

        def select(frame: Frame) -> BoolMask:
            return self.prompts[frame.index].mask

        for read in (Source.frames, _read_backwards):
            read_from = partial(read, self._source)
            for start in reversed(self.prompts):
                shot = next(split_shots(read_from(start))).frames
                first = next(shot)
                later = takewhile(lambda frame: frame.index not in self.prompts, shot)
                yield from self.masks.track(chain([first], later), read_from, select, self._device)
        for index in range(self._source.info.frames):
            if not self.masks.file(index).exists():  # the frame's shot has no prompt
                self.masks.write(replace(first, index=index), select_nothing(first))
                yield index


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

    @property
    def absent(self) -> set[int]:
        """Indices of the frames, among those tracked so far, from which an object is absent."""
        return set().union(*(tracked.masks.absent for tracked in self.objects))

    @property
    def tracked_count(self) -> int:
        """The number of frames that have a mask, averaged over the objects. Requires an object."""
        return round(fmean(len(list_images(tracked.masks.path)) for tracked in self.objects))

    def mask(self, index: int) -> Mask | None:
        """Returns the union of the objects' masks in a frame, (H, W) in [0, 1].

        Objects whose tracking has not reached the frame are left out. If no object is left, the
        result is None.
        """
        masks = [tracked.masks.read(index) for tracked in self.objects]
        available = [mask for mask in masks if mask is not None]
        return np.maximum.reduce(available) if available else None

    def track(self, until: int | None = None) -> Iterator[int]:
        """Tracks all objects, and writes the union of their masks to `directory`.

        The union is written for frame `until` only, or for all frames by default. The generator
        yields the index of each frame that it works on, so that the caller can stop and resume.
        """
        for tracked in self.objects:
            yield from tracked.track(until)
        for index in range(self.source.info.frames) if until is None else [until]:
            file = self.directory / frame_name(index)
            if not file.exists() and (mask := self.mask(index)) is not None:
                write_mask(file, mask)
                yield index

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
        prompt = Prompt(tuple(points), segment(image, points, torch_device, mask))
        objects.append(TrackedObject(source, {**prompts, index: prompt}, torch_device))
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
