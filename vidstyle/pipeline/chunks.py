"""Keeps the encoded chunks of a job in its workspace: stores, verifies and joins them.

A chunk is a fixed range of frame indices, whatever the shots and segments are. The output therefore
depends neither on interruptions nor on the order of the work. A chunk is *open* until it is
encoded, and an open chunk is *ready* when all its frames are saved.

A chunk counts as encoded once its record exists. The record is a JSON file with the settings of
compositing and encoding, and with the SHA-256 digest of each of the chunk's files. The names in a
record are untrusted: they are compared with the names that the job expects, and never opened.
"""

from __future__ import annotations

import json
import logging
import shutil
import zlib
from bisect import bisect_left
from collections.abc import Callable, Sequence
from fractions import Fraction
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from tqdm import tqdm

from vidstyle.errors import UsageError
from vidstyle.media.encode import final_path, join_chunks, output_kind
from vidstyle.media.images import atomic_write
from vidstyle.media.sequences import name_output_frames, written_paths
from vidstyle.media.source import Source
from vidstyle.media.video import MIN_CHUNK_FRAMES, estimate_video_bytes
from vidstyle.paths import (
    delete_file,
    delete_spent_file,
    flush_to_disk,
    hash_file,
    retry_while_open,
)
from vidstyle.pipeline.fingerprint import list_chunk_settings
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.preparation import PreparedJob
from vidstyle.pipeline.workspace import CHUNK_FRAMES, Workspace, read_file, translate_disk_errors
from vidstyle.progress import timed

logger = logging.getLogger(__name__)

MAX_BACKLOG_FRAMES = 32
"""Number of frames that may be stylized while a chunk is being encoded. After that many frames,
stylization waits for the encoder, which bounds the temporary disk space."""


class ChunkRecord(NamedTuple):
    """The settings and file digests of an encoded chunk, as stored in the chunk's JSON file."""

    settings: dict[str, str]
    """The compositing and encoding settings of the chunk, from `list_chunk_settings`."""
    digests: dict[str, str]
    """The SHA-256 digest of each of the chunk's files, by file name."""

    def to_json(self) -> str:
        """Returns the record as JSON text, with a checksum that reveals damage to the text."""
        checksum = zlib.crc32(json.dumps(self).encode())
        return json.dumps({**self._asdict(), "checksum": checksum}, indent=2)


def _read_record(file: Path) -> ChunkRecord | None:
    """Returns the record in a chunk's JSON file, or None if the file is damaged."""
    try:
        text = read_file(file).decode()
        fields = json.loads(text)
        record = ChunkRecord(dict(fields["settings"]), dict(fields["digests"]))
    except (ValueError, TypeError, KeyError, RecursionError):
        return None
    return record if record.to_json() == text else None


def is_output_partly_moved(job: Job) -> bool:
    """Returns whether a job was interrupted while it moved its frames into the output.

    Such a job resumes without `--overwrite`. The workspace's marker alone could be stale or forged,
    so each file that the job can replace must also have the digest of a recorded frame.
    """
    workspace = Workspace(job.workspace_directory)
    if output_kind(job.output) != "frames" or not workspace.move_marker.exists():
        return False
    workspace.check_ownership()
    records = (_read_record(workspace.record_file(chunk)) for chunk in workspace.encoded_chunks())
    digests = {str(digest) for record in records if record for digest in record.digests.values()}
    files = filter(Path.is_file, written_paths(job.output, job.source))
    return all(hash_file(file) in digests for file in files)


class ChunkStore:
    """Stores, verifies and joins a job's chunks: fixed ranges of frames, encoded separately.

    Several processes may store chunks of the job at once.

    Args:
        source: the job's input, at the size of the output.
        keep_frames: whether to keep the frames and checkpoints of encoded chunks, as
            `--keep-workspace` does.

    Attributes:
        ranges: the frame indices of each chunk. An image or an animation is a single chunk.
    """

    def __init__(self, job: PreparedJob, source: Source, keep_frames: bool) -> None:
        self.workspace = Workspace(job.workspace_directory)
        self._job = job
        self._settings = list_chunk_settings(job)
        self._info = info = source.info
        self._keep_frames = keep_frames
        self._kind = output_kind(job.output)
        if self._kind == "frames":
            self._frame_names = name_output_frames(job.output, source.names, info)
        length = info.frames if self._kind == "image" else CHUNK_FRAMES
        # A remainder that is too short to encode goes to the chunk before it.
        later_starts = range(length, info.frames - MIN_CHUNK_FRAMES + 1, length)
        self.ranges = [range(*bounds) for bounds in pairwise([0, *later_starts, info.frames])]

    def chunk_of(self, index: int) -> range:
        """Returns the chunk that contains the frame with this index."""
        return self.ranges[min(index // len(self.ranges[0]), len(self.ranges) - 1)]

    def is_encoded(self, chunk: range) -> bool:
        """Returns whether a chunk is encoded, which is the case once its record file exists."""
        return self.workspace.record_file(chunk).exists()

    def is_ready(self, chunk: range) -> bool:
        """Returns whether a chunk is not encoded yet, and has all its frames saved."""
        return not self.is_encoded(chunk) and self._has_all_frames(chunk)

    def open_chunks(self) -> list[range]:
        """Returns the chunks that have not been encoded yet."""
        return [chunk for chunk in self.ranges if not self.is_encoded(chunk)]

    def prepare(self) -> None:
        """Checks which chunks of an earlier run can be reused. The workspace must be locked.

        Chunks that are damaged, or were made with other settings, are deleted, to be encoded again.

        Raises:
            UsageError: a chunk has other settings, and its frames are gone. Nothing was deleted.
        """
        outdated = []
        for chunk in self.workspace.encoded_chunks():
            record = _read_record(self.workspace.record_file(chunk))
            if record is not None and record.settings != self._settings:
                if self._are_frames_deleted(chunk):
                    raise UsageError(self._describe_conflict(record.settings))
                outdated.append(chunk)
        with translate_disk_errors(self.workspace.chunk_directory):
            for chunk in outdated:
                self._discard(chunk)
            for directory in self.workspace.chunk_directory.glob("." + 6 * "[0-9a-f]"):
                shutil.rmtree(directory, ignore_errors=True)  # left by a killed `store`
            self.discard_damaged()
            self._delete_frames(self.workspace.encoded_chunks())  # a killed run leaves frames

    def store(self, chunk: range, write: Callable[[list[Path]], None]) -> None:
        """Writes, flushes and records a chunk, and only then deletes the chunk's saved frames.

        Args:
            write: a function that encodes the chunk into the given files, like `write_chunk`.
        """
        directory = self.workspace.chunk_directory
        record_file = self.workspace.record_file(chunk)
        with translate_disk_errors(directory):
            directory.mkdir(exist_ok=True)
            # On Windows, the files of a `TemporaryDirectory` stay private once they are moved out.
            staging = self.workspace.name_staging_directory()
            staging.mkdir()
            try:
                files = [staging / file.name for file in self._list_files(chunk)]
                write(files)
                self._job.stamps.check_all()
                digests = {file.name: hash_file(file) for file in files}
                record = ChunkRecord(self._settings, digests)
                staged_record = staging / record_file.name
                staged_record.write_text(record.to_json(), "utf-8", newline="\n")
                for file in [*files, staged_record]:
                    flush_to_disk(file)
                    retry_while_open(file.replace, directory / file.name)
            finally:
                shutil.rmtree(staging, ignore_errors=True)
            flush_to_disk(directory)
            self._delete_frames([chunk])

    @timed("verifying")
    def discard_damaged(self) -> None:
        """Deletes each chunk whose files do not match its record, and warns about the damage."""
        for chunk in self.workspace.encoded_chunks():
            damaged = self._find_damaged_file(chunk)
            if damaged is None:
                continue
            if not self._has_all_frames(chunk):
                first, last = (self._info.number + index for index in (chunk[0], chunk[-1]))
                logger.warning(
                    "%s is damaged; frames %d-%d have to be recomputed",
                    damaged,
                    first,
                    last,
                )
            elif damaged.exists():  # a missing file was moved into an earlier output by `join`
                logger.warning("%s is damaged; its frames have to be encoded again", damaged)
            self._discard(chunk)

    @timed("joining")
    def join(self, times: Sequence[Fraction]) -> None:
        """Writes the output from the chunks, which must all be encoded and intact.

        Args:
            times: the presentation time of each frame in the source, in seconds.
        """
        files = [file for chunk in self.ranges for file in self._list_files(chunk)]
        if self._kind == "frames":
            marker = self.workspace.move_marker
            with translate_disk_errors(marker.parent), atomic_write(marker) as temporary:
                temporary.touch()
        join_chunks(self._job.output, files, times, self._info, self._job.stamps.check_all)
        if self._keep_frames:  # otherwise, the marker goes with the workspace
            self.workspace.move_marker.unlink(missing_ok=True)

    def check_disk_space(self) -> None:
        """Logs a warning if the disk is unlikely to hold the remaining frames and chunks."""
        info, render = self._info, self._job.render_format
        frame_count = info.frames - len(self.workspace.finished_frames())
        pixel_bytes = 3 * min(info.bytes_per_channel, render.bit_depth // 8)
        saved_count = frame_count
        if not (self._keep_frames or self._kind == "image"):
            saved_count = min(frame_count, CHUNK_FRAMES + MAX_BACKLOG_FRAMES)
        height, width = render.size
        required_bytes: float = pixel_bytes * height * width * saved_count
        if self._kind == "video":
            video_bytes = estimate_video_bytes(self._job.output, self._job.settings, info)
            required_bytes += video_bytes * (1 + frame_count / info.frames)  # joining copies chunks
        elif self._kind == "frames":
            required_bytes += pixel_bytes * info.height * info.width * frame_count
        free_bytes = shutil.disk_usage(self.workspace.directory).free
        if required_bytes > free_bytes:
            logger.warning(
                "%s: needs about %s of temporary disk space, but only %s are free; "
                "free some, or choose another disk with --workspace",
                self.workspace.directory,
                tqdm.format_sizeof(required_bytes, "B"),
                tqdm.format_sizeof(free_bytes, "B"),
            )

    def _has_all_frames(self, chunk: range) -> bool:
        return all(self.workspace.frame_file(index).exists() for index in reversed(chunk))

    def _are_frames_deleted(self, chunk: range) -> bool:
        """Returns whether most frames of a chunk are gone. A few may be missing through damage."""
        saved_count = sum(self.workspace.frame_file(index).exists() for index in chunk)
        return 2 * saved_count <= len(chunk)

    def _list_files(self, chunk: range) -> list[Path]:
        """Returns the paths of the files into which this job encodes one of its chunks."""
        if self._kind == "frames":
            names = self._frame_names[chunk.start : chunk.stop]
        else:
            names = [self.workspace.record_file(chunk).stem + self._job.output.suffix.lower()]
        return [self.workspace.chunk_directory / name for name in names]

    def _find_damaged_file(self, chunk: range) -> Path | None:
        """Returns the first damaged or missing file of an encoded chunk, or None.

        The chunk's record counts as one of the files.
        """
        record_file = self.workspace.record_file(chunk)
        record = _read_record(record_file)
        if record is None or chunk not in self.ranges:
            return record_file
        for file in self._list_files(chunk):
            location = file
            if self._kind != "video" and not file.exists():  # `join` may have moved the image
                location = final_path(self._job.output, file.name)
            with translate_disk_errors(location, "read"):
                if not location.exists() or hash_file(location) != record.digests.get(file.name):
                    return file
        return None

    def _describe_conflict(self, earlier: dict[str, str]) -> str:
        """Returns the error message for chunks that were made with the `earlier` settings."""
        differences = " and ".join(
            f"{name} {earlier.get(name)} (now {value})".replace("None", "unset")
            for name, value in self._settings.items()
            if earlier.get(name) != value
        )
        return (
            f"{self.workspace.directory}: frames have been encoded with {differences}, and then "
            "deleted; repeat the earlier settings and names to resume, or use --fresh to start over"
        )

    def _discard(self, chunk: range) -> None:
        """Deletes a chunk's files and record, so that the chunk no longer counts as encoded."""
        record_file = self.workspace.record_file(chunk)
        if record := _read_record(record_file):  # the files can have another format than the job
            for file in self.workspace.chunk_directory.iterdir():
                if file.name in record.digests:
                    delete_file(file)
        delete_file(record_file)

    def _delete_frames(self, chunks: list[range]) -> None:
        """Deletes the frames of encoded chunks, and the checkpoints that no open chunk needs."""
        if self._keep_frames:
            return
        # The last frames of a loop, or of the previous segment, will blend into these frames.
        end_keyframes = self.workspace.split_frames()
        if self._job.settings.loop:
            end_keyframes.add(0)
        for index in self.workspace.saved_frames() - end_keyframes:
            if self.chunk_of(index) in chunks:
                delete_spent_file(self.workspace.frame_file(index))
        checkpoints = self.workspace.find_checkpoints(range(self._info.frames))
        needed = set()
        # An open chunk needs its own checkpoints, and the last checkpoint before its start.
        for chunk in self.open_chunks():
            first, stop = (bisect_left(checkpoints, index) for index in (chunk.start, chunk.stop))
            needed.update(checkpoints[max(first - 1, 0) : stop])
        for index in set(checkpoints) - needed:
            delete_spent_file(self.workspace.checkpoint_file(index))
