"""The directory with the temporary files of a job: its lock, its manifest and its deletion.

    OUTPUT.vidstyle/
      job.json                          the format, and the latest job's `Layout`
      edit.npz                          the edit of the last kept job; see `plan.approval`
      cuts.npz                          the cuts of each input; see `stored_cuts`
      lock, owner                       the job's lock, and the process that has taken the lock
      scans/KEY-0000400.npz             the scan of the shot from this frame of the input on
      frames/KEY-0000012.png            a stylized frame of a shot, before compositing
      proofs/KEY-0000012.jpg            the input of a kept frame; see `proofs`
      checkpoints/KEY-0000024.npz       the state after a keyframe of a shot
      splits/KEY.json                   where a shot is split into segments
      gaps/KEY.json                     the frames that a conformed shot has not inherited
      chunks/0000250-0000499-ID.mp4     a chunk: frames that are composited and encoded
      chunks/0000250-0000499-ID.json    the chunk's record; see `vidstyle.pipeline.chunks.store`
      masks/KEY/                        the tracked masks of a shot
      replaced/frames/, …               the files of the shots that the last job does not show

A key is a digest of all that decides a file's content, and a shot's frames count from its start. A
job therefore finds what it can reuse by name, wherever the shot lies, and overwrites nothing that
another job could reuse. Only a job that has succeeded, and is no trial, deletes the files of
other keys. A kept workspace sets some of them aside instead; see `retention`.

The process that runs the job locks the directory. Workers do not: two workers that stylize the
same segment write identical files.

A workspace is untrusted, since a downloaded project can carry one. `Workspace.check_ownership`
refuses foreign directories and all links, so a path below the workspace cannot lead elsewhere.
Paths are built from hexadecimal keys and numbers only. Files are replaced, not rewritten, since a
file can have a hard link outside the workspace.
"""

import json
import os
import platform
import re
import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Any, Self

from filelock import FileLock
from pydantic import ValidationError

from vidstyle._version import __version__
from vidstyle.errors import UsageError, VidstyleError, WorkspaceError
from vidstyle.paths import delete_spent_file, walk_tree
from vidstyle.pipeline.workspace.disk import (
    list_names,
    move_file,
    read_file,
    translate_disk_errors,
    write_text,
)
from vidstyle.pipeline.workspace.layout import DETECTOR_NAME, Layout
from vidstyle.pipeline.workspace.own_files import list_own_paths
from vidstyle.pipeline.workspace.retention import (
    NAME_START,
    REPLACED,
    SHOT_DIRECTORIES,
    choose_spare_shots,
    delete_unretained,
    find_key,
)

FORMAT = 3
"""Version of the files' names and contents, which is independent of vidstyle's version.
`pipeline.plan.migration` converts earlier formats."""
VERSION_KEY = "version of vidstyle"
"""Name under which `job.json` holds the version of vidstyle that has written the file."""
_LONGEST_PATH = "chunks/.000000/.0000000-0000000-00000000-000.part.jpeg"
"""The longest path that a job writes, relative to the workspace."""
_WORK_DIRECTORIES = "frames", "chunks", "masks", f"{REPLACED}/frames"
"""The subdirectories whose files take long to compute."""
_OWNER_PATTERN = rb"[0-9]+ on .*"
"""Regular expression for the content of the file `owner`: a process and its host."""
_UNCLAIMED_PATTERN = r"(\._)?(lock|\.owner\.part|\.DS_Store)"
"""Regular expression for the file names in a workspace that has no `owner` yet, or no longer."""
_MAX_WINDOWS_PATH_CHARACTERS = 259
"""Length of the longest path that Windows accepts by default."""


def read_manifest(file: Path) -> dict[str, Any]:
    """Returns the contents of a `job.json`, or {} if missing. Raises WorkspaceError if damaged."""
    with suppress(ValueError, RecursionError):
        manifest = json.loads(read_file(file)) if file.exists() else {}
        if isinstance(manifest, dict):
            return manifest
    raise WorkspaceError(f"{file.parent}: {file.name} is damaged; delete the directory")


class Workspace:
    """The directory with a job's temporary files. As a context manager, it holds the job's lock.

    Attributes:
        move_marker: a file that exists while finished frames are being moved into an output
            directory; see `chunks.store.is_output_partly_moved`.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.chunk_directory = directory / "chunks"
        self.move_marker = self.chunk_directory / "moving"
        self.edit_file = directory / "edit.npz"
        self.manifest_file = directory / "job.json"
        self._owner_file = directory / "owner"
        self._lock_file = directory / "lock"
        self._lock = FileLock(self._lock_file, timeout=0)

    def __enter__(self) -> Self:
        """Creates or reopens the workspace, and locks it."""
        self.check_ownership()
        with translate_disk_errors(self.directory):
            self.directory.mkdir(parents=True, exist_ok=True)
            with self._lock:
                write_text(self._owner_file, f"{os.getpid()} on {platform.node()}")
                self._prepare()
                self._lock.acquire()  # the lock is re-entrant; this holds it until `__exit__`
        return self

    def __exit__(self, exception_type: type[BaseException] | None, *_: object) -> None:
        """Releases the lock. Removes the workspace if the job failed, and no job saved anything."""
        if exception_type is not None:
            with suppress(VidstyleError):  # the job's own error is reported, and nothing deleted
                if not any(list_names(self.directory / name) for name in _WORK_DIRECTORIES):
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
        return has_owner or VERSION_KEY.encode() in read_file(self.manifest_file)

    def list_paths(self) -> list[Path]:
        """Returns the existing files and directories of the workspace, which no job may read."""
        with suppress(OSError):  # `check_ownership` reports the error, for this job alone
            return [path for path, is_regular in walk_tree(self.directory) if is_regular]
        return []

    def _prepare(self) -> None:
        """Gives a new workspace its manifest, and refuses a later format."""
        saved = read_manifest(self.manifest_file)
        if saved.get("format", FORMAT) not in range(FORMAT + 1):
            raise UsageError(
                f"{self.directory}: has the format of vidstyle {saved.get(VERSION_KEY)}; "
                "upgrade to that version, or use --fresh to delete the frames"
            )
        if not saved:
            if not self.edit_file.exists():  # or else these are no remains of a deletion
                delete_unretained(self._list_contents(), Layout())
            self.write_layout(Layout())

    def read_layout(self) -> Layout:
        """Returns the layout of the latest job, or an empty one if that is missing or invalid."""
        with suppress(ValidationError):
            return Layout.model_validate(read_manifest(self.manifest_file).get("layout"))
        return Layout()

    def has_used_dinov2(self) -> bool:
        """Returns whether the latest job has found people with DINOv2. Needs no lock."""
        self.check_ownership()
        fingerprints = [shot.fingerprint for shot in self.read_layout().shots]
        fingerprints.append(read_manifest(self.manifest_file))  # the only one of format 1
        return any(values.get(DETECTOR_NAME) == "dinov2" for values in fingerprints)

    def write_layout(self, layout: Layout) -> None:
        """Saves a job's layout, for the job's workers and for the next job."""
        manifest = {
            "format": FORMAT,
            VERSION_KEY: __version__,
            "layout": layout.model_dump(mode="json"),
        }
        with translate_disk_errors(self.directory):
            write_text(self.manifest_file, json.dumps(manifest))

    def check_windows_limit(self) -> None:
        """Raises UsageError if a path in the workspace would be too long for Windows."""
        longest = str(self.directory / _LONGEST_PATH)
        if len(longest) > _MAX_WINDOWS_PATH_CHARACTERS and not longest.startswith("\\\\?\\"):
            raise UsageError(
                f"{self.directory}: the path is too long for Windows; "
                "choose a shorter output, or a short directory with --workspace"
            )

    def list_work(self) -> set[str]:
        """Returns the keys and the chunk names of all frames, chunks and masks."""
        names = (name for part in _WORK_DIRECTORIES for name in list_names(self.directory / part))
        return {match[0] for match in map(NAME_START.match, names) if match}

    def clean_up(self, layout: Layout, spared: Collection[str] = ()) -> bool:
        """Deletes what the locked workspace no longer needs once the job of a layout has succeeded.

        Args:
            spared: keys and chunk names whose files stay, although they are not the job's.

        Returns:
            Whether the workspace stays.
        """
        if layout.is_trial:
            return True
        names = {*spared, *(layout.list_names() if layout.is_kept else ())}
        if not names:
            self.remove()
            return False

        self.check_ownership()  # hours may have passed since the last check
        aside, own = self.directory / REPLACED, layout.list_keys()
        with translate_disk_errors(self.directory):
            files = [*filter(Path.is_file, self.list_parts(*SHOT_DIRECTORIES, REPLACED))]
            retained = names.copy()
            if layout.is_kept:
                replaced = (layout.retained - own) or (layout.replaced - own)
                self.write_layout(layout.model_copy(update={"replaced": replaced}))
                images = (file for file in files if file.suffix == ".png")
                retained |= replaced | choose_spare_shots(images, own, replaced)
            paths = self.list_parts(*SHOT_DIRECTORIES, REPLACED, "scans", "chunks")
            delete_unretained(paths, Layout(retained=retained), delete_spent_file)
            for file in files:
                if find_key(file) not in names and aside not in file.parents:
                    with suppress(PermissionError):  # another program has the file open
                        move_file(file, aside / file.relative_to(self.directory))
        return True

    def list_parts(self, *names: str) -> list[Path]:
        """Returns the paths that jobs have written at or below these top-level names."""
        paths = list_own_paths(self.directory)
        return [path for path in paths if path.relative_to(self.directory).parts[0] in names]

    def list_replaced(self) -> set[str]:
        """Returns the keys of the shots and tracked masks that are set aside."""
        directories = (self.directory / REPLACED / part for part in SHOT_DIRECTORIES)
        return {name[:16] for directory in directories for name in list_names(directory)}

    def restore(self, keys: set[str]) -> None:
        """Brings back the replaced files with these keys."""
        if keys.isdisjoint(self.list_replaced()):
            return
        with translate_disk_errors(self.directory):
            for path in self.list_parts(REPLACED):
                if find_key(path) in keys:
                    move_file(path, self.directory / path.relative_to(self.directory / REPLACED))

    def _list_contents(self) -> list[Path]:
        """Returns all paths that jobs have written, but for the lock and the file `owner`."""
        paths = list_own_paths(self.directory)
        return [path for path in paths if path not in (self._lock_file, self._owner_file)]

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
        # The records go first, so that the remains of an interrupted deletion are not reused.
        delete_spent_file(self.edit_file)
        delete_spent_file(self.manifest_file)
        # The file `owner` goes last, so that such remains are still recognised as a workspace.
        delete_unretained(self._list_contents(), Layout(), delete_spent_file)
        remaining = {path.name.removeprefix("._") for path in self.directory.glob("*")}
        self._lock.release()  # Windows cannot delete a locked file
        if remaining <= {"lock", "owner"}:
            shutil.rmtree(self.directory, ignore_errors=True)
