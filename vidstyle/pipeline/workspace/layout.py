"""`Layout`: which files of a workspace hold the frames of a job."""

import hashlib
import json
from itertools import pairwise
from typing import Annotated

from pydantic import BaseModel, Field

type Key = Annotated[str, Field(pattern="^[0-9a-f]{16}$")]
"""A result of `make_key`, which is safe as a part of a file name."""
type ChunkName = Annotated[str, Field(pattern="^[0-9]{7}-[0-9]{7}-[0-9a-f]{8}$")]
"""The name of a chunk's files: the frames that the chunk first held, and a digest of its record."""
FRAMES_NAME = "frames"
"""Name under which a fingerprint holds the digest of the shot's input frames."""
DETECTOR_NAME = "detector of people"
"""Name under which a fingerprint holds the `PeopleDetector` of the shot."""


def make_key(value: object) -> str:
    """Returns a digest of 16 hexadecimal digits, for anything that JSON or `str` can describe."""
    text = json.dumps(value, sort_keys=True, default=str)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


class StoredShot(BaseModel):
    """A shot of a job, and the names of the shot's files."""

    first: int
    """`Frame.index` of the shot's first frame."""
    count: int
    """Number of frames."""
    look: int
    """Position of the shot's look in `Settings.list_looks`."""
    fingerprint: dict[str, str]
    """All that decides the shot's stylized frames, by the name that a message gives it."""
    key: Key
    """Digest of the fingerprint. A shot that the job shows again has another key."""
    mask_keys: list[Key]
    """One digest per tracked mask, of all that decides the mask in this shot."""
    finishing: dict[str, str]
    """The shot's settings of compositing that must be recorded, by flag."""
    breaks: list[int] = []
    """The frame indices at which the style schedule begins or ceases to show the shot as filmed."""

    @property
    def frames(self) -> range:
        """The `Frame.index` of each frame of the shot."""
        return range(self.first, self.first + self.count)

    @property
    def stretches(self) -> list[range]:
        """The frame indices of each part of the shot that is either all filmed or all stylized."""
        return [range(*pair) for pair in pairwise([self.first, *self.breaks, self.frames.stop])]


class Layout(BaseModel):
    """The shots and chunks of a job, as `job.json` records them."""

    shots: list[StoredShot] = []
    chunks: list[tuple[int, int, ChunkName]] = []
    """The first frame index, the index after the last frame, and the name of each chunk."""
    scan_keys: list[Key] = []
    """The keys of the job's scans."""
    encoding: dict[str, str] = {}
    """The settings of encoding that all chunks share, by name."""
    command: str = ""
    """Digest of the command that has saved the frames. Only it may delete them after encoding."""
    retained: set[str] = set()
    """The keys, and the stems of single files, that must not be deleted; see `retention`."""
    replaced: set[str] = set()
    """The keys of the shots that a successful job has last replaced, wherever their files lie."""
    versions: dict[str, str] = {}
    """Key of a shot, also of an earlier job → the version of vidstyle that has begun the shot."""
    is_kept: bool = False
    """Whether any job has had `--keep-workspace`, so that all frames stay."""
    is_trial: bool = False
    """Whether the job covers a range, in a workspace that is kept or holds other frames."""

    def list_frame_digests(self) -> list[str | None]:
        """Returns the digest of the input frames of each shot."""
        return [shot.fingerprint.get(FRAMES_NAME) for shot in self.shots]

    def list_keys(self) -> set[str]:
        """Returns the keys of the job's shots and tracked masks."""
        return {key for shot in self.shots for key in (shot.key, *shot.mask_keys)}

    def list_names(self) -> set[str]:
        """Returns the keys and chunk names with which the names of the job's files start."""
        return {*self.list_keys(), *self.scan_keys, *(name for *_, name in self.chunks)}
