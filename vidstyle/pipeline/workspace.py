"""The temporary files of a job, from which an interrupted job resumes bit-identically.

    OUTPUT.vidstyle/
      job.json                      the job's fingerprint (`compute_fingerprint`) and bit depth
      lock, owner                   the job's lock, and the process that has taken the lock
      paintings/0000400.png         a copy of this frame's painting, from when the job began
      paintings/origin              the digest of the paths that `--keyframes` has named
      scans/0000400.npz             letterbox and illumination gain of the shot from this frame on
      frames/0000512.png            a stylized frame, before compositing
      checkpoints/0000504.npz       the state after a keyframe
      chunks/0000250-0000499.mp4    a chunk: these frames, composited and encoded
      chunks/0000250-0000499.json   the chunk's record; see `vidstyle.pipeline.chunks`
      splits/0000400.json           where the shot that starts at this frame is split into segments
      masks/                        tracked masks; see `vidstyle.pipeline.tracked_masks`

The numbers are frame indices. A frame is *finished* if the frame is in `frames/` or in a chunk.
No other record of progress exists, so deleting a damaged file makes the job recompute the file.
A file counts as damaged only if its bytes were read and are wrong. A failed read stops the job.

The process that runs the job locks the directory. Workers do not: two workers that stylize the
same segment write identical files.

A workspace is untrusted, since a downloaded project can carry one. `Workspace.check_ownership`
refuses foreign directories and all links, so a path below the workspace cannot lead elsewhere.
Paths are built from frame indices, never from a file's content. Files are replaced, not rewritten,
since a file can have a hard link outside the workspace.
"""

from __future__ import annotations

import json
import logging
import os
import platform
import re
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from io import BytesIO
from pathlib import Path
from secrets import token_hex
from typing import Any, Self, get_args

import cv2
import numpy as np
from filelock import FileLock, Timeout
from PIL.PngImagePlugin import PngImageFile

from vidstyle.errors import MediaError, UsageError, VidstyleError, WorkspaceError
from vidstyle.media.images import atomic_write, write_with_opencv
from vidstyle.media.paintings import Paintings
from vidstyle.paths import delete_spent_file, flush_to_disk, walk_tree
from vidstyle.pipeline.own_files import delete_own_paths
from vidstyle.types import BitDepth, ImageArray, PeopleDetector

logger = logging.getLogger(__name__)

CHUNK_FRAMES = 250
"""Number of frames per chunk, the part of a video that is encoded at a time.

x264 inserts a keyframe this often anyway, so shorter chunks would enlarge the output. Longer chunks
would need more temporary space: 250 frames of 1080p take 1.6 GB.
"""
VERSION_KEY = "version of vidstyle"
"""Name under which a job's fingerprint holds the version of vidstyle."""
BIT_DEPTH_KEY = "bit depth"
"""Name under which `job.json` holds the most bits per channel that the stylized frames have."""
DETECTOR_KEY = "detector of people"
"""Name under which a job's fingerprint holds the `PeopleDetector` of the stylized frames."""
PAINTINGS_KEY = "--keyframes"
"""Name under which a job's fingerprint holds the `Paintings.digest`."""
MASKS_DIRECTORY = "masks"
"""Name of the subdirectory of a workspace that holds the tracked masks."""
_INDEX_PATTERN = "[0-9]{7}"
"""Regular expression for a frame index in a file name."""
_OWNER_PATTERN = rb"[0-9]+ on .*"
"""Regular expression for the content of the file `owner`: a process and its host."""
_UNCLAIMED_PATTERN = r"(\._)?(lock|\.owner\.part|\.DS_Store)"
"""Regular expression for the file names in a workspace that has no `owner` yet, or no longer."""
_MAX_WINDOWS_PATH_CHARACTERS = 259
"""Length of the longest path that Windows accepts by default."""
_PNG_OPTIONS = cv2.IMWRITE_PNG_COMPRESSION, 0, cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_NONE
"""OpenCV's options for an uncompressed PNG. Compressing a stylized frame saves about a quarter of
the space, and takes ten times as long."""


class UnreadableFrameError(MediaError):
    """A saved frame is damaged, or another worker has encoded and deleted the frame."""


def read_manifest(directory: Path) -> dict[str, Any]:
    """Returns the contents of a workspace's `job.json`, or an empty dict if the file is missing.

    Raises:
        WorkspaceError: the file cannot be read, or is not a JSON object.
    """
    file = directory / "job.json"
    with suppress(ValueError, RecursionError):
        manifest = json.loads(read_file(file)) if file.exists() else {}
        if isinstance(manifest, dict):
            return manifest
    raise WorkspaceError(f"{directory}: job.json is damaged; delete the directory")


class Workspace:
    """The directory with a job's temporary files. As a context manager, it holds the job's lock.

    Args:
        directory: the path of the workspace, from `Job.workspace_directory`.
        fingerprint: the file hashes and settings that determine the frames; see
            `find_workspace`. Needed only to use the workspace as a context manager.
        paintings: the job's paintings, of which the context manager saves copies.

    Attributes:
        move_marker: a file that exists while finished frames are being moved into an output
            directory; see `chunks.is_output_partly_moved`.
    """

    def __init__(
        self,
        directory: Path,
        fingerprint: Mapping[str, str] | None = None,
        paintings: Paintings | None = None,
    ) -> None:
        self.directory = directory
        self.chunk_directory = directory / "chunks"
        self.move_marker = self.chunk_directory / "moving"
        self._fingerprint = fingerprint or {}
        self._paintings = paintings
        self._origin_file = directory / "paintings" / "origin"
        self._owner_file = directory / "owner"
        self._lock_file = directory / "lock"
        self._lock = FileLock(self._lock_file, timeout=0)

    def __enter__(self) -> Self:
        """Creates or reopens the workspace, and locks it."""
        self.check_ownership()
        with translate_disk_errors(self.directory):
            self.directory.mkdir(parents=True, exist_ok=True)
            with self._lock:
                _write_text(self._owner_file, f"{os.getpid()} on {platform.node()}")
                self._prepare()
                if self._paintings:
                    self._save_paintings(self._paintings)
                self._lock.acquire()  # the lock is re-entrant; this holds it until `__exit__`
        return self

    def __exit__(self, exception_type: type[BaseException] | None, *_: object) -> None:
        """Releases the lock. Removes the workspace if the job failed before saving anything."""
        if exception_type is not None:
            with suppress(VidstyleError):  # the job's own error is reported, and nothing deleted
                if not (self.finished_frames() or self._list(MASKS_DIRECTORY, ".*")):
                    self.remove()
        self._lock.release()

    def check_ownership(self) -> None:
        """Checks that the workspace is missing, or else is vidstyle's and free of links.

        Links above the workspace are allowed. The check changes no file.

        Raises:
            UsageError: using the workspace could change files that are not the job's.
            WorkspaceError: the workspace cannot be read.
        """
        advice = "move it away, or put the temporary files elsewhere with --workspace"
        with translate_disk_errors(self.directory, "read"), suppress(FileNotFoundError):
            for path, is_regular in walk_tree(self.directory):
                if not is_regular:
                    raise UsageError(f"{path} is a link or a special file; {advice}")
            if self.directory.exists() and not self._is_own_directory():
                raise UsageError(f"{self.directory} is not a workspace of vidstyle; {advice}")

    def _is_own_directory(self) -> bool:
        """Returns whether vidstyle has claimed the directory, or the directory holds no data."""
        if not self.directory.is_dir():
            return False
        # Only a file system without locks has a process number in `lock`.
        is_lock_empty = not (self._lock_file.exists() and self._lock_file.stat().st_size)
        if not is_lock_empty and self._lock_file.stat().st_nlink > 1:
            return False  # locking can empty the file, also under its other name
        paths = self.directory.iterdir()
        if all(re.fullmatch(_UNCLAIMED_PATTERN, path.name) and not path.is_dir() for path in paths):
            return is_lock_empty or read_file(self._lock_file)[:1].isdigit()
        has_owner = re.fullmatch(_OWNER_PATTERN, read_file(self._owner_file)) is not None
        return has_owner or VERSION_KEY.encode() in read_file(self.directory / "job.json")

    def list_paths(self) -> list[Path]:
        """Returns the existing files and directories of the workspace, which no job may read."""
        with suppress(OSError):  # `check_ownership` reports the error, for this job alone
            return [path for path, is_regular in walk_tree(self.directory) if is_regular]
        return []

    def _list(self, subdirectory: str, pattern: str) -> list[str]:
        """Returns the sorted stems of a subdirectory's files that match a regular expression."""
        path = self.directory / subdirectory
        with translate_disk_errors(path, "read"), suppress(FileNotFoundError):
            names = (name for name in os.listdir(path) if re.fullmatch(pattern, name))
            return sorted(Path(name).stem for name in names)
        return []

    def _prepare(self) -> None:
        """Makes the locked workspace ready for this job, to resume or to start anew.

        If an earlier run has finished any frame, nothing is deleted, and the fingerprint in
        `job.json` must be this job's. Otherwise, leftover files are deleted, except for masks that
        were tracked under the same fingerprint, and `job.json` gets this job's fingerprint.

        Raises:
            UsageError: the finished frames stem from other inputs, settings or another version.
        """
        saved = read_manifest(self.directory)
        if saved and self.finished_frames():
            changed = [
                name for name, value in self._fingerprint.items() if saved.get(name) != value
            ]
            if VERSION_KEY in changed:  # other versions have other settings too
                raise UsageError(
                    f"{self.directory}: this job was begun with vidstyle {saved.get(VERSION_KEY)}; "
                    "finish it with that version, or use --fresh to delete the frames"
                )
            if changed:
                recipe = '; to stylize in parts, see "Splitting a shot" in docs/recipes.md'
                raise UsageError(
                    f"{self.directory}: contains frames stylized with a different "
                    f"{' and '.join(changed)}; repeat the earlier command to finish that job, "
                    "use --fresh to delete the frames, or choose another output"
                    + (recipe if "--end" in changed else "")
                )
            return
        kept = {"job.json", "lock", "owner", *[MASKS_DIRECTORY] * (saved == self._fingerprint)}
        delete_own_paths(  # remains of an interrupted deletion
            self.directory, lambda path: path.relative_to(self.directory).parts[0] not in kept
        )
        _write_text(self.directory / "job.json", json.dumps(self._fingerprint, indent=2))

    def check_windows_limit(self, frame_names: Iterable[str]) -> None:
        """Raises UsageError if a path in the workspace would be too long for Windows.

        Args:
            frame_names: the file names that the frames of a chunk can have.
        """
        name = max([self.record_file(range(1)).name, *frame_names], key=len)
        longest = str(self.name_staging_directory() / f".part{name}")  # as in `atomic_write`
        if len(longest) > _MAX_WINDOWS_PATH_CHARACTERS and not longest.startswith("\\\\?\\"):
            raise UsageError(
                f"{self.directory}: the path is too long for Windows; "
                "choose a shorter output, or a short directory with --workspace"
            )

    def clear(self) -> None:
        """Deletes the workspace of an earlier run. Raises WorkspaceError if it is locked."""
        self.check_ownership()
        if self.directory.exists():
            with translate_disk_errors(self.directory):
                self._lock.acquire()
                self.remove()

    def remove(self) -> None:
        """Deletes the locked workspace, except for files that a user has put there."""
        self.check_ownership()  # hours may have passed since the last check
        # The manifest goes first, so that the remains of an interrupted deletion are not reused.
        delete_spent_file(self.directory / "job.json")
        # The file `owner` goes last, so that such remains are still recognised as a workspace.
        claim = {self._lock_file, self._owner_file}
        delete_own_paths(self.directory, lambda path: path not in claim, delete_spent_file)
        is_empty = {path.name.removeprefix("._") for path in self.directory.glob("*")} <= {
            "lock",
            "owner",
        }
        self._lock.release()  # Windows cannot delete a locked file
        if is_empty:
            shutil.rmtree(self.directory, ignore_errors=True)

    # Frames and chunks ------------------------------------------------------------------------

    def frame_file(self, index: int) -> Path:
        """Returns the path under which the stylized frame with this index is saved."""
        return self.directory / "frames" / f"{index:07}.png"

    def record_file(self, chunk: range) -> Path:
        """Returns the path of a chunk's JSON record, which exists once the chunk is encoded."""
        return self.chunk_directory / f"{chunk[0]:07}-{chunk[-1]:07}.json"

    def name_staging_directory(self) -> Path:
        """Returns a new path for the hidden directory in which a chunk is encoded."""
        return self.chunk_directory / f".{token_hex(3)}"

    def saved_frames(self) -> set[int]:
        """Returns the indices of the frames that exist as files."""
        return {*map(int, self._list("frames", rf"{_INDEX_PATTERN}\.png"))}

    def encoded_chunks(self) -> list[range]:
        """Returns the range of frame indices of each encoded chunk, in ascending order."""
        stems = self._list("chunks", rf"{_INDEX_PATTERN}-{_INDEX_PATTERN}\.json")
        bounds = (map(int, stem.split("-")) for stem in stems)
        return [range(first, last + 1) for first, last in bounds if first <= last]

    def finished_frames(self) -> set[int]:
        """Returns the indices of the frames that are saved or encoded."""
        # List the frames first: a frame is deleted only after its chunk has been recorded.
        return self.saved_frames().union(*self.encoded_chunks())

    def read_choices(self) -> tuple[BitDepth | None, PeopleDetector | None]:
        """Returns the bit depth and the detector of the finished frames, each None if unknown."""
        self.check_ownership()  # the workspace is not locked yet
        saved = read_manifest(self.directory)
        if BIT_DEPTH_KEY not in saved or not self.finished_frames():
            return None, None
        bit_depth: BitDepth = 8 if saved[BIT_DEPTH_KEY] == "8" else 16
        detector = saved.get(DETECTOR_KEY)
        return bit_depth, detector if detector in get_args(PeopleDetector) else None

    def save_frame(self, index: int, image: ImageArray) -> None:
        """Saves a stylized frame, (H, W, 3), as an uncompressed PNG."""
        path = self.frame_file(index)
        with translate_disk_errors(path):
            _write_png(path, image)

    def read_frame(self, index: int) -> ImageArray:
        """Reads a saved frame, (H, W, 3).

        Raises:
            UnreadableFrameError: the frame's file is missing or damaged.
            WorkspaceError: the file cannot be read.
        """
        file = self.frame_file(index)
        data = read_file(file)
        try:
            PngImageFile(BytesIO(data)).verify()  # OpenCV would print its errors
        except (OSError, SyntaxError, ValueError, IndexError):
            raise UnreadableFrameError(f"{file} is missing or damaged") from None
        pixels = np.frombuffer(data, np.uint8)
        return np.asarray(cv2.imdecode(pixels, cv2.IMREAD_COLOR_RGB | cv2.IMREAD_ANYDEPTH))

    # Paintings --------------------------------------------------------------------------------

    def find_paintings(self, origin: str) -> tuple[object, dict[int, Path]]:
        """Returns the digest of an interrupted job's paintings, and their copies by frame index.

        There are no copies without finished frames, or if the job had another `Paintings.origin`.
        The caller must check the copies.
        """
        self.check_ownership()  # the workspace is not locked yet
        if not self.finished_frames() or read_file(self._origin_file) != origin.encode():
            return None, {}
        indices = map(int, self._list("paintings", rf"{_INDEX_PATTERN}\.png"))
        files = {index: self._painting_file(index) for index in indices}
        return read_manifest(self.directory).get(PAINTINGS_KEY), files

    def delete_paintings(self) -> None:
        """Deletes the copies of the paintings, so that no later job takes them for its own."""
        self.check_ownership()
        delete_spent_file(self._origin_file)
        directory = self._origin_file.parent
        delete_own_paths(
            self.directory, lambda path: path.is_relative_to(directory), delete_spent_file
        )

    def _save_paintings(self, paintings: Paintings) -> None:
        for index in paintings:
            with atomic_write(self._painting_file(index)) as temporary:
                temporary.write_bytes(paintings.read_png(index))
        _write_text(self._origin_file, paintings.origin)

    def _painting_file(self, index: int) -> Path:
        return self.directory / "paintings" / f"{index:07}.png"

    # Checkpoints ------------------------------------------------------------------------------

    def checkpoint_file(self, index: int) -> Path:
        """Returns the path of the checkpoint after the keyframe with this index."""
        return self.directory / "checkpoints" / f"{index:07}.npz"

    def find_checkpoints(self, frames: range) -> list[int]:
        """Returns the frame indices in `frames` that have a checkpoint, in ascending order."""
        indices = map(int, self._list("checkpoints", rf"{_INDEX_PATTERN}\.npz"))
        return sorted(index for index in indices if index in frames)

    def load_checkpoint(self, frames: range) -> tuple[int, dict[str, Any]]:
        """Loads the last intact checkpoint among `frames`, and deletes damaged ones after it.

        Returns:
            The index of the first frame after the checkpoint, and the checkpoint's arrays. Without
            a checkpoint, the start of `frames` and an empty dict.
        """
        for index in reversed(self.find_checkpoints(frames)):
            file = self.checkpoint_file(index)
            if arrays := read_arrays(file, "resuming from an earlier frame"):
                return index + 1, arrays
        return frames.start, {}

    def save_checkpoint(self, index: int, arrays: Mapping[str, Any], segment_start: int) -> None:
        """Saves a keyframe's checkpoint. The keyframe and all earlier frames must be saved first.

        The checkpoint replaces the segment's earlier checkpoints in the same chunk. Each chunk thus
        keeps its last checkpoint, from which a damaged frame of the next chunk is recomputed.
        """
        path = self.checkpoint_file(index)
        chunk_start = index - index % CHUNK_FRAMES
        write_arrays(path, arrays)
        with translate_disk_errors(path):
            for earlier in self.find_checkpoints(range(max(segment_start, chunk_start), index)):
                delete_spent_file(self.checkpoint_file(earlier))

    # Shots and segments -----------------------------------------------------------------------

    def scan_file(self, shot_start: int) -> Path:
        """Returns the path of the scan of the shot that starts at this frame index."""
        return self.directory / "scans" / f"{shot_start:07}.npz"

    def load_split(self, shot_start: int) -> list[int]:
        """Returns the frame indices at which a shot is split into segments, if there are any.

        Raises:
            WorkspaceError: the file with the split is damaged.
        """
        file = self._split_file(shot_start)
        try:
            return [*map(int, json.loads(read_file(file)))] if file.exists() else []
        except (ValueError, TypeError, OverflowError):
            raise WorkspaceError(f"{file} is damaged; delete the file and run again") from None

    def save_split(self, shot_start: int, starts: list[int]) -> None:
        """Records the frame indices at which a shot is split into segments, for `load_split`."""
        with translate_disk_errors(self.directory):
            _write_text(self._split_file(shot_start), json.dumps(starts))

    def split_frames(self) -> set[int]:
        """Returns the frame indices at which any shot of the job is split into segments."""
        shot_starts = map(int, self._list("splits", rf"{_INDEX_PATTERN}\.json"))
        return {index for shot_start in shot_starts for index in self.load_split(shot_start)}

    def _split_file(self, shot_start: int) -> Path:
        return self.directory / "splits" / f"{shot_start:07}.json"


def read_file(path: Path) -> bytes:
    """Returns the bytes of a file of a workspace, or no bytes if the file does not exist."""
    with translate_disk_errors(path, "read"), suppress(FileNotFoundError):
        return path.read_bytes()
    return b""


def read_arrays(path: Path, remedy: str) -> dict[str, Any]:
    """Returns the arrays of an .npz file, or an empty dict if the file is missing or damaged.

    A damaged file is deleted, with a warning that ends in `remedy`.

    Raises:
        WorkspaceError: the file cannot be read.
    """
    if not path.exists():
        return {}
    data = read_file(path)
    try:
        return dict(np.load(BytesIO(data)))
    except (MemoryError, ImportError):  # NumPy imports its ZIP reader on first use
        raise
    except Exception:  # damaged files raise errors of many kinds
        logger.warning("%s is damaged; %s", path, remedy)
        path.unlink(missing_ok=True)
        return {}


def write_arrays(path: Path, arrays: Mapping[str, Any]) -> None:
    """Writes an .npz file atomically. Raises WorkspaceError if the disk is full or read-only."""
    with translate_disk_errors(path), atomic_write(path) as temporary:
        np.savez(temporary, **arrays)


def _write_png(path: Path, image: ImageArray) -> None:
    with atomic_write(path) as temporary:
        write_with_opencv(temporary, image, *_PNG_OPTIONS)


def _write_text(path: Path, text: str) -> None:
    with atomic_write(path) as temporary:
        temporary.write_text(text, "utf-8")
        flush_to_disk(temporary)


@contextmanager
def translate_disk_errors(path: Path, action: str = "write to") -> Iterator[None]:
    """Re-raises lock timeouts and disk errors as WorkspaceError: "cannot `action` `path`"."""
    try:
        yield
    except Timeout:
        owner = read_file(path / "owner").decode(errors="replace") or "unknown"
        raise WorkspaceError(
            f"{path}: in use by another vidstyle process (PID {owner}); "
            "wait for it, stop it, or choose another output"
        ) from None
    except (OSError, MediaError) as error:
        cause = error.__cause__ or error
        if isinstance(cause, MediaError):  # an input cannot be read, which has its own message
            raise
        reason = getattr(cause, "strerror", cause)
        raise WorkspaceError(
            f"cannot {action} {path}: {reason}; "
            "saved frames are kept, so fix the problem and run the same "
            "command again to resume, or start over on another disk with --workspace"
        ) from None
