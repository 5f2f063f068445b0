"""Mask tracking: extends an object's mask from a few frames to every frame of a video."""

import logging
from collections.abc import Iterator, Mapping
from functools import cache, partial
from pathlib import Path

import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.device import resolve_device, suggest_cpu
from vidstyle.errors import MediaError, UsageError
from vidstyle.media.decoding.cursor import FrameCursor
from vidstyle.media.decoding.source import Source, open_source
from vidstyle.media.images.sequences import format_frames
from vidstyle.media.user_inputs.masks import MaskSequence
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import Layout, StoredShot
from vidstyle.pipeline.workspace.mask_directory import MAX_MASK_SIDE_PX, MaskDirectory
from vidstyle.pipeline.workspace.retention import delete_unretained, find_key
from vidstyle.progress import Progress, timed
from vidstyle.tracking.detect import detect
from vidstyle.tracking.named import select_nothing, track_shot
from vidstyle.tracking.segment import Point, matte, refine_mask, segment
from vidstyle.types import BoolMask, Frame, Mask, MaskReader, ObjectSelector

logger = logging.getLogger(__name__)


class NothingSelectedError(UsageError):
    """No frame shows an object of the selection."""


def track_masks(job: PreparedJob, store: FrameStore, progress: Progress) -> None:
    """Tracks the selected objects through the shots whose masks the workspace lacks.

    The points of `select` select an object in the first frame of the video, the masks of
    `mask` in the first frame of each shot, and class names anywhere. An interrupted job continues
    from its last search for a class, or else from the start of its last shot, and gets the same
    masks. The function does nothing if no object is to be tracked.

    Raises:
        NothingSelectedError: no object is selected in any shot. With `mask_invert`, a class that is
            not found causes only a warning.
    """
    settings = job.settings
    if not settings.tracks_objects:
        return
    # Ignore `size`, so that SAM 2 sees the source's detail even if the output is small.
    unscaled = open_source(job.source, settings.override(size=None))
    job.stamps.watch(unscaled)
    source = unscaled.downscale(MAX_MASK_SIDE_PX)
    for number, select in enumerate(object_selectors(job, source)):
        shots = {shot.frames: _open_directory(store, shot, number) for shot in store.layout.shots}
        missing = {frames: masks for frames, masks in shots.items() if not masks.has(frames)}
        if not missing:
            continue
        with suggest_cpu(resolve_device(settings.device)):
            _track_shots(source, settings, select, missing, progress)
        try:
            job.stamps.check_all()
            _check_presence(source, settings, number, store)
        except MediaError, NothingSelectedError:
            # The next run must neither mix two versions of a file, nor accept the empty masks.
            keys = {masks.path.name for masks in missing.values()}
            paths = store.workspace.list_parts("masks")
            delete_unretained([path for path in paths if find_key(path) in keys], Layout())
            raise


def _open_directory(store: FrameStore, shot: StoredShot, number: int) -> MaskDirectory:
    """Returns the directory of a shot's tracked mask with this zero-based number."""
    return MaskDirectory(store.directory / "masks" / shot.mask_keys[number], shot.first)


def list_presence(store: FrameStore, number: int) -> Iterator[bool]:
    """Lazily yields for each frame whether the tracked mask with this number selects anything."""
    for shot in store.layout.shots:
        yield from map(_open_directory(store, shot, number).is_present, shot.frames)


def _check_presence(source: Source, settings: Settings, number: int, store: FrameStore) -> None:
    """Warns of frames without the object of a mask. Raises NothingSelectedError if all are so."""
    name = settings.mask[number] if settings.mask else " ".join(map(str, settings.select))
    flag, first = "--select" if settings.select else "--mask-track", source.info.number
    is_present = list_presence(store, number)
    # A class may come and go, so only the object of a pixel or a mask is reported as absent.
    presence = [any(is_present)] if settings.selected_names else [*is_present]
    if not any(presence):
        if not settings.selected_names:
            problem = "is on no object" if settings.select else "is black"
            raise NothingSelectedError(
                f"{flag}: {name} {problem} in its first frame; mark the object to track"
            )
        miss = _describe_miss(source, settings)
        if not settings.mask_invert:
            raise NothingSelectedError(f"--select: {miss}. Choose another name, or a pixel X,Y")
        logger.warning("--select: %s; stylizing everything", miss)
        return
    cuts = [first + shot.first for shot in store.layout.shots[1:]]
    if cuts and settings.mask and open_source(Path(name)).info.frames == 1:
        logger.warning(
            "--mask-track: %s was applied anew after a cut, at %s, and may select "
            "something else there; check it, or give a mask video, "
            "or select the object in the studio",
            name,
            format_frames(cuts),
        )
    if absent := [first + index for index, found in enumerate(presence) if not found]:
        logger.warning(
            "%s: the object of %s is absent from %s; if it is visible there, "
            "select it again in the studio, or start at that frame (--start)",
            flag,
            name,
            format_frames(absent),
        )


@timed("mask tracking")
def _track_shots(
    source: Source,
    settings: Settings,
    select: ObjectSelector,
    shots: Mapping[range, MaskDirectory],
    progress: Progress,
) -> None:
    """Saves the missing masks of a selection in some shots, given by their frame indices."""
    cursor, total = FrameCursor(source.frames), sum(map(len, shots))
    device, names = resolve_device(settings.device), settings.selected_names
    done = 0

    def report(frames: Iterator[Frame]) -> Iterator[Frame]:
        for frame in frames:
            yield frame
            progress.stage("tracking", done + frame.index - shot.start, total)

    def read_from(index: int) -> Iterator[Frame]:
        return report(source.frames(index))

    for shot, masks in shots.items():
        progress.stage("tracking", done, total)
        for _ in masks.track(report(cursor.read(shot)), read_from, select, device, names):
            pass
        done += len(shot)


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


def open_masks(job: PreparedJob, source: Source, store: FrameStore | None) -> list[MaskReader]:
    """Opens the masks of a job, for the frames of `source`.

    Args:
        store: the store into which `track_masks` has tracked. Without one, as in a preview, the
            objects to track are selected in each frame independently.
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
    if store is None:
        return [
            lambda frame, select=select: select_matte(select, frame.index)  # type: ignore[misc]
            for select in object_selectors(job, source)
        ]

    def read_tracked(number: int, frame: Frame) -> Mask:
        return _open_directory(store, store.shot_of(frame.index), number).read_scaled(frame)

    return [partial(read_tracked, number) for number in range(settings.mask_count)]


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
