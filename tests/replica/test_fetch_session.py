"""Fetch sessions of a follower: a request names only changed partitions, and a failed request starts a new session."""

import logging
import weakref
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from kstore.errors import CorruptRecordError, KafkaStorageError, UnknownLeaderEpochError
from kstore.log.config import LogConfig
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.back_pressure import FREE_DEBT_BYTES
from kstore.log.storage.writeback import Writeback
from kstore.model import TopicPartition
from kstore.protocol.messages.fetch import FetchResponse
from kstore.replica.fetcher import Fetcher, FetchLimits
from kstore.replica.fetcher_core import DISK_WAIT_MS, FollowerSession, Need
from kstore.replica.partition import Partition
from tests.log.build import append, batch
from tests.replica.pair import ID, NOW, START, Broker, as_message, as_received, sync, sync_blocked

SESSION = 4711
KEYS = [TopicPartition("orders", number) for number in range(3)]


@pytest.fixture
def partitions(tmp_path: Path) -> Any:
    made = {}
    for key in KEYS:
        directory = tmp_path / f"orders-{key.partition}"
        directory.mkdir()
        log = PartitionLog.open(str(directory), key, LogConfig(), now_ms=NOW, topic_id=ID)
        sync(log)
        made[key] = Partition(log)
        made[key].become_follower(leader_id=1, epoch=4)
    yield made
    for partition in made.values():
        partition.log.close()


@pytest.fixture
def fetcher(partitions: Any) -> Fetcher:
    found = Fetcher(1, partitions.get, broker_id=2, limits=FetchLimits())
    for partition in partitions.values():
        found.add(partition)
    return found


def ask(fetcher: Fetcher, monotonic_ms: int = START) -> Any:
    fetcher.check_invariants()
    return as_message(fetcher.fetch_request(broker_epoch=9, monotonic_ms=monotonic_ms))


def answer(fetcher: Fetcher, *parts: Any, session_id: int = SESSION, error_code: int = 0) -> list:
    topics = [FetchResponse.FetchableTopicResponse(topic_id=ID, partitions=list(parts))] if parts else []
    response = FetchResponse(error_code=error_code, session_id=session_id, responses=topics)
    return fetcher.on_fetch_response(as_received(response), now_ms=NOW, monotonic_ms=START)


def part(index: int, **fields: Any) -> Any:
    return FetchResponse.PartitionData(partition_index=index, **({"records": b"", "log_start_offset": 0} | fields))


def named(request: Any) -> list[int]:
    return [each.partition for topic in request.topics for each in topic.partitions]


def forgotten(request: Any) -> list[int]:
    return [index for topic in request.forgotten_topics_data for index in topic.partitions]


def test_requests_after_the_first_name_only_changed_partitions(fetcher: Fetcher, tmp_path: Path) -> None:
    first = ask(fetcher)
    assert (first.session_id, first.session_epoch, named(first)) == (0, 0, [0, 1, 2])
    answer(fetcher)
    second = ask(fetcher)
    assert (second.session_id, second.session_epoch, named(second)) == (SESSION, 1, [])
    leader = Broker(tmp_path / "leader", 1)
    leader.lead(4, isr=(1,))
    leader.append(b"a")
    answer(fetcher, part(1, records=leader.content(), high_watermark=1), part(2, high_watermark=0))
    third = ask(fetcher)
    assert (third.session_epoch, named(third), third.topics[0].partitions[0].fetch_offset) == (2, [1], 1)
    assert fetcher.fetch_states[KEYS[1]].lag == 0
    leader.log.close()


def test_requests_name_all_partitions_without_a_session(fetcher: Fetcher) -> None:
    ask(fetcher)
    answer(fetcher, session_id=0)
    again = ask(fetcher)
    assert (again.session_id, again.session_epoch, named(again)) == (0, 0, [0, 1, 2])


def test_removed_partition_is_forgotten_and_added_one_is_named(fetcher: Fetcher, partitions: Any) -> None:
    ask(fetcher)
    answer(fetcher)
    fetcher.remove(KEYS[0])
    assert not fetcher.has_added_partitions
    request = ask(fetcher)
    assert (named(request), forgotten(request)) == ([], [0])
    answer(fetcher)
    partitions[KEYS[0]].become_follower(leader_id=1, epoch=5)
    fetcher.add(partitions[KEYS[0]])
    assert fetcher.has_added_partitions
    request = ask(fetcher)
    assert (named(request), forgotten(request)) == ([0], [])
    assert request.topics[0].partitions[0].current_leader_epoch == 5
    assert not fetcher.has_added_partitions


def test_error_for_earlier_epoch_of_partition_is_ignored(fetcher: Fetcher, partitions: Any) -> None:
    ask(fetcher)
    partitions[KEYS[0]].become_follower(leader_id=1, epoch=5)
    fetcher.add(partitions[KEYS[0]])
    answer(fetcher, part(0, error_code=74))
    assert KEYS[0] in fetcher.fetch_states


@pytest.mark.parametrize(("code", "closes"), [(70, 0), (71, SESSION)])
def test_lost_session_is_replaced_at_once_but_not_in_a_loop(fetcher: Fetcher, code: int, closes: int) -> None:
    ask(fetcher)
    answer(fetcher)
    ask(fetcher)
    answer(fetcher, session_id=0, error_code=code)
    request = ask(fetcher)
    assert (request.session_id, request.session_epoch, named(request)) == (closes, 0, [0, 1, 2])
    # After a second error in a row, the follower waits for the backoff.
    answer(fetcher, session_id=0, error_code=code)
    assert ask(fetcher) is None
    assert named(ask(fetcher, START + fetcher.limits.backoff_ms)) == [0, 1, 2]


def test_request_after_a_cancelled_one_names_all_partitions(fetcher: Fetcher) -> None:
    ask(fetcher)
    answer(fetcher)
    ask(fetcher)
    fetcher.on_request_cancelled()
    request = ask(fetcher)
    assert (request.session_id, request.session_epoch, named(request)) == (SESSION, 0, [0, 1, 2])


def test_delayed_partition_is_left_out_of_requests(fetcher: Fetcher) -> None:
    ask(fetcher)
    answer(fetcher)
    ask(fetcher)
    answer(fetcher, part(1, error_code=75))
    request = ask(fetcher)
    assert (named(request), forgotten(request)) == ([], [1])
    answer(fetcher)
    request = ask(fetcher, START + fetcher.limits.backoff_ms)
    assert (named(request), forgotten(request)) == ([1], [])


def test_moved_log_start_is_reported_to_leader(fetcher: Fetcher, partitions: Any) -> None:
    ask(fetcher)
    answer(fetcher, part(0, high_watermark=0))
    ask(fetcher, START + 1)
    answer(fetcher)
    partitions[KEYS[2]].log.truncate_fully_and_start_at(7, now_ms=NOW)
    request = ask(fetcher, START + 2000)
    assert named(request) == [2]
    assert request.topics[0].partitions[0].log_start_offset == 7


def test_log_start_inside_the_first_batch_is_stored_again_after_the_restart_at_that_batch(
    fetcher: Fetcher, partitions: Any
) -> None:
    partition = partitions[KEYS[0]]
    partition.log.truncate_fully_and_start_at(1, now_ms=NOW)
    fetcher.add(partition)
    ask(fetcher)
    answer(fetcher, part(0, records=bytes(batch(count=2, leader_epoch=4)), high_watermark=2, log_start_offset=1))
    sync_blocked(fetcher)
    assert (partition.log.stored_start_offset, partition.log.log_start_offset) == (0, 1)
    assert fetcher.take_unstored() == [partition]


def test_failed_partition_is_no_longer_fetched_but_others_are(fetcher: Fetcher, partitions: Any) -> None:
    ask(fetcher)
    partitions[KEYS[0]].log.log_end_offset = 5  # the log end no longer matches the fetch offset
    answer(fetcher, part(0, high_watermark=9), part(1, high_watermark=0))
    assert fetcher.failed_partitions == {KEYS[0]}
    assert fetcher.fetch_states.keys() == {KEYS[1], KEYS[2]}
    partitions[KEYS[0]].log.log_end_offset = 0
    fetcher.add(partitions[KEYS[0]])
    assert fetcher.failed_partitions == set()


def test_damaged_records_and_full_disk_are_retried_but_failed_disk_is_not(
    fetcher: Fetcher, partitions: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(error: Exception) -> None:
        def append(*_arguments: Any, **_options: Any) -> None:
            raise error

        monkeypatch.setattr(PartitionLog, "prepare_append", append)
        assert ask(fetcher, START + fetcher.limits.backoff_ms) is not None
        answer(fetcher, part(0, records=bytes(batch(leader_epoch=4))), session_id=0)

    fail(CorruptRecordError("a bit was flipped"))
    assert fetcher.fetch_states[KEYS[0]].delayed_until_ms > START
    fail(KafkaStorageError("no space left"))
    assert KEYS[0] in fetcher.fetch_states
    partitions[KEYS[0]].log.log_dir.failure = "the disk is gone"
    fail(KafkaStorageError("the disk is gone"))
    assert KEYS[0] not in fetcher.fetch_states


@pytest.mark.parametrize("error", [CorruptRecordError("a bit was flipped"), KafkaStorageError("no space left")])
def test_fetch_offset_follows_log_end_after_failed_append(
    fetcher: Fetcher, partitions: Any, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    """An empty log moves to the leader's first batch (rule log-start-inside-batch), even if the append then fails.
    The next fetch must start at the new log end, or its response would not fit and the partition would fail."""
    log = partitions[KEYS[0]].log

    def append(*_arguments: Any, **_options: Any) -> None:
        log.truncate_fully_and_start_at(7, now_ms=NOW)
        raise error

    monkeypatch.setattr(PartitionLog, "prepare_append", append)
    ask(fetcher)
    answer(fetcher, part(0, records=bytes(batch(leader_epoch=4))))
    monkeypatch.undo()
    ((asked,),) = (topic.partitions for topic in ask(fetcher, START + fetcher.limits.backoff_ms).topics)
    assert (asked.partition, asked.fetch_offset) == (0, 7)
    answer(fetcher, part(0, high_watermark=7))
    assert fetcher.failed_partitions == set()


def test_throttled_replica_is_left_out_unless_in_sync(fetcher: Fetcher, partitions: Any) -> None:
    from kstore.replica.throttle import ReplicationQuotas

    quotas = ReplicationQuotas(2)
    quotas.follower.rate = 100
    fetcher._quotas = quotas
    partitions[KEYS[0]].log.update_config(LogConfig(follower_replication_throttled_replicas=("0:2", "0:3")))
    quotas.follower.record(1000, START)
    assert named(ask(fetcher)) == [1, 2]
    # A replica that is in sync is never throttled.
    fetcher.fetch_states[KEYS[0]].lag = 0
    assert named(ask(fetcher)) == [0, 1, 2]
    answer(fetcher, part(0, high_watermark=5))
    assert fetcher.fetch_states[KEYS[0]].lag == 5
    request = ask(fetcher)
    assert (named(request), forgotten(request)) == ([], [0])
    answer(fetcher)
    assert named(ask(fetcher, START + 60_000)) == [0]


def test_session_epoch_wraps_to_one() -> None:
    session = FollowerSession()
    session.on_response(SESSION)
    session.epoch = 2**31 - 1
    session.on_response(SESSION)
    assert (session.id, session.epoch) == (SESSION, 1)


def test_response_does_not_reach_a_partition_that_was_removed(fetcher: Fetcher, partitions: Any) -> None:
    ask(fetcher)
    with closing(partitions[KEYS[0]].log):
        partitions.pop(KEYS[0]).resign()
        answer(fetcher, part(0, high_watermark=5), part(1, high_watermark=5))
    assert [fetcher.fetch_states[key].lag for key in KEYS[:2]] == [-1, 5]


def test_recreated_topic_is_another_partition_for_the_session(fetcher: Fetcher, partitions: Any) -> None:
    ask(fetcher)
    answer(fetcher)
    new_id = bytes(15) + b"\x08"
    partitions[KEYS[0]].log.topic_id = new_id
    fetcher.add(partitions[KEYS[0]])
    request = ask(fetcher)
    assert [(topic.topic_id, topic.partitions) for topic in request.forgotten_topics_data] == [(ID, [0])]
    assert ([topic.topic_id for topic in request.topics], named(request)) == ([new_id], [0])


def test_partition_on_a_full_disk_only_asks_for_bounds(fetcher: Fetcher, partitions: Any) -> None:
    space = partitions[KEYS[0]].log.log_dir.space
    space.is_full = True
    assert named(ask(fetcher)) == [1, 2]
    assert [key for key, state in fetcher.fetch_states.items() if state.needs & Need.BOUNDS] == [KEYS[0]]
    answer(fetcher)
    fetcher.on_request_failed(START)
    space.is_full = False
    assert named(ask(fetcher, START + fetcher.limits.backoff_ms)) == [0, 1, 2]


def test_partition_is_not_fetched_until_a_refused_flush_is_repeated(fetcher: Fetcher, partitions: Any) -> None:
    partition, later = partitions[KEYS[0]], START + fetcher.limits.backoff_ms
    partition.log.update_config(LogConfig(flush_messages=1))
    append(partition.log, batch())
    fetcher.add(partition)
    assert list(fetcher.take_unflushed()) == [partition]
    fetcher.on_flushed(partition, KafkaStorageError("no space"), START)
    assert named(ask(fetcher, later)) == [1, 2]
    answer(fetcher)
    assert list(fetcher.take_unflushed()) == [partition]
    assert named(ask(fetcher, later)) == []
    answer(fetcher)
    fetcher.on_flushed(partition, None, later)
    assert named(ask(fetcher, later)) == [0]


def test_partitions_that_catch_up_wait_together_for_a_congested_disk(fetcher: Fetcher, partitions: Any) -> None:
    log_dir = partitions[KEYS[0]].log.log_dir
    log_dir.writeback = Writeback(int, log_dir.fail)
    log_dir.writeback.is_congested = True
    ask(fetcher)
    answer(fetcher)
    for key, lag in zip(KEYS, (5, 5, -1), strict=True):
        partitions[key].log.log_dir, fetcher.fetch_states[key].lag = log_dir, lag
        fetcher.on_congestion(partitions[key], fetcher.fetch_states[key], FREE_DEBT_BYTES)
    (waiting,) = fetcher.take_waiting_writers()
    assert forgotten(ask(fetcher)) == [0, 1]
    answer(fetcher)
    for each in waiting.partitions:
        fetcher.on_disk_work_ended(Need.PAUSE, each, None, now_ms=NOW, monotonic_ms=START)
    assert named(ask(fetcher)) == [0, 1]


@pytest.mark.parametrize("is_slow", [True, False])
def test_partition_that_needs_an_fsync_waits_alone_and_is_asked_for_again(
    fetcher: Fetcher, partitions: Any, is_slow: bool
) -> None:
    waiting = partitions[KEYS[0]]
    waiting.log.truncate_fully_and_start_at(0, now_ms=NOW, wait=False)
    ask(fetcher)
    answer(fetcher, part(0, records=bytes(batch())), part(1, records=bytes(batch())))
    assert [partitions[key].log.log_end_offset for key in KEYS] == [0, 1, 0]
    if is_slow:
        assert fetcher.take_disk_work(Need.SYNC) == [waiting]
        meanwhile = ask(fetcher)
        assert (named(meanwhile), forgotten(meanwhile), meanwhile.max_wait_ms) == ([1], [0], DISK_WAIT_MS)
        answer(fetcher)
        sync(waiting.log)
        fetcher.on_disk_work_ended(Need.SYNC, waiting, None, now_ms=NOW, monotonic_ms=START)
    else:
        sync_blocked(fetcher)
    again = ask(fetcher)
    assert 0 in named(again)
    assert again.max_wait_ms == fetcher.limits.wait_max_ms
    answer(fetcher, part(0, records=bytes(batch())))
    assert waiting.log.log_end_offset == 1


def test_leader_that_is_not_ready_is_logged_once_for_all_partitions(
    fetcher: Fetcher, caplog: pytest.LogCaptureFixture
) -> None:
    ask(fetcher)
    with caplog.at_level(logging.INFO):
        answer(fetcher, *(part(key.partition, error_code=UnknownLeaderEpochError.code) for key in KEYS))
    assert caplog.messages == ["orders-0: fetch failed, leader=1 error=UNKNOWN_LEADER_EPOCH"]
    assert all(state.delayed_until_ms > START for state in fetcher.fetch_states.values())


def test_ignored_high_watermark_is_asked_for_again(fetcher: Fetcher, partitions: Any) -> None:
    """The session would not repeat it, and the follower of an idle partition would never compact its last records."""
    ask(fetcher)
    partitions[KEYS[0]].become_follower(leader_id=1, epoch=5)
    fetcher.add(partitions[KEYS[0]])
    answer(fetcher, part(0, high_watermark=0))
    assert ask(fetcher).session_epoch == 0


@pytest.mark.parametrize("need", [Need.SYNC, Need.FLUSH])
def test_removal_ends_the_needs_of_a_partition_but_not_its_running_disk_work(
    fetcher: Fetcher, partitions: Any, need: Need
) -> None:
    fetcher.require(fetcher.fetch_states[KEYS[0]], need)
    (running,) = fetcher.take_disk_work(need)
    fetcher.require(fetcher.fetch_states[KEYS[1]], need)
    for key in KEYS[:2]:
        fetcher.remove(key)
        fetcher.add(partitions[key])
        fetcher.check_invariants()
    assert fetcher.take_disk_work(need) == []
    assert sorted(named(ask(fetcher))) == [1, 2]
    answer(fetcher)
    fetcher.on_disk_work_ended(need, running, None, now_ms=NOW, monotonic_ms=START)
    assert named(ask(fetcher)) == [0]


def test_invariant_check_finds_a_waiting_partition_that_would_be_fetched(fetcher: Fetcher) -> None:
    ask(fetcher)
    fetcher.require(fetcher.fetch_states[KEYS[0]], Need.FLUSH)
    with pytest.raises(AssertionError, match="leaves a waiting partition out"):
        fetcher.check_invariants()


def receive_damaged_records(fetcher: Fetcher) -> None:
    damaged = bytearray(batch())
    damaged[-1] ^= 1
    ask(fetcher)
    answer(fetcher, *(part(key.partition, records=bytes(damaged)) for key in KEYS))


def test_fetcher_keeps_no_question_that_was_asked(fetcher: Fetcher) -> None:
    receive_damaged_records(fetcher)
    asked = [weakref.ref(each) for each in fetcher.take_suspicions()]
    assert [each() for each in asked] == [None] * len(KEYS)
    assert not fetcher.has_other_work()


def test_question_ends_if_its_partition_is_removed_while_another_is_asked(fetcher: Fetcher) -> None:
    receive_damaged_records(fetcher)
    asked = []
    for suspicion in fetcher.take_suspicions():
        asked.append(suspicion.partition.topic_partition)
        fetcher.remove(KEYS[1])
        fetcher.check_invariants()
    assert asked == [KEYS[0], KEYS[2]]
