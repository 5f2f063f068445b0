"""Decides which files of a workspace may be deleted. Every deletion of a frame ends here.

Callers only name the files that they no longer need. Those in `Layout.retained` stay regardless.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import accumulate
from pathlib import Path

from vidstyle.paths import delete_file
from vidstyle.pipeline.workspace.layout import Layout

REPLACED = "replaced"
"""Name of the directory with the files of the shots that the latest job does not show."""
SHOT_DIRECTORIES = "frames", "proofs", "checkpoints", "splits", "gaps", "masks"
"""The subdirectories whose files are set aside with their shot."""
NAME_START = re.compile(r"\d{7}-\d{7}-[0-9a-f]{8}|[0-9a-f]{16}")
"""Matches the chunk name or the key with which the name of a file starts."""


def delete_unretained(
    paths: Iterable[Path], layout: Layout, delete: Callable[[Path], None] = delete_file
) -> None:
    """Deletes the files that a layout does not retain, and the directories that are then empty.

    Args:
        delete: deletes one file. By default, a file that cannot be deleted raises OSError.
    """
    own_keys = layout.list_keys()
    for path in paths:
        key = find_key(path)
        # A job replaces its own checkpoints as it proceeds.
        is_superseded = path.parent.name == "checkpoints" and key in own_keys
        if path.stem in layout.retained or (key in layout.retained and not is_superseded):
            continue
        if path.is_dir():
            with suppress(OSError):
                path.rmdir()
        else:
            delete(path)


def choose_spare_shots(images: Iterable[Path], own: set[str], replaced: set[str]) -> set[str]:
    """Returns the keys of further shots that a kept workspace retains after a successful job.

    The newest are chosen. With the replaced shots, they take no more space than the job's own.

    Args:
        images: all frames and tracked masks in the workspace.
        own, replaced: the keys of the job's shots, and `Layout.replaced`.
    """
    sizes, times = Counter[str](), dict[str, float]()
    for file in images:
        key, status = find_key(file), file.stat()
        sizes[key] += status.st_size
        times[key] = max(times.get(key, 0), status.st_mtime)
    free_bytes = sum(sizes[key] for key in own) - sum(sizes[key] for key in replaced)
    newest = sorted(times.keys() - own - replaced, key=times.__getitem__, reverse=True)
    totals = accumulate(sizes[key] for key in newest)
    return {key for key, total in zip(newest, totals, strict=True) if total <= free_bytes}


def find_key(path: Path) -> str:
    """Returns the key or the chunk name that a path in a workspace belongs to, or else ""."""
    match = NAME_START.match(path.parent.name if path.parent.parent.name == "masks" else path.name)
    return match[0] if match else ""
