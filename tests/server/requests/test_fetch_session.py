import pytest

from kstore._native.codec.produce_fetch import FINAL_EPOCH, INITIAL_EPOCH, NO_SESSION, FetchFields, FetchResult
from kstore._native.requests.fetch_session import MAX_INT32, NO_REPLICA, next_epoch
from kstore.errors import (
    FetchSessionIdNotFoundError,
    FetchSessionTopicIdError,
    InvalidFetchSessionEpochError,
)
from kstore.server.requests.fetch_session import EVICTION_MS, FOLLOWER_SESSION_TIMEOUT_MS, FetchSessionCache
from kstore.server.requests.purgatory import FetchPurgatory


def asked(*partitions, topic="t", offset=0, max_bytes=1000):
    return (topic, None, [FetchFields(partition, -1, offset, -1, -1, max_bytes) for partition in partitions])


def open_fetch(cache, *, session_id=0, epoch=INITIAL_EPOCH, topics=(), forgotten=(), ids=False, monotonic_ms=0):
    return cache.open(
        session_id=session_id,
        epoch=epoch,
        topics=list(topics),
        forgotten=list(forgotten),
        uses_topic_ids=ids,
        monotonic_ms=monotonic_ms,
    )


def found(cache, *topics, monotonic_ms=0):
    opened = open_fetch(cache, topics=topics, monotonic_ms=monotonic_ms)
    assert opened.may_create_session
    return cache.create(opened.partitions, uses_topic_ids=False, monotonic_ms=monotonic_ms)


def test_a_full_fetch_creates_a_session_and_the_next_one_names_nothing():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0, 1))
    assert session_id > 0
    opened = open_fetch(cache, session_id=session_id, epoch=1)
    assert [want.partition for want in opened.in_order()] == [0, 1]
    assert opened.session.epoch == 2


def test_a_final_fetch_ends_its_session_and_creates_none():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0))
    opened = open_fetch(cache, session_id=session_id, epoch=FINAL_EPOCH, topics=[asked(0)])
    assert not opened.may_create_session
    assert cache.sessions == {}


def test_a_full_fetch_with_an_old_session_ends_it():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0))
    open_fetch(cache, session_id=session_id, epoch=INITIAL_EPOCH, topics=[asked(0)])
    assert session_id not in cache.sessions


def test_an_unknown_session_is_refused():
    with pytest.raises(FetchSessionIdNotFoundError):
        open_fetch(FetchSessionCache(10), session_id=7, epoch=1)


@pytest.mark.parametrize("epoch", [2, 100])
def test_a_request_out_of_turn_is_refused(epoch):
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0))
    with pytest.raises(InvalidFetchSessionEpochError):
        open_fetch(cache, session_id=session_id, epoch=epoch)


def test_a_repeated_request_is_refused():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0))
    open_fetch(cache, session_id=session_id, epoch=1)
    with pytest.raises(InvalidFetchSessionEpochError):
        open_fetch(cache, session_id=session_id, epoch=1)


def test_a_session_keeps_to_names_or_to_ids():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0))
    with pytest.raises(FetchSessionTopicIdError):
        open_fetch(cache, session_id=session_id, epoch=1, ids=True)


def test_a_session_takes_changes_additions_and_removals():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0, 1, 2))
    opened = open_fetch(
        cache,
        session_id=session_id,
        epoch=1,
        topics=[asked(1, offset=50), asked(3)],
        forgotten=[("t", None, [0])],
    )
    assert {want.partition: want.fetch_offset for want in opened.in_order()} == {1: 50, 2: 0, 3: 0}


def test_a_session_without_partitions_ends():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0))
    opened = open_fetch(cache, session_id=session_id, epoch=1, forgotten=[("t", None, [0])])
    assert opened.partitions == {}
    assert opened.session is None
    assert cache.sessions == {}


def test_a_fetch_without_partitions_creates_no_session():
    cache = FetchSessionCache(10)
    assert cache.create({}, uses_topic_ids=False, monotonic_ms=0) == NO_SESSION


def test_no_new_session_pushes_out_a_young_one():
    cache = FetchSessionCache(1)
    first = found(cache, asked(0))
    assert found(cache, asked(0, 1, 2), monotonic_ms=EVICTION_MS) == NO_SESSION
    assert first in cache.sessions


def test_a_stale_session_makes_room():
    cache = FetchSessionCache(1)
    first = found(cache, asked(0, 1, 2))
    second = found(cache, asked(0), monotonic_ms=EVICTION_MS + 1)
    assert second != NO_SESSION
    assert first not in cache.sessions


def test_a_larger_session_pushes_out_a_smaller_one_that_is_no_longer_young():
    cache = FetchSessionCache(1)
    first = found(cache, asked(0))
    open_fetch(cache, session_id=first, epoch=1, monotonic_ms=EVICTION_MS)
    assert found(cache, asked(0, 1), monotonic_ms=EVICTION_MS + 1) != NO_SESSION


def test_a_smaller_session_does_not_push_out_a_larger_one():
    cache = FetchSessionCache(1)
    first = found(cache, asked(0, 1))
    open_fetch(cache, session_id=first, epoch=1, monotonic_ms=EVICTION_MS)
    assert found(cache, asked(0), monotonic_ms=EVICTION_MS + 1) == NO_SESSION


def test_epochs_wrap_to_one():
    assert next_epoch(MAX_INT32) == 1
    assert next_epoch(0) == 1


def want_in(cache):
    return next(iter(open_fetch(cache, topics=[asked(0)]).partitions.values()))


def news(want, *, error_code=0, diverges=False, high_watermark=10, log_start_offset=0, must_send=False):
    records, diverging = b"x" if must_send else b"", (1, 5) if diverges else None
    return want.remember_sent(
        FetchResult(0, error_code, high_watermark, -1, log_start_offset, None, -1, records, diverging)
    )


def test_an_unchanged_partition_is_left_out():
    want = want_in(FetchSessionCache(1))
    assert news(want)
    assert not news(want)
    assert news(want, must_send=True)
    assert news(want, high_watermark=11)
    assert news(want, high_watermark=11, log_start_offset=3)
    assert not news(want, high_watermark=11, log_start_offset=3)


def test_a_partition_is_returned_again_when_its_error_is_gone():
    want = want_in(FetchSessionCache(1))
    news(want)
    assert news(want, error_code=3, high_watermark=-1, log_start_offset=-1)
    assert news(want)


def test_the_high_watermark_is_sent_again_after_a_divergence():
    """A follower ignores the high watermark in a response that reports a diverging epoch."""
    want = want_in(FetchSessionCache(1))
    assert news(want, diverges=True)
    assert news(want)
    assert not news(want)


def test_a_partition_that_gave_data_comes_last_next_time():
    cache = FetchSessionCache(1)
    session_id = found(cache, asked(0, 1, 2))
    opened = open_fetch(cache, session_id=session_id, epoch=1)
    opened.session.move_to_end(opened.session.partitions["t", 0])
    assert [want.partition for want in opened.in_order()] == [1, 2, 0]


def founded(cache, *topics, is_followers, replica=(2, 50), monotonic_ms=0):
    opened = open_fetch(cache, topics=topics, monotonic_ms=monotonic_ms)
    return cache.create(
        opened.partitions,
        uses_topic_ids=False,
        replica=replica if is_followers else NO_REPLICA,
        monotonic_ms=monotonic_ms,
    )


def test_follower_sessions_of_an_old_broker_epoch_or_without_use_are_closed():
    cache = FetchSessionCache(10)
    for broker_epoch in (50, 50, 60):
        founded(cache, asked(0), is_followers=True, replica=(2, broker_epoch))
    other = founded(cache, asked(0), is_followers=True, replica=(3, 40))
    assert sorted(session.replica for session in cache.sessions.values()) == [(2, 60), (3, 40)]
    # A follower may have several fetchers. Only the session that has not been used lately is closed.
    cache.open(other, 1, [], [], False, FOLLOWER_SESSION_TIMEOUT_MS, (3, 40))
    used = founded(cache, asked(1), is_followers=True, replica=(2, 60), monotonic_ms=FOLLOWER_SESSION_TIMEOUT_MS)
    last = founded(cache, asked(1), is_followers=True, replica=(2, 60), monotonic_ms=FOLLOWER_SESSION_TIMEOUT_MS + 1)
    assert set(cache.sessions) == {other, used, last}


def test_a_follower_takes_the_place_of_a_consumer_and_keeps_it():
    cache = FetchSessionCache(2)
    small = founded(cache, asked(0), is_followers=False)
    large = founded(cache, asked(0, 1, 2), is_followers=False)
    follower = founded(cache, asked(0), is_followers=True)
    assert set(cache.sessions) == {large, follower}
    assert small not in cache.sessions
    second = founded(cache, asked(0), is_followers=True)
    assert set(cache.sessions) == {follower, second}
    # A follower's session is not evicted while it is in use, however old and small it is.
    monotonic_ms = EVICTION_MS + 1
    for session in list(cache.sessions.values()):
        cache.open(session.id, 1, [], [], False, monotonic_ms, session.replica)
    assert founded(cache, asked(0, 1, 2, 3), is_followers=False, monotonic_ms=monotonic_ms) == NO_SESSION
    assert founded(cache, asked(0, 1), is_followers=True, monotonic_ms=monotonic_ms) != NO_SESSION


def test_an_evicted_session_loses_its_subscriptions():
    cache = FetchSessionCache(1)
    session = cache.sessions[founded(cache, asked(0, 1), is_followers=True)]
    for want in session.partitions.values():
        session.deactivate(want)
    assert sorted(cache.subscriptions) == [("t", 0), ("t", 1)]
    founded(cache, asked(2), is_followers=True, monotonic_ms=EVICTION_MS + 1)
    assert cache.subscriptions == {}


def test_a_change_activates_an_idle_partition_and_ends_its_subscription():
    """So a session whose client is gone costs later appends nothing."""
    cache = FetchSessionCache(1)
    session = cache.sessions[founded(cache, asked(0, 1), is_followers=False)]
    for want in session.partitions.values():
        session.deactivate(want)
    assert session.active() == []
    FetchPurgatory(None, cache.subscriptions).activate(("t", 1))
    assert ([want.key for want in session.active()], list(cache.subscriptions)) == ([("t", 1)], [("t", 0)])


def test_a_change_reaches_each_session_that_is_left():
    cache = FetchSessionCache(10)
    sessions = [cache.sessions[found(cache, asked(0))] for _ in range(5)]
    for session in sessions:
        session.deactivate(session.partitions["t", 0])
    for closed in (sessions.pop(0), sessions.pop(1), sessions.pop()):
        cache.close(closed.id)
    FetchPurgatory(None, cache.subscriptions).activate(("t", 0))
    assert ([len(session.active()) for session in sessions], cache.subscriptions) == ([1, 1], {})


def test_a_forgotten_partition_is_not_read_again():
    cache = FetchSessionCache(10)
    session = cache.sessions[found(cache, asked(0, 1))]
    forgotten = session.partitions["t", 0]
    open_fetch(cache, session_id=session.id, epoch=1, forgotten=[("t", None, [0])])
    session.deactivate(forgotten)  # as an earlier fetch does that has waited for the disk
    FetchPurgatory(None, cache.subscriptions).activate(("t", 0))
    assert ([want.partition for want in session.active()], cache.subscriptions) == ([1], {})
