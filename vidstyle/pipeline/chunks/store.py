"""Keeps the encoded chunks of a job in its workspace: stores, verifies and joins them.

A chunk is a fixed range of a shot's frames, whatever the segments are. The output therefore depends
neither on interruptions nor on the order of the work. A chunk is *open* until it is encoded, and an
open chunk is *ready* when all its frames are saved. A chunk counts as encoded once its record
exists; see `records`.
"""

import logging
import shutil
from bisect import bisect_left
from collections.abc import Callable, Sequence
from fractions import Fraction
from pathlib import Path
from secrets import token_hex

from tqdm import tqdm

from vidstyle.concurrency import count_cores
from vidstyle.media.encoding.output import final_path, join_chunks, output_kind
from vidstyle.media.encoding.video_encoder import estimate_video_bytes
from vidstyle.media.images.sequences import name_output_frames, written_paths
from vidstyle.paths import atomic_write, delete_file, flush_to_disk, hash_file, retry_while_open
from vidstyle.pipeline.chunks.records import (
    CHUNK_FRAMES,
    ChunkRecord,
    describe_chunk,
    read_record,
    read_records,
)
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.disk import translate_disk_errors
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.progress import timed

logger = logging.getLogger(__name__)

MAX_BACKLOG_FRAMES = 32
"""Number of frames of a chunk that may be stylized while all encoders are busy with earlier chunks.
After that many frames, stylization waits, which bounds the temporary disk space."""
CORES_PER_ENCODER = 6
"""Number of cores for each chunk that is encoded while its frames are stylized. With fewer cores,
stylization needs them all, so that an open encoder would only add to its peak memory."""
_MAX_ENCODERS = 3
"""Most chunks that are encoded at once. x264 takes about 0.4 GB for each chunk of 1080p."""


def count_encoders() -> int:
    """Returns how many chunks are encoded at once. One encoder cannot keep up with a fast GPU."""
    return min(max(count_cores() // CORES_PER_ENCODER, 1), _MAX_ENCODERS)


def is_output_partly_moved(job: Job) -> bool:
    """Returns whether a job was interrupted while it moved its frames into the output.

    Such a job resumes without `--overwrite`. The workspace's marker alone could be stale or forged,
    so each file that the job can replace must also have the digest of a recorded frame.
    """
    workspace = Workspace(job.workspace_directory)
    if output_kind(job.output) != "frames" or not workspace.move_marker.exists():
        return False
    workspace.check_ownership()
    records = read_records(workspace.chunk_directory).values()
    digests = {str(digest) for record in records for digest in record.digests.values()}
    files = filter(Path.is_file, written_paths(job.output, job.source))
    return all(hash_file(file) in digests for file in files)


class ChunkStore:
    """Stores, verifies and joins a job's chunks: fixed ranges of frames, encoded separately.

    Several processes may store chunks of the job at once.

    Attributes:
        ranges: the frame indices of each chunk. An image or an animation is a single chunk.
    """

    def __init__(self, job: PreparedJob, frames: FrameStore) -> None:
        self.frames = frames
        self.ranges = [*frames.chunks]
        self._directory = frames.workspace.chunk_directory
        self._job = job
        _, source = job.open_sources()
        self._info = source.info
        self._keep_frames = frames.layout.is_kept
        self._kind = output_kind(job.output)
        self._frame_names: list[str] = []
        if self._kind == "frames":
            self._frame_names = name_output_frames(job.output, source.names, source.info)

    def is_encoded(self, chunk: range) -> bool:
        """Returns whether a chunk is encoded, which is the case once its record file exists."""
        return self.frames.record_file(chunk).exists()

    def is_ready(self, chunk: range) -> bool:
        """Returns whether a chunk is not encoded yet, and has all its frames saved."""
        return not self.is_encoded(chunk) and self.has_all_frames(chunk)

    def open_chunks(self) -> list[range]:
        """Returns the chunks that have not been encoded yet."""
        encoded = set(self.frames.encoded_chunks())
        return [chunk for chunk in self.ranges if chunk not in encoded]

    def prepare(self) -> None:
        """Deletes the chunks of an earlier run that are damaged. The workspace must be locked."""
        with translate_disk_errors(self._directory):
            for directory in self._directory.glob("." + 6 * "[0-9a-f]"):
                shutil.rmtree(directory, ignore_errors=True)  # left by a killed `store`
            self.discard_damaged()
            self._delete_frames()  # a killed run leaves frames

    def store(self, chunk: range, write: Callable[[list[Path]], None]) -> None:
        """Writes, flushes and records a chunk, and only then deletes the chunk's saved frames.

        Args:
            write: a function that encodes the chunk into the given files, like `write_chunk`.
        """
        directory = self._directory
        record_file = self.frames.record_file(chunk)
        with translate_disk_errors(directory):
            directory.mkdir(exist_ok=True)
            # On Windows, the files of a `TemporaryDirectory` stay private once they are moved out.
            staging = directory / f".{token_hex(3)}"
            staging.mkdir()
            try:
                files = [staging / file.name for file in self.list_files(chunk)]
                write(files)
                self._job.stamps.check_all()
                digests = {file.name: hash_file(file) for file in files}
                record = ChunkRecord(describe_chunk(self.frames.layout, chunk), digests)
                staged_record = staging / record_file.name
                staged_record.write_text(record.to_json(), "utf-8", newline="\n")
                for file in [*files, staged_record]:
                    flush_to_disk(file)
                    retry_while_open(file.replace, directory / file.name)
            finally:
                shutil.rmtree(staging, ignore_errors=True)
            flush_to_disk(directory)
            self._delete_frames()

    @timed("verifying")
    def discard_damaged(self) -> None:
        """Deletes each chunk whose files do not match its record, and warns about the damage."""
        for chunk in self.frames.encoded_chunks():
            damaged = self._find_damaged_file(chunk)
            if damaged is None:
                continue
            if not self.has_all_frames(chunk):
                first, last = (self._info.number + index for index in (chunk[0], chunk[-1]))
                logger.warning(
                    "%s is damaged; frames %d-%d have to be recomputed", damaged, first, last
                )
            elif damaged.exists():  # a missing file was moved into an earlier output by `join`
                logger.warning("%s is damaged; its frames have to be encoded again", damaged)
            self.discard(chunk)

    @timed("joining")
    def join(self, times: Sequence[Fraction], overwrite: bool) -> None:
        """Writes the output from the chunks, which must all be encoded and intact.

        Args:
            times: the presentation time of each frame in the source, in seconds.
            overwrite: whether to replace a file that has the output's name by now.
        """
        files = [file for chunk in self.ranges for file in self.list_files(chunk)]
        if self._kind == "frames":
            marker = self.frames.workspace.move_marker
            with translate_disk_errors(marker.parent), atomic_write(marker) as temporary:
                temporary.touch()
        job = self._job
        join_chunks(
            job.output, files, times, self._info, job.stamps.check_all, self._frame_names, overwrite
        )
        if self._keep_frames or self.frames.layout.is_trial:  # or else it goes with the workspace
            self.frames.workspace.move_marker.unlink(missing_ok=True)

    def check_disk_space(self) -> None:
        """Logs a warning if the disk is unlikely to hold the remaining frames and chunks."""
        info, render = self._info, self._job.render_format
        frame_count = info.frames - len(self.frames.finished_frames())
        pixel_bytes = 3 * min(info.bytes_per_channel, render.bit_depth // 8)
        saved_count = frame_count
        if not (self._keep_frames or self._kind == "image"):
            saved_count = min(frame_count, count_encoders() * CHUNK_FRAMES + MAX_BACKLOG_FRAMES)
        height, width = render.size
        required_bytes: float = pixel_bytes * height * width * saved_count
        if self._kind == "video":
            video_bytes = estimate_video_bytes(self._job.output, self._job.settings, info)
            required_bytes += video_bytes * (1 + frame_count / info.frames)  # joining copies chunks
        elif self._kind == "frames":
            required_bytes += pixel_bytes * info.height * info.width * frame_count
        free_bytes = shutil.disk_usage(self.frames.directory).free
        if required_bytes > free_bytes:
            logger.warning(
                "%s: needs about %s of temporary disk space, but only %s are free; "
                "free some, or choose another disk with --workspace",
                self.frames.directory,
                tqdm.format_sizeof(required_bytes, "B"),
                tqdm.format_sizeof(free_bytes, "B"),
            )

    def has_all_frames(self, chunk: range, upcoming: range = range(0)) -> bool:
        """Returns whether all frames of a chunk are saved, apart from the `upcoming` ones."""
        others = (index for index in reversed(chunk) if index not in upcoming)
        return all(self.frames.frame_file(index).exists() for index in others)

    def list_files(self, chunk: range) -> list[Path]:
        """Returns the paths of the files into which this job encodes one of its chunks."""
        name = self.frames.chunks[chunk]
        if self._kind != "frames":
            return [self._directory / f"{name}{self._job.output.suffix.lower()}"]
        suffixes = (Path(self._frame_names[index]).suffix for index in chunk)
        return [self._directory / f"{name}-{n:03}{suffix}" for n, suffix in enumerate(suffixes)]

    def _find_damaged_file(self, chunk: range) -> Path | None:
        """Returns the first damaged or missing file of an encoded chunk, or None.

        The chunk's record counts as one of the files.
        """
        record_file = self.frames.record_file(chunk)
        record = read_record(record_file)
        if record is None or record.settings != describe_chunk(self.frames.layout, chunk):
            return record_file
        names = self._frame_names[chunk.start : chunk.stop] or [self._job.output.name]
        for file, name in zip(self.list_files(chunk), names, strict=True):
            location = file
            if self._kind != "video" and not file.exists():  # `join` may have moved the image
                location = final_path(self._job.output, name)
            with translate_disk_errors(location, "read"):
                if not location.exists() or hash_file(location) != record.digests.get(file.name):
                    return file
        return None

    def discard(self, chunk: range) -> None:
        """Deletes a chunk's record and files, so that the chunk no longer counts as encoded."""
        for file in self.frames.record_file(chunk), *self.list_files(chunk):
            delete_file(file)

    def _delete_frames(self) -> None:
        """Deletes the frames of encoded chunks, and the checkpoints that no open chunk needs."""
        if self._keep_frames:
            return
        store, open_chunks = self.frames, self.open_chunks()
        # A loop's last frames blend into frame 0, and a segment's into the next segment's first.
        # An open chunk can go on from the frame before it.
        needed = {0} if self._job.settings.loop else set()
        needed |= {
            chunk.start - 1
            for chunk in open_chunks
            if store.shot_of(chunk.start).first < chunk.start
        }
        encoded = set(self.ranges) - set(open_chunks)
        spent = {index for index in store.saved_frames() if store.chunk_of(index) in encoded}
        for shot_start in {store.shot_of(index).first for index in spent}:
            needed.update(store.load_split(shot_start))
        store.delete_frames(spent - needed)
        checkpoints = store.find_checkpoints(range(self._info.frames))
        needed = set()
        # An open chunk needs its own checkpoints, and the last checkpoint before its start.
        for chunk in open_chunks:
            first, stop = (bisect_left(checkpoints, index) for index in (chunk.start, chunk.stop))
            needed.update(checkpoints[max(first - 1, 0) : stop])
        store.delete_checkpoints(set(checkpoints) - needed)
