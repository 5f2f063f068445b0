"""Finishes and encodes the chunks of a job in a background thread, while stylization goes on."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from functools import cached_property, partial
from pathlib import Path
from typing import Self

from vidstyle.concurrency import TaskQueue, parallel_map, stop_if_abandoned
from vidstyle.finisher import FrameFinisher
from vidstyle.media.encode import write_chunk
from vidstyle.pipeline.chunks import MAX_BACKLOG_FRAMES, ChunkStore
from vidstyle.pipeline.job_inputs import JobInputs
from vidstyle.pipeline.workspace import UnreadableFrameError
from vidstyle.progress import Progress, timed
from vidstyle.types import Frame

logger = logging.getLogger(__name__)


class ChunkEncoder:
    """Finishes saved frames and encodes them into chunks, one chunk at a time.

    Use the encoder as a context manager. Leaving the `with` block abandons a chunk that is being
    encoded, and keeps the chunk's frames.
    """

    def __init__(self, inputs: JobInputs, chunks: ChunkStore) -> None:
        self.workspace = chunks.workspace
        self._inputs = inputs
        self._chunks = chunks
        self._background = TaskQueue[None](1)
        self._current_chunk: range | None = None
        self._backlog_frames = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._background.close()

    def advance(self, index: int) -> None:
        """Notes that a frame is saved, and starts encoding a chunk once the next chunk begins.

        The call blocks if the background thread is more than `MAX_BACKLOG_FRAMES` frames behind.
        """
        chunk = self._chunks.chunk_of(index)
        if chunk != self._current_chunk:
            self._submit_current_chunk()
            self._current_chunk = chunk
        self._backlog_frames += 1
        self._collect(wait=self._backlog_frames > MAX_BACKLOG_FRAMES)

    def finish(self) -> None:
        """Encodes the last saved frame's chunk, if all its frames are saved, and waits."""
        self._submit_current_chunk()
        self._collect(wait=True)

    def encode_ready_chunks(self, progress: Progress) -> None:
        """Encodes each remaining chunk whose frames are all saved, on the calling thread.

        Progress is reported as the stage "encoding".
        """
        self._collect(wait=True)
        for chunk in self._chunks.ranges:
            self.encode(chunk, progress)

    def encode(self, chunk: range, progress: Progress) -> None:
        """Encodes a chunk on the calling thread, if the chunk is not encoded and has all frames.

        Damaged frames are deleted with a warning. The chunk then stays unencoded until the job has
        stylized those frames again.
        """
        if not self._chunks.is_ready(chunk):
            return
        try:
            with timed("encoding"):
                self._chunks.store(chunk, partial(self._write, chunk, progress))
        except UnreadableFrameError:
            if not self._chunks.is_encoded(chunk):
                self.delete_damaged_frames(chunk)

    def delete_damaged_frames(self, indices: Iterable[int]) -> None:
        """Reads the saved frames with these indices, and deletes damaged frames with a warning."""
        for index in indices:
            try:
                self.workspace.read_frame(index)
            except UnreadableFrameError:
                file = self.workspace.frame_file(index)
                logger.warning("%s is damaged; the frame has to be recomputed", file)
                file.unlink(missing_ok=True)

    def _submit_current_chunk(self) -> None:
        """Waits for the background thread, then hands it the chunk of the last saved frame."""
        self._collect(wait=True)
        self._backlog_frames = 0
        if self._current_chunk is not None:
            self._background.submit(self.encode, self._current_chunk, Progress())
        self._current_chunk = None

    def _collect(self, wait: bool) -> None:
        """Raises the background thread's error, if any. With `wait`, first waits for the thread."""
        for _ in self._background.results(max_pending=0 if wait else 1):
            pass

    def _write(self, chunk: range, progress: Progress, files: list[Path]) -> None:
        """Finishes the frames of a chunk, and encodes them into `files`."""
        inputs, info = self._inputs, self._inputs.output_info

        def report_frames() -> Iterator[Frame]:
            images = parallel_map(self.workspace.read_frame, chunk)
            sources = inputs.source, inputs.output_source
            for frame in self._finisher.finish_all(images, chunk.start, *sources, info.has_alpha):
                stop_if_abandoned()
                progress.stage("encoding", frame.index, total=info.frames)
                yield frame

        job, times = inputs.job, inputs.source.times
        write_chunk(files, job.output, report_frames, times, info, job.settings)

    @cached_property
    def _finisher(self) -> FrameFinisher:
        job = self._inputs.job
        schedule = self._inputs.open_schedule(self._inputs.output_source)
        return FrameFinisher(
            job.settings, job.render_format, schedule, bool(job.settings.keyframes)
        )
