"""Mask tracking: extends an object's mask from a few frames to every frame of a video."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from functools import cache, partial
from itertools import chain, dropwhile, islice
from pathlib import Path

import numpy as np
import torch

from vidstyle.config.settings import Settings
from vidstyle.device import resolve_device, suggest_cpu
from vidstyle.errors import MediaError, UsageError
from vidstyle.media.images import read_image, write_image
from vidstyle.media.masks import MaskSequence
from vidstyle.media.sequences import format_frames, frame_name
from vidstyle.media.source import Source, open_source
from vidstyle.ops.resize import resize, size_of
from vidstyle.paths import delete_file
from vidstyle.pipeline.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.preparation import PreparedJob
from vidstyle.pipeline.workspace import (
    MASKS_DIRECTORY,
    read_arrays,
    translate_disk_errors,
    write_arrays,
)
from vidstyle.progress import Progress, timed
from vidstyle.shots.cuts import split_shots
from vidstyle.tracking.detect import detect
from vidstyle.tracking.named import Prompt, select_nothing, track_shot
from vidstyle.tracking.segment import (
    Point,
    matte,
    refine_mask,
    segment,
)
from vidstyle.types import BoolMask, Frame, Mask, MaskReader, ObjectSelector, to_float

logger = logging.getLogger(__name__)

MAX_MASK_SIDE_PX = 1920
"""Longest side, in pixels, of the frames in which objects are tracked, and of the saved masks."""


def tracked_masks_path(job: Job) -> Path:
    """Returns the directory of a job's tracked masks, with one numbered subdirectory per mask."""
    return job.mask_cache or job.workspace_directory / MASKS_DIRECTORY


def track_masks(job: PreparedJob, progress: Progress) -> None:
    """Tracks the selected objects through a job's video, and saves one mask per object and frame.

    The points of `select` select an object in the first frame of the video, the masks of
    `mask` in the first frame of each shot, and class names anywhere. Tracking writes to
    `tracked_masks_path`. An interrupted job continues from its last search for a class, or else
    from the start of its last shot, and gets the same masks. The function does nothing if no object
    is to be tracked.

    Raises:
        UsageError: no object is selected in any shot. With `mask_invert`, a class that is not found
            causes only a warning.
        WeightsError: SAM 2 or the detector cannot be loaded.
        WorkspaceError: a mask cannot be written.
    """
    settings = job.settings
    if not settings.tracks_objects:
        return
    # Ignore `size`, so that SAM 2 sees the source's detail even if the output is small.
    unscaled = open_source(job.source, settings.override(size=None))
    job.stamps.watch(unscaled)
    source = unscaled.downscale(MAX_MASK_SIDE_PX)
    info = source.info
    indices = range(info.frames)
    names = settings.mask or (" ".join(map(str, settings.select)),)
    flag = "--select" if settings.select else "--mask-track"
    for number, select in enumerate(object_selectors(job, source)):
        name = names[number]
        masks = MaskDirectory(tracked_masks_path(job) / str(number))
        if all(masks.file(index).exists() for index in indices):
            continue
        with suggest_cpu(resolve_device(settings.device)):
            shot_starts = _track_shots(source, settings, select, masks, progress)
        try:
            job.stamps.check_all()
        except MediaError:
            _delete_masks(masks.path.parent)  # the masks may stem from both versions of a file
            raise
        is_present = (_read_mask(masks.file(index)).any() for index in indices)
        # A class may come and go, so only the object of a pixel or a mask is reported as absent.
        presence = [any(is_present)] if settings.selected_names else [*is_present]
        if not any(presence):
            if settings.selected_names and settings.mask_invert:
                logger.warning(
                    "--select: %s; stylizing everything", _describe_miss(source, settings)
                )
                continue
            _delete_masks(masks.path.parent)  # or the next run would accept the empty masks
            if settings.selected_names:
                miss = _describe_miss(source, settings)
                raise UsageError(f"--select: {miss}. Choose another name, or a pixel X,Y")
            problem = "is on no object" if settings.select else "is black"
            raise UsageError(
                f"{flag}: {name} {problem} in its first frame; mark the object to track"
            )
        cuts = [info.number + index for index in shot_starts[1:]]
        if cuts and settings.mask and open_source(Path(name)).info.frames == 1:
            logger.warning(
                "--mask-track: %s was applied anew after a cut, at %s, and may select "
                "something else there; check it, or give a mask video, "
                "or select the object in the studio",
                name,
                format_frames(cuts),
            )
        if absent := [info.number + index for index, found in enumerate(presence) if not found]:
            logger.warning(
                "%s: the object of %s is absent from %s; if it is visible there, "
                "select it again in the studio, or start at that frame (--start)",
                flag,
                name,
                format_frames(absent),
            )


def _delete_masks(directory: Path) -> None:
    """Deletes the masks in a `tracked_masks_path`, and the directories that are empty then."""
    for file in [*directory.glob("[0-9]*.npz"), *directory.glob("[0-9]*/frame_*[0-9].png")]:
        delete_file(file)
    for emptied in [*directory.glob("[0-9]*/"), directory]:
        with suppress(OSError):
            emptied.rmdir()


@timed("mask tracking")
def _track_shots(
    source: Source,
    settings: Settings,
    select: ObjectSelector,
    masks: MaskDirectory,
    progress: Progress,
) -> list[int]:
    """Saves the missing masks of a selection, and returns the index of each shot's first frame."""

    def report(frames: Iterator[Frame]) -> Iterator[Frame]:
        for frame in frames:
            yield frame
            progress.stage("tracking", frame.index, source.info.frames)

    def read_from(index: int) -> Iterator[Frame]:
        return report(source.frames(index))

    device, names = resolve_device(settings.device), settings.selected_names
    shot_starts = []
    for shot in split_shots(source.frames()):
        shot_starts.append(shot.first)
        progress.stage("tracking", shot.first, source.info.frames)
        for _ in masks.track(report(shot.frames), read_from, select, device, names):
            pass
    return shot_starts


def _describe_miss(source: Source, settings: Settings) -> str:
    """Says why the selected classes were not found, judging by a few of the frames."""
    count = source.info.frames
    device = resolve_device(settings.device)
    samples = map(source.frame_at, {0, count // 2, count - 1})
    seen = {name: frame.index for frame in samples for name, _ in detect(frame.rgb, device)}
    if missed := sorted(seen.keys() & settings.selected_names):
        return (
            f"{source.info.path} shows its {missed[0]} too briefly for one search per second; "
            f"--start {source.numbers[seen[missed[0]]]}f begins at a frame that shows one"
        )
    searched = format_frames(range(source.numbers[0], source.numbers[-1] + 1))
    return (
        f"{source.info.path} has no {' or '.join(settings.selected_names)} in {searched}; "
        f"found {', '.join(sorted(seen)) or 'nothing'}"
    )


def open_masks(job: PreparedJob, source: Source) -> list[MaskReader]:
    """Opens the masks of a job, for the frames of `source`.

    Until `track_masks` has run, the objects to track are selected in each frame independently.
    """
    settings = job.settings

    @cache  # a preview composites its frame after every optimiser step
    def select_matte(select: ObjectSelector, index: int) -> Mask:
        frame = source.frame_at(index)
        device = resolve_device(settings.device)
        ((_, mask),) = track_shot(iter([frame]), settings.selected_names, device, select)
        return matte(frame.rgb, mask)

    if not settings.tracks_objects:
        return [sequence.at for sequence in _open_sequences(job, source)]
    directory = tracked_masks_path(job)
    if not directory.is_dir():
        return [
            lambda frame, select=select: select_matte(select, frame.index)  # type: ignore[misc]
            for select in object_selectors(job, source)
        ]
    numbers = range(settings.mask_count)
    return [MaskDirectory(directory / str(number)).read_scaled for number in numbers]


def object_selectors(job: PreparedJob, source: Source) -> list[ObjectSelector]:
    """Returns one function per mask, which segments the object in the first frame of a shot.

    Each function returns a boolean mask of `coarse_size`. The points of `select` refer to
    frame 0, so they select nothing in other frames.
    """
    settings = job.settings
    device = resolve_device(settings.device)

    def from_mask(sequence: MaskSequence, frame: Frame) -> BoolMask:
        return refine_mask(frame.rgb, sequence.at(frame), device)

    def from_points(frame: Frame) -> BoolMask:
        if frame.index or not settings.selected_points:
            return select_nothing(frame)
        height, width = source.input_size
        points = [Point(pixel.x / width, pixel.y / height) for pixel in settings.selected_points]
        # One prompt per point, since a joint prompt fails for points on different objects.
        return np.logical_or.reduce([segment(frame.rgb, [point], device) for point in points])

    if settings.select:
        return [from_points]
    return [partial(from_mask, sequence) for sequence in _open_sequences(job, source)]


def _open_sequences(job: PreparedJob, source: Source) -> Iterator[MaskSequence]:
    """Opens the mask files of a job, which must not change while the job runs."""
    for path in job.settings.mask:
        sequence = MaskSequence(Path(path), source)
        job.stamps.watch(sequence.source)
        yield sequence


class MaskDirectory:
    """A directory with the alpha mattes of one tracked object, as one grey image per frame."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.absent: set[int] = set()
        """Indices of the frames in which the object's mask was found to be empty."""

    def file(self, index: int) -> Path:
        """Returns the path of a frame's mask file, whether or not the file exists yet."""
        return self.path / frame_name(index)

    def read(self, index: int) -> Mask | None:
        """Returns a frame's mask, (H, W) in [0, 1], or None if the mask has not been written."""
        return _read_mask(self.file(index)) if self.file(index).exists() else None

    def read_scaled(self, frame: Frame) -> Mask:
        """Returns a frame's mask at the frame's size. Raises MediaError if the file is missing."""
        return resize(_read_mask(self.file(frame.index)), size_of(frame.image))

    def write(self, frame: Frame, coarse_mask: BoolMask) -> None:
        """Upsamples a coarse mask to a matte and saves it, unless the frame's file exists."""
        if not coarse_mask.any():
            self.absent.add(frame.index)
        file = self.file(frame.index)
        if not file.exists():
            with translate_disk_errors(self.path):
                write_mask(file, matte(frame.rgb, coarse_mask))

    def track(
        self,
        frames: Iterator[Frame],
        read_from: Callable[[int], Iterator[Frame]],
        select: ObjectSelector,
        device: torch.device,
        names: Collection[str] = (),
    ) -> Iterator[int]:
        """Writes the missing masks of consecutive frames, and yields each tracked frame's index.

        An interrupted call resumes with the same masks: from the last search for `names`, or else
        from the first frame. For the other arguments and errors, see `track_shot`.

        Args:
            frames: one or more frames without a cut, forwards or backwards.
            read_from: a function that reads the same frames again, from a given index on.
        """
        first = next(frames)
        unsaved = dropwhile(lambda frame: self.file(frame.index).exists(), chain([first], frames))
        if (missing := next(unsaved, None)) is None:
            return
        prompt_file = self.path.with_suffix(".npz")
        prompt = from_arrays(Prompt, read_arrays(prompt_file, "tracking from the shot's start"))
        start, resume = first.index, None
        if prompt and first.index <= prompt.frame <= missing.index:
            start, resume = prompt
        saved = islice(read_from(start), abs(missing.index - start))

        def save_prompt(prompt: Prompt) -> None:
            write_arrays(prompt_file, to_arrays(prompt))

        frames = chain(saved, [missing], unsaved)
        for frame, mask in track_shot(frames, names, device, select, resume, save_prompt):
            self.write(frame, mask)
            yield frame.index


def _read_mask(path: Path) -> Mask:
    return to_float(read_image(path)[..., 0])


def write_mask(path: Path, mask: Mask) -> None:
    """Writes a mask, (H, W) in [0, 1], as an 8-bit grey image."""
    write_image(path, (255 * mask).round().astype(np.uint8))
