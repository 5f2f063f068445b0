"""Finishes and encodes the chunks of a job in a background thread, while stylization goes on."""

import logging
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Self

import numpy as np

from vidstyle.concurrency import TaskQueue, parallel_map, stop_if_abandoned
from vidstyle.finisher import FrameFinisher
from vidstyle.media.cursor import FrameCursor
from vidstyle.media.encode import output_kind, write_chunk
from vidstyle.media.images import stack_alpha
from vidstyle.media.source import open_source
from vidstyle.media.video import read_codec_headers
from vidstyle.pipeline.chunk_records import find_shots
from vidstyle.pipeline.chunks import MAX_BACKLOG_FRAMES, ChunkStore
from vidstyle.pipeline.frame_store import UnreadableFrameError
from vidstyle.pipeline.job_inputs import JobInputs
from vidstyle.progress import Progress, timed
from vidstyle.types import Frame, MaskReader

logger = logging.getLogger(__name__)


class ChunkEncoder:
    """Finishes saved frames and encodes them into chunks, one chunk at a time.

    Use the encoder as a context manager. Leaving the `with` block abandons a chunk that is being
    encoded, and keeps the chunk's frames.
    """

    def __init__(self, inputs: JobInputs, chunks: ChunkStore) -> None:
        self.frames = chunks.frames
        self._inputs = inputs
        self._chunks = chunks
        self._background = TaskQueue[None](1)
        self._current_chunk: range | None = None
        self._backlog_frames = 0
        self._open_count = sum(map(len, chunks.open_chunks()))
        self._encoded_count = 0
        self._cursors = {
            needs_original: FrameCursor(partial(inputs.source.frame_pairs, other))
            for needs_original, other in ((False, inputs.source), (True, inputs.output_source))
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._background.close()

    def advance(self, index: int) -> None:
        """Notes that a frame is saved, and starts encoding a chunk once the next chunk begins.

        The call blocks if the background thread is more than `MAX_BACKLOG_FRAMES` frames behind.
        """
        chunk = self.frames.chunk_of(index)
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

        Progress is reported as the stage "encoding", in frames of the chunks that were open.
        """
        self._collect(wait=True)
        for chunk in self._chunks.open_chunks():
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
            self._encoded_count += len(chunk)
        except UnreadableFrameError:
            if not self._chunks.is_encoded(chunk):
                self.delete_damaged_frames(chunk)

    def unify_headers(self) -> None:
        """Encodes again the chunks of a video that cannot be joined with this version's chunks.

        A chunk whose frames are deleted is decoded instead.
        """
        inputs, chunks = self._inputs, self._chunks
        if output_kind(inputs.job.output) != "video":
            return
        headers = {chunk: read_codec_headers(*chunks.list_files(chunk)) for chunk in chunks.ranges}
        if len({*headers.values()}) == 1:
            return
        with TemporaryDirectory() as directory:
            trial = Path(directory, "chunk")
            self._write_frames([trial], lambda: [inputs.output_source.frame_at(0)])
            current = read_codec_headers(trial)
        for chunk in (chunk for chunk in chunks.ranges if headers[chunk] != current):
            if chunks.has_all_frames(chunk):
                chunks.store(chunk, partial(self._write, chunk, Progress()))
            else:
                chunks.store(
                    chunk, partial(self._write_frames, read_frames=partial(self._decode, chunk))
                )

    def _decode(self, chunk: range) -> Iterator[Frame]:
        """Yields the frames of an encoded chunk, padded or cropped to the output's size."""
        output = self._inputs.output_source
        height, width = output.info.size
        frames = open_source(self._chunks.list_files(chunk)[0]).frames()
        for index, frame in zip(chunk, frames, strict=True):
            image = np.pad(stack_alpha(frame), ((0, 1), (0, 1), (0, 0)), "edge")
            yield output.to_frame(index, image[:height, :width])

    def delete_damaged_frames(self, indices: Iterable[int]) -> None:
        """Reads the saved frames with these indices, and deletes damaged frames with a warning."""
        for index in indices:
            try:
                self.frames.read_frame(index)
            except UnreadableFrameError:
                file = self.frames.frame_file(index)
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

        def report_frames() -> Iterator[Frame]:
            for shot, frames in find_shots(self.frames.layout.shots, chunk):
                for frame in self._finish(frames, shot.look):
                    stop_if_abandoned()
                    done = self._encoded_count + frame.index - chunk.start
                    progress.stage("encoding", done, total=max(self._open_count, done + 1))
                    yield frame

        self._write_frames(files, report_frames)

    def _write_frames(self, files: list[Path], read_frames: Callable[[], Iterable[Frame]]) -> None:
        job, times = self._inputs.job, self._inputs.source.times
        write_chunk(files, job.output, read_frames, times, self._inputs.output_info, job.settings)

    def _finish(self, frames: range, look: int) -> Iterator[Frame]:
        """Yields the finished frames with these indices, which all have one look."""
        inputs = self._inputs
        schedule = inputs.open_schedule(look, self._masks)
        settings, is_painted = inputs.looks[look].settings, bool(inputs.job.paintings)
        finisher = FrameFinisher(settings, inputs.job.render_format, schedule, is_painted)
        images = parallel_map(self.frames.read_frame, frames)
        return finisher.finish_all(
            map(inputs.source.to_frame, frames, images, strict=True),
            lambda needs_original: self._cursors[needs_original].read(frames),
            inputs.output_info.has_alpha,
        )

    @cached_property
    def _masks(self) -> list[MaskReader]:
        return self._inputs.open_masks(self._inputs.output_source)
