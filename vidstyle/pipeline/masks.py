"""Mask tracking: extends an object's mask from a few frames to every frame of a video."""

from __future__ import annotations

import logging
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain, groupby, islice, takewhile
from pathlib import Path

import numpy as np
import torch

from vidstyle.config.settings import RunSettings
from vidstyle.device import resolve_device
from vidstyle.errors import UsageError
from vidstyle.media.images import read_image, write_image
from vidstyle.media.sequences import frame_name
from vidstyle.media.source import Source, open_source
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.workspace import MASKS_DIRECTORY, translate_write_errors
from vidstyle.progress import Progress, timed
from vidstyle.temporal.shots import split_shots
from vidstyle.temporal.style_schedule import object_selectors
from vidstyle.tracking.matting import matte
from vidstyle.tracking.track import track
from vidstyle.types import BoolMask, Frame, Mask

logger = logging.getLogger(__name__)

MAX_MASK_SIDE_PX = 1920
_REVERSE_CHUNK_FRAMES = 16
"""Number of frames decoded per seek when reading a video backwards."""


def tracked_masks_path(job: Job) -> Path:
    """Returns the directory of a job's tracked masks, with one numbered subdirectory per mask."""
    return job.workspace_directory / MASKS_DIRECTORY


def track_masks(job: Job, progress: Progress) -> None:
    """Tracks the objects that `mask.select` or `mask.paths` select in the first frame of a shot.

    Writes to `tracked_masks_path`, and continues from the masks that an interrupted job left there.
    Does nothing if no object is to be tracked.

    Raises:
        UsageError: no object is selected in any shot.
        WeightsError: SAM 2 cannot be loaded.
        WorkspaceError: a mask cannot be written.
    """
    settings = job.settings
    directory = tracked_masks_path(job)
    if not settings.mask.tracks_objects:
        return
    # A small output must not cost the model any detail.
    unscaled = open_source(job.source, settings.run.model_copy(update={"size": None}))
    source = unscaled.downscale(MAX_MASK_SIDE_PX)
    device = resolve_device(settings.run.device)
    names = settings.mask.paths or (" ".join(map(str, settings.mask.select)),)
    with timed("mask tracking"):
        for number, select in enumerate(object_selectors(settings, source.info)):
            name = names[number]
            masks = MaskDirectory(directory / str(number))
            if all(masks.file(index).exists() for index in range(source.info.frames)):
                continue
            if names.index(name) < number:  # several styles have the same mask
                shutil.copytree(directory / str(names.index(name)), masks.path, dirs_exist_ok=True)
                continue
            progress.stage("tracking masks")
            shot_starts = []
            for shot in split_shots(source.frames()):
                shot_starts.append(source.info.number + shot.first)
                for index in _track_shot(shot.frames, select, masks, device):
                    progress.stage("tracking masks", index / source.info.frames)
            if len(masks.absent) == source.info.frames:
                shutil.rmtree(masks.path)  # or the next run would accept them
                problem = "is on no object" if settings.mask.select else "is black"
                flag = "--select" if settings.mask.select else "--mask"
                raise UsageError(
                    f"{flag}: {name} {problem} in its first frame; mark the object to track"
                )
            is_reapplied = shot_starts[1:] and settings.mask.paths
            if is_reapplied and open_source(Path(name), RunSettings()).info.frames == 1:
                logger.warning(
                    "--mask-track: %s was applied anew after a cut, at %s, and may select "
                    "something else there; check it, or give a mask video, "
                    "or select the object in the studio",
                    name,
                    format_frames(shot_starts[1:]),
                )
            if masks.absent:
                logger.warning(
                    "%s: the object of %s is absent from %s; if it is visible there, "
                    "select it again in the studio, or start at that frame (--start)",
                    "--select" if settings.mask.select else "--mask-track",
                    name,
                    format_frames(source.info.number + index for index in masks.absent),
                )


def _track_shot(
    frames: Iterator[Frame],
    select: Callable[[Frame], BoolMask],
    masks: MaskDirectory,
    device: torch.device,
) -> Iterator[int]:
    """Writes the missing masks of a shot, from the last one that shows the object.

    Yields the index of each tracked frame.
    """
    prompt = None
    for frame in frames:
        saved = masks.read(frame.index)
        if saved is None:
            break
        mask = saved > 0.5
        if not mask.any():
            masks.absent.add(frame.index)
        if prompt is None or mask.any():
            prompt = frame, mask
    else:
        return
    if prompt is None:
        prompt = frame, select(frame)
        tracked: Iterator[tuple[Frame, BoolMask]] = chain([prompt], track(*prompt, frames, device))
    else:
        tracked = track(*prompt, chain([frame], frames), device)
    for frame, mask in tracked:
        with translate_write_errors(masks.path):
            masks.write(frame, mask)
        yield frame.index


def format_frames(numbers: Iterable[int]) -> str:
    """Formats frame numbers as ranges: `frame 3`, or `frames 3-5, 9`."""
    ordered = sorted(numbers)
    ranges = []
    for _, group in groupby(enumerate(ordered), key=lambda pair: pair[1] - pair[0]):
        first, *others = (number for _, number in group)
        ranges.append(f"{first}-{others[-1]}" if others else str(first))
    return f"{'frame' if len(ordered) == 1 else 'frames'} {', '.join(ranges)}"


class MaskDirectory:
    """The masks of one object, as one image per frame."""

    def __init__(self, path: Path) -> None:
        path.mkdir(parents=True, exist_ok=True)
        self.path = path
        self.absent: set[int] = set()
        """Indices of the frames that were written with an empty mask."""

    def file(self, index: int) -> Path:
        """Returns the path of a frame's mask, which exists once it has been written."""
        return self.path / frame_name(index)

    def read(self, index: int) -> Mask | None:
        """Returns the mask of a frame, or None if it has not been written."""
        if not self.file(index).exists():
            return None
        return np.asarray(read_image(self.file(index))[..., 0] / np.float32(255), np.float32)

    def write(self, frame: Frame, coarse_mask: BoolMask) -> None:
        """Writes the alpha matte of a coarse mask."""
        if not coarse_mask.any():
            self.absent.add(frame.index)
        write_mask(self.file(frame.index), matte(frame.rgb, coarse_mask))


def write_mask(path: Path, mask: Mask) -> None:
    """Writes a mask as a grey image."""
    write_image(path, np.dstack([(255 * mask).round().astype(np.uint8)] * 3))


def track_from_prompts(
    source: Source, prompts: Mapping[int, BoolMask], device: torch.device
) -> Iterator[tuple[Frame, BoolMask]]:
    """Yields every frame without a prompt once, with its coarse mask.

    A prompt is tracked forwards up to the next one, and the first prompt of a shot also backwards.
    In a shot without a prompt, the masks are empty.

    Args:
        prompts: coarse masks of one object by frame index, at least one. The last is tracked first.
    """
    done = set(prompts)
    for read in (Source.frames, _read_backwards):
        for start, mask in reversed([*prompts.items()]):
            shot = next(split_shots(read(source, start))).frames
            first = next(shot)
            missing = takewhile(lambda frame: frame.index not in done, shot)
            for frame, tracked in track(first, mask, missing, device):
                done.add(frame.index)
                yield frame, tracked
    if len(done) < source.info.frames:
        for frame in source.frames():
            if frame.index not in done:
                yield frame, np.zeros_like(mask)


def _read_backwards(source: Source, start: int) -> Iterator[Frame]:
    """Yields the frames from index `start` down to 0."""
    for end in range(start + 1, 0, -_REVERSE_CHUNK_FRAMES):
        first = max(end - _REVERSE_CHUNK_FRAMES, 0)
        yield from reversed([*islice(source.frames(first), end - first)])
