"""Tells the files that jobs write into a workspace from those that a user has put there."""

import json
import re
from contextlib import suppress
from pathlib import Path

from vidstyle.paths import walk_tree

_OWN_PATH = re.compile(
    r"""job(-[12])?\.json|(edit|cuts)\.npz|owner|lock|scans(-2)?|paintings|chunks|replaced
    |scans(-2)?/([0-9a-f]{16}-)?\d{7}\.npz
    |(replaced/)?(frames|proofs|checkpoints|splits|gaps|masks
        |frames/([0-9a-f]{16}-)?\d{7}\.png|proofs/[0-9a-f]{16}-\d{7}\.jpg
        |checkpoints/([0-9a-f]{16}-)?\d{7}\.npz|(splits|gaps)/([0-9a-f]{16}|\d{7})\.json
        |masks/([0-9a-f]{16}|\d+)(\.npz|/frame_\d{6,}\.png)?)
    |chunks/(\d{7}-\d{7}(-[0-9a-f]{8}(-\d+)?)?\.\w+|moving|\.[0-9a-f]{6}(/.*)?)
    |paintings/(\d{7}\.png|origin)  # this line, and the names without a key, are of format 1
    |(.*/)?(\.DS_Store|Thumbs\.db|desktop\.ini)  # a file manager's notes on a directory""",
    re.VERBOSE,
)
"""Pattern of the files and directories of a job, relative to the workspace."""


def list_own_paths(workspace: Path) -> list[Path]:
    """Returns the paths that jobs have written below a workspace, each before its directory."""
    frames = set()
    for record in workspace.glob("chunks/*.json"):  # in format 1, frames have the input's names
        with suppress(OSError, ValueError, TypeError, KeyError, RecursionError):
            frames |= {f"chunks/{name}" for name in json.loads(record.read_bytes())["digests"]}

    def is_own(path: Path) -> bool:
        # macOS adds `._NAME` on some drives, and `atomic_write` leaves `.STEM.part.SUFFIX`.
        name = re.sub(r"^\.(.+)\.part(\.\w+)?$", r"\1\2", path.name.removeprefix("._"))
        relative = (path.parent.relative_to(workspace) / name).as_posix()
        return relative in frames or _OWN_PATH.fullmatch(relative) is not None

    paths = (path for path, is_regular in walk_tree(workspace) if is_regular and path != workspace)
    # Records go after the files that they name.
    return sorted(
        filter(is_own, paths), key=lambda path: (-len(path.parts), path.suffix == ".json")
    )
