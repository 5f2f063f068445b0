"""Mask tracking: extends an object's mask from a few frames to every frame of a video."""

from __future__ import annotations

import logging
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from pathlib import Path

import cv2
import numpy as np

from vidstyle.errors import SettingName, UsageError
from vidstyle.media.images import read_image, write_image
from vidstyle.media.sequences import frame_name
from vidstyle.media.source import Source
from vidstyle.ops.resize import size_of
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.workspace import workspace_path
from vidstyle.progress import Progress, timed
from vidstyle.temporal.shots import split_shots
from vidstyle.temporal.style_schedule import MaskSequence
from vidstyle.tracking.brush import brush
from vidstyle.tracking.follow import Follower
from vidstyle.types import Frame, Mask

logger = logging.getLogger(__name__)

_MAX_MASK_SIDE_PX = 1920
_BRUSH_WIDTH_FRACTION = 0.02
"""Relative to the frame width. Must match the stroke that the studio draws."""
_REVERSE_CHUNK_FRAMES = 16
"""Number of frames decoded per seek when reading a video backwards."""


def tracked_masks_path(job: Job) -> Path:
    """Returns the directory of a job's tracked masks, with one numbered subdirectory per mask."""
    return workspace_path(job.output) / "masks"


def track_masks(job: Job, source: Source, progress: Progress) -> None:
    """Tracks the object that each mask selects in the first frame of every shot.

    Writes to `tracked_masks_path`. Does nothing if that exists, or if `mask.track` is off.

    Raises:
        UsageError: the first frame of a mask is black.
    """
    settings = job.settings
    directory = tracked_masks_path(job)
    if directory.exists() or not settings.mask.track:
        return
    with timed("mask tracking"):
        downscaled = source.downscale(_MAX_MASK_SIDE_PX)
        temporary = directory.with_suffix(".part")
        shutil.rmtree(temporary, ignore_errors=True)  # left by a killed job
        for number, path in enumerate(settings.mask.paths):
            mask = MaskSequence(Path(path), settings.run, downscaled.info).at(0)
            if mask.max() < 0.5:
                raise UsageError(
                    f"{path} is black in its first frame; mark the object to track",
                    setting="mask.paths",
                )
            prompts = {
                shot.first: Follower(next(shot.frames).rgb, mask).mask
                for shot in split_shots(downscaled.frames())
            }
            tracked = TrackedObject(downscaled, prompts, temporary / str(number))
            for index in tracked.follow():
                progress.stage("tracking masks", index / source.info.frames)
            if tracked.lost:
                logger.warning(
                    "%s: lost the object of %s at frame %d; if it is still visible, "
                    "start at that frame (%s) with a new mask",
                    SettingName("mask.track"),
                    path,
                    source.info.number + tracked.lost[0],
                    SettingName("run.start"),
                )
        temporary.rename(directory)


class TrackedObject:
    """An object that is tracked forwards and backwards from prompt frames, within their shots.

    Args:
        source: the video.
        prompts: the prompts, as masks by frame index. If empty, nothing is tracked.
        directory: the directory that receives one mask image per frame.
    """

    def __init__(
        self, source: Source, prompts: Mapping[int, Mask] = {}, directory: Path = Path()
    ) -> None:
        self._source = source.downscale(_MAX_MASK_SIDE_PX)
        self.prompts = prompts
        self.directory = directory
        self.lost: list[int] = []
        """Indices of the frames in which the tracker lost the object."""
        self._pending = self._track()
        self.previous: TrackedObject | None = None
        """The object before the last brush stroke, for undo."""
        directory.mkdir(parents=True, exist_ok=True)
        for index, mask in prompts.items():
            self._write_mask(index, mask)

    def follow(self) -> Iterator[int]:
        """Writes the missing masks, yielding each frame index. A later call resumes tracking."""
        return self._pending

    def file(self, index: int) -> Path:
        """Returns the path of a frame's mask, which exists once tracking has reached the frame."""
        return self.directory / frame_name(index)

    def with_stroke(self, index: int, points: Sequence[Sequence[float]]) -> TrackedObject:
        """Returns the object with one more brush stroke as a prompt in frame `index`.

        The region under the stroke is added, or removed if most of it is already selected.
        `points` are (x, y), both as fractions of the frame width.
        """
        image = next(self._source.frames_at([index])).rgb
        height, width = size_of(image)
        # Repeat the last point, so that a single click draws a dot.
        polyline = np.asarray(np.array([*points, points[-1]]) * width, np.int32)
        thickness = round(_BRUSH_WIDTH_FRACTION * width)
        stroke = cv2.polylines(np.zeros((height, width)), [polyline], False, 1, thickness) > 0
        if not stroke.any():  # entirely outside the image
            return self
        previous_mask = np.zeros((height, width), np.float32)
        if self.prompts and self.file(index).exists():
            previous_mask = self._read_mask(index)
        mask = brush(image, previous_mask, stroke)
        if not mask.any():
            return self
        directory = tempfile.mkdtemp(prefix="object-", dir=self._source.info.path.parent)
        updated = TrackedObject(self._source, {**self.prompts, index: mask}, Path(directory))
        updated.previous = self
        return updated

    def _track(self) -> Iterator[int]:
        for start, mask in self.prompts.items():
            for frames in (self._source.frames(start), _read_backwards(self._source, start)):
                shot_frames = next(split_shots(frames)).frames
                tracker = Follower(next(shot_frames).rgb, mask)
                for frame in shot_frames:
                    if self.file(frame.index).exists():
                        break
                    self._write_mask(frame.index, tracker.follow(frame.rgb))
                    if tracker.lost:
                        self.lost.append(frame.index)
                    yield frame.index
        for index in range(self._source.info.frames):
            if self.prompts and not self.file(index).exists():  # a shot without a prompt
                self._write_mask(index, np.zeros_like(mask))
                yield index

    def _read_mask(self, index: int) -> Mask:
        return np.asarray(read_image(self.file(index))[..., 0] / 255, np.float32)

    def _write_mask(self, index: int, mask: Mask) -> None:
        gray = np.asarray(255 * mask, np.uint8)
        write_image(self.file(index), np.dstack([gray] * 3))


def _read_backwards(source: Source, start: int) -> Iterator[Frame]:
    """Yields the frames from index `start` down to 0."""
    for end in range(start + 1, 0, -_REVERSE_CHUNK_FRAMES):
        first = max(end - _REVERSE_CHUNK_FRAMES, 0)
        yield from reversed([*islice(source.frames(first), end - first)])
