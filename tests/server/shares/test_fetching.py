"""The leader of a partition hands out records. `test_beside_kafka.py` has the rules that Kafka can judge."""

import asyncio
import os
from time import time

import pytest
from confluent_kafka import Producer

from kstore._native.batches.builder import BatchBuilder
from kstore.clock import ManualClock
from kstore.errors.names import error_name
from kstore.server import time_slices
from kstore.server.metrics.share_metrics import share_metrics
from kstore.server.shares import state_client
from kstore.server.shares.letter_batches import OMISSION, TOO_LARGE
from tests.fix_broker import UNFLUSHED, records_in
from tests.fix_metrics import families
from tests.judge.java import free_port
from tests.server.access.requests import ask, error_codes
from tests.server.access.scene import acl, create_acls, delete_acls, log_in, settings
from tests.server.shares.share_clients import ACCEPT, GAP, REJECT, RELEASE, RENEW, SMALL, configure, letters, wait

LONG_MS = 60_000


def metric(broker, name):
    found = broker.call(lambda app: families(share_metrics(app.context)))
    return sum(sample.value for each in found if each.name == f"kstore_share_{name}" for sample in each.samples)


def waiting(broker, queue, member_id="b", **fields):
    member = queue.member(member_id)
    assert member.fetch() == []
    member.send("ShareFetch", max_wait_ms=LONG_MS, **fields)
    broker.wait_for(lambda app: bool(app.context.shares.sessions.groups[queue.name].waiting))
    return member


def test_first_heartbeat_has_the_partitions(broker, new_queue):
    queue = new_queue(broker.port, partitions=3)
    response = queue.heartbeat(group_id="new")
    assert (response.member_epoch, response.assignment.topic_partitions[0].partitions) == (2, [0, 1, 2])


def test_member_that_reconnects_misses_nothing_with_latest(broker, new_queue):
    queue = new_queue(broker.port, share_auto_offset_reset="latest")
    queue.produce(3)
    member = queue.member()
    assert member.fetch() == []
    member.client.close()
    broker.wait_for(lambda app: queue.name not in app.context.shares.sessions.groups)
    queue.produce(5)
    assert queue.member().fetch() == [(3, 7, 1)]


def test_new_partition_starts_at_its_first_record_with_latest(broker, new_queue):
    queue = new_queue(broker.port, share_auto_offset_reset="latest")
    ask(queue.client, "CreatePartitions", 3, topics=[{"name": queue.name, "count": 2, "assignments": None}])
    queue.produce(2, partition=1)
    queue.subscribe()
    assert queue.member(partitions=[1]).fetch() == [(0, 1, 1)]


def test_group_starts_at_a_time(broker, new_queue):
    queue = new_queue(broker.port, share_auto_offset_reset="by_duration:PT1H")
    for age_s in (4000, 3000):
        queue.produce(2, timestamp=int(1000 * (time() - age_s)))
    assert queue.member().fetch() == [(2, 3, 1)]


@pytest.mark.parametrize("event", ["produce", "release", "disconnect", "expiry"])
def test_waiting_fetch_wakes(start_broker, new_queue, event):
    broker = start_broker(overrides=SMALL, clock=(clock := ManualClock()))
    queue = new_queue(broker.port, share_record_lock_duration_ms=1000)
    queue.produce(2)
    holder = queue.member()
    holder.take()
    member = waiting(broker, queue)
    {
        "produce": lambda: queue.produce(1),
        "release": lambda: holder.acknowledge((0, 1, RELEASE)),
        "disconnect": holder.client.close,
        "expiry": lambda: clock.advance(1000),
    }[event]()
    assert member.receive() == [(2, 2, 1) if event == "produce" else (0, 1, 2)]


def test_renewed_lock_lasts_longer(start_broker, new_queue):
    broker = start_broker(overrides=SMALL, clock=(clock := ManualClock()))
    queue = new_queue(broker.port, share_record_lock_duration_ms=1000)
    queue.produce(2)
    member = queue.member()
    member.take()
    clock.advance(900)
    assert member.acknowledge((0, 0, RENEW), is_renew_ack=True) == "NONE"
    clock.advance(900)
    assert queue.member("b").take() == [(1, 1, 2)]
    queue.configure(share_renew_acknowledge_enable="false")
    assert member.acknowledge((0, 0, RENEW), is_renew_ack=True) == "INVALID_RECORD_STATE"


def test_client_that_has_left_acquires_nothing(broker, new_queue):
    queue = new_queue(broker.port)
    waiting(broker, queue).client.close()
    broker.wait_for(lambda app: queue.name not in app.context.shares.sessions.groups)
    queue.produce(1)
    assert queue.member().fetch() == [(0, 0, 1)]


def test_sizes_of_a_fetch_are_kept(broker, new_queue):
    queue = new_queue(broker.port)
    member = waiting(broker, queue, min_bytes=1500, max_bytes=2500)
    queue.produce(1, 1, 1, 1, value=bytes(1000))
    assert (member.receive(), member.fetch(max_bytes=1)) == ([(0, 1, 1)], [(2, 2, 1)])


def test_partitions_take_turns(broker, new_queue):
    queue = new_queue(broker.port, partitions=2)
    for index in (0, 1):
        queue.produce(1, 1, partition=index)
    member = queue.member(partitions=[0, 1])
    for _ in range(2):
        assert (member.fetch(max_records=1), member.acknowledge()) == ([(0, 0, 1)], "NONE")


def test_records_are_read_from_a_cold_disk(broker, new_queue):
    queue = new_queue(broker.port, topic={"flush_messages": "1"})
    queue.produce(3, 3, value=bytes(100_000))
    with open(f"{broker.config.log_dirs[0]}/{queue.name}-0/{0:020}.log") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    member = queue.member()
    assert (member.fetch(), member.sent_offsets) == ([(0, 5, 1)], list(range(6)))


def test_stopped_partition_and_dropped_record_are_logged_and_counted(start_broker, new_queue, caplog):
    broker = start_broker(overrides=SMALL, clock=(clock := ManualClock()))
    queue = new_queue(broker.port, share_partition_max_record_locks=100, share_delivery_count_limit=2)
    queue.produce(100, 5)
    member = queue.member()
    assert (member.fetch(), member.fetch((1, 99, ACCEPT))) == ([(0, 99, 1)], [])
    clock.advance(5000)
    assert member.fetch() == member.fetch() == []
    assert (member.fetch((0, 0, RELEASE)), member.fetch((0, 0, RELEASE))) == ([(0, 0, 2)], [(100, 104, 1)])
    assert [metric(broker, name) for name in ("partition_stops", "dropped_records", "lag")] == [1, 1, 5]
    assert "is stopped until a member finishes offset 0" in caplog.text
    assert "drops records, first_offset=0 last_offset=0 delivery_count=2" in caplog.text


@pytest.mark.parametrize(
    ("level", "expected"), [("read_uncommitted", [(0, 9, 1)]), ("read_committed", [(0, 2, 1), (5, 7, 1)])]
)
def test_isolation_level_belongs_to_the_group(broker, new_queue, level, expected):
    queue = new_queue(broker.port, share_isolation_level=level)
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{broker.port}", "transactional.id": queue.name})
    producer.init_transactions()
    commit, abort = producer.commit_transaction, producer.abort_transaction
    for count, end in ((2, commit), (2, abort), (1, commit), (2, producer.flush)):
        producer.begin_transaction()
        for _ in range(count):
            producer.produce(queue.name, b"job")
        producer.flush()
        end()
    assert queue.member().fetch() == expected


def test_deleted_records_are_passed_over_and_held_ones_can_be_accepted(broker, new_queue):
    queue = new_queue(broker.port)
    queue.produce(10, 10, 10)
    member = queue.member()
    assert (member.fetch(max_records=1), member.acknowledge((5, 9, RELEASE))) == ([(0, 9, 1)], "NONE")
    ask(queue.client, "DeleteRecords", 2, topics=[{"name": queue.name, "partitions": [{"offset": 25}]}])
    assert member.fetch() == [(25, 29, 1)]
    assert (member.acknowledge((0, 4, ACCEPT)), queue.offsets()) == ("NONE", {0: (25, 5)})


def test_compacted_records_are_passed_over(start_broker, new_queue):
    broker = start_broker(overrides=SMALL | {"log.cleaner.backoff.ms": "20"})
    queue = new_queue(broker.port, topic={"segment_bytes": "200", "min_cleanable_dirty_ratio": "0"})
    queue.produce(*[8] * 6)
    member = queue.member()
    assert (member.fetch(max_records=1), member.acknowledge((0, 7, RELEASE))) == ([(0, 7, 1)], "NONE")
    configure(queue.client, queue.name, {"cleanup_policy": "compact"}, resource_type=2)
    wait(lambda: len(queue.client.values(queue.name)) == 1)
    assert (member.take(), member.sent_offsets) == ([(32, 39, 1)], [39])
    assert member.fetch((32, 38, GAP), (39, 39, ACCEPT)) == [(40, 47, 1)]


def test_limits_of_sessions_and_members(start_broker, new_queue):
    limits = {"group.share.max.share.sessions": "1", "group.share.max.size": "1"}
    queue = new_queue(start_broker(overrides=SMALL | limits).port)
    assert [error_name(queue.heartbeat(0, each).error_code) for each in "ab"] == ["NONE", "GROUP_MAX_SIZE_REACHED"]
    first, second = queue.member(), queue.member("b")
    assert (first.fetch(), second.fetch()) == ([], "SHARE_SESSION_LIMIT_REACHED")
    first.partitions = range(2000)
    assert (first.fetch(), second.fetch()) == ("INVALID_REQUEST", [])


def test_member_beyond_its_quota_gets_its_records_and_pauses(start_broker, new_queue):
    queue = new_queue(start_broker(overrides=SMALL).port)
    entity, rate = {"entity_type": "client-id", "entity_name": "test"}, {"key": "consumer_byte_rate", "value": 100.0}
    ask(queue.client, "AlterClientQuotas", 1, entries=[{"entity": [entity], "ops": [rate]}])
    queue.produce(1, 1, value=bytes(2000))
    member = queue.member()
    assert member.fetch() == [(0, 0, 1)]
    assert member.response.throttle_time_ms > 5000


def test_topic_needs_read_for_records_acknowledgements_and_offsets(start_broker, new_queue):
    broker = start_broker(overrides=SMALL | settings(free_port(), port := free_port(), ["alice"]))
    queue, denied = new_queue(broker.port), "TOPIC_AUTHORIZATION_FAILED"
    create_acls(queue.client, [acl("alice", "All Group *"), acl("alice", "Read Topic *")])
    queue.produce(1, 1)
    with log_in(port, "alice") as alice:
        member = queue.member()
        member.client = alice
        assert member.fetch(max_records=1) == [(0, 0, 1)]
        delete_acls(queue.client, resource_type_filter=2)
        assert (member.fetch(), member.sent_offsets, member.acknowledge((0, 0, ACCEPT))) == (denied, [], denied)
        queue.client = alice
        assert queue.reset(2) == queue.delete_offsets() == error_name(queue.heartbeat().error_code) == denied
        assert queue.offsets() == {}


@pytest.mark.parametrize(("topic", "reason"), [("other", "begin with"), ("dlq.none", "no topic"), ("dlq.off", "needs")])
def test_record_is_dropped_with_the_reason_if_its_letter_is_refused(start_broker, new_queue, caplog, topic, reason):
    broker = start_broker(overrides=SMALL)
    queue = new_queue(broker.port, errors_deadletterqueue_topic_name=topic)
    queue.client.create_topic("dlq.off")
    queue.produce(1)
    member = queue.member()
    assert (member.take(), member.leave((0, 0, REJECT))) == ([(0, 0, 1)], "NONE")
    wait(lambda: queue.offsets() == {0: (1, 0)})
    assert (metric(broker, "dropped_records"), reason in caplog.text) == (1, True)


def test_letters_fit_their_topic(broker, new_queue, caplog):
    copying = {"errors_deadletterqueue_topic_name": "dlq.small", "errors_deadletterqueue_copy_record_enable": "true"}
    queue = new_queue(broker.port, **copying)
    queue.client.create_topic("dlq.small", errors_deadletterqueue_group_enable="true", max_message_bytes="2000")
    queue.produce(1, value=os.urandom(5000))
    queue.produce(1, value=bytes(5000))
    queue.produce(19)
    member = queue.member()
    assert (member.take(), member.leave((0, 20, REJECT))) == ([(0, 20, 1)], "NONE")
    wait(lambda: queue.offsets() == {0: (21, 0)})
    found = [(value, headers.get(OMISSION)) for _, value, headers in letters(queue.client, "dlq.small")]
    assert found == [(None, TOO_LARGE), (bytes(5000), None), *[(b"job", None)] * 19]
    assert "1 dead letters without a whole copy, first_offset=0" in caplog.text
    assert broker.app.context.topics.image.features["share.version"] == 2


@pytest.mark.parametrize(("codec", "size"), [("producer", 5000), ("gzip", 5000), ("uncompressed", 500)])
def test_copy_has_the_headers_of_its_record(broker, new_queue, codec, size):
    topic, builder = f"dlq.{codec}", BatchBuilder()
    configs = {"errors_deadletterqueue_group_enable": "true", "max_message_bytes": "2000", "compression_type": codec}
    copying = {"errors_deadletterqueue_topic_name": topic, "errors_deadletterqueue_copy_record_enable": "true"}
    queue = new_queue(broker.port, **copying)
    queue.client.create_topic(topic, **configs)
    headers = [("__value_schema_id", b"\1\xff"), ("twice", None), ("twice", bytes(size))]
    builder.append(1000, None, b"job", [*headers, ("__dlq.errors.topic", b"earlier")])
    queue.client.produce(queue.name, bytes(builder.build()))
    member = queue.member()
    assert (member.take(), member.leave((0, 0, REJECT))) == ([(0, 0, 1)], "NONE")
    wait(lambda: queue.offsets() == {0: (1, 0)})
    [letter] = records_in(queue.client.fetch(topic, 0).records)
    assert list(letter.headers[:4]) == [*headers, ("__dlq.errors.topic", queue.name.encode())]


def test_last_delivery_has_its_response_to_itself_and_waits_for_one_fetch_at_most(broker, new_queue):
    queue = new_queue(broker.port, partitions=4, share_delivery_count_limit=2)
    queue.produce(2, partition=3)
    failing = queue.member(partitions=[3])
    assert (failing.take(), failing.acknowledge((0, 1, RELEASE))) == ([(0, 1, 1)], "NONE")
    member, found = queue.member("b", partitions=range(4)), []
    for _ in range(4):
        queue.produce(1, partition=2)
        found.append(member.fetch())
    assert found == [[(0, 0, 1)], [(0, 0, 2)], [(1, 2, 1)], [(1, 1, 2)]]


def test_records_that_have_failed_together_get_a_last_delivery_after_the_limit_was_lowered(broker, new_queue):
    queue = new_queue(broker.port)
    queue.produce(2)
    member = queue.member()
    assert (member.take(), member.fetch((0, 1, RELEASE))) == ([(0, 1, 1)], [(0, 1, 2)])
    queue.configure(share_delivery_count_limit=2)
    assert (member.fetch((0, 1, RELEASE)), member.fetch((0, 0, RELEASE))) == ([(0, 0, 3)], [(1, 1, 3)])


def test_burst_of_acknowledgements_is_stored_after_its_client_has_left(broker, new_queue, monkeypatch):
    monkeypatch.setattr(state_client, "CALLS_AT_ONCE", 2)
    monkeypatch.setattr(time_slices, "SLICE_S", 0)
    partitions = range(8)
    queue = new_queue(broker.port, partitions=len(partitions))
    member = queue.member(partitions=partitions)
    for offset in (0, 1):
        for index in partitions:
            queue.produce(1, partition=index)
        assert member.take() == [(offset, offset, 1)] * len(partitions)
        if offset == 0:
            assert member.acknowledge((0, 0, ACCEPT)) == "NONE"
            assert queue.offsets() == dict.fromkeys(partitions, (1, 0))
    member.send("ShareAcknowledge", (1, 1, ACCEPT))
    member.client.close()
    wait(lambda: queue.offsets() == dict.fromkeys(partitions, (2, 0)), "the acknowledgements")


def test_stop_stores_the_acknowledgements_that_wait_in_a_burst(start_broker, new_queue, monkeypatch, tmp_path):
    broker = start_broker(tmp_path, overrides=SMALL | UNFLUSHED)
    queue = new_queue(broker.port, partitions=3)
    for index in range(3):
        queue.produce(1, partition=index)
    member = queue.member(partitions=range(3))
    assert member.take() == [(0, 0, 1)] * 3
    monkeypatch.setattr(state_client, "CALLS_AT_ONCE", 0)
    monkeypatch.setattr(state_client.StateClient, "_serve_burst", lambda _client: asyncio.sleep(0))
    member.send("ShareAcknowledge", (0, 0, ACCEPT))
    broker.wait_for(lambda app: len(app.context.shares.client._burst) == 3)
    broker.stop()
    monkeypatch.undo()
    queue.move_to(start_broker(tmp_path, overrides=SMALL).port)
    wait(lambda: queue.offsets() == dict.fromkeys(range(3), (1, 0)), "the acknowledgements")


def test_streams_groups_are_refused(client):
    for api in ("StreamsGroupHeartbeat", "StreamsGroupDescribe", "StreamsGroupTopologyDescriptionUpdate"):
        assert {*map(error_name, error_codes(ask(client, api, 0, group_ids=["g"])))} == {"UNSUPPORTED_VERSION"}
