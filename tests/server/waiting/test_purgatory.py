from kstore.model import TopicPartition
from kstore.server.waiting.purgatory import DelayedRequest, ProducePurgatory

A = TopicPartition("a", 0)
B = TopicPartition("b", 1)


class Timers:
    """Timers without a clock: the test lets timeouts happen."""

    def __init__(self):
        self.callbacks = []

    def start(self, delay_ms, callback, argument):
        timer = Timer(delay_ms, lambda: callback(argument))
        self.callbacks.append(timer)
        return timer


class Timer:
    def __init__(self, delay_ms, callback):
        self.delay_ms = delay_ms
        self.callback = callback
        self.cancelled = False

    def cancel(self):
        self.cancelled = True


def waiting_produce(purgatory, partitions, timeout_ms=100):
    answered = []
    purgatory.watch(DelayedRequest(partitions, answered.append), timeout_ms=timeout_ms)
    return answered


def test_produce_completes_when_every_partition_is_committed():
    purgatory = ProducePurgatory(Timers())
    answered = waiting_produce(purgatory, {A: 10, B: 5})
    purgatory.on_offset_reached(A, 9)
    purgatory.on_offset_reached(B, 7)
    assert answered == []
    purgatory.on_offset_reached(A, 10)
    assert answered == [False]
    assert len(purgatory) == 0


def test_produce_completes_once_after_its_timeout():
    timers = Timers()
    purgatory = ProducePurgatory(timers)
    answered = waiting_produce(purgatory, {A: 10}, timeout_ms=77)
    assert timers.callbacks[0].delay_ms == 77
    timers.callbacks[0].callback()
    purgatory.on_offset_reached(A, 10)
    assert answered == [True]
    assert purgatory.watchers == {}


def test_completed_request_cancels_its_timer():
    timers = Timers()
    purgatory = ProducePurgatory(timers)
    waiting_produce(purgatory, {A: 1})
    purgatory.on_offset_reached(A, 1)
    assert timers.callbacks[0].cancelled


def test_leader_change_completes_the_requests_of_its_partition():
    purgatory = ProducePurgatory(Timers())
    there = waiting_produce(purgatory, {A: 1, B: 1})
    elsewhere = waiting_produce(purgatory, {B: 1})
    purgatory.on_leader_change(A)
    assert (there, elsewhere) == ([False], [])
    assert len(purgatory) == 1
