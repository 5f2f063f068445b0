"""Tests for the bounded background work in `concurrency`."""

import os
import signal
import subprocess
import sys
import threading
import time
import weakref
from concurrent.futures import Future
from contextlib import closing
from itertools import count

import pytest

from vidstyle import concurrency
from vidstyle.cli.signals import interrupt_on_signals
from vidstyle.concurrency import (
    TaskQueue,
    keep_threads,
    parallel_map,
    read_ahead,
    take_ahead,
    thread_count,
)

THREADS = 3


@pytest.fixture(autouse=True)
def no_thread_is_left_behind(monkeypatch):
    monkeypatch.setenv("OMP_NUM_THREADS", str(THREADS))
    monkeypatch.setattr(concurrency, "count_machine_cores", lambda: THREADS)
    before = set(threading.enumerate())
    yield
    assert set(threading.enumerate()) <= before


def test_results_keep_their_order_when_a_later_task_ends_first():
    second_is_done = threading.Event()

    def task(item):
        if item == 0:
            assert second_is_done.wait(60)
        second_is_done.set()
        return item

    assert list(parallel_map(task, range(10))) == list(range(10))


def test_error_in_a_task_is_raised_after_the_earlier_results():
    results = parallel_map(lambda item: 6 // item, [3, 2, 0, 1])
    assert (next(results), next(results)) == (2, 3)
    with pytest.raises(ZeroDivisionError):
        next(results)


def test_error_in_the_producer_reaches_the_consumer():
    with pytest.raises(ZeroDivisionError):
        list(parallel_map(abs, (6 // item for item in (3, 2, 0, 1))))


def test_consumer_can_stop_an_endless_producer():
    items = count()
    with closing(parallel_map(abs, items)) as results:
        assert (next(results), next(results)) == (0, 1)
    assert next(items) <= 2 + THREADS  # the read-ahead is bounded


def test_leaving_a_queue_cancels_tasks_that_have_not_started():
    is_cancelled = threading.Event()
    with TaskQueue() as tasks:
        running = tasks.submit(is_cancelled.wait, 60)
        while not running.running():
            time.sleep(0.001)
        waiting = tasks.submit(int, after=running)
        waiting.add_done_callback(lambda _: is_cancelled.set())
    assert waiting.cancelled()


def test_chained_maps_keep_their_order_on_a_single_worker(monkeypatch):
    monkeypatch.setenv("OMP_NUM_THREADS", "1")
    seen = []
    with TaskQueue() as tasks:
        squares = tasks.map(lambda item: item**2, range(9))
        recorded = tasks.map(lambda item: seen.append(item) or item, squares, in_order=True)
        assert [*take_ahead(tasks.map(str, recorded), 4)] == [str(n**2) for n in range(9)]
    assert seen == sorted(seen)


def test_map_holds_no_result_that_has_been_taken():
    results = parallel_map(lambda _: threading.Event(), range(99), 2, is_lane=True, in_order=True)
    with closing(results):
        taken = [weakref.ref(next(results)) for _ in range(20)]
        assert not any(reference() for reference in taken[:-3])


def test_closed_reader_ends_its_source_although_a_lane_still_holds_a_task(monkeypatch):
    """A lane drops a task only after the task's end has been reported."""
    held, submit = [], TaskQueue.submit

    def submit_and_hold(queue, function, *arguments, **options):
        held.append(function)
        return submit(queue, function, *arguments, **options)

    monkeypatch.setattr(TaskQueue, "submit", submit_and_hold)
    before = set(threading.enumerate())
    with closing(read_ahead(parallel_map(abs, count()))) as items:
        assert next(items) == 0
    left = set(threading.enumerate()) - before
    held.clear()
    assert not left


def test_job_ends_the_threads_of_maps_that_it_leaves_open():
    before = set(threading.enumerate())
    with closing(read_ahead(parallel_map(abs, count()))) as items:
        with keep_threads():
            assert next(items) == 0
        assert set(threading.enumerate()) <= before


def test_job_leaves_the_maps_of_its_caller_open():
    with closing(read_ahead(parallel_map(abs, range(99)))) as items:
        assert next(items) == 0
        with keep_threads():
            pass
        assert [*items] == [*range(1, 99)]


def test_command_is_not_interrupted_between_taking_a_lock_and_guarding_it():
    number = signal.SIGTERM  # a background job ignores SIGINT

    def signal_at_return(frame, event, _):
        if event == "return" and frame.f_code is threading.Condition.__enter__.__code__:
            sys.setprofile(None)
            signal.getsignal(number)(number, frame)

    future = Future()
    with interrupt_on_signals("") as received, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        sys.setprofile(signal_at_return)
        future.done()
        for _ in range(6000):
            time.sleep(0.01)
    assert received == [number]
    finisher = threading.Thread(target=future.set_result, args=(1,), daemon=True)
    finisher.start()
    finisher.join(10)
    assert not finisher.is_alive()


def test_interrupt_within_a_finalizer_is_not_lost():
    with interrupt_on_signals(""), pytest.raises(KeyboardInterrupt):  # noqa: PT012
        weakref.finalize(threading.Event(), signal.raise_signal, signal.SIGTERM)
        for _ in range(1000):
            time.sleep(0.01)


def test_command_ends_although_its_job_ignores_the_interrupt():
    script = """if True:
        import signal, time
        from vidstyle.cli import signals

        signals._MAX_CLEANUP_SECONDS = 0.1
        with signals.interrupt_on_signals("Interrupted."):
            try:
                signal.raise_signal(signal.SIGTERM)
            except KeyboardInterrupt:
                time.sleep(30)
    """
    result = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert (result.returncode, result.stderr) == (128 + signal.SIGTERM, "Interrupted.\n")


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
def test_forked_child_has_threads_after_it_drops_an_inherited_map():
    with closing(parallel_map(abs, count())) as inherited:
        next(inherited)
        if not (child := os.fork()):
            try:
                signal.alarm(20)
                inherited.close()
                os._exit([*parallel_map(abs, [-1, -2])] != [1, 2])
            finally:
                os._exit(2)
    assert os.waitpid(child, 0)[1] == 0


def test_thread_count_is_limited_by_omp_num_threads(monkeypatch):
    monkeypatch.delenv("OMP_NUM_THREADS")
    cores = thread_count()
    for limit, expected in (("1", 1), ("0", 1), ("100000", cores), ("", cores)):
        monkeypatch.setenv("OMP_NUM_THREADS", limit)
        assert thread_count() == expected


@pytest.mark.parametrize(("cores", "threads"), [(3, 3), (4, 4), (5, 5), (8, 8), (9, 8), (64, 8)])
def test_maps_stop_growing_at_eight_cores(cores, threads, monkeypatch):
    monkeypatch.delenv("OMP_NUM_THREADS")
    monkeypatch.setattr(concurrency, "count_machine_cores", lambda: cores)
    assert thread_count() == threads
