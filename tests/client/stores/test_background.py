import threading
from queue import SimpleQueue

import pytest

from kstore.client.stores.background import AHEAD_BYTES, MAX_CALLS, is_abandoned, map_ahead
from kstore.client.stores.store import StoreError
from tests.embedded.programs import run_program


@pytest.mark.parametrize(("size", "count"), [(0, MAX_CALLS), (AHEAD_BYTES // 4, 4), (2 * AHEAD_BYTES, 1)])
def test_calls_overlap_as_far_as_the_budget_allows(size, count):
    barrier, items = threading.Barrier(count, timeout=60), iter(range(1000))
    assert next(map_ahead(lambda item: (barrier.wait(), item)[1], items, lambda item: size)) == 0
    assert next(items) == count


def test_error_comes_after_the_earlier_results():
    results = []
    with pytest.raises(ZeroDivisionError):
        results.extend(map_ahead(lambda item: 6 // item, [3, 2, 0, 1]))
    assert results == [2, 3]


def test_error_of_the_items_does_not_overtake_results_either():
    def items():
        yield from (1, 2)
        raise StoreError("down")

    results = []
    with pytest.raises(StoreError):
        results.extend(map_ahead(str, items()))
    assert results == ["1", "2"]


def test_calls_learn_that_their_reader_has_left():
    has_left, seen = threading.Event(), SimpleQueue()
    next(map_ahead(lambda item: item and has_left.wait() and seen.put(is_abandoned()), [0, 1]))
    has_left.set()
    assert seen.get(timeout=60)


INTERRUPTED = """
import signal, threading
from kstore.client.stores.background import Call
signal.signal(signal.SIGALRM, signal.default_int_handler)
signal.siginterrupt(signal.SIGALRM, False)  # as Polars does
call = Call(threading.Event().wait)
while not call.is_abandoned:
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.05)
        call.result()
    except KeyboardInterrupt:
        pass
"""


def test_ctrl_c_ends_the_wait_and_abandons_the_call():
    assert run_program(INTERRUPTED).returncode == 0
