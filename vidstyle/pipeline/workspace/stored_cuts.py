"""The cuts of each input of a workspace. A later version keeps them, and so reuses the shots."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.workspace.disk import read_arrays, write_arrays

_CUTS_NAME = "cuts.npz"
"""Name of the file with all records, in the order of their priority."""


class StoredCuts(NamedTuple):
    """The shots of one search for cuts. Frames count from the start of the input."""

    input_key: str
    """Digest of the input's files."""
    numbers: np.ndarray[Any, Any]
    """The frames that were searched."""
    named: list[int]
    """The frame after each cut that the user has named."""
    starts: list[int]
    """The first frame of each shot."""


def find_cuts(
    directory: Path, input_key: str, numbers: Sequence[int], named: Sequence[int]
) -> list[int]:
    """Returns the shot starts of the first search of an input that covered all `numbers`, or [].

    A search does not count if it had a named cut that `named` lacks.
    """
    for record in _read_records(directory):
        is_alike = record.input_key == input_key and {*record.named} <= {*named}
        if is_alike and np.isin(numbers, record.numbers).all():
            return record.starts
    return []


def add_cuts(directory: Path, record: StoredCuts, has_priority: bool = False) -> None:
    """Saves a record in a locked workspace: after the others, or with priority before them."""
    others = _read_records(directory)
    records = (record, *others) if has_priority else (*others, record)
    write_arrays(directory / _CUTS_NAME, to_arrays(records))


def _read_records(directory: Path) -> list[StoredCuts]:
    with suppress(ValueError, KeyError, TypeError, AttributeError):
        arrays = read_arrays(directory / _CUTS_NAME, "searching for cuts again")
        return from_arrays(list[StoredCuts], arrays) or []
    return []
