"""Tests of the conversion between records and the arrays of a file."""

from typing import NamedTuple

import numpy as np
import pytest

from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.workspace.disk import read_arrays, write_arrays
from vidstyle.types import ImageArray, Region


class Inner(NamedTuple):
    count: int | None = None


class Record(NamedTuple):
    offset: tuple[float, float] = 1.5, -2.0
    history: tuple[Inner, ...] = ()
    area: Region = slice(1, 2), slice(3, 4)
    inner: Inner | None = None
    name: str = "shot"
    is_set: bool = True
    pair: tuple[ImageArray, int] | None = None


def reload(record, tmp_path):
    write_arrays(tmp_path / "record.npz", to_arrays(record))
    return from_arrays(Record, read_arrays(tmp_path / "record.npz", ""))


@pytest.mark.parametrize(
    "record",
    [
        Record(),
        Record(history=(Inner(1), Inner(), Inner(3)), inner=Inner(), is_set=False),
        Record(pair=(np.uint8([[1, 2]]), 3)),
    ],
)
def test_record_returns_from_a_file_with_its_types(record, tmp_path):
    assert repr(reload(record, tmp_path)) == repr(record)


def test_numpy_scalars_and_infinity_return_as_floats(tmp_path):
    record = reload(Record(offset=(np.float32(0.1), np.inf)), tmp_path)
    assert repr(record.offset) == "(0.10000000149011612, inf)"


def test_other_type_is_refused():
    with pytest.raises(TypeError, match=r"^cannot store \{1\}"):
        to_arrays(Record(history={1}))


def test_tuple_of_another_length_is_refused(tmp_path):
    with pytest.raises(ValueError, match="at most 2 items"):
        reload(Record(offset=(1.0, 2.0, 3.0)), tmp_path)
