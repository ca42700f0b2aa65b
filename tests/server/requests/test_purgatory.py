from kstore._native.requests.fetch_session import INITIAL_EPOCH
from kstore.model import TopicPartition
from kstore.server.requests.fetch_session import FetchSessionCache
from kstore.server.requests.purgatory import DelayedFetch, DelayedRequest, FetchPurgatory, ProducePurgatory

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
    assert purgatory.watched == {}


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


class Fetch(DelayedFetch):
    def __init__(self, partitions, complete, *, min_bytes, available, session=None):
        super().__init__(min_bytes, session)
        self.partitions = partitions
        self.size = sum(partitions.values())
        self.complete = complete
        self.available = available


class Log:
    def __init__(self, sizes):
        self.sizes = sizes
        self.asked = 0

    def available(self, topic_partition):
        self.asked += 1
        return self.sizes[topic_partition]


def waiting_fetch(purgatory, log, min_bytes):
    answered = []
    partitions = dict(log.sizes)
    purgatory.watch(Fetch(partitions, answered.append, min_bytes=min_bytes, available=log.available), timeout_ms=500)
    return answered


def test_fetch_completes_when_its_partitions_together_have_min_bytes():
    purgatory = FetchPurgatory(Timers())
    log = Log({A: 10, B: 0})
    answered = waiting_fetch(purgatory, log, min_bytes=100)
    log.sizes[B] = 80
    purgatory.on_new_data(B)
    assert answered == []
    log.sizes[A] = 20
    purgatory.on_new_data(A)
    assert answered == [False]


def test_new_data_measures_only_its_partition():
    purgatory = FetchPurgatory(Timers())
    log = Log({TopicPartition("t", number): 0 for number in range(1000)})
    waiting_fetch(purgatory, log, min_bytes=10)
    purgatory.on_new_data(TopicPartition("t", 7))
    assert log.asked == 1


def test_new_data_of_another_partition_completes_no_fetch():
    purgatory = FetchPurgatory(Timers())
    answered = waiting_fetch(purgatory, Log({A: 0}), min_bytes=1)
    purgatory.on_new_data(B)
    assert answered == []


def test_fetch_whose_session_was_closed_meanwhile_waits_for_its_timeout():
    """An error from reading the closed session would skip the later partitions of the turn."""
    timers, cache = Timers(), FetchSessionCache(1)
    purgatory = FetchPurgatory(timers, cache.subscriptions)
    opened = cache.open(
        session_id=0,
        epoch=INITIAL_EPOCH,
        topics=[("a", None, [(0, -1, 0, -1, -1, 1000)])],
        forgotten=[],
        uses_topic_ids=False,
        monotonic_ms=0,
    )
    session = cache.sessions[cache.create(opened.partitions, uses_topic_ids=False, replica=(2, 50), monotonic_ms=0)]
    for key, want in list(session.partitions.items()):
        session.deactivate(key, want)
    answered = []

    def first(timed_out):
        answered.append("first")
        cache.close(session.id)

    purgatory.watch(Fetch({A: 0}, first, min_bytes=1, available=lambda _: 1), timeout_ms=100)
    purgatory.watch(
        Fetch(
            {},
            lambda timed_out: answered.append(timed_out),
            min_bytes=1,
            available=lambda place: 1 + 0 * session.subscribed_partition(place).fetch_offset,
            session=session,
        ),
        timeout_ms=100,
    )
    purgatory.on_new_data(A)
    assert answered == ["first"]
    timers.callbacks[1].callback()
    assert answered == ["first", True]
