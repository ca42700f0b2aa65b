"""A fetch has the same response, byte for byte, whether small batches come from memory or from the file.

Most tests are stories that are told twice to the same broker, on two topics. The second time no read may use memory.
All bytes that the broker sends are compared, with topic names, topic ids and session ids replaced, and so are the
counters of the topic. Each story also checks its responses itself.
"""

import time
from contextlib import closing
from itertools import count

import pytest

from kstore import errors
from kstore.log.partition.append import COORDINATOR
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.fix_broker import UNFLUSHED_TOPIC, batch, fetch_request, records_in
from tests.log.build import marker
from tests.server.handlers.own_topic import LONG_MS, TOPIC_IDS_FROM, Story

UNCOMMITTED, COMMITTED = 0, 1
OUT_OF_RANGE = errors.OffsetOutOfRangeError.code
UNKNOWN_PARTITION = errors.UnknownTopicOrPartitionError.code
UNKNOWN_TOPIC_ID = errors.UnknownTopicIdError.code


@pytest.fixture
def tell_twice(broker):
    """Tells a story with and without memory, and compares. Returns the number of reads that memory served."""

    def tell_once(tale, configs, *, uses_memory):
        # Without flushes, because the journal reads from memory too.
        with closing(Story(broker, **UNFLUSHED_TOPIC | configs)) as story:
            # A log keeps its appends in memory from its first fetch on.
            story.fetch({0: 0, 1: 0, 2: 0})
            ring = broker.call(lambda app: app.context.replicas.get(story.topic, 0).log.recent)
            reads, largest_kept = ring.reads, ring.largest_kept
            ring.largest_kept = largest_kept if uses_memory else 0
            try:
                tale(story)
            finally:
                ring.largest_kept = largest_kept
            return (story.comparable_frames(), story.counters()), ring.reads - reads

    def tell(tale, **configs):
        outcome, from_memory = tell_once(tale, configs, uses_memory=True)
        assert tell_once(tale, configs, uses_memory=False) == (outcome, 0)
        return from_memory

    return tell


@pytest.fixture
def story(broker):
    """For a story without records, which has nothing to compare."""
    with closing(Story(broker)) as story:
        yield story


def partitions_in(response):
    assert response.error_code == 0
    return [each for topic in response.responses for each in topic.partitions]


def fetched(response):
    """For each partition its error code, or else the offsets of the records in whole batches."""
    return {
        each.partition_index: each.error_code or [record.offset for record in records_in(each.records or b"")]
        for each in partitions_in(response)
    }


def offsets(start, end):
    return list(range(start, end))


@pytest.mark.parametrize("isolation_level", [UNCOMMITTED, COMMITTED])
@pytest.mark.parametrize("version", range(4, 19))
def test_fetch_with_and_without_records(tell_twice, version, isolation_level):
    ends = [1, 1, 0]

    def tale(story):
        story.produce(batch(b"a"), batch(b"b" * 20_000))
        for wanted in ({0: 0}, {0: 1}, {0: 0, 1: 0, 2: 0}, {0: 1, 1: 0, 2: 0}, {2: 0, 1: 1, 0: 1}):
            response = story.fetch(wanted, version=version, isolation_level=isolation_level)
            assert fetched(response) == {index: offsets(start, ends[index]) for index, start in wanted.items()}
            assert [each.high_watermark for each in partitions_in(response)] == [ends[index] for index in wanted]
        assert story.counters()["bytes_out"] == 2 * story.counters()["bytes_in"]

    assert tell_twice(tale) == 2


@pytest.mark.parametrize("version", [12, 17])
def test_fetch_below_at_and_above_the_range(tell_twice, version):
    def tale(story):
        for _ in range(4):
            story.produce(batch(b"a", b"b"))
        Topic = DeleteRecordsRequest.DeleteRecordsTopic
        Partition = DeleteRecordsRequest.DeleteRecordsPartition
        topic = Topic(name=story.topic, partitions=[Partition(partition_index=0, offset=3)])
        story.client.ask(DeleteRecordsRequest(topics=[topic], timeout_ms=5_000), 2)
        for offset in (-1, 0, 2, 3, 4, 7, 8, 9, 2**62):
            # A response begins with the whole batch that contains the offset.
            expected = offsets(offset - offset % 2, 8) if 3 <= offset <= 8 else OUT_OF_RANGE
            assert fetched(story.fetch({0: offset}, version=version)) == {0: expected}
            assert fetched(story.fetch({1: 0, 0: offset}, version=version)) == {1: [], 0: expected}

    assert tell_twice(tale) == 2


def test_fetch_of_unknown_partitions_topics_and_epochs(tell_twice):
    def tale(story):
        story.produce(batch(b"a"))
        assert fetched(story.fetch({0: 0, 99: 0})) == {0: [0], 99: UNKNOWN_PARTITION}
        assert fetched(story.fetch({0: 1, 99: 0}, version=17)) == {0: [], 99: UNKNOWN_PARTITION}
        for topic, version in (("missing", 12), (b"\x07" * 16, 13), (bytes(16), 17)):
            response = story.client.ask(fetch_request({(topic, 0): 0}, max_wait_ms=1, min_bytes=1), version)
            assert fetched(response) == {0: UNKNOWN_TOPIC_ID if version >= TOPIC_IDS_FROM else UNKNOWN_PARTITION}
        for version in (12, 17):
            assert fetched(story.fetch({0: 0}, current_leader_epoch=0, version=version)) == {0: [0]}
            response = story.fetch({0: 0}, current_leader_epoch=1, version=version)
            assert fetched(response) == {0: errors.UnknownLeaderEpochError.code}
        assert fetched(story.fetch({0: 1}, last_fetched_epoch=0)) == {0: []}

    assert tell_twice(tale) == 3


@pytest.mark.parametrize("size", [100, 20_000])
def test_limits_over_several_partitions(tell_twice, size):
    records = batch(b"x" * size)
    one = len(records)

    def check(story, wanted, *, max_bytes=1 << 20, partition_max_bytes=1 << 20):
        """Only the first batch of a response may exceed the limits (KIP-74). Only a later one may be cut."""
        response = story.fetch(wanted, max_bytes=max_bytes, partition_max_bytes=partition_max_bytes)
        sizes = []
        for start in wanted.values():
            room = min(max_bytes - sum(sizes), partition_max_bytes)
            if room < one:
                room = 0 if any(sizes) else one
            sizes.append(min(room, (3 - start) * one))
        assert [len(each.records or b"") for each in partitions_in(response)] == sizes

    def tale(story):
        for _ in range(3):
            story.produce(records, records, records)
        for limit in (0, 1, one - 1, one, one + 1, 2 * one, 3 * one + 50, 1 << 20):
            check(story, {0: 0, 1: 1, 2: 2}, max_bytes=limit)
            check(story, {0: 0, 1: 1, 2: 2}, partition_max_bytes=limit)
            check(story, {0: 3, 1: 1, 2: 0}, max_bytes=limit, partition_max_bytes=2 * one - 7)

    assert (tell_twice(tale) > 0) == (size == 100)


@pytest.mark.parametrize("max_bytes", [0, -1])
def test_fetch_that_may_return_nothing_does_not_wait(story, max_bytes):
    began = time.monotonic()
    assert fetched(story.fetch({0: 0}, max_bytes=max_bytes, max_wait_ms=LONG_MS)) == {0: []}
    assert time.monotonic() - began < LONG_MS / 2_000


def test_groups_with_other_limits_read_the_same_offset(tell_twice):
    records = batch(b"x" * 100)

    def tale(story):
        for _ in range(4):
            story.produce(records)
        for batches in (1, 2, 4, 3, 10, 1, 10, 10):
            for extra in (0, 9):
                response = story.fetch({0: 0}, partition_max_bytes=batches * len(records) + extra)
                assert fetched(response) == {0: offsets(0, min(batches, 4))}

    assert tell_twice(tale) == 8


@pytest.mark.parametrize("sizes", [[10] * 20, [10, 3_000, 10, 5_000, 10, 20_000, 10, 10], [3_000] * 9])
def test_fetch_from_each_offset_of_recent_batches(tell_twice, sizes):
    end = 2 * len(sizes)

    def tale(story):
        for size in sizes:
            story.produce(batch(b"a" * size, b"b"))
            for offset in (0, 1):
                assert fetched(story.fetch({0: offset}, max_bytes=5_000))[0][:2] == [0, 1]
        for offset in range(end):
            start = offset - offset % 2
            assert fetched(story.fetch({0: offset}, max_bytes=1)) == {0: [start, start + 1]}
            assert fetched(story.fetch({0: offset}, max_bytes=200))[0][:2] == [start, start + 1]
            assert fetched(story.fetch({0: offset})) == {0: offsets(start, end)}

    assert tell_twice(tale) > 0


def test_recent_small_batches_are_not_read_from_the_file(tell_twice):
    def tale(story):
        for _ in range(9):
            story.produce(batch(b"x"))
        for offset in range(9):
            assert fetched(story.fetch({0: offset})) == {0: offsets(offset, 9)}

    assert tell_twice(tale) == 9


def test_session_returns_what_has_changed(tell_twice):
    def tale(story):
        story.produce(batch(b"a"), batch(b"b"))
        opened = story.fetch({0: 0, 1: 0, 2: 0}, session_epoch=0)
        assert fetched(opened) == {0: [0], 1: [0], 2: []}
        story.random[opened.session_id.to_bytes(4, "big")] = b"session"
        epochs = count(1)

        def fetch(wanted, **options):
            return fetched(story.fetch(wanted, session_id=opened.session_id, session_epoch=next(epochs), **options))

        assert fetch({0: 1, 1: 1}) == {}
        assert fetch({}) == {}
        story.produce(batch(b"c"), batch(b"d"), batch(b"e"))
        assert fetch({}) == {0: [1], 1: [1], 2: [0]}
        assert fetch({1: 2}) == {0: [1], 2: [0]}
        assert fetch({0: 2}, forgotten={story.topic: [2]}) == {}
        story.produce(batch(b"f"), batch(b"g"), batch(b"h"))
        # The partition that had records last comes last.
        assert fetch({}, max_bytes=1) == {1: [2], 0: []}
        assert fetch({}, max_bytes=1) == {0: [2]}
        assert fetch({0: 99}) == {0: OUT_OF_RANGE, 1: [2]}
        assert fetch({0: 3, 1: 3, 2: 0}) == {0: [], 2: [0, 1]}
        assert fetch({2: 2}) == {}

    assert tell_twice(tale) > 0


def test_session_waits_for_records(tell_twice):
    def tale(story):
        opened = story.fetch({0: 0, 1: 0, 2: 0}, session_epoch=0)
        story.random[opened.session_id.to_bytes(4, "big")] = b"session"
        consumer = story.connect()
        wanted = {}
        for epoch, (index, offset) in enumerate([(1, 0), (0, 0), (1, 1), (2, 0)], 1):
            story.start_fetch(consumer, wanted, session_id=opened.session_id, session_epoch=epoch)
            story.produce(batch(b"x"), partitions=[index])
            assert fetched(consumer.receive()) == {index: [offset]}
            wanted = {index: offset + 1}

    assert tell_twice(tale) == 4


@pytest.mark.parametrize("isolation_level", [UNCOMMITTED, COMMITTED])
@pytest.mark.parametrize(("size", "from_memory"), [(10, 9), (20_000, 0)])
def test_consumers_wait_at_the_same_offset(tell_twice, size, from_memory, isolation_level):
    def tale(story):
        consumers = [story.connect() for _ in range(3)]
        for offset in range(3):
            for consumer in consumers:
                story.start_fetch(consumer, {0: offset, 1: 0}, isolation_level=isolation_level)
            story.produce(batch(b"x" * size))
            for consumer in consumers:
                assert fetched(consumer.receive()) == {0: [offset], 1: []}
        assert story.waiting_fetches() == 0

    assert tell_twice(tale) == from_memory


@pytest.mark.parametrize("version", [12, 17])
def test_wait_ends_with_the_timeout(story, version):
    story.produce(batch(b"a"))
    assert fetched(story.fetch({0: 1, 1: 0}, max_wait_ms=30, version=version)) == {0: [], 1: []}
    assert story.waiting_fetches() == 0


@pytest.mark.parametrize("version", [12, 17])
def test_wait_ends_when_the_topic_is_deleted(story, version):
    consumer = story.connect()
    story.start_fetch(consumer, {0: 0, 1: 0}, version=version)
    State = DeleteTopicsRequest.DeleteTopicState
    story.client.ask(DeleteTopicsRequest(topics=[State(name=story.topic)], timeout_ms=5_000), 6)
    assert story.waiting_fetches() == 0
    # The first partition that is removed ends the wait.
    assert UNKNOWN_PARTITION in fetched(consumer.receive()).values()


@pytest.mark.parametrize(("epoch", "expected"), [(-1, []), (0, errors.FencedLeaderEpochError.code)])
@pytest.mark.parametrize("is_leader", [True, False])
def test_wait_ends_when_the_leader_changes(story, epoch, expected, is_leader):
    consumer = story.connect()
    story.start_fetch(consumer, {0: 0}, current_leader_epoch=epoch, version=17, max_wait_ms=3_000)

    def change_leader(app):
        partition = story.partition(app)
        if is_leader:
            replicas = partition.leader.replicas
            effects = partition.become_leader(
                broker_id=replicas[0], epoch=1, replicas=replicas, isr=frozenset(replicas)
            )
        else:
            effects = partition.become_follower(leader_id=-1, epoch=1)
        app.context.effects.deliver(effects)

    story.broker.call(change_leader)
    assert fetched(consumer.receive()) == {0: expected}


def test_client_that_leaves_does_not_wait(story):
    consumer = story.connect()
    story.start_fetch(consumer, {0: 0, 1: 0})
    consumer.close()
    story.broker.wait_for(lambda app: len(app.context.effects.fetches) == 0)
    assert story.produce(batch(b"a")) == [(0, 0)]
    assert story.counters()["bytes_out"] == 0


def test_aborted_transactions_are_named_to_read_committed_consumers(tell_twice):
    """The records in memory do not say which transactions were aborted."""

    def tale(story):
        story.produce(batch(b"a"))

        def abort_transaction(app):
            log = story.partition(app).log
            identity = {"producer_id": 5, "producer_epoch": 0}
            for records in (
                batch(b"x", is_transactional=True, base_sequence=0, **identity),
                marker(5, timestamp=1_000),
            ):
                buffer = bytearray(records)
                log.append_as_leader(buffer, 0, len(buffer), leader_epoch=0, now_ms=1_000, origin=COORDINATOR)
            log.maybe_increment_high_watermark(log.log_end_offset)

        story.broker.call(abort_transaction)
        for isolation_level in (UNCOMMITTED, COMMITTED, UNCOMMITTED):
            response = story.fetch({0: 0}, isolation_level=isolation_level)
            assert fetched(response) == {0: [0, 1, 2]}
            aborted = partitions_in(response)[0].aborted_transactions or []
            expected = [(5, 1)] if isolation_level == COMMITTED else []
            assert [(txn.producer_id, txn.first_offset) for txn in aborted] == expected

    assert tell_twice(tale) == 3


def test_records_that_were_truncated_are_not_returned(tell_twice):
    """After an unclean election the same offsets may have other records."""

    def tale(story):
        for value in (b"a", b"b"):
            story.produce(batch(value))
        assert story.client.values(story.topic, 1) == [b"b"]
        story.broker.call(lambda app: story.partition(app).log.truncate_to(1, now_ms=1_000))
        story.produce(batch(b"c"))
        assert story.client.values(story.topic, 1) == [b"c"]

    assert tell_twice(tale, **UNFLUSHED_TOPIC) == 2
