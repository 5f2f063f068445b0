"""Tests the replay of functions on the simulated CUDA card."""

import gc
import threading
import weakref
from contextlib import suppress
from unittest.mock import Mock, patch

import pytest
import torch

from tests.helpers import make_bare_engine, make_engine, panning, stack_images
from tests.simulation import FAKE, FakeDevice, simulate
from vidstyle.ops import replay
from vidstyle.ops.convert import Download, Fitted, Movable, move
from vidstyle.ops.replay import GraphCache, cache_constant, replayable
from vidstyle.temporal import propagation


@pytest.fixture(autouse=True)
def simulator():
    with simulate("cuda") as device:
        yield device


@pytest.fixture(autouse=True)
def graphs(simulator):
    cache = GraphCache(FAKE)
    with cache.activate():
        yield cache
    cache.give_up()


def fill(value, width=2):
    return torch.full((1, width), float(value)).to(FAKE)


def read(tensor):
    return tensor.cpu()[0, 0].item()


def test_repeated_call_runs_no_python_and_keeps_earlier_results():
    add = Mock(side_effect=lambda pair, offset: {"sum": pair[0] + pair[1] + offset})
    function = replayable(add)
    results = [function([fill(x), fill(10)], offset=100) for x in range(6)]
    assert [read(result["sum"]) for result in results] == [110, 111, 112, 113, 114, 115]
    assert add.call_count == 2  # a plain call, and the recording


def test_other_shapes_and_numbers_are_other_calls():
    function = replayable(lambda values, factor: factor * values.long())
    for _ in range(4):
        for width, factor in (2, 2), (3, 2), (2, 5), (2, 2.0):
            result = function(fill(1, width), factor).cpu()
            assert repr(result.tolist()) == repr([width * [factor]])


def test_one_tensor_in_two_places_is_another_call_than_two_tensors():
    function, one = replayable(torch.add), fill(1)
    assert [read(function(one, x)) for x in (one, one, one, fill(5), fill(6))] == [2, 2, 2, 6, 7]


def test_fits_with_other_numbers_share_a_graph(graphs):
    class Fit(Movable):
        def __init__(self, gain):
            self.gain, self.offset = Fitted(gain), torch.ones(1)

    function = replayable(lambda fit, values: fit.gain * values + fit.offset)
    assert [read(function(Fit(x).to(FAKE), fill(10))) for x in range(4)] == [1, 11, 21, 31]
    assert len(graphs) == 1


def test_graph_keeps_a_constant_that_the_cache_has_dropped(graphs):
    get_constant = cache_constant(fill)
    function = replayable(lambda values: values + get_constant(-1))
    for _ in range(3):
        function(fill(0))
    constant = weakref.ref(get_constant(-1))
    for value in range(replay._MAX_CONSTANTS):
        get_constant(value)
    assert constant() is not None
    graphs.give_up()
    assert constant() is None


def test_failed_recording_is_tried_again_later(graphs):
    function = replayable(lambda values: 2 * values)
    with patch.object(replay._Graph, "_record", side_effect=torch.OutOfMemoryError) as record:
        assert [read(function(fill(x))) for x in range(4)] == [0, 2, 4, 6]
    assert (record.call_count, len(graphs)) == (1, 0)
    for _ in range(replay._CALLS_BEFORE_RETRY):
        function(fill(0))
    assert len(graphs) == 1


def test_graph_in_use_outlasts_single_calls_and_an_idle_one_ends(graphs, monkeypatch):
    monkeypatch.setattr(replay, "_MAX_IDLE_CALLS", 300)
    add = Mock(side_effect=torch.add)
    function = replayable(add)
    for offset in -1, -1, -2, -2:
        function(fill(0), offset)
    for offset in range(300):
        function(fill(0), offset if offset % 100 else -1)
    for _ in range(2):
        function(fill(0), -3)
    assert [call.args[1] for call in add.call_args_list].count(-1) == 2
    assert len(graphs) == 2


@pytest.mark.parametrize(
    ("free_bytes", "scratch_floats", "expected"), [(5e9, 1, 3), (5e9, 1000, 0), (5e8, 1, 0)]
)
def test_graphs_and_their_scratch_leave_room_on_the_card(
    graphs, free_bytes, scratch_floats, expected
):
    """Each graph has 400 bytes of arguments, and the card 10,000 bytes."""
    function = replayable(lambda x, noise: x + noise + x.new_zeros(scratch_floats).sum())
    with patch("torch.cuda.mem_get_info", return_value=(free_bytes, 10_000)):
        for noise in 6 * [0, 1, 2]:
            assert read(function(fill(1, 100), noise)) == 1 + noise
    assert len(graphs) == expected


def test_idle_engine_gives_its_share_of_the_card_to_a_working_one(graphs):
    function, other = replayable(torch.neg), GraphCache(FAKE)
    with patch("torch.cuda.mem_get_info", return_value=(5e9, 20_000)):
        for cache in graphs, graphs, other, other:
            with cache.activate():
                function(fill(1, 500))
    assert (len(graphs), len(other)) == (0, 1)


def test_nothing_is_recorded_with_comfyuis_allocator():
    function = replayable(lambda values: 2 * values)
    with patch("torch.cuda.get_allocator_backend", return_value="cudaMallocAsync"):
        cache = GraphCache(FAKE)
        with cache.activate():
            assert [read(function(fill(x))) for x in range(4)] == [0, 2, 4, 6]
    assert not len(cache)


def test_two_threads_do_not_mix_up_their_replays(graphs):
    function, results, meeting = replayable(lambda x: 2 * x), {}, threading.Barrier(2)
    for _ in range(2):
        function(fill(0))
    (graph,) = graphs._graphs.values()

    def meet_and_replay(run=graph._graph.replay):
        with suppress(threading.BrokenBarrierError):  # under the lock, the other cannot come
            meeting.wait(0.3)
        run()

    def call(value):
        with FakeDevice("cuda"), graphs.activate():
            results[value] = read(function(fill(value)))

    graph._graph.replay = meet_and_replay
    threads = [threading.Thread(target=call, args=[value]) for value in (1, 2)]
    for method in threading.Thread.start, threading.Thread.join:
        for thread in threads:
            method(thread)
    assert results == {1: 2, 2: 4}


def test_transfers_do_not_wait_and_an_early_read_gets_garbage(simulator):
    download = Download(2 * move(torch.ones(1, 2), FAKE))
    assert not simulator.counts["waits"]
    assert download._value[0, 0] != 2
    assert download.wait().tolist() == [[2, 2]]
    assert simulator.counts["waits"] == 1


@pytest.mark.slow
def test_graphs_end_with_their_own_engine(graphs):
    engine = make_engine(device="fake", saliency=False, iterations=1, keyframe_iterations=1)
    assert len([*engine.stylize_shot(panning(4))]) == 4
    other = replayable(torch.neg)
    for _ in range(2):
        other(fill(0))
    assert len(engine._graphs)
    held = weakref.ref(engine._style_bank), weakref.ref(engine._graphs)
    del engine
    gc.collect()
    assert [reference() for reference in held] == [None, None]
    assert len(graphs) == 1


@pytest.mark.slow
def test_full_card_costs_the_graphs_but_not_the_job(monkeypatch):
    engine = make_bare_engine(device="fake")
    expected = stack_images(engine.stylize_shot(panning(4)))
    assert len(engine._graphs)

    def copy_paint(*arguments, function=propagation.copy_paint):
        if len(engine._graphs):
            raise torch.OutOfMemoryError
        return function(*arguments)

    monkeypatch.setattr(propagation, "copy_paint", copy_paint)
    assert (stack_images(engine.stylize_shot(panning(4))) == expected).all()
    monkeypatch.setattr(propagation, "copy_paint", Mock(side_effect=torch.OutOfMemoryError))
    with pytest.raises(torch.OutOfMemoryError):
        stack_images(engine.stylize_shot(panning(4)))


def test_amd_card_gets_no_graphs(monkeypatch):
    monkeypatch.setattr(torch.version, "hip", "7.0")
    function, cache = replayable(lambda values: 2 * values), GraphCache(FAKE)
    with cache.activate():
        assert [read(function(fill(x))) for x in range(4)] == [0, 2, 4, 6]
    assert not len(cache)


def test_repeated_frame_searches_for_people_from_the_state_before_its_failure(monkeypatch):
    seen = []

    def fail_once(finder, *_):
        seen.append(finder._max_doubt)
        finder._max_doubt += 1
        if len(seen) == 2:
            raise torch.OutOfMemoryError("CUDA out of memory")

    monkeypatch.setattr(propagation.NewPeopleFinder, "find", fail_once)
    monkeypatch.setattr(GraphCache, "give_up", lambda _: True)
    stack_images(make_bare_engine(device="fake").stylize_shot(panning(4)))
    assert [round(doubt - seen[0]) for doubt in seen] == [0, 1, 1, 2]
