"""Finds and scans the shots of a job's input, and saves the scans for the next run."""

import hashlib
import logging
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import replace
from fractions import Fraction
from functools import cache
from itertools import product
from pathlib import Path
from typing import NamedTuple

import numpy as np

from vidstyle._version import __version__
from vidstyle.config.sections import SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.config.shot_looks import choose_look
from vidstyle.media.decoding.source import Source
from vidstyle.media.decoding.timeline import find_regular_rate, snap_to_frame_rate
from vidstyle.pipeline.job.looks import locate_looks
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.workspace.disk import list_names, read_arrays, write_arrays
from vidstyle.pipeline.workspace.layout import make_key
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
    unrounded_key: str
    """`frames_key` with the times as the input has them, for `Layout.aliases`."""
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


def make_scan_key(job: PreparedJob, source: Source, settings: Settings, starts: list[int]) -> str:
    """Returns a digest of all that decides the scans of a job's input under a look's settings."""
    method = list_scan_settings(settings), __version__, ScannedShot._fields, starts
    return make_key([*_describe_input(job, source, settings), *method])


def _describe_input(job: PreparedJob, source: Source, settings: Settings) -> list[object]:
    files = [*map(job.stamps.find_digest, dict.fromkeys(source.input_files))]
    selection = [getattr(settings, keyword) for keyword in SourceSettings.model_fields]
    return [files, selection, (source.info.kind, source.info.size, source.info.bytes_per_channel)]


def find_stored_cuts(
    job: PreparedJob, source: Source, directory: Path | None
) -> tuple[str, list[int]]:
    """Finds the shots into which 1.8.0 has divided a job's input. Other cuts would repaint them.

    Returns:
        The key of those scans, and the index of each shot's first frame. Both are empty if the
        workspace has no such scans of the job's range, or of the whole input.
    """
    if directory is None or "none" in job.settings.cuts:
        return "", []
    names = set(list_names(directory / "scans"))
    cuts = job.settings.cuts  # the user may have added some at the end, or one anywhere
    earlier = [cuts[:n] + rest for n in range(len(cuts))[::-1] for rest in ((), cuts[n + 1 :])]
    for kept, selection in product([cuts, *earlier], [{}, {"start": None, "end": None}]):
        changes = {"cuts": kept, **selection}
        description = _describe_input(job, source, job.settings.override(**changes))
        for method in product([True, False], repeat=3):
            key = make_key([*description, method, "1.8.0"])
            if f"{key}-{0:07}.npz" not in names:
                continue
            numbers, starts = job.override(**changes).open_source().numbers, [0]
            while starts[-1] < len(numbers):
                arrays = read_arrays(_name_scan(directory, key, starts[-1]), "ignoring it")
                if not arrays:
                    break
                scan, *_ = from_arrays(tuple[ShotScan, str, str], arrays)
                starts.append(starts[-1] + max(len(scan.frames), 1))
            if starts.pop() == len(numbers):
                return key, [bisect_left(source.numbers, numbers[start]) for start in starts]
    return "", []


def _name_scan(directory: Path, key: str, start: int) -> Path:
    return directory / "scans" / f"{key}-{start:07}.npz"


def scan_shots(
    job: PreparedJob, source: Source, settings: Settings, directory: Path | None, progress: Progress
) -> Iterator[ScannedShot]:
    """Lazily yields each shot: read from the workspace `directory`, or scanned and saved there."""
    info, (_, starts) = source.info, find_stored_cuts(job, source, directory)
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

        def hash_frames(times: Iterable[Fraction]) -> str:
            texts = (f"{time} {info.kind == 'image'};".encode() for time in times)
            data = b"".join(digest + text for digest, text in zip(pixels, texts, strict=True))
            return hashlib.sha256(data).hexdigest()[:16]

        key = hash_frames(snap_to_frame_rate(times, find_rate()))
        letterbox = make_key(areas) if any(areas) else ""
        return ScannedShot(result, key, letterbox, hash_frames(times), np.array(cells))

    # Cuts depend on the frames before them, so a missing scan needs the video from its start.
    shots = split_shots(read_frames(), runs_ahead=True)
    key = make_scan_key(job, source, settings, starts)
    start = 0
    while start < info.frames:
        file = directory and _name_scan(directory, key, start)
        scanned = file and from_arrays(ScannedShot, read_arrays(file, "scanning the shot again"))
        if not (scanned and scanned.scan.first == start < scanned.scan.frames.stop <= info.frames):
            shot = next(shot for shot in shots if shot.first == start)
            number = info.number + start
            logger.info("%s: shot %d starts at frame %d", info.path.name, shot.index + 1, number)
            scanned = scan(shot.frames)
            if file:
                write_arrays(file, to_arrays(scanned))
            progress.stage("analysing the shot")
        yield scanned
        start = scanned.scan.frames.stop


def closes_loop(source: Source, settings: Settings, shot: range) -> bool:
    """Returns whether a shot ends a loop, and leads into the first frame without a cut."""
    last = source.info.frames - 1
    if not (settings.loop and last in shot):
        return False
    # Reset `section`: the cuts of `--cuts` lie inside the video, not between its two ends.
    ends = (replace(frame, section=0) for frame in map(source.frame_at, [last, 0]))
    return 0 in shot or len([*split_shots(ends)]) == 1
