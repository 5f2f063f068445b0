"""Remembers what the outputs of batches were made from, so that none is skipped by mistake.

The records lie in the user's cache, so the output directory holds nothing but outputs. A record is
named after the content of its output, which may therefore be moved. It holds only digests.
"""

import hashlib
import json
import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import cache
from pathlib import Path

from vidstyle.config.fields import to_flag
from vidstyle.config.recorded import list_recorded
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.config.settings import Settings
from vidstyle.config.values import NO_STYLE, schedule_entries
from vidstyle.media.images.sequences import frame_files
from vidstyle.paths import find_cache_directory, hash_file, stamp_file
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.validation import find_unmet_needs

logger = logging.getLogger(__name__)

type Origin = dict[str, str]
"""The name of an input or of a setting that must be recorded → a digest of its value."""


def drop_video_settings(job: Job) -> Job:
    """Returns a photo's job without what only the videos of a batch use, and others unchanged."""
    if "video input" not in find_unmet_needs(job):
        return job
    ignored = {key: FLAG_TABLE[key].default for key in _list_ignored(job)}
    entries = (
        replace(entry, values=tuple(item for item in entry.values if item[0] not in ignored))
        for entry in job.settings.shots
        if not (entry.at.seconds or entry.at.frames)
    )
    job = job.override(
        **ignored,
        shots=tuple(entry for entry in entries if entry.values or entry.styles is not None),
    )
    if job.settings.style_schedule is None:
        return job
    _, first = schedule_entries(job.settings.style_schedule)[0]
    styles, schedule = ((), f"0: {first}") if first == NO_STYLE else (job.styles[:1], None)
    return replace(job.override(style_schedule=schedule, style_blend=None), styles=styles)


def _list_ignored(job: Job) -> list[str]:
    """Returns the keywords of the settings that need a kind of file which a job lacks."""
    unmet = find_unmet_needs(job) - {"visible input"}  # a single shot can meet that need
    return [key for key, info in FLAG_TABLE.items() if unmet.intersection(info.needs)]


class Provenance:
    """Reads and writes the records of one batch, and hashes the files that its jobs share once."""

    def __init__(self) -> None:
        self._hash_version: Callable[..., str] = cache(lambda path, *_: hash_file(path))

    def describe(self, job: Job) -> Origin:
        """Returns all that the user has given to a job, with each file counted by its content."""
        values = list_recorded(job.settings, "frames", "finishing", "encoding")
        values |= {"input": self._hash_files([job.source])}
        values |= self._describe_files(job.settings, job.styles)
        if job.settings.shots:
            values["--shots"] = str(
                [
                    (entry.at, dict(entry.values) | self._describe_files(*look))
                    for entry, look in zip(job.settings.shots, job.list_looks()[1:], strict=True)
                ]
            )
        return {name: _hash_text(value) for name, value in values.items()}

    def _describe_files(self, settings: Settings, styles: Iterable[Path]) -> dict[str, str]:
        """Returns digests of the styles, and of the files that settings name, by name."""
        values = {"style": self._hash_files(styles)}
        if settings.style_schedule:
            entries = schedule_entries(settings.style_schedule)
            times = [(time, name) if name == NO_STYLE else time for time, name in entries]
            values["--style-schedule"] = str(times)
        files = {
            "--mask": [*map(Path, settings.mask)],
            "--init": [*filter(None, [settings.init_image])],
            "--model": [*filter(None, [settings.model_file])],
            "--flow": settings.flow_files,
            "--keyframes": [*map(Path, settings.keyframes)],
        }
        values |= {flag: self._hash_files(paths) for flag, paths in files.items() if paths}
        for flag in values.keys() & {"--flow", "--keyframes"}:  # their names select the frames
            values[flag] += ascii(
                [file.name for path in files[flag] for file in frame_files(path).values()]
            )
        return values

    def record(self, output: Path, origin: Origin) -> None:
        """Notes the origin of a finished output. Logs a warning if the cache cannot be written."""
        try:
            file = self._find_record(output)
            file.parent.mkdir(parents=True, exist_ok=True)
            with file.open("a") as stream:  # several jobs can give the same output
                print(json.dumps(origin), file=stream)
        except OSError as error:
            logger.warning(
                "cannot write to %s: %s; a later batch will not notice other settings",
                find_cache_directory(),
                error.strerror,
            )

    def list_changes(self, job: Job) -> list[str]:
        """Returns the names of the inputs and settings that have changed since a job's output.

        Without a record, as for a retouched output, only the files' times reveal a change.
        """
        used = drop_video_settings(job)
        if not (origins := self._read_records(job.output)):
            written = _find_last_change(job.output)
            paths = job.source, *used.styles, *map(Path, job.settings.mask + job.settings.keyframes)
            return [str(path) for path in paths if _find_last_change(path) > written]
        ignored = {*map(to_flag, _list_ignored(job))}
        changes = (
            {name for name, _ in current.items() ^ other.items()} - ignored
            for current in map(self.describe, [used, job])  # 1.8.0 recorded a photo's whole job
            for other in origins
        )
        return min(map(sorted, changes), key=len)

    def is_output(self, path: Path) -> bool:
        """Returns whether a batch has written a file or directory, other than as an exact copy."""
        return any(
            origin.get("input") != _hash_text(self._hash_files([path]))
            for origin in self._read_records(path)
        )

    def _read_records(self, output: Path) -> list[Origin]:
        with suppress(OSError, ValueError, TypeError):
            lines = self._find_record(output).read_text().splitlines()
            return [dict(json.loads(line)) for line in lines]
        return []

    def _find_record(self, output: Path) -> Path:
        return find_cache_directory() / "outputs" / f"{self._hash_files([output])}.jsonl"

    def _hash_files(self, paths: Iterable[Path]) -> str:
        """Returns a digest of the content of files, or of their frames if they are directories."""
        groups = (frame_files(path).values() for path in paths)
        digests = [
            [self._hash_version(file, stamp_file(file)) for file in files] for files in groups
        ]
        return _hash_text(str(digests))


def _hash_text(text: str) -> str:
    return hashlib.sha256(ascii(text).encode()).hexdigest()[:32]


def _find_last_change(path: Path) -> float:
    """Returns the modification time, in seconds, of a file or of a directory's newest frame."""
    return max((file.stat().st_mtime for file in frame_files(path).values()), default=0)
