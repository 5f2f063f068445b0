"""Finishes and encodes the chunks of a job in background threads, while stylization goes on."""

import logging
import sys
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import CancelledError, Future, wait
from functools import cached_property, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Condition
from typing import Self

import numpy as np

from vidstyle.concurrency import TaskQueue, count_cores, parallel_map, stop_if_abandoned
from vidstyle.finisher import FrameFinisher
from vidstyle.media.decoding.cursor import FrameCursor
from vidstyle.media.decoding.source import open_source
from vidstyle.media.encoding.output import output_kind, write_chunk
from vidstyle.media.encoding.video_encoder import read_codec_headers
from vidstyle.media.images.files import stack_alpha
from vidstyle.pipeline.chunks.records import find_shots
from vidstyle.pipeline.chunks.store import (
    CORES_PER_ENCODER,
    MAX_BACKLOG_FRAMES,
    ChunkStore,
    count_encoders,
)
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.workspace.frame_store import UnreadableFrameError
from vidstyle.progress import Progress, timed
from vidstyle.types import Frame, ImageArray, MaskReader

logger = logging.getLogger(__name__)

_MAX_HELD_FRAMES = 32
"""Number of stylized frames per encoder that may wait in memory. Frames arrive one keyframe
interval at a time. An encoder that falls further behind reads the saved copies."""


class ChunkEncoder:
    """Finishes stylized frames and encodes them into chunks.

    With `CORES_PER_ENCODER` cores, a chunk is *streamed*: its encoding starts with its first frame,
    and takes the frames from memory. Otherwise, the encoding starts once all frames are saved.

    Use the encoder as a context manager. Leaving the `with` block abandons the chunks that are
    being encoded, and keeps their frames.
    """

    def __init__(self, inputs: JobInputs, chunks: ChunkStore) -> None:
        self.frames = chunks.frames
        self._inputs = inputs
        self._chunks = chunks
        self._can_stream = count_cores() >= CORES_PER_ENCODER
        self._thread_count = count_encoders()
        self._background = TaskQueue[None](self._thread_count)
        self._tasks: dict[range, Future[None]] = {}
        self._images: dict[int, ImageArray] = {}
        self._awaited = range(0)
        """Indices of the frames that the current chunk's encoder has to wait for."""
        self._arrival = Condition()
        self._is_closed = False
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
        self._is_closed = True
        self._await(range(0))
        self._background.close()

    def advance(self, index: int, image: ImageArray, stop: int) -> None:
        """Takes a saved frame, and starts encoding its chunk or the chunk before, if possible.

        The call blocks if the encoders are more than `MAX_BACKLOG_FRAMES` frames behind.

        Args:
            image: the stylized frame, which must not be modified afterwards.
            stop: the index up to which the caller will pass, in order, all frames that are missing.
        """
        chunk = self.frames.chunk_of(index)
        if chunk != self._current_chunk:
            self._end_current_chunk()
            self._current_chunk = chunk
        is_streamed = chunk in self._tasks
        if is_streamed or (
            self._can_stream and self._chunks.has_all_frames(chunk, range(index, stop))
        ):
            if len(self._images) < self._thread_count * _MAX_HELD_FRAMES:
                self._images[index] = image
            self._await(range(index + 1, stop))
            if not is_streamed:
                self._tasks[chunk] = self._background.submit(self._store, chunk, Progress())
        self._backlog_frames += 1
        is_behind = self._backlog_frames > MAX_BACKLOG_FRAMES
        self._collect(self._max_pending if is_behind else sys.maxsize)

    def finish(self) -> None:
        """Encodes the last saved frame's chunk, if all its frames are saved, and waits."""
        self._end_current_chunk()
        self._collect()

    def encode_ready_chunks(self, progress: Progress) -> None:
        """Encodes each remaining chunk whose frames are all saved, on the calling thread.

        Progress is reported as the stage "encoding", in frames of the chunks that were open.
        """
        self._await(range(0))
        self._collect()
        if self._current_chunk in self._tasks:  # a background thread must not call `progress`
            progress.stage("encoding", self._encoded_count, total=self._open_count)
        for chunk in self._chunks.open_chunks():
            self.encode(chunk, progress)

    def encode(self, chunk: range, progress: Progress) -> None:
        """Encodes a chunk on the calling thread, if the chunk is not encoded and has all frames.

        Damaged frames are deleted with a warning. The chunk then stays unencoded until the job has
        stylized those frames again.
        """
        if self._chunks.is_ready(chunk):
            self._store(chunk, progress)

    def _store(self, chunk: range, progress: Progress) -> None:
        try:
            with timed("encoding"):
                self._chunks.store(chunk, partial(self._write, chunk, progress))
            self._encoded_count += len(chunk)
        except UnreadableFrameError:
            if not self._chunks.is_encoded(chunk):
                self.delete_damaged_frames({*chunk}.difference(self._awaited))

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
                write = partial(self._write, chunk, Progress())
            else:
                write = partial(self._write_frames, read_frames=partial(self._decode, chunk))
            chunks.store(chunk, write)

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
        for index in sorted(indices):
            try:
                self.frames.read_frame(index)
            except UnreadableFrameError:
                file = self.frames.frame_file(index)
                logger.warning("%s is damaged; the frame has to be recomputed", file)
                file.unlink(missing_ok=True)

    @property
    def _max_pending(self) -> int:
        """The number of running or queued tasks that leaves a thread for the current chunk."""
        return self._thread_count - (self._current_chunk not in self._tasks)

    def _end_current_chunk(self) -> None:
        """Waits for a thread for the last saved frame's chunk, and submits it unless streamed."""
        self._await(range(0))
        self._collect(self._max_pending)
        chunk, self._current_chunk, self._backlog_frames = self._current_chunk, None, 0
        if chunk is not None and chunk not in self._tasks:
            self._tasks[chunk] = self._background.submit(self.encode, chunk, Progress())

    def _collect(self, max_pending: int = 0) -> None:
        """Waits until at most `max_pending` tasks remain, and raises the error of a failed task."""
        for _ in self._background.results(max_pending):
            pass

    def _await(self, indices: range) -> None:
        """Names the frames that are still to come. All others are then read without waiting."""
        with self._arrival:
            self._awaited = indices
            self._arrival.notify_all()

    def _wait_for(self, index: int) -> int:
        """Returns a frame's index once the frame is saved."""
        with self._arrival:
            self._arrival.wait_for(lambda: index not in self._awaited)
        if self._is_closed:
            raise CancelledError
        return index

    def _read_image(self, index: int) -> ImageArray:
        image = self._images.pop(index, None)
        return self.frames.read_frame(index) if image is None else image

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
        images = parallel_map(self._read_image, map(self._wait_for, frames))

        def read_inputs(needs_original: bool) -> Iterator[tuple[Frame, Frame]]:
            # The cursors and the masks keep their position, so the chunks take turns with them.
            wait(task for chunk, task in self._tasks.copy().items() if chunk.stop <= frames.start)
            return self._cursors[needs_original].read(frames)

        stylized = map(inputs.source.to_frame, frames, images, strict=True)
        return finisher.finish_all(stylized, read_inputs, inputs.output_info.has_alpha)

    @cached_property
    def _masks(self) -> list[MaskReader]:
        return self._inputs.open_masks(self._inputs.output_source)
