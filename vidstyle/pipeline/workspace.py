"""On-disk storage of stylized frames and checkpoints, from which a job resumes bit-identically.

    OUTPUT.vidstyle/
      job.json            the job's fingerprint, frame count and model, and the ends of shorter runs
      00003/              one directory per shot
        0000012.png       a stylized frame, before compositing
        split.json        if the shot is split, the first frames of its segments 1, 2, …
        state-0.npz       the checkpoint of the last saved keyframe of segment 0
        state-0.48        its copy from before a shorter run, of 48 frames
        complete-0        marks a segment whose frames are all saved
      masks/              tracked masks; see `vidstyle.pipeline.masks`

The process that runs the job locks the directory. Ray workers do not: two workers that stylize the
same segment write identical frames.
"""

from __future__ import annotations

import json
import logging
import shutil
from bisect import bisect_right
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Self

import cv2
import numpy as np
from filelock import FileLock, Timeout

from vidstyle.errors import MediaError, UsageError, WorkspaceError
from vidstyle.media.images import atomic_write, read_image, write_with_opencv
from vidstyle.types import ImageArray, MediaInfo

logger = logging.getLogger(__name__)

MASKS_DIRECTORY = "masks"
_PNG_OPTIONS = cv2.IMWRITE_PNG_COMPRESSION, 0, cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_NONE
"""Compressing strokes saves about a quarter of the space, and takes ten times as long."""


def read_manifest(directory: Path) -> dict[str, Any]:
    """Returns the contents of a workspace's `job.json`, which are empty if there is none."""
    try:
        return json.loads((directory / "job.json").read_bytes())
    except (FileNotFoundError, NotADirectoryError):
        return {}
    except ValueError:
        raise WorkspaceError(f"{directory}: job.json is damaged; delete the directory") from None


class Workspace:
    """The stylized frames of a job. As a context manager, it holds the job's lock.

    Args:
        directory: see `Job.workspace_directory`.
        fingerprint: see `Job.fingerprint`. Saved frames are reused only if it matches.
        frames: the job's number of frames.
        model: the name of the job's network, for `Job.with_saved_model`.
    """

    def __init__(
        self,
        directory: Path,
        fingerprint: Mapping[str, str],
        frames: int = 0,
        model: str | None = None,
    ) -> None:
        self.directory = directory
        self._fingerprint = fingerprint
        self._frame_indices = set(range(frames))
        self._model = model
        self._lock = FileLock(self.directory / "lock", timeout=0)

    def __enter__(self) -> Self:
        """Creates or reopens the workspace, and locks it.

        Raises:
            WorkspaceError: it is locked by another process, or cannot be written.
            UsageError: it contains frames with a different fingerprint.
        """
        with translate_write_errors(self.directory):
            self.directory.mkdir(parents=True, exist_ok=True)
            with self._lock:
                self._prepare()
                self._lock.acquire()  # the lock is re-entrant; this holds it until `__exit__`
        return self

    def __exit__(self, exception_type: type[BaseException] | None, *_: object) -> None:
        """Releases the lock. Removes the workspace if the job failed before saving anything."""
        has_masks = any(self.directory.glob(f"{MASKS_DIRECTORY}/*/*.png"))
        if exception_type is not None and not (self.files() or has_masks):
            self.remove()
        self._lock.release()

    def _prepare(self) -> None:
        frames = len(self._frame_indices)
        manifest: dict[str, Any] = {"frames": frames, "ends": [], "model": self._model}
        manifest.update(self._fingerprint)
        saved = read_manifest(self.directory)
        if self.files() and saved:
            self._check_manifest(saved)
            manifest["ends"] = self._update_ends(saved.get("ends", []))
            if self._has_extra_frames():
                manifest["frames"] = saved["frames"]
        else:  # without frames, or left over from an interrupted deletion
            for subdirectory in self.directory.glob("*/"):
                if subdirectory.name != MASKS_DIRECTORY or saved != manifest:
                    shutil.rmtree(subdirectory)
        with atomic_write(self.directory / "job.json") as temporary:
            temporary.write_text(json.dumps(manifest, indent=2), "utf-8")

    def _update_ends(self, ends: list[int]) -> list[int]:
        """Undoes the ends of runs that were shorter than this one, and returns those that remain.

        A run with an earlier `run.end` completes its last segment as if the shot ended there.
        """
        frames = len(self._frame_indices)
        for end in sorted(ends):
            if end < frames and (segment := self._find_segment(end - 1)):
                segment.roll_back(end)
        ends = [end for end in ends if end >= frames]
        last = self._find_segment(frames - 1)
        has_end = frames in ends or self.is_complete or (last and last.is_complete)
        if self._has_extra_frames() and not has_end:
            for checkpoint in self.directory.glob("*/state-*.npz"):
                shutil.copyfile(checkpoint, checkpoint.with_suffix(f".{frames}"))
            ends.append(frames)
        return ends

    def _find_segment(self, index: int) -> ShotWorkspace | None:
        """Returns the segment of a frame, if that has been saved."""
        file = self.files().get(index)
        if file is None:
            return None
        shot = int(file.parent.name)
        return self.shot(shot, bisect_right(self.shot(shot).load_split(), index))

    def _check_manifest(self, manifest: dict[str, Any]) -> None:
        """Raises UsageError unless this job can reuse the frames that `manifest` describes."""
        changed = [name for name, value in self._fingerprint.items() if manifest.get(name) != value]
        # A job cannot be extended: its last frame was stylized as the end of a shot.
        if len(self._frame_indices) > manifest["frames"]:
            changed.append("--end")
        if changed:
            raise UsageError(
                f"{self.directory}: contains {len(self.files())} frames "
                f"stylized with a different {' and '.join(changed)}; "
                "use --fresh to delete them, or choose another output"
            )

    def files(self) -> dict[int, Path]:
        """Returns the files of the saved frames, by frame index."""
        return {int(path.stem): path for path in self.directory.glob("*/[0-9]*.png")}

    def shot(self, index: int, segment: int = 0) -> ShotWorkspace:
        """Returns the part of the workspace that holds one shot."""
        return ShotWorkspace(self.directory / f"{index:05}", segment)

    @property
    def is_complete(self) -> bool:
        """Whether every frame of the job has been saved."""
        return self.files().keys() >= self._frame_indices

    def count_saved(self) -> int:
        """Returns how many of the job's frames have been saved."""
        return len(self.files().keys() & self._frame_indices)

    def _has_extra_frames(self) -> bool:
        """Returns whether the workspace has frames past this job's end."""
        return not self.files().keys() <= self._frame_indices

    def clear(self) -> None:
        """Deletes the workspace of an earlier run. Raises WorkspaceError if it is locked."""
        if self.directory.exists():
            with translate_write_errors(self.directory):
                self._lock.acquire()
                self._delete()

    def remove(self) -> None:
        """Deletes the workspace, unless it has frames past this job's end."""
        if self._has_extra_frames():
            logger.warning(
                "keeping %s, which contains later frames; run without --end to resume from them",
                self.directory,
            )
        else:
            self._delete()

    def _delete(self) -> None:
        # Delete the manifest first, so that the remains of an interrupted deletion are not reused.
        (self.directory / "job.json").unlink(missing_ok=True)
        self._lock.release()  # Windows cannot delete a locked file
        shutil.rmtree(self.directory, ignore_errors=True)

    def check_disk_space(self, info: MediaInfo) -> None:
        """Logs a warning if the remaining frames are unlikely to fit on the disk."""
        remaining_frames = info.frames - self.count_saved()
        required_bytes = 3 * info.bytes_per_channel * info.width * info.height * remaining_frames
        free_bytes = shutil.disk_usage(self.directory).free
        if required_bytes > free_bytes:
            logger.warning(
                "%s: needs about %.1f GB of temporary disk space, but only %.1f GB are free; "
                "free some, or choose another disk with --workspace",
                self.directory,
                required_bytes / 1e9,
                free_bytes / 1e9,
            )


class ShotWorkspace:
    """The stylized frames of one shot, and the checkpoint of one of its segments."""

    def __init__(self, directory: Path, segment: int) -> None:
        self.directory = directory
        self._segment = segment
        self._checkpoint_file = directory / f"state-{segment}.npz"
        self._complete_file = directory / f"complete-{segment}"
        self._split_file = directory / "split.json"

    @property
    def is_complete(self) -> bool:
        """Whether `mark_complete` has been called for the segment."""
        return self._complete_file.exists()

    def load_split(self) -> list[int]:
        """Returns the first frames of the shot's segments, except the first one."""
        return json.loads(self._split_file.read_bytes()) if self._split_file.exists() else []

    def save_split(self, starts: list[int]) -> None:
        """Records the result of `load_split`. Raises WorkspaceError if it cannot be written."""
        with translate_write_errors(self.directory), atomic_write(self._split_file) as temporary:
            temporary.write_text(json.dumps(starts), "utf-8")

    def saved_indices(self) -> set[int]:
        """Returns the indices of the shot's saved frames."""
        return {int(path.stem) for path in self.directory.glob("[0-9]*.png")}

    def file(self, index: int) -> Path:
        """Returns the path of a frame, which exists once the frame has been saved."""
        return self.directory / f"{index:07}.png"

    def load_checkpoint(self) -> tuple[int, dict[str, Any] | None]:
        """Returns the frame index and arrays of the last checkpoint, or (-1, None)."""
        with suppress(Exception):  # missing or corrupt: restart the segment
            with self._checkpoint_file.open("rb") as file:
                checkpoint = dict(np.load(file))
            return int(checkpoint.pop("after_frame")), checkpoint
        return -1, None

    def save_frame(self, index: int, image: ImageArray) -> None:
        """Saves a stylized frame. Raises WorkspaceError if the disk is full or not writable."""
        path = self.file(index)
        with translate_write_errors(path):
            _write_png(path, image)

    def save_checkpoint(self, index: int, checkpoint: Mapping[str, Any]) -> None:
        """Saves the checkpoint of a frame, after `save_frame` for it and all earlier ones."""
        path = self._checkpoint_file
        arrays: dict[str, Any] = {**checkpoint, "after_frame": index}
        with translate_write_errors(path), atomic_write(path) as temporary:
            np.savez(temporary, **arrays)

    def mark_complete(self) -> None:
        """Records that all frames of the segment are saved, and deletes its checkpoint."""
        with translate_write_errors(self.directory):
            self._complete_file.touch()
            self._checkpoint_file.unlink(missing_ok=True)

    def roll_back(self, end: int) -> None:
        """Returns the segment to its checkpoint from before the run that stopped at frame `end`."""
        self._complete_file.unlink(missing_ok=True)
        self._checkpoint_file.unlink(missing_ok=True)
        with suppress(FileNotFoundError):  # it had none
            self._checkpoint_file.with_suffix(f".{end}").replace(self._checkpoint_file)
        first = [0, *self.load_split()][self._segment]
        checkpoint_index, _ = self.load_checkpoint()
        for index in range(max(first, checkpoint_index + 1), end):
            self.file(index).unlink(missing_ok=True)


def _write_png(path: Path, image: ImageArray) -> None:
    with atomic_write(path) as temporary:
        write_with_opencv(temporary, image, *_PNG_OPTIONS)


def read_stylized_frame(file: Path) -> ImageArray:
    """Reads a frame from a workspace.

    Raises:
        WorkspaceError: the file is corrupt. Its shot is deleted, so the next run recomputes it.
    """
    try:
        return read_image(file)
    except MediaError:
        shutil.rmtree(file.parent, ignore_errors=True)  # another thread may be deleting it too
        raise WorkspaceError(
            f"{file}: corrupt frame; run the same command again to recompute its shot"
        ) from None


@contextmanager
def translate_write_errors(path: Path) -> Iterator[None]:
    """Re-raises lock timeouts and write errors as WorkspaceError."""
    try:
        yield
    except Timeout:
        raise WorkspaceError(
            f"{path}: in use by another vidstyle process; wait for it, or choose another output"
        ) from None
    except (OSError, MediaError) as error:
        cause = error.__cause__ or error
        reason = getattr(cause, "strerror", cause)
        raise WorkspaceError(
            f"cannot write to {path}: {reason}; "
            "saved frames are kept, so fix the problem and run the same "
            "command again to resume, or start over on another disk with --workspace"
        ) from None
