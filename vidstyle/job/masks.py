"""Makes a mask for every frame of a film from a thing that some frames show."""

from __future__ import annotations

import logging
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from pathlib import Path

import cv2
import numpy as np

from vidstyle.errors import UsageError
from vidstyle.job.job import Job
from vidstyle.job.progress import Progress
from vidstyle.job.store import store_path
from vidstyle.media.images import read_picture, write_picture
from vidstyle.media.reader import Source
from vidstyle.media.sequences import frame_name
from vidstyle.types import Frame
from vidstyle.video.brush import brush
from vidstyle.video.follow import Follower
from vidstyle.video.guidance import MaskFilm
from vidstyle.video.outlines import Mask
from vidstyle.video.shots import split_shots

logger = logging.getLogger(__name__)

_SIDE = 1920
"""Longest side of the masks in pixels."""
_BRUSH = 0.02
"""Width of the brush, as a share of the picture's width. The studio's page draws it as wide."""
_READ_BACK = 16
"""Number of frames that are read at once, to go backwards."""


def followed_masks(job: Job) -> Path:
    """Returns the folder of a job's masks that were followed. It has a folder for each of them."""
    return store_path(job.output) / "masks"


def follow_masks(job: Job, film: Source, progress: Progress) -> None:
    """Follows what the masks of a job show in the first frame of each shot.

    Does nothing if this was done before, or if the job does not ask for it. Raises UsageError if a
    mask is black.
    """
    settings = job.settings
    folder = followed_masks(job)
    if folder.exists() or not settings.mask.follow:
        return
    small = film.fitted(_SIDE)
    partial = folder.with_suffix(".part")
    shutil.rmtree(partial, ignore_errors=True)  # from a job that was killed
    for number, path in enumerate(settings.mask.paths):
        mask = MaskFilm(Path(path), settings.run, small.info).at(0)
        if mask.max() < 0.5:
            raise UsageError(f"mask.paths {path}: begins black, so there is nothing to follow")
        pointed = {
            shot.first: Follower(next(shot.frames).rgb, mask).mask
            for shot in split_shots(small.frames())
        }
        thing = Thing(small, pointed, partial / str(number))
        for index in thing.follow():
            progress.stage("following masks", index / film.info.frames)
        if thing.lost:
            logger.warning(
                "mask.follow: frame %d does not show what %s marks; if it is there, start at that "
                "frame with a new mask (run.start)",
                film.info.number + thing.lost[0],
                path,
            )
    partial.rename(folder)


class Thing:
    """A thing that was pointed at in some frames, and is followed from there in both directions.

    Its masks are in a folder, where a job can read them.
    """

    def __init__(
        self, film: Source, pointed: Mapping[int, Mask] = {}, folder: Path = Path()
    ) -> None:
        """Follows a thing from frames whose masks are `pointed`, by their indices.

        The `folder` gets the masks of all frames, by the names of these. Until somebody points at a
        thing, there is nothing to follow.
        """
        self._film = film.fitted(_SIDE)
        self.pointed = pointed
        self.folder = folder
        self.lost: list[int] = []
        """Indices of the frames in which it was not found."""
        self._missing = self._make_masks()
        self.before: Thing | None = None
        """The thing before the last stroke."""
        folder.mkdir(parents=True, exist_ok=True)
        for index, mask in pointed.items():
            self._save(index, mask)

    def follow(self) -> Iterator[int]:
        """Makes the missing masks, and yields the index of each. It goes on where it was left."""
        return self._missing

    def file(self, index: int) -> Path:
        """Returns the path of a frame's mask. It exists once the thing was followed there."""
        return self.folder / frame_name(index)

    def brushed(self, index: int, points: Sequence[Sequence[float]]) -> Thing:
        """Returns the thing after another stroke of the brush in a frame.

        The stroke adds what it covers, or takes it away if most of that belongs to the thing.
        `points` are x and y, as shares of the frame's width.
        """
        picture = next(self._film.only([index])).rgb
        height, width = picture.shape[:2]
        line = np.asarray(np.array([*points, points[-1]]) * width, np.int32)  # a click is a dot
        drawn = cv2.polylines(np.zeros((height, width)), [line], False, 1, round(_BRUSH * width))
        stroke = drawn > 0
        if not stroke.any():  # it went beside the picture
            return self
        before = np.zeros((height, width), np.float32)
        if self.pointed and self.file(index).exists():
            before = self._read(index)
        mask = brush(picture, before, stroke)
        if not mask.any():
            return self
        folder = tempfile.mkdtemp(prefix="thing-", dir=self._film.info.path.parent)
        thing = Thing(self._film, {**self.pointed, index: mask}, Path(folder))
        thing.before = self
        return thing

    def _make_masks(self) -> Iterator[int]:
        for start, mask in self.pointed.items():
            for frames in (self._film.frames(start), _backwards(self._film, start)):
                shot = next(split_shots(frames)).frames
                follower = Follower(next(shot).rgb, mask)
                for frame in shot:
                    if self.file(frame.index).exists():
                        break
                    self._save(frame.index, follower.follow(frame.rgb))
                    if follower.lost:
                        self.lost.append(frame.index)
                    yield frame.index
        for index in range(self._film.info.frames):
            if self.pointed and not self.file(index).exists():  # it is in another shot
                self._save(index, np.zeros_like(mask))
                yield index

    def _read(self, index: int) -> Mask:
        return np.asarray(read_picture(self.file(index))[..., 0] / 255, np.float32)

    def _save(self, index: int, mask: Mask) -> None:
        white = np.asarray(255 * mask, np.uint8)
        write_picture(self.file(index), np.dstack([white] * 3))


def _backwards(film: Source, start: int) -> Iterator[Frame]:
    """Reads a film from a frame back to its beginning."""
    for end in range(start + 1, 0, -_READ_BACK):
        first = max(end - _READ_BACK, 0)
        yield from reversed([*islice(film.frames(first), end - first)])
