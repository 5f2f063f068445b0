"""Tests of the conversion between records and the arrays of a file."""

from typing import NamedTuple

import numpy as np
import pytest

from vidstyle.pipeline.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.workspace import read_arrays, write_arrays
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


@pytest.mark.parametrize("hint", [dict[str, int], list[int], tuple, int | str, object])
def test_other_type_is_refused_by_the_name_of_its_field(hint):
    class State(NamedTuple):
        cache: hint | None

    class Outer(NamedTuple):
        state: State

    with pytest.raises(TypeError, match=r"^cannot store Outer\.state\.cache, "):
        to_arrays(Outer(State(None)))


def test_tuple_of_another_length_is_refused_by_the_name_of_its_field():
    with pytest.raises(TypeError, match=r"^cannot store Record\.offset, "):
        to_arrays(Record(offset=(1.0, 2.0, 3.0)))
