"""Lets tests draw and index arrays, (H, W[, C]), where the code has tensors, (1, C, H, W)."""

import numpy as np

from vidstyle.ops.convert import map_tensors
from vidstyle.ops.dispatch import view_array, view_tensor


def as_tensors(value):
    """Returns an array, or the arrays in a tuple, as tensors of the same values and dtype."""
    if isinstance(value, tuple):
        return getattr(value, "_make", tuple)(map(as_tensors, value))
    return view_tensor(value) if isinstance(value, np.ndarray) else value


def call_on_arrays(function, *arguments, **keywords):
    """Calls a function of tensors with arrays, and returns the tensors of its result as arrays."""
    keywords = {name: as_tensors(value) for name, value in keywords.items()}
    return map_tensors(view_array, function(*as_tensors(arguments), **keywords))
