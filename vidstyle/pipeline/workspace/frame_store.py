"""The saved frames, proofs, checkpoints, splits and gaps of a job's shots, by frame index.

A frame is *finished* if the frame is saved, or is in an encoded chunk. No other record of progress
exists, so deleting a damaged file makes the job recompute the file. A file counts as damaged only
if its bytes were read and are wrong. A failed read stops the job.
"""

import json
import re
from bisect import bisect_right
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from io import BytesIO
from itertools import groupby
from pathlib import Path
from typing import Any

import cv2
import numpy as np
from PIL.PngImagePlugin import PngImageFile

from vidstyle.errors import MediaError, WorkspaceError
from vidstyle.media.images.files import write_with_opencv
from vidstyle.paths import atomic_write, delete_spent_file, identify_file
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.disk import (
    list_names,
    read_arrays,
    read_file,
    translate_disk_errors,
    write_arrays,
    write_text,
)
from vidstyle.pipeline.workspace.layout import Layout, StoredShot
from vidstyle.pipeline.workspace.proofs import write_proof
from vidstyle.pipeline.workspace.retention import delete_unretained
from vidstyle.types import Frame, ImageArray

_NAME = re.compile(r"([0-9a-f]{16})-([0-9]{7})\.(png|jpg|npz)")
"""Matches the name of a frame, a proof or a checkpoint: the shot's key, and a position in it."""
_PNG_OPTIONS = cv2.IMWRITE_PNG_COMPRESSION, 0, cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_NONE
"""OpenCV's options for an uncompressed PNG. Compressing a stylized frame saves about a quarter of
the space, and takes ten times as long."""


class UnreadableFrameError(MediaError):
    """A saved frame is damaged, or another worker has encoded and deleted the frame."""


class FrameStore:
    """Reads and writes the files of a job's frames in a workspace. Several processes may do so.

    Args:
        layout: the job's shots and chunks. By default, those that the workspace has recorded.

    Attributes:
        chunks: the frame indices of each chunk → the name of the chunk's files, in order.
    """

    def __init__(self, directory: Path, layout: Layout | None = None) -> None:
        self.directory = directory
        self.workspace = Workspace(directory)
        self.layout = layout = layout or self.workspace.read_layout()
        self.chunks = {range(first, stop): name for first, stop, name in layout.chunks}
        self._chunk_ranges = [*self.chunks]
        self._shots = {shot.key: shot for shot in layout.shots}

    def shot_of(self, index: int) -> StoredShot:
        """Returns the shot that contains the frame with this index."""
        shots = self.layout.shots
        return shots[bisect_right(shots, index, key=lambda shot: shot.first) - 1]

    def chunk_of(self, index: int) -> range:
        """Returns the chunk that contains the frame with this index."""
        chunks = self._chunk_ranges
        return chunks[bisect_right(chunks, index, key=lambda chunk: chunk.start) - 1]

    def _name_file(self, subdirectory: str, index: int, suffix: str) -> Path:
        shot = self.shot_of(index)
        return self.directory / subdirectory / f"{shot.key}-{index - shot.first:07}{suffix}"

    def _list_indices(self, subdirectory: str) -> set[int]:
        """Returns the frame indices that have a file in a subdirectory."""
        matches = filter(None, map(_NAME.fullmatch, list_names(self.directory / subdirectory)))
        files = ((self._shots.get(match[1]), int(match[2])) for match in matches)
        return {shot.first + position for shot, position in files if shot and position < shot.count}

    # Frames and chunks ------------------------------------------------------------------------

    def frame_file(self, index: int) -> Path:
        """Returns the path under which the stylized frame with this index is saved."""
        return self._name_file("frames", index, ".png")

    def record_file(self, chunk: range) -> Path:
        """Returns the path of a chunk's JSON record, which exists once the chunk is encoded."""
        return self.workspace.chunk_directory / f"{self.chunks[chunk]}.json"

    def saved_frames(self) -> set[int]:
        """Returns the indices of the frames that exist as files."""
        return self._list_indices("frames")

    def encoded_chunks(self) -> list[range]:
        """Returns the frame indices of each encoded chunk, in ascending order."""
        names = set(list_names(self.workspace.chunk_directory))
        return [chunk for chunk, name in self.chunks.items() if f"{name}.json" in names]

    def finished_frames(self) -> set[int]:
        """Returns the indices of the frames that are saved or encoded."""
        # List the frames first: a frame is deleted only after its chunk has been recorded.
        return self.saved_frames().union(*self.encoded_chunks())

    def save_frame(self, index: int, image: ImageArray) -> None:
        """Saves a stylized frame, (H, W, 3), as an uncompressed PNG."""
        path = self.frame_file(index)
        with translate_disk_errors(path):
            _write_png(path, image)

    def copy_frame(self, other: FrameStore, origin: int, index: int) -> None:
        """Saves the frame `origin` of a store, with any proof, without taking its space twice."""
        _link(other.frame_file(origin), self.frame_file(index))
        if other.proof_file(origin).exists():
            _link(other.proof_file(origin), self.proof_file(index))

    def read_frame(self, index: int) -> ImageArray:
        """Reads a saved frame, (H, W, 3). Raises UnreadableFrameError if missing or damaged."""
        file = self.frame_file(index)
        data = read_file(file)
        try:
            PngImageFile(BytesIO(data)).verify()  # OpenCV would print its errors
        except OSError, SyntaxError, ValueError, IndexError:
            raise UnreadableFrameError(f"{file} is missing or damaged") from None
        pixels = np.frombuffer(data, np.uint8)
        return np.asarray(cv2.imdecode(pixels, cv2.IMREAD_COLOR_RGB | cv2.IMREAD_ANYDEPTH))

    def delete_frames(self, indices: Iterable[int]) -> None:
        """Deletes the frames that this job no longer needs, unless they are retained."""
        delete_unretained(map(self.frame_file, indices), self.layout, delete_spent_file)

    def delete_damaged_frame(self, index: int) -> None:
        """Deletes a frame that cannot be read, and so is not worth retaining."""
        delete_unretained([self.frame_file(index)], Layout())

    def delete_shot(self, shot: StoredShot) -> None:
        """Deletes a shot's frames and checkpoints, and its split, unless they are retained."""
        frames = self.saved_frames().intersection(shot.frames)
        checkpoints = map(self.checkpoint_file, self.find_checkpoints(shot.frames))
        files = *map(self.frame_file, frames), *checkpoints, self._split_file(shot.first)
        with translate_disk_errors(self.directory):
            delete_unretained(files, self.layout)

    # Proofs -----------------------------------------------------------------------------------

    def proof_file(self, index: int) -> Path:
        """Returns the path of the proof of the frame with this index."""
        return self._name_file("proofs", index, ".jpg")

    def save_proof(self, frame: Frame) -> None:
        """Saves an input frame as the proof of its stylized frame."""
        write_proof(self.proof_file(frame.index), frame.rgb)

    def list_unproven_frames(self) -> list[int]:
        """Returns the saved frames that lack a proof, and were stylized from this job's input.

        The frames that a conformed shot has inherited stem from an earlier input.
        """
        unproven = self.saved_frames() - self._list_indices("proofs")
        for shot_start in {self.shot_of(index).first for index in unproven}:
            if (gaps := self.load_gaps(shot_start)) is not None:
                unproven -= {*self.shot_of(shot_start).frames}.difference(*gaps)
        return sorted(unproven)

    # Checkpoints ------------------------------------------------------------------------------

    def checkpoint_file(self, index: int) -> Path:
        """Returns the path of the checkpoint after the keyframe with this index."""
        return self._name_file("checkpoints", index, ".npz")

    def find_checkpoints(self, frames: range) -> list[int]:
        """Returns the frame indices in `frames` that have a checkpoint, in their order."""
        indices = filter(frames.__contains__, self._list_indices("checkpoints"))
        return sorted(indices, key=frames.index)

    def load_checkpoint(self, frames: range) -> tuple[int, dict[str, Any]]:
        """Loads the last intact checkpoint among `frames`, and deletes damaged ones after it.

        Returns:
            The index of the first frame after the checkpoint, and the checkpoint's arrays. Without
            a checkpoint, the start of `frames` and an empty dict.
        """
        for index in reversed(self.find_checkpoints(frames)):
            file = self.checkpoint_file(index)
            if arrays := read_arrays(file, "resuming from an earlier frame"):
                return index + frames.step, arrays
        return frames.start, {}

    def save_checkpoint(self, index: int, arrays: Mapping[str, Any], segment: range) -> None:
        """Saves a keyframe's checkpoint. The keyframe and all earlier frames must be saved first.

        The checkpoint replaces the segment's earlier checkpoints in the same chunk. Each chunk thus
        keeps its last checkpoint, from which a damaged frame of the next chunk is recomputed.
        """
        write_arrays(self.checkpoint_file(index), arrays)
        earlier = self.find_checkpoints(segment[: segment.index(index)])
        self.delete_checkpoints(filter(self.chunk_of(index).__contains__, earlier))

    def delete_checkpoints(self, indices: Iterable[int]) -> None:
        """Deletes the checkpoints that this job no longer needs, unless they are another job's."""
        with translate_disk_errors(self.directory):
            delete_unretained(map(self.checkpoint_file, indices), self.layout, delete_spent_file)

    # Segments ---------------------------------------------------------------------------------

    def load_split(self, shot_start: int) -> list[int]:
        """Returns the frame indices at which a shot is split into segments, if there are any."""
        file = self._split_file(shot_start)
        try:
            positions = json.loads(read_file(file)) if file.exists() else []
            return [shot_start + int(position) for position in positions]
        except ValueError, TypeError, OverflowError:
            raise WorkspaceError(f"{file} is damaged; delete the file and run again") from None

    def has_split(self, shot_start: int) -> bool:
        """Returns whether `save_split` has been called for a shot, even with no frame indices."""
        return self._split_file(shot_start).exists()

    def save_split(self, shot_start: int, starts: list[int]) -> None:
        """Records the frame indices at which a shot is split into segments, for `load_split`."""
        with translate_disk_errors(self.directory):
            positions = [start - shot_start for start in starts]
            write_text(self._split_file(shot_start), json.dumps(positions))

    def _split_file(self, shot_start: int) -> Path:
        return self.directory / "splits" / f"{self.shot_of(shot_start).key}.json"

    def load_gaps(self, shot_start: int, source: str | None = None) -> list[range] | None:
        """Returns the gaps of a conformed shot, each in the order of its stylization, or else None.

        Args:
            source: if given, the shot counts as conformed only with this source in `save_gaps`.
        """
        file, frames = self._gaps_file(shot_start), self.shot_of(shot_start).frames
        with suppress(ValueError, TypeError, RecursionError):
            stored, gaps = json.loads(read_file(file))
            if source in (None, stored):
                return [frames[first:stop][:: -1 if back else 1] for first, stop, back in gaps]
        return [] if source is None and file.exists() else None

    def save_gaps(self, shot_start: int, missing: Collection[int], source: str = "") -> None:
        """Records the frames that a conformed shot lacks, so that no interruption moves its gaps.

        A gap at the head runs backwards from the first approved frame. Forwards, it would begin
        with other strokes, which then morph into the approved ones.

        Args:
            source: a digest of the frames that the shot has inherited.
        """
        frames = self.shot_of(shot_start).frames
        runs = groupby(range(len(frames)), lambda position: frames[position] in missing)
        gaps = [[*run] for is_missing, run in runs if is_missing]
        records = [(x[0], x[-1] + 1, x[0] == 0 and len(x) < len(frames)) for x in gaps]
        with translate_disk_errors(self.directory):
            write_text(self._gaps_file(shot_start), json.dumps([source, records]))

    def _gaps_file(self, shot_start: int) -> Path:
        return self.directory / "gaps" / f"{self.shot_of(shot_start).key}.json"


def _link(file: Path, target: Path) -> None:
    """Gives a file a second name, or else copies it."""
    if identify_file(target) != identify_file(file):
        with translate_disk_errors(target), atomic_write(target) as temporary:
            try:
                temporary.hardlink_to(file)
            except OSError:  # such as on exFAT
                file.copy(temporary)


def _write_png(path: Path, image: ImageArray) -> None:
    with atomic_write(path) as temporary:
        write_with_opencv(temporary, image, *_PNG_OPTIONS)
