"""Finds and scans the shots of a job's input, and saves the scans for the next run."""

import hashlib
import logging
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import replace
from fractions import Fraction
from functools import cache
from pathlib import Path
from typing import NamedTuple

import numpy as np

from vidstyle._version import __version__
from vidstyle.config.sections import SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.config.shot_looks import choose_look
from vidstyle.media.decoding.source import Source
from vidstyle.media.decoding.timeline import cut_numbers, find_regular_rate, snap_to_frame_rate
from vidstyle.pipeline.job.looks import locate_looks
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.workspace.disk import read_arrays, write_arrays
from vidstyle.pipeline.workspace.layout import make_key
from vidstyle.pipeline.workspace.stored_cuts import StoredCuts, add_cuts, find_cuts
from vidstyle.progress import Progress
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.scan import ShotScan, list_scan_settings, scan_shot
from vidstyle.types import WHOLE_IMAGE, Frame, ImageUint8

logger = logging.getLogger(__name__)


class ScannedShot(NamedTuple):
    """The scan of a shot, and what identifies the shot's frames wherever the shot lies."""

    scan: ShotScan
    frames_key: str
    """Digest of the decoded frames, and of their times since the start of the shot."""
    letterbox_key: str
    """Digest of each frame's letterbox, which can depend on the frames around the shot."""
    cells: ImageUint8
    """Each frame's `Frame.cells`, (T, C)."""


def scan_looks(
    job: PreparedJob, source: Source, directory: Path | None, progress: Progress
) -> list[tuple[ScannedShot, int]]:
    """Returns each shot, scanned with its own settings, and the position of the shot's look.

    Args:
        directory: the locked workspace in which the scans are saved, if any.

    Raises:
        UsageError: two entries of `shots` name one shot.
    """
    looks, indices = job.list_looks(), locate_looks(job, source)
    scans: dict[object, list[ScannedShot]] = {}

    def scan_all(settings: Settings) -> list[ScannedShot]:
        kind = list_scan_settings(settings)
        if kind not in scans:
            scans[kind] = [*scan_shots(job, source, settings, directory, progress)]
        return scans[kind]

    chosen = [
        choose_look(shot.scan.frames, indices, job.settings) for shot in scan_all(job.settings)
    ]
    return [(scan_all(looks[look].settings)[number], look) for number, look in enumerate(chosen)]


def make_input_key(job: PreparedJob, source: Source) -> str:
    """Returns a digest of the files of a job's input."""
    return make_key(_list_digests(job, source))


def make_scan_key(job: PreparedJob, source: Source, settings: Settings) -> str:
    """Returns a digest of all that decides the scans of a job's input under a look's settings."""
    method = list_scan_settings(settings), __version__, ScannedShot._fields
    return make_key([*describe_input(job, source, settings), *method])


def describe_input(job: PreparedJob, source: Source, settings: Settings) -> list[object]:
    """Returns all that decides the frames of a job's input, and the cuts that the user names."""
    selection = [getattr(settings, keyword) for keyword in SourceSettings.model_fields]
    form = source.info.kind, source.info.size, source.info.bytes_per_channel
    return [_list_digests(job, source), selection, form]


def _list_digests(job: PreparedJob, source: Source) -> list[str]:
    return [*map(job.stamps.find_digest, dict.fromkeys(source.input_files))]


def hash_frames(source: Source, digests: Iterable[bytes], times: Iterable[Fraction]) -> str:
    """Returns `ScannedShot.frames_key`, given each frame's digest and its time in the shot."""
    texts = (f"{time} {source.info.kind == 'image'};".encode() for time in times)
    data = b"".join(digest + text for digest, text in zip(digests, texts, strict=True))
    return hashlib.sha256(data).hexdigest()[:16]


def detects_cuts(job: PreparedJob, source: Source) -> bool:
    """Returns whether a job searches its input for cuts, which its workspace then stores."""
    return "none" not in job.settings.cuts and source.info.frames > 1


def describe_cuts(job: PreparedJob, source: Source, starts: list[int]) -> StoredCuts:
    """Returns the record of a job's cuts, given the index of each shot's first frame."""
    named, numbers = cut_numbers(source.input_times, job.settings), np.array(source.numbers)
    return StoredCuts(make_input_key(job, source), numbers, named, numbers[starts].tolist())


def _find_stored_starts(job: PreparedJob, source: Source, directory: Path) -> list[int]:
    """Returns the first index of each shot, and the number of frames, if the cuts are stored."""
    named = cut_numbers(source.input_times, job.settings)
    stored = find_cuts(directory, make_input_key(job, source), source.numbers, named)
    starts = (bisect_left(source.numbers, number) for number in stored + named)
    return sorted({0, *starts, source.info.frames}) if stored else []


def _name_scan(directory: Path, key: str, start: int) -> Path:
    return directory / "scans" / f"{key}-{start:07}.npz"


def scan_shots(
    job: PreparedJob, source: Source, settings: Settings, directory: Path | None, progress: Progress
) -> Iterator[ScannedShot]:
    """Lazily yields each shot: read from the workspace `directory`, or scanned and saved there."""
    info = source.info
    cuts_directory = directory if detects_cuts(job, source) else None
    starts = _find_stored_starts(job, source, cuts_directory) if cuts_directory else []
    digests: dict[int, bytes] = {}
    # The input's times are all snapped or all as stored, so each shot's are snapped for its key.
    find_rate = cache(lambda: find_regular_rate(source.times, info.rate))

    def read_frames() -> Iterator[Frame]:
        for frame, digests[frame.index] in source.digested_frames():
            progress.stage(f"scanning frame {info.number + frame.index}")
            section = frame.section + bisect_right(starts, frame.index)
            yield replace(frame, section=section, detect_cuts=False) if starts else frame

    def scan(frames: Iterable[Frame]) -> ScannedShot:
        areas: list[object] = []
        cells: list[object] = []

        def record(frame: Frame) -> Frame:
            area = frame.active_area
            cells.append(frame.cells)
            areas.append(area != WHOLE_IMAGE and [(side.start, side.stop) for side in area])
            return frame

        result = scan_shot(map(record, frames), settings)
        pixels = [*map(digests.pop, result.frames)]
        times = [source.times[index] - source.times[start] for index in result.frames]
        key = hash_frames(source, pixels, snap_to_frame_rate(times, find_rate()))
        return ScannedShot(result, key, make_key(areas) if any(areas) else "", np.array(cells))

    # Cuts depend on the frames before them, so a missing scan needs the video from its start.
    shots = split_shots(read_frames(), runs_ahead=True)
    key = make_scan_key(job, source, settings)
    found = [0]
    while (start := found[-1]) < info.frames:
        stops = [starts[len(found)]] if starts else range(start + 1, info.frames + 1)
        file = directory and _name_scan(directory, key, start)
        scanned = file and from_arrays(ScannedShot, read_arrays(file, "scanning the shot again"))
        if not (scanned and scanned.scan.first == start and scanned.scan.frames.stop in stops):
            shot = next(shot for shot in shots if shot.first == start)
            position = f"{info.number + start}{shot.reason and f', since {shot.reason}'}"
            logger.info("%s: shot %d starts at frame %s", info.path.name, shot.index + 1, position)
            scanned = scan(shot.frames)
            if file:
                write_arrays(file, to_arrays(scanned))
            progress.stage("analysing the shot")
        yield scanned
        found.append(scanned.scan.frames.stop)
    if cuts_directory and not starts:
        add_cuts(cuts_directory, describe_cuts(job, source, found[:-1]))


def closes_loop(source: Source, settings: Settings, shot: range) -> bool:
    """Returns whether a shot ends a loop, and leads into the first frame without a cut."""
    last = source.info.frames - 1
    if not (settings.loop and last in shot):
        return False
    # Reset `section`: the cuts of `--cuts` lie inside the video, not between its two ends.
    ends = (replace(frame, section=0) for frame in map(source.frame_at, [last, 0]))
    return 0 in shot or len([*split_shots(ends)]) == 1
