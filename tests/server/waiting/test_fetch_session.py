import pytest

from kstore._native.codec.produce_fetch import FINAL_EPOCH, INITIAL_EPOCH, NO_SESSION, decode_fetch
from kstore.errors import (
    FetchSessionIdNotFoundError,
    FetchSessionTopicIdError,
    InvalidFetchSessionEpochError,
)
from kstore.protocol.messages.fetch import FetchRequest
from kstore.server.waiting import fetch_session
from kstore.server.waiting.fetch_session import EVICTION_MS, FOLLOWER_SESSION_TIMEOUT_MS, FetchSessionCache
from kstore.server.waiting.fetch_session_core import FULL_CHECK_MS, MAX_INT32, next_epoch
from tests.fix_broker import fetch_request

ID = b"t" * 16
CONSUMER = (-1, -1)


def asked(*partitions, offset=0):
    fields = [FetchRequest.FetchPartition(partition=each, fetch_offset=offset) for each in partitions]
    return FetchRequest.FetchTopic(topic_id=ID, partitions=fields)


def open_fetch(
    cache, *, session_id=0, epoch=INITIAL_EPOCH, topics=(), forgotten=(), replica=CONSUMER, monotonic_ms=0, **options
):
    version = options.get("version", 17)
    data = FetchRequest(
        session_id=session_id,
        session_epoch=epoch,
        topics=list(topics),
        forgotten_topics_data=[FetchRequest.ForgottenTopic(topic_id=ID, partitions=list(forgotten))],
        replica_state=FetchRequest.ReplicaState(replica_id=replica[0], replica_epoch=replica[1]),
    ).encode(version)
    return cache.open(decode_fetch(data, 0, len(data), version), monotonic_ms, options.get("previous"))


def found(cache, *topics, replica=CONSUMER, monotonic_ms=0):
    session = open_fetch(cache, topics=topics, replica=replica, monotonic_ms=monotonic_ms)
    cache.add(session, monotonic_ms)
    return session.id


def numbers(partitions):
    return [each.partition for each in partitions]


def test_a_full_fetch_creates_a_session_and_the_next_one_names_nothing():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0, 1))
    assert session_id > 0
    opened = open_fetch(cache, session_id=session_id, epoch=1)
    assert [want.partition for want in opened.active()] == [0, 1]
    assert opened.epoch == 2


def test_a_final_fetch_ends_its_session_and_creates_none():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0))
    opened = open_fetch(cache, session_id=session_id, epoch=FINAL_EPOCH, topics=[asked(0)])
    assert opened.id == NO_SESSION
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
        open_fetch(cache, session_id=session_id, epoch=1, version=12)


def test_a_session_takes_changes_additions_and_removals():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0, 1, 2))
    opened = open_fetch(
        cache,
        session_id=session_id,
        epoch=1,
        topics=[asked(1, offset=50), asked(3)],
        forgotten=[0],
    )
    assert {want.partition: want.fetch_offset for want in opened.active()} == {1: 50, 2: 0, 3: 0}


def test_a_session_without_partitions_ends():
    cache = FetchSessionCache(10)
    session_id = found(cache, asked(0))
    opened = open_fetch(cache, session_id=session_id, epoch=1, forgotten=[0])
    assert (opened.partitions, opened.id) == ([], NO_SESSION)
    assert cache.sessions == {}


def test_a_fetch_without_partitions_creates_no_session():
    cache = FetchSessionCache(10)
    assert found(cache) == NO_SESSION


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


def founded(cache, *topics, is_followers, replica=(2, 50), monotonic_ms=0):
    return found(cache, *topics, replica=replica if is_followers else CONSUMER, monotonic_ms=monotonic_ms)


def replica_of(session):
    return session.replica_id, session.replica_epoch


def test_follower_sessions_of_an_old_broker_epoch_or_without_use_are_closed():
    cache = FetchSessionCache(10)
    for broker_epoch in (50, 50, 60):
        founded(cache, asked(0), is_followers=True, replica=(2, broker_epoch))
    other = founded(cache, asked(0), is_followers=True, replica=(3, 40))
    assert sorted(map(replica_of, cache.sessions.values())) == [(2, 60), (3, 40)]
    # A follower may have several fetchers. Only the session that has not been used lately is closed.
    open_fetch(cache, session_id=other, epoch=1, replica=(3, 40), monotonic_ms=FOLLOWER_SESSION_TIMEOUT_MS)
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
        open_fetch(cache, session_id=session.id, epoch=1, replica=replica_of(session), monotonic_ms=monotonic_ms)
    assert founded(cache, asked(0, 1, 2, 3), is_followers=False, monotonic_ms=monotonic_ms) == NO_SESSION
    assert founded(cache, asked(0, 1), is_followers=True, monotonic_ms=monotonic_ms) != NO_SESSION


def test_longest_unused_session_is_evicted():
    cache = FetchSessionCache(2)
    used, unused = found(cache, asked(0)), found(cache, asked(0))
    open_fetch(cache, session_id=used, epoch=1, monotonic_ms=EVICTION_MS)
    assert found(cache, asked(0), monotonic_ms=EVICTION_MS + 1) != NO_SESSION
    assert (used in cache.sessions, unused in cache.sessions) == (True, False)


def test_forgotten_partition_that_is_added_again_keeps_its_object_for_a_while():
    cache = FetchSessionCache(10)
    session = cache.sessions[found(cache, asked(0, 1))]
    first = session.partitions[0]
    open_fetch(cache, session_id=session.id, epoch=1, forgotten=[0])
    assert (numbers(session.active()), session.size) == ([1], 1)
    open_fetch(cache, session_id=session.id, epoch=2, topics=[asked(0)])
    assert (first in session.active(), session.size) == (True, 2)
    open_fetch(cache, session_id=session.id, epoch=3, forgotten=[0, 0, 7], monotonic_ms=FULL_CHECK_MS)
    open_fetch(cache, session_id=session.id, epoch=4, topics=[asked(0)], monotonic_ms=FULL_CHECK_MS)
    assert (first in session.active(), session.size) == (False, 2)


def test_full_fetch_uses_the_previous_session_of_its_connection_with_only_its_own_partitions():
    cache = FetchSessionCache(0)
    previous = open_fetch(cache, epoch=FINAL_EPOCH, topics=[asked(0, 1, 2)])
    session = open_fetch(cache, epoch=FINAL_EPOCH, topics=[asked(3, 2), asked(0, 2, offset=9)], previous=previous)
    assert session is previous
    assert [(each.partition, each.fetch_offset) for each in session.active()] == [(3, 0), (2, 9), (0, 9)]
    assert sorted(numbers(session.partitions)) == [0, 2, 3]


@pytest.mark.parametrize("other", [{"replica": (2, 50)}, {"version": 12}])
def test_full_fetch_of_another_kind_gets_its_own_session(other):
    cache = FetchSessionCache(0)
    previous = open_fetch(cache, epoch=FINAL_EPOCH, topics=[asked(0)])
    assert open_fetch(cache, epoch=FINAL_EPOCH, previous=previous, **other) is not previous


def test_sweep_closes_stale_sessions():
    cache = FetchSessionCache(10)
    found(cache, asked(0))
    younger = found(cache, asked(0), monotonic_ms=1)
    cache.sweep(EVICTION_MS + 1)
    assert list(cache.sessions) == [younger]


def test_consumers_get_no_session_beyond_the_limit_of_partitions(monkeypatch):
    monkeypatch.setattr(fetch_session, "MAX_CONSUMER_PARTITIONS", 5)
    cache = FetchSessionCache(10)
    first = found(cache, asked(0, 1, 2))
    assert found(cache, asked(0, 1, 2)) == NO_SESSION
    assert found(cache, asked(0, 1, 2), replica=(2, 50)) != NO_SESSION
    cache.close(first)
    cache.sweep(0)
    assert found(cache, asked(0, 1, 2)) != NO_SESSION


def test_session_that_grows_beyond_the_limit_of_partitions_is_closed(monkeypatch):
    monkeypatch.setattr(fetch_session, "MAX_CONSUMER_PARTITIONS", 5)
    cache = FetchSessionCache(10)
    small, growing = found(cache, asked(0)), found(cache, asked(0))
    open_fetch(cache, session_id=growing, epoch=1, topics=[asked(1, 2, 3, 4)])
    cache.sweep(0)
    assert list(cache.sessions) == [small]


def test_connections_keep_sessions_without_an_id_only_within_the_limit(start_broker, monkeypatch):
    monkeypatch.setattr(fetch_session, "MAX_CONSUMER_PARTITIONS", 100)
    sessions, keep_or_close = [], FetchSessionCache.keep_or_close
    monkeypatch.setattr(
        FetchSessionCache, "keep_or_close", lambda cache, each: sessions.append(each) or keep_or_close(cache, each)
    )
    broker = start_broker()
    clients = [broker.connect() for _ in range(4)]
    clients[0].create_topic("t", 40)
    request = fetch_request({("t", index): 0 for index in range(40)}, session_epoch=FINAL_EPOCH)
    for client in clients * 2:
        assert len(client.ask(request, 12).responses[0].partitions) == 40
    assert broker.call(lambda _: sum(each.size for each in set(sessions))) == 80


def test_closed_session_without_an_id_leaves_its_room(monkeypatch):
    monkeypatch.setattr(fetch_session, "MAX_CONSUMER_PARTITIONS", 5)
    cache = FetchSessionCache(10)
    kept = open_fetch(cache, epoch=FINAL_EPOCH, topics=[asked(0, 1, 2)])
    cache.keep_or_close(kept)
    cache.sweep(0)
    assert found(cache, asked(0, 1, 2)) == NO_SESSION
    kept.close()
    cache.sweep(0)
    assert found(cache, asked(0, 1, 2)) != NO_SESSION
