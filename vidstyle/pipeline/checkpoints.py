"""Converts a checkpoint, a tree of named tuples, to and from the arrays of an .npz file."""

from __future__ import annotations

from collections.abc import Mapping
from types import UnionType
from typing import Any, get_args, get_type_hints

from vidstyle.types import Region


def to_arrays(record: Any, prefix: str = "") -> dict[str, Any]:
    """Returns the fields that are not None by their dotted names, such as `shot.noise.fine`."""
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
    """Inverts `to_arrays` for a named tuple of type `kind`. Returns None if it has no arrays."""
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
