"""Converts a checkpoint or a scan, a tree of named tuples, to and from the arrays of a file."""

from __future__ import annotations

from collections.abc import Mapping
from types import UnionType
from typing import Any, get_args, get_type_hints

from vidstyle.types import Region


def to_arrays(record: Any, prefix: str = "") -> dict[str, Any]:
    """Flattens nested named tuples into a dict for `np.savez`.

    The keys are dotted field names, such as `shot.noise.fine`, after `prefix`. Fields that are None
    are left out, and a `Region` becomes (start, stop) pairs.
    """
    arrays: dict[str, Any] = {}
    for name, value in record._asdict().items():
        if hasattr(value, "_fields"):
            arrays |= to_arrays(value, f"{prefix}{name}.")
        elif isinstance(value, tuple):  # a `Region`
            arrays[prefix + name] = [(lines.start, lines.stop) for lines in value]
        elif value is not None:
            arrays[prefix + name] = value
    return arrays


def from_arrays(kind: Any, arrays: Mapping[str, Any], prefix: str = "") -> Any:
    """Rebuilds a nested named tuple of type `kind` from the flat dict that `to_arrays` made.

    Returns None if no key of `arrays` starts with `prefix`.
    """
    if not any(key.startswith(prefix) for key in arrays):
        return None
    fields = {}
    for name, hint in get_type_hints(kind).items():
        if isinstance(hint, UnionType):
            hint, _ = get_args(hint)
        value: Any = arrays.get(prefix + name)
        if hasattr(hint, "_fields"):
            value = from_arrays(hint, arrays, f"{prefix}{name}.")
        elif hint == Region:
            value = tuple(slice(*bounds) for bounds in value.tolist())
        elif hint in (bool, int, float):
            value = hint(value)
        fields[name] = value
    return kind(**fields)
