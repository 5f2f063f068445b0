"""Converts a record, such as a checkpoint or a scan, to and from the arrays of a file.

A record is a named tuple of arrays, CPU tensors, `bool`, `int`, `float`, `str`, None, slices,
containers and further records. It is stored as JSON that refers to the arrays by key, and pydantic
restores the declared types. Unlike a pickle, such a file cannot run code.
"""

import json
from collections.abc import Mapping
from typing import Any

import numpy as np
import torch
from pydantic import TypeAdapter


def to_arrays(record: tuple[Any, ...]) -> dict[str, Any]:
    """Flattens a record into a dict for `np.savez`. Raises TypeError for a value of other types."""
    arrays: dict[str, Any] = {}

    def encode(value: object) -> object:
        if isinstance(value, np.generic):
            return value.item()
        if isinstance(value, slice):
            return {"slice": (value.start, value.stop)}
        if isinstance(value, torch.Tensor):  # keeps the layout, on which the order of sums depends
            order = np.argsort(np.negative(value.stride()), stable=True).tolist()
            return {"tensor": encode(value.permute(order).numpy()), "order": order}
        if not isinstance(value, np.ndarray):
            raise TypeError(f"cannot store {value!r}; use an array, a scalar or a tuple")
        key = str(len(arrays))
        arrays[key] = value
        return {"array": key}

    text = json.dumps(record, default=encode)
    return {"record": text, **arrays}


def from_arrays(kind: Any, arrays: Mapping[str, Any]) -> Any:
    """Rebuilds a named tuple of type `kind` from `to_arrays`. Returns None without a record."""
    if "record" not in arrays:
        return None

    def decode(item: dict[str, Any]) -> object:
        if "tensor" in item:
            return torch.from_numpy(item["tensor"]).permute(np.argsort(item["order"]).tolist())
        if "slice" in item:
            return slice(*item["slice"])
        return arrays[item["array"]] if "array" in item else item

    fields = json.loads(str(arrays["record"]), object_hook=decode)
    return TypeAdapter(kind, config={"arbitrary_types_allowed": True}).validate_python(fields)
