"""Threads get checks only while the event loop is the limit."""

from queue import SimpleQueue

import pytest

from kstore.server.waiting.loop_relief import REQUESTS_PER_THREAD, LoopLoad, LoopRelief


class Loop:
    def __init__(self, cores=2):
        self.now_s = self.cpu_s = 0.0
        self.callbacks = SimpleQueue()
        self.call_soon_threadsafe = self.callbacks.put
        self.relief = LoopRelief(self, cores)
        self.load = self.relief._load = LoopLoad(lambda: self.cpu_s)
        assert not self.relief.should_take(False)

    def time(self):
        return self.now_s

    def is_relieved_after(self, seconds, share):
        self.now_s += seconds
        self.cpu_s += share * seconds
        return self.relief.should_take(False)


@pytest.mark.parametrize(
    ("cores", "seconds", "share", "expected"),
    [(2, 1, 0.95, True), (2, 1, 0.8, False), (2, 1, 0.5, False), (2, 0.01, 1, False), (1, 1, 1, False)],
)
def test_relief_needs_a_lasting_load_and_another_core(cores, seconds, share, expected):
    assert Loop(cores).is_relieved_after(seconds, share) == expected


def test_relief_lasts_while_the_loop_could_not_do_the_work_alone():
    loop = Loop()
    assert loop.is_relieved_after(1, 1)
    loop.load.relieved_cpu_s += 0.7
    assert loop.is_relieved_after(1, 0.3)
    loop.load.relieved_cpu_s += 0.3
    assert not loop.is_relieved_after(1, 0.2)


def test_lone_producer_stays_on_the_loop():
    loop = Loop()
    assert loop.is_relieved_after(1, 1)
    assert not loop.relief.should_take(True)


def test_queue_is_bounded_and_dropped_at_the_close():
    loop, done = Loop(), []
    for _ in range(REQUESTS_PER_THREAD):
        assert loop.is_relieved_after(1, 1)
        loop.relief.take(int, lambda: done.append(True))
    assert not loop.is_relieved_after(1, 1)
    loop.callbacks.get(timeout=30)()
    assert loop.is_relieved_after(1, 1)
    loop.relief.close()
    loop.callbacks.get(timeout=30)()
    assert done == [True]
