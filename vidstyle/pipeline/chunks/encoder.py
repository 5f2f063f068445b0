"""Finishes and encodes the chunks of a job in background threads, while stylization goes on."""

import logging
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import CancelledError, Future
from functools import partial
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
from vidstyle.types import Frame, ImageArray

logger = logging.getLogger(__name__)

_MAX_HELD_FRAMES = 32
"""Number of stylized frames per encoder that may wait in memory. Frames arrive one keyframe
interval at a time. An encoder that falls further behind reads the saved copies."""


class ChunkEncoder:
    """Finishes stylized frames and encodes them into chunks.

    With `CORES_PER_ENCODER` cores, the encoding of a chunk starts with its first frame, and takes
    the frames from memory. Otherwise, it starts with its last frame.

    Use the encoder as a context manager. Leaving the `with` block abandons the chunks that are
    being encoded, and keeps their frames.
    """

    def __init__(self, inputs: JobInputs, chunks: ChunkStore) -> None:
        self.frames = chunks.frames
        self._inputs = inputs
        self._chunks = chunks
        self._starts_early = count_cores() >= CORES_PER_ENCODER
        self._max_tasks = count_encoders()
        self._lanes = TaskQueue(is_lane=True)
        self._tasks: deque[Future[None]] = deque()
        """The chunks that are being encoded, or wait for that, oldest first."""
        self._latest: range | None = None
        """The chunk of the latest task."""
        self._images: dict[int, ImageArray] = {}
        self._awaited: range | None = range(0)
        """Indices of the frames that an encoder has to wait for, or None once it is closed."""
        self._arrival = Condition()
        self._open_count = sum(map(len, chunks.open_chunks()))
        self._encoded_count = 0
        self._idle_readers: list[_InputReader] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._await(None)
        self._lanes.close()

    def advance(self, index: int, image: ImageArray, stop: int) -> None:
        """Takes a saved frame, and starts encoding its chunk, if it is time.

        The call blocks if the encoders are more than `MAX_BACKLOG_FRAMES` frames behind.

        Args:
            image: the stylized frame, which must not be modified afterwards.
            stop: the index up to which the caller will pass, in order, all frames that are missing.
        """
        chunk = self.frames.chunk_of(index)
        is_last = index + 1 in (chunk.stop, stop)
        is_started = chunk == self._latest
        is_due = not is_started and (self._starts_early or is_last)
        is_due = is_due and self._chunks.has_all_frames(chunk, range(index, stop))
        if (is_started or is_due) and len(self._images) < self._max_tasks * _MAX_HELD_FRAMES:
            self._images[index] = image
        self._await(range(index + 1, stop))
        if is_due:
            turn = self._tasks[-self._max_tasks] if len(self._tasks) >= self._max_tasks else None
            self._tasks.append(self._lanes.submit(self._store, chunk, Progress(), after=turn))
            self._latest = chunk
        is_behind = is_last or index - chunk.start >= MAX_BACKLOG_FRAMES
        self._collect(self._max_tasks - (chunk != self._latest) if is_behind else len(self._tasks))

    def finish(self) -> None:
        """Waits for the chunks that are being encoded."""
        self._await(range(0))
        self._collect(0)

    def encode_ready_chunks(self, progress: Progress) -> None:
        """Encodes each remaining chunk whose frames are all saved, on the calling thread.

        Progress is reported as the stage "encoding", in frames of the chunks that were open.
        """
        if self._tasks:  # a background thread must not call `progress`
            progress.stage("encoding", self._encoded_count, total=self._open_count)
        self.finish()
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
                self.delete_damaged_frames({*chunk}.difference(self._awaited or ()))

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
                self.frames.delete_damaged_frame(index)

    def _collect(self, max_pending: int) -> None:
        """Waits until at most `max_pending` tasks remain, and raises the error of a failed task."""
        while self._tasks and (len(self._tasks) > max_pending or self._tasks[0].done()):
            self._tasks.popleft().result()

    def _await(self, indices: range | None) -> None:
        """Names the frames that are still to come. All others are then read without waiting."""
        with self._arrival:
            self._awaited = indices
            self._arrival.notify_all()

    def _wait_for(self, index: int) -> int:
        """Returns a frame's index once the frame is saved."""
        with self._arrival:
            self._arrival.wait_for(lambda: index not in (self._awaited or ()))
        if self._awaited is None:
            raise CancelledError
        return index

    def _read_image(self, index: int) -> ImageArray:
        image = self._images.pop(index, None)
        return self.frames.read_frame(index) if image is None else image

    def _write(self, chunk: range, progress: Progress, files: list[Path]) -> None:
        """Finishes the frames of a chunk, and encodes them into `files`."""

        def report_frames() -> Iterator[Frame]:
            for shot, frames in find_shots(self.frames.layout.shots, chunk):
                for frame in self._finish(frames, shot.look, reader):
                    stop_if_abandoned()
                    done = self._encoded_count + frame.index - chunk.start
                    progress.stage("encoding", done, total=max(self._open_count, done + 1))
                    yield frame

        try:
            reader = self._idle_readers.pop()
        except IndexError:
            reader = _InputReader(self._inputs)
        self._write_frames(files, report_frames)
        self._idle_readers.append(reader)

    def _write_frames(self, files: list[Path], read_frames: Callable[[], Iterable[Frame]]) -> None:
        job, times = self._inputs.job, self._inputs.source.times
        write_chunk(files, job.output, read_frames, times, self._inputs.output_info, job.settings)

    def _finish(self, frames: range, look: int, reader: _InputReader) -> Iterator[Frame]:
        """Yields the finished frames with these indices, which all have one look."""
        inputs = self._inputs
        schedule = inputs.open_schedule(look, reader.masks)
        settings, is_painted = inputs.looks[look].settings, bool(inputs.job.paintings)
        finisher = FrameFinisher(settings, inputs.job.render_format, schedule, is_painted)
        images = parallel_map(self._read_image, map(self._wait_for, frames))
        stylized = map(inputs.source.to_frame, frames, images, strict=True)
        return finisher.finish_all(
            stylized, partial(reader.read, frames), inputs.output_info.has_alpha
        )


class _InputReader:
    """The input and the masks for one encoder, which keep their position for its next chunk."""

    def __init__(self, inputs: JobInputs) -> None:
        self.masks = inputs.open_masks(inputs.output_source)
        sources = inputs.source, inputs.output_source
        self._cursors = [FrameCursor(partial(inputs.source.frame_pairs, x)) for x in sources]

    def read(self, frames: range, needs_original: bool) -> Iterator[tuple[Frame, Frame]]:
        return self._cursors[needs_original].read(frames)
