"""Converts a record, such as a checkpoint or a scan, to and from the arrays of a file.

The conversion follows the declared types of the record's fields. These can be arrays, `bool`,
`int`, `float`, `str`, slices, tuples and named tuples of such types, each optionally with None.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import NoneType, UnionType
from typing import Any, Union, get_args, get_origin, get_type_hints

import numpy as np

from vidstyle.types import AnyArray

_SCALAR_TYPES = bool, int, float, str
"""The types that are stored as arrays without a dimension."""


def to_arrays(record: Any) -> dict[str, Any]:
    """Flattens a named tuple into a dict for `np.savez`, with keys such as `ShotScan.first`.

    Raises:
        TypeError: a field has a declared type that cannot be stored. The message names the field.
    """
    return _flatten(record, type(record), type(record).__name__)


def from_arrays(kind: Any, arrays: Mapping[str, Any]) -> Any:
    """Rebuilds a named tuple of type `kind` from `to_arrays`. Returns None without arrays."""
    return _rebuild(arrays, kind, kind.__name__)


def _flatten(value: Any, hint: Any, key: str) -> dict[str, Any]:
    """Returns the arrays of a value of the type `hint`. A tuple's own key holds its length."""
    hint = _resolve_hint(hint, key)
    if value is None:
        return {}
    if hint is slice:
        return {key: (value.start, value.stop)}
    if hint is np.ndarray or hint in _SCALAR_TYPES:
        return {key: value}
    fields = _list_fields(hint, len(value))
    if len(fields) != len(value):
        raise TypeError(f"cannot store {key}, a {hint}, with {len(value)} items")
    arrays = {key: len(value)}
    for item, (name, item_hint) in zip(value, fields, strict=True):
        arrays |= _flatten(item, item_hint, f"{key}.{name}")
    return arrays


def _rebuild(arrays: Mapping[str, Any], hint: Any, key: str) -> Any:
    """Returns the value of the type `hint` that `_flatten` has stored under a key, or None."""
    hint, stored = _resolve_hint(hint, key), arrays.get(key)
    if stored is None or hint is np.ndarray:
        return stored
    if hint is slice:
        return slice(*map(int, stored))
    if hint in _SCALAR_TYPES:
        return hint(stored)
    fields = _list_fields(hint, int(stored))
    items = (_rebuild(arrays, item_hint, f"{key}.{name}") for name, item_hint in fields)
    return getattr(hint, "_make", tuple)(items)


def _resolve_hint(hint: Any, key: str) -> Any:
    """Returns a type without `| None`, and `np.ndarray` for any array. Refuses other types."""
    options = {*get_args(hint)} - {NoneType} if get_origin(hint) in (Union, UnionType) else {hint}
    if all(get_origin(option) is get_origin(AnyArray) for option in options):
        return np.ndarray
    if len(options) == 1:
        (hint,) = options
    is_tuple = get_origin(hint) is tuple or hasattr(hint, "_fields")
    if not (is_tuple or hint in (*_SCALAR_TYPES, slice, np.ndarray)):
        raise TypeError(f"cannot store {key}, a {hint}; declare an array, a scalar or a tuple[...]")
    return hint


def _list_fields(hint: Any, length: int) -> list[tuple[object, Any]]:
    """Returns the name or position, and the type, of each item of a tuple of this length."""
    if hasattr(hint, "_fields"):
        return [*get_type_hints(hint).items()]
    hints = get_args(hint)
    return [*enumerate(hints[:1] * length if ... in hints else hints)]
