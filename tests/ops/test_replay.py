"""Tests the replay of functions on the simulated CUDA card."""

import gc
import weakref
from unittest.mock import Mock, patch

import pytest
import torch

from tests.helpers import make_engine, panning
from tests.simulation import FAKE, simulate
from vidstyle.ops import replay
from vidstyle.ops.replay import cache_constant, replayable


@pytest.fixture(autouse=True)
def simulator():
    with simulate("cuda") as device:
        yield device


def fill(value, width=2):
    return torch.full((1, width), float(value)).to(FAKE)


def test_repeated_call_runs_no_python_and_keeps_earlier_results():
    add = Mock(side_effect=lambda pair, offset: {"sum": pair[0] + pair[1] + offset})
    function = replayable(add)
    results = [function([fill(x), fill(10)], offset=100) for x in range(6)]
    assert [result["sum"].cpu()[0, 0] for result in results] == [110, 111, 112, 113, 114, 115]
    assert add.call_count == 3  # two calls, and the recording


def test_other_shapes_and_numbers_are_other_calls():
    function = replayable(lambda values, factor: factor * values)
    for _ in range(4):
        for width, factor in (2, 2), (3, 2), (2, 5):
            assert function(fill(1, width), factor).cpu().tolist() == [width * [factor]]


def test_graph_keeps_a_constant_that_the_cache_has_dropped():
    get_constant = cache_constant(fill)
    function = replayable(lambda values: values + get_constant(-1))
    for _ in range(3):
        function(fill(0))
    constant = weakref.ref(get_constant(-1))
    for value in range(replay._MAX_CONSTANTS):
        get_constant(value)
    assert constant() is not None
    replay.free_graphs()
    assert constant() is None


def test_call_works_if_its_graph_cannot_be_recorded(monkeypatch):
    monkeypatch.setattr(replay._Graph, "_record", Mock(side_effect=torch.OutOfMemoryError))
    function = replayable(lambda values: 2 * values)
    assert [function(fill(x)).cpu()[0, 0] for x in range(4)] == [0, 2, 4, 6]


def count_graphs():
    return sum(isinstance(entry, replay._Graph) for entry in replay._graphs.values())


@pytest.mark.parametrize(("free_bytes", "expected"), [(5e9, 2), (5e8, 0)])
def test_graphs_leave_room_on_the_card(free_bytes, expected):
    """Each graph holds 800 bytes, as if the noise of a shot kept changing."""
    function = replayable(lambda values, noise: values + noise)
    with patch("torch.cuda.mem_get_info", return_value=(free_bytes, 10_000)):
        for noise in range(10):
            for _ in range(3):
                assert function(fill(1, 100), noise).cpu()[0, 0] == 1 + noise
    assert count_graphs() == expected


@pytest.mark.slow
def test_graphs_end_with_their_engine(simulator):
    engine = make_engine(device="fake", saliency=False)
    assert len([*engine.stylize_shot(panning(4))]) == 4
    assert simulator.counts["replays"]
    bank = weakref.ref(engine._style_bank)
    del engine
    gc.collect()
    assert not replay._graphs
    gc.collect()
    assert bank() is None
