"""Produce against a live broker."""

import select
import struct
import threading
from concurrent.futures import Executor, ThreadPoolExecutor
from itertools import permutations
from pathlib import Path
from types import SimpleNamespace

import pytest

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.builder import finish_packed
from kstore._native.checksum import crc32c
from kstore._native.compression import compress_pieces
from kstore.clock import ManualClock
from kstore.errors import KafkaStorageError
from kstore.log.partition.flush_job import FlushJob
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.protocol.messages.produce import ProduceRequest
from kstore.replica.leader_core import ReplicaState
from tests.fix_broker import UNFLUSHED, batch, fetch_request, frame, produce_request, records_in

NONE, CORRUPT, UNKNOWN_TOPIC, TIMED_OUT, TOO_LARGE, TOO_LONG = 0, 2, 3, 7, 10, 18
NOT_ENOUGH_REPLICAS, INVALID_ACKS, INVALID_TIMESTAMP, NOT_LEADER, INVALID_TOPIC = 19, 21, 32, 6, 17
OUT_OF_ORDER, INVALID_EPOCH, NO_TRANSACTION, INVALID_RECORD = 45, 47, 53, 87
VERSIONS = range(3, 13)
CODECS = {"none": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}

# Positions of the fields in a batch header, for tests that falsify them (DefaultRecordBatch.java).
BASE_OFFSET, LENGTH, MAGIC, CRC, ATTRIBUTES = 0, 8, 16, 17, 21
LAST_OFFSET_DELTA, MAX_TIMESTAMP, COUNT, RECORDS = 23, 35, 57, 61


def lying(data, position, fmt, value):
    """`data` with one field changed and the CRC made right."""
    changed = bytearray(data)
    struct.pack_into(fmt, changed, position, value)
    if position >= ATTRIBUTES:
        struct.pack_into(">I", changed, CRC, crc32c(bytes(changed[ATTRIBUTES:])))
    return bytes(changed)


@pytest.mark.parametrize("version", VERSIONS)
def test_records_are_stored_in_every_version(client, version):
    topic = f"stored.{version}"
    client.create_topic(topic)
    for first in (0, 2):
        result = client.produce(topic, batch(b"a", b"b"), version=version)
        assert (result.index, result.error_code, result.base_offset) == (0, NONE, first)
        if version >= 5:
            assert result.log_start_offset == 0
        if version >= 2:
            assert result.log_append_time_ms == -1
    assert client.values(topic) == [b"a", b"b"] * 2


@pytest.mark.parametrize("acks", [1, -1])
def test_an_acknowledged_record_is_there(client, acks):
    topic = f"acks.{acks}"
    client.create_topic(topic)
    assert client.produce(topic, batch(b"x"), acks=acks).error_code == NONE
    assert client.values(topic) == [b"x"]


def test_acks_0_gets_no_response(client):
    client.create_topic("acks.0")
    client.send(produce_request({("acks.0", 0): batch(b"x")}, acks=0), 9, answered=False)
    # The next answer is that of the next request.
    assert client.produce("acks.0", batch(b"y")).base_offset == 1


@pytest.mark.parametrize(
    "request_",
    [
        produce_request({("nobody", 0): batch(b"x")}, acks=0),
        produce_request({("acks.0.fails", 0): b"garbage"}, acks=0),
        produce_request({("acks.0.fails", 0): batch(b"x")}, acks=0, transactional_id="t"),
    ],
    ids=["unknown topic", "no batch", "transaction"],
)
def test_a_failure_that_cannot_be_answered_closes_the_connection(broker, request_):
    with broker.connect() as client:
        client.send(request_, 9, answered=False)
        assert client.is_closed_by_the_broker()


@pytest.mark.parametrize("acks", [2, -2, 32767, -32768])
def test_other_acks_are_refused(client, acks):
    topic = f"other.acks.{acks}"
    client.create_topic(topic)
    result = client.produce(topic, batch(b"x"), acks=acks)
    assert (result.error_code, result.base_offset) == (INVALID_ACKS, -1)
    assert client.values(topic) == []


def test_each_partition_has_its_own_outcome(client):
    client.create_topic("several", 3)
    client.create_topic("other")
    records = {
        ("several", 2): batch(b"c"),
        ("several", 0): b"garbage" * 20,
        ("nobody", 0): batch(b"x"),
        ("several", 7): batch(b"x"),
        ("several", -1): batch(b"x"),
        ("other", 0): batch(b"o"),
    }
    answer = client.ask(produce_request(records), 9)
    codes = {
        (topic.name, part.index): part.error_code for topic in answer.responses for part in topic.partition_responses
    }
    assert list(codes) == [
        ("several", 2), ("several", 0), ("several", 7), ("several", -1), ("nobody", 0), ("other", 0),
    ]  # fmt: skip
    assert codes["several", 0] in (CORRUPT, INVALID_RECORD)
    assert {key for key, code in codes.items() if code == NONE} == {("several", 2), ("other", 0)}
    assert codes["nobody", 0] == codes["several", 7] == codes["several", -1] == UNKNOWN_TOPIC
    assert client.values("several", partition=2) == [b"c"]


@pytest.mark.parametrize("version", VERSIONS)
def test_an_error_is_returned_in_every_version(client, version):
    result = client.produce("nobody", batch(b"x"), version=version)
    assert (result.error_code, result.base_offset) == (UNKNOWN_TOPIC, -1)
    if version >= 8:
        assert "nobody" in result.error_message


def test_a_produce_makes_no_topic(broker, client):
    client.produce("nobody", batch(b"x"))
    assert "nobody" not in broker.call(lambda app: app.context.topics.image.topics)


# Validation of batches


GOOD = batch(b"one", b"two")


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (None, INVALID_RECORD),
        (b"", INVALID_RECORD),
        (GOOD + GOOD, INVALID_RECORD),
        (GOOD[:-1], INVALID_RECORD),
        (GOOD[:40], INVALID_RECORD),
        (GOOD[:5], INVALID_RECORD),
        (GOOD[:-1] + b"\xff", CORRUPT),
        (lying(GOOD, LENGTH, ">i", 0), CORRUPT),
        (lying(GOOD, LENGTH, ">i", -1), CORRUPT),
        (lying(GOOD, LENGTH, ">i", 2**31 - 1), INVALID_RECORD),
        (lying(GOOD, MAGIC, "b", 0), INVALID_RECORD),
        (lying(GOOD, MAGIC, "b", 1), INVALID_RECORD),
        (lying(GOOD, BASE_OFFSET, ">q", 1), INVALID_RECORD),
        (lying(GOOD, COUNT, ">i", 3), INVALID_RECORD),
        (lying(GOOD, COUNT, ">i", 0), INVALID_RECORD),
        (lying(GOOD, COUNT, ">i", -1), INVALID_RECORD),
        (lying(GOOD, LAST_OFFSET_DELTA, ">i", 7), INVALID_RECORD),
        (lying(GOOD, LAST_OFFSET_DELTA, ">i", -1), INVALID_RECORD),
        (lying(GOOD, ATTRIBUTES, ">h", 0x20), INVALID_RECORD),
        (batch(b"x", producer_id=5, producer_epoch=0, base_sequence=-1), INVALID_RECORD),
    ],
    ids=[
        "null", "empty", "two batches", "cut", "cut in the header", "cut before the length", "flipped byte",
        "no length", "negative length", "huge length", "magic 0", "magic 1", "base offset", "count too high",
        "count zero", "count negative", "offsets too far", "offsets negative", "control", "no sequence",
    ],
)  # fmt: skip
def test_a_bad_batch_is_refused_and_not_stored(client, broker, request, data, code):
    topic = f"bad.{abs(hash(request.node.name))}"
    client.create_topic(topic)
    result = client.produce(topic, data)
    assert (result.error_code, result.base_offset) == (code, -1)
    assert result.error_message
    assert client.values(topic) == []
    assert client.produce(topic, GOOD).base_offset == 0
    assert broker.call(lambda app: app.context.replicas.get(topic, 0).log.size_in_bytes) == len(GOOD)


def test_magic_3_is_refused(client):
    client.create_topic("magic.3")
    assert client.produce("magic.3", lying(GOOD, MAGIC, "b", 3)).error_code in (CORRUPT, INVALID_RECORD)
    assert client.values("magic.3") == []


def test_a_torn_second_batch_is_left_out(client):
    client.create_topic("torn")
    assert client.produce("torn", GOOD + GOOD[:30]).error_code == NONE
    assert client.values("torn") == [b"one", b"two"]


def test_a_compacted_topic_needs_keys_and_names_the_records_that_have_none(client):
    client.create_topic("compacted", cleanup_policy="compact")
    result = client.produce("compacted", batch(b"a", b"b", key=None))
    assert result.error_code == INVALID_RECORD
    assert [error.batch_index for error in result.record_errors] == [0, 1]
    assert all(error.batch_index_error_message for error in result.record_errors)
    assert client.produce("compacted", batch(b"a", key=b"k")).error_code == NONE


def test_max_message_bytes_limits_a_batch(client):
    client.create_topic("small.batches", max_message_bytes="200")
    assert client.produce("small.batches", batch(b"x" * 300)).error_code == TOO_LARGE
    assert client.produce("small.batches", batch(b"x" * 50)).error_code == NONE


def test_a_batch_fits_into_a_segment(client):
    client.create_topic("small.segments", segment_bytes="300")
    assert client.produce("small.segments", batch(b"x" * 400)).error_code == TOO_LONG
    assert client.produce("small.segments", batch(b"x" * 50)).error_code == NONE


@pytest.mark.parametrize("codec", CODECS)
@pytest.mark.parametrize("version", [7, 11])
def test_every_codec_is_stored_as_it_came(client, codec, version):
    topic = f"codec.{codec}.{version}"
    client.create_topic(topic)
    data = batch(b"x" * 500, b"y" * 500, compression=CODECS[codec])
    assert client.produce(topic, data, version=version).error_code == NONE
    stored = client.fetch(topic, 0).records
    assert RecordBatch(stored).compression == CODECS[codec]
    assert stored[61:] == data[61:]
    assert client.values(topic) == [b"x" * 500, b"y" * 500]


def test_zstd_needs_version_7(client):
    client.create_topic("early.zstd")
    result = client.produce("early.zstd", batch(b"x", compression=4), version=6)
    assert result.error_code == 76
    assert client.values("early.zstd") == []


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd", "uncompressed"])
def test_a_topics_own_codec_takes_the_place_of_the_producers(client, codec):
    topic = f"own.codec.{codec}"
    client.create_topic(topic, compression_type=codec)
    client.produce(topic, batch(b"x" * 1000, compression=0 if codec == "gzip" else 1))
    stored = client.fetch(topic, 0).records
    assert RecordBatch(stored).compression == CODECS.get(codec, 0)
    assert client.values(topic) == [b"x" * 1000]


def test_an_unknown_codec_is_refused(client):
    client.create_topic("codec.5")
    result = client.produce("codec.5", lying(GOOD, ATTRIBUTES, ">h", 5))
    assert result.error_code in (CORRUPT, INVALID_RECORD, 76)
    assert client.values("codec.5") == []


# Timestamps


def test_log_append_time_is_set_by_the_broker_and_returned(start_broker):
    client = start_broker(clock=ManualClock(5_000_000)).connect()
    client.create_topic("append.time", message_timestamp_type="LogAppendTime")
    result = client.produce("append.time", batch(b"a", b"b", timestamp=1))
    assert (result.error_code, result.log_append_time_ms) == (NONE, 5_000_000)
    records = list(records_in(client.fetch("append.time", 0).records))
    assert [record.timestamp for record in records] == [5_000_000, 5_000_000]


@pytest.mark.parametrize(
    ("timestamp", "code"), [(899, INVALID_TIMESTAMP), (900, NONE), (1200, NONE), (1201, INVALID_TIMESTAMP)]
)
def test_timestamps_lie_within_the_topics_bounds(start_broker, timestamp, code):
    client = start_broker(clock=ManualClock(1000)).connect()
    client.create_topic("bounds", message_timestamp_before_max_ms="100", message_timestamp_after_max_ms="200")
    result = client.produce("bounds", batch(b"x", timestamp=timestamp))
    assert result.error_code == code
    assert [error.batch_index for error in result.record_errors] == ([0] if code else [])


def test_a_producer_may_not_set_the_log_append_time_flag(client):
    client.create_topic("create.time")
    data = batch(b"x", timestamp=5, timestamp_type=1, log_append_time=7)
    assert client.produce("create.time", lying(data, MAX_TIMESTAMP, ">q", -1)).error_code == INVALID_TIMESTAMP
    client.create_topic("append.time.flag", message_timestamp_type="LogAppendTime")
    assert client.produce("append.time.flag", data).error_code == INVALID_TIMESTAMP


# Idempotent producers


def producer(client):
    answer = client.ask(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0), 4)
    assert answer.error_code == NONE
    return answer.producer_id


def test_a_batch_that_comes_again_is_stored_once(client):
    client.create_topic("again")
    mine = producer(client)
    data = batch(b"a", b"b", producer_id=mine, producer_epoch=0, base_sequence=0)
    assert [client.produce("again", data).base_offset for _ in range(3)] == [0, 0, 0]
    assert client.values("again") == [b"a", b"b"]


def test_a_gap_in_the_sequence_is_refused(client):
    client.create_topic("gap")
    mine = producer(client)
    client.produce("gap", batch(b"a", producer_id=mine, producer_epoch=0, base_sequence=0))
    result = client.produce("gap", batch(b"c", producer_id=mine, producer_epoch=0, base_sequence=2))
    assert result.error_code == OUT_OF_ORDER
    assert client.values("gap") == [b"a"]


def test_an_old_epoch_is_refused(client):
    client.create_topic("old.epoch")
    mine = producer(client)
    client.produce("old.epoch", batch(b"a", producer_id=mine, producer_epoch=1, base_sequence=0))
    result = client.produce("old.epoch", batch(b"b", producer_id=mine, producer_epoch=0, base_sequence=1))
    assert result.error_code == INVALID_EPOCH


# Transactions are not there yet


# Waiting for other replicas


def with_follower(broker, topic, *, isr=(1, 2), partition=0):
    """Adds broker 2 to the leader's replicas and, by default, to its ISR. No real follower exists."""

    def change(app):
        leader = app.context.replicas.get(topic, partition).leader
        leader.replicas, leader.isr, leader.followers = (1, 2), frozenset(isr), {2: ReplicaState(2)}

    broker.call(change)


def follower_fetches(broker, topic, offset, partition=0):
    def advance(app):
        leader = app.context.replicas.get(topic, partition).leader
        leader.followers[2].end_offset = offset
        app.context.effects.deliver(leader.advance_high_watermark())
        app.context.effects.end_turn()

    broker.call(advance)


def test_acks_all_waits_for_the_high_watermark_and_holds_up_later_answers(broker, client):
    client.create_topic("waits")
    with_follower(broker, "waits")
    client.send(produce_request({("waits", 0): batch(b"a")}, acks=-1), 9)
    client.send(produce_request({("waits", 0): batch(b"b")}, acks=1), 9)
    broker.wait_for(lambda app: app.context.replicas.get("waits", 0).log.log_end_offset == 2)
    with broker.connect() as reader:
        assert reader.values("waits") == [], "what is not committed is not read"
        follower_fetches(broker, "waits", 2)
        answers = [client.receive().responses[0].partition_responses[0] for _ in range(2)]
        assert [(answer.error_code, answer.base_offset) for answer in answers] == [(NONE, 0), (NONE, 1)]
        assert reader.values("waits") == [b"a", b"b"]


def test_acks_all_ends_with_its_time_out(broker, client):
    client.create_topic("times.out")
    with_follower(broker, "times.out")
    answer = client.ask(produce_request({("times.out", 0): GOOD}, acks=-1, timeout_ms=50), 9)
    assert answer.responses[0].partition_responses[0].error_code == TIMED_OUT


def test_acks_all_waits_on_in_a_new_epoch_of_the_same_leader(broker, client):
    client.create_topic("new.epoch")
    with_follower(broker, "new.epoch")
    client.send(produce_request({("new.epoch", 0): GOOD}, acks=-1, timeout_ms=20_000), 9)
    broker.wait_for(lambda app: len(app.context.effects.produces) == 1)

    def lead_on(app):
        partition = app.context.replicas.get("new.epoch", 0)
        leading = {"broker_id": 1, "replicas": (1, 2)}
        app.context.effects.deliver(partition.become_leader(epoch=1, isr=frozenset({1, 2}), **leading))
        app.context.effects.end_turn()
        waiting = len(app.context.effects.produces)
        # The leader is now the only ISR member, so the record is committed.
        app.context.effects.deliver(partition.become_leader(epoch=2, isr=frozenset({1}), **leading))
        app.context.effects.end_turn()
        return waiting

    assert broker.call(lead_on) == 1
    assert client.receive().responses[0].partition_responses[0].error_code == NONE


def test_waiting_acks_all_request_fails_after_a_leader_change(broker, client):
    client.create_topic("new.leader")
    with_follower(broker, "new.leader")
    client.send(produce_request({("new.leader", 0): GOOD}, acks=-1, timeout_ms=20_000), 9)
    broker.wait_for(lambda app: len(app.context.effects.produces) == 1)

    def follow(app):
        partition = app.context.replicas.get("new.leader", 0)
        ended = partition.become_follower(leader_id=2, epoch=1)
        # The broker leads again before it responds, but the record may have been truncated meanwhile (rule acks-all).
        began = partition.become_leader(broker_id=1, epoch=2, replicas=(1,), isr=frozenset({1}))
        app.context.effects.deliver(ended + began)
        app.context.effects.end_turn()

    broker.call(follow)
    assert client.receive().responses[0].partition_responses[0].error_code == NOT_LEADER


def send_to_three_partitions(broker, client, topic):
    client.create_topic(topic, 3)
    for partition in range(3):
        with_follower(broker, topic, partition=partition)
    client.send(produce_request({(topic, n): GOOD for n in range(3)}, acks=-1, timeout_ms=20_000), 9)
    broker.wait_for(lambda app: len(app.context.effects.produces) == 1)


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
def test_acks_all_waits_for_its_last_partition(broker, client, order):
    topic = "last.{}{}{}".format(*order)
    send_to_three_partitions(broker, client, topic)
    for partition in order:
        assert broker.call(lambda app: len(app.context.effects.produces)) == 1
        follower_fetches(broker, topic, RecordBatch(GOOD, 0, len(GOOD)).last_offset + 1, partition)
    assert [each.error_code for each in client.receive().responses[0].partition_responses] == [NONE] * 3


@pytest.mark.parametrize("lost", range(3))
def test_leader_change_fails_only_its_partition_of_a_waiting_request(broker, client, lost):
    topic = f"one.lost.{lost}"
    send_to_three_partitions(broker, client, topic)

    def follow(app):
        app.context.effects.deliver(app.context.replicas.get(topic, lost).become_follower(leader_id=2, epoch=1))
        app.context.effects.end_turn()

    broker.call(follow)
    for partition in {0, 1, 2} - {lost}:
        follower_fetches(broker, topic, RecordBatch(GOOD, 0, len(GOOD)).last_offset + 1, partition)
    codes = [each.error_code for each in client.receive().responses[0].partition_responses]
    assert codes == [NOT_LEADER if partition == lost else NONE for partition in range(3)]


def follow(app, partition):
    return partition.become_follower(leader_id=2, epoch=1)


def follow_twice(app, partition):
    effects = follow(app, partition) + partition.become_leader(broker_id=1, epoch=2, replicas=(1,), isr=frozenset({1}))
    return effects + partition.become_follower(leader_id=2, epoch=3)


def lead_after_a_missed_epoch(app, partition):
    return partition.become_leader(broker_id=1, epoch=5, replicas=(1, 2), isr=frozenset({1, 2}))


def stop_replica(app, partition):
    return app.context.replicas.stop(partition.topic_partition)


@pytest.mark.parametrize("moved", [0, 2])
@pytest.mark.parametrize("change", [follow, follow_twice, lead_after_a_missed_epoch, stop_replica])
def test_committed_batch_is_acknowledged_although_its_leader_changes_before_the_response(broker, client, change, moved):
    topic, end_offset = f"{change.__name__}.{moved}", RecordBatch(GOOD, 0, len(GOOD)).last_offset + 1
    send_to_three_partitions(broker, client, topic)
    follower_fetches(broker, topic, end_offset, moved)
    broker.call(lambda app: app.context.effects.deliver(change(app, app.context.replicas.get(topic, moved))))
    for partition in {0, 1, 2} - {moved}:
        follower_fetches(broker, topic, end_offset, partition)
    assert [each.error_code for each in client.receive().responses[0].partition_responses] == [NONE] * 3


def test_a_follower_returns_not_leader_with_the_current_leader(broker, client):
    client.create_topic("led.elsewhere")

    def follow(app):
        partition = app.context.replicas.get("led.elsewhere", 0)
        app.context.effects.deliver(partition.become_follower(leader_id=2, epoch=7))

    broker.call(follow)
    request = produce_request({("led.elsewhere", 0): GOOD}, acks=1)
    assert client.ask(request, 9).responses[0].partition_responses[0].error_code == NOT_LEADER
    answer = client.ask(request, 10).responses[0].partition_responses[0]
    assert (answer.error_code, answer.current_leader.leader_id, answer.current_leader.leader_epoch) == (
        NOT_LEADER,
        2,
        7,
    )


def test_acks_all_fails_before_append_if_the_isr_is_below_the_minimum(broker, client):
    client.create_topic("too.few", min_insync_replicas="2")
    with_follower(broker, "too.few", isr=(1,))
    assert client.produce("too.few", GOOD).error_code == NOT_ENOUGH_REPLICAS
    assert client.produce("too.few", GOOD, acks=1).base_offset == 0


def test_committed_batch_is_acknowledged_although_the_isr_shrinks_below_the_minimum(broker, client):
    client.create_topic("too.few.by.now", min_insync_replicas="2")
    with_follower(broker, "too.few.by.now")
    client.send(produce_request({("too.few.by.now", 0): GOOD}, acks=-1, timeout_ms=20_000), 9)
    broker.wait_for(lambda app: len(app.context.effects.produces) == 1)

    def shrink_as_it_is_committed(app):
        leader = app.context.replicas.get("too.few.by.now", 0).leader
        leader.followers[2].end_offset = leader.log.log_end_offset
        effects = leader.advance_high_watermark()
        leader.isr = frozenset({1})
        app.context.effects.deliver(effects)
        app.context.effects.end_turn()

    broker.call(shrink_as_it_is_committed)
    assert client.receive().responses[0].partition_responses[0].error_code == NONE
    assert len(client.values("too.few.by.now")) > 0


def test_min_insync_replicas_is_capped_at_the_number_of_replicas(client):
    client.create_topic("one.is.enough", min_insync_replicas="3")
    assert client.produce("one.is.enough", GOOD, acks=-1).error_code == NONE


# Flushes that an answer waits for


@pytest.fixture
def held_flush(monkeypatch):
    """Blocks the flushes of topics named `held...` until `release` is set. `begun` is set when one starts."""
    begun, release = threading.Event(), threading.Event()
    run = FlushJob.run

    def wait_and_run(job):
        if "/held" in job.directory.path:
            job.prepares_first_round = False  # A round of the journal would not be blocked.
            if job.records:
                begun.set()
                assert release.wait(30)
        run(job)

    monkeypatch.setattr(FlushJob, "run", wait_and_run)
    yield SimpleNamespace(begun=begun, release=release)
    release.set()


def test_a_partition_that_is_deleted_during_its_flush_returns_an_error(broker, client, held_flush):
    client.create_topic("held.deleted", flush_messages="1")
    client.send(produce_request({("held.deleted", 0): batch(b"x")}, acks=1), 9)
    assert held_flush.begun.wait(30)
    # The second waits for a flush of its own.
    client.send(produce_request({("held.deleted", 0): batch(b"x")}, acks=1), 9)
    broker.wait_for(lambda app: app.context.replicas.get("held.deleted", 0).log.log_end_offset == 2)
    with broker.connect() as other:
        other.ask(DeleteTopicsRequest(topic_names=["held.deleted"]), 5)
        other.create_topic("held.deleted")
    held_flush.release.set()
    codes = [client.receive().responses[0].partition_responses[0].error_code for _ in range(2)]
    assert codes[1] == NOT_LEADER
    assert client.values("held.deleted") == []


def test_a_batch_committed_during_its_flush_is_acknowledged_after_the_flush(broker, client, held_flush):
    client.create_topic("held.committed", flush_messages="1")
    with_follower(broker, "held.committed")
    client.send(produce_request({("held.committed", 0): batch(b"x")}, acks=-1, timeout_ms=600_000), 9)
    assert held_flush.begun.wait(30)
    follower_fetches(broker, "held.committed", 1)
    held_flush.release.set()
    assert client.receive().responses[0].partition_responses[0].error_code == NONE


def test_record_that_requires_a_flush_is_not_visible_before_the_flush(broker, client, held_flush):
    client.create_topic("held.seen", flush_messages="2")
    assert client.produce("held.seen", batch(b"first")).error_code == NONE
    client.send(produce_request({("held.seen", 0): batch(b"second")}, acks=1), 9)
    assert held_flush.begun.wait(30)
    with broker.connect() as consumer:
        assert consumer.values("held.seen") == [b"first"]
        held_flush.release.set()
        assert client.receive().responses[0].partition_responses[0].error_code == NONE
        assert consumer.values("held.seen") == [b"first", b"second"]


def test_a_flush_wakes_a_waiting_consumer(broker, client, held_flush):
    client.create_topic("held.waited", flush_messages="1")
    client.send(produce_request({("held.waited", 0): batch(b"x")}, acks=0), 9, answered=False)
    assert held_flush.begun.wait(30)
    with broker.connect() as consumer:
        consumer.send(fetch_request({("held.waited", 0): 0}, max_wait_ms=600_000, min_bytes=1), 11)
        broker.wait_for(lambda app: len(app.context.effects.fetches) == 1)
        held_flush.release.set()
        answer = consumer.receive()
    assert answer.responses[0].partitions[0].high_watermark == 1


def test_a_flush_that_breaks_is_a_storage_error(start_broker, monkeypatch):
    client = start_broker(overrides=UNFLUSHED).connect()  # It has no journal, so each flush is a job.
    client.create_topic("breaks", flush_messages="1")
    assert client.produce("breaks", GOOD).error_code == NONE
    monkeypatch.setattr(FlushJob, "run", lambda job: 1 / 0)
    assert client.produce("breaks", GOOD).error_code == KafkaStorageError.code


def test_internal_topics_are_written_to_by_tools_only(broker, client):
    client.create_topic("__transaction_state")
    assert client.produce("__transaction_state", GOOD).error_code == INVALID_TOPIC
    with broker.connect(client_id="__admin_client") as tool:
        assert tool.produce("__transaction_state", GOOD).base_offset == 0


def test_a_produce_whose_client_has_gone_waits_no_longer(broker, client):
    client.create_topic("gone")
    with_follower(broker, "gone")
    with broker.connect() as other:
        other.send(produce_request({("gone", 0): GOOD}, acks=-1, timeout_ms=600_000), 9)
        broker.wait_for(lambda app: len(app.context.effects.produces) == 1)
        other.reset()
    broker.wait_for(lambda app: len(app.context.effects.produces) == 0)


# The stream


def test_pipelined_requests_are_answered_in_order(client):
    client.create_topic("pipelined")
    for index in range(200):
        client.send(produce_request({("pipelined", 0): batch(b"%d" % index)}, acks=1), 9)
    offsets = [client.receive().responses[0].partition_responses[0].base_offset for _ in range(200)]
    assert offsets == list(range(200))
    assert client.values("pipelined") == [b"%d" % index for index in range(200)]


@pytest.mark.parametrize("version", [0, 1, 2, 13, 32767, -1])
def test_an_unsupported_version_closes_the_connection(broker, version):
    data = bytearray(frame(produce_request({("x", 0): GOOD}), 9))
    struct.pack_into(">h", data, 6, version)
    with broker.connect() as client:
        client.socket.sendall(data)
        assert client.is_closed_by_the_broker()


def test_one_request_may_name_no_topic(client):
    assert client.ask(ProduceRequest(acks=1), 9).responses == []


# --- batches that take long to decompress ---

LARGE = bytes(4 << 20)  # more than is decompressed on the event loop


@pytest.mark.parametrize("acks", [1, -1])
def test_batches_behind_a_slow_one_are_appended_after_it(client, acks):
    topic = f"slow.first.{acks}"
    client.create_topic(topic)
    mine = client.ask(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0), 4).producer_id
    for sequence in range(20):
        value, codec = (LARGE, CODECS["zstd"]) if sequence % 5 == 0 else (b"x", 0)
        data = batch(value, compression=codec, producer_id=mine, producer_epoch=0, base_sequence=sequence)
        client.send(produce_request({(topic, 0): data}, acks=acks), 9)
    for sequence in range(20):
        result = client.receive().responses[0].partition_responses[0]
        assert (result.error_code, result.base_offset) == (NONE, sequence)


def test_a_slow_batch_without_an_acknowledgement_is_stored_in_its_place(client):
    client.create_topic("slow.acks.0")
    slow = batch(LARGE, compression=CODECS["zstd"])
    client.send(produce_request({("slow.acks.0", 0): slow}, acks=0), 9, answered=False)
    assert client.produce("slow.acks.0", batch(b"y")).base_offset == 1


def test_a_request_may_hold_slow_and_other_batches_and_refused_ones(client):
    client.create_topic("slow.mixed", partitions=4)
    slow = batch(LARGE, b"y", compression=CODECS["gzip"])
    bad = lying(slow, COUNT, ">i", 3)
    bad = lying(bad, LAST_OFFSET_DELTA, ">i", 2)
    records = {("slow.mixed", 0): slow, ("slow.mixed", 1): batch(b"x"), ("slow.mixed", 2): bad, ("nobody", 0): slow}
    answer = client.ask(produce_request(records), 9)
    found = {(t.name, p.index): (p.error_code, p.base_offset) for t in answer.responses for p in t.partition_responses}
    assert found == {
        ("slow.mixed", 0): (NONE, 0),
        ("slow.mixed", 1): (NONE, 0),
        ("slow.mixed", 2): (INVALID_RECORD, -1),
        ("nobody", 0): (UNKNOWN_TOPIC, -1),
    }


@pytest.mark.extended
def test_others_are_served_while_a_batch_is_decompressed(broker, client):
    """The batch decompresses to 2 GB; a loop that did this itself would not answer for a second."""
    client.create_topic("slow.others", max_decompressed_message_bytes="2100000000")
    records = b"".join(compress_pieces(CODECS["zstd"], record_of_zeros(2_000_000_000)))
    slow = finish_packed(bytearray(batch(b"x")[:RECORDS]) + records, CODECS["zstd"])
    client.send(produce_request({("slow.others", 0): bytes(slow)}), 9)
    served = 0
    with broker.connect() as other:
        while not select.select([client.socket], [], [], 0)[0]:
            assert other.produce("slow.others", batch(b"y")).error_code == NONE
            served += 1
    assert client.receive().responses[0].partition_responses[0].error_code == NONE
    assert served > 20


class HeldThreads(Executor):
    """Begins no work before `release`."""

    def __init__(self):
        self.held = threading.Event()
        self.asked = threading.Event()
        self.threads = ThreadPoolExecutor(1)

    def submit(self, do, /, *arguments):
        self.asked.set()

        def wait_and_do():
            assert self.held.wait(30)
            return do(*arguments)

        return self.threads.submit(wait_and_do)

    def release(self):
        self.held.set()

    def close(self):
        """Like the broker's own executor, this does not wait for running work."""
        self.release()
        self.threads.shutdown(wait=False, cancel_futures=True)


@pytest.fixture
def held(start_broker):
    """Gives a broker with blocked batch checks, a client that has sent a slow batch to `slow`, and the executor."""
    broker = start_broker()
    threads = HeldThreads()
    broker.call(lambda app: setattr(app.context, "batch_checks", threads))
    with broker.connect() as client:
        client.create_topic("slow")
        client.send(produce_request({("slow", 0): batch(LARGE, compression=CODECS["zstd"])}), 9)
        assert threads.asked.wait(30)
        yield broker, client, threads
    threads.release()


def test_a_slow_batch_follows_the_configuration_at_its_append(held):
    broker, client, threads = held
    with broker.connect() as other:
        config = IncrementalAlterConfigsRequest.AlterableConfig(name="compression.type", value="gzip")
        topic = IncrementalAlterConfigsRequest.AlterConfigsResource(
            resource_type=2, resource_name="slow", configs=[config]
        )
        assert other.ask(IncrementalAlterConfigsRequest(resources=[topic]), 1).responses[0].error_code == NONE
        threads.release()
        assert client.receive().responses[0].partition_responses[0].error_code == NONE
        stored = RecordBatch(other.fetch("slow", 0).records)
    assert (stored.compression, stored.count) == (CODECS["gzip"], 1)


def test_a_slow_batch_for_a_topic_that_is_deleted_is_refused(held):
    broker, client, threads = held
    with broker.connect() as other:
        topics = DeleteTopicsRequest(topic_names=["slow"], timeout_ms=5000)
        assert other.ask(topics, 5).responses[0].error_code == NONE
    threads.release()
    assert client.receive().responses[0].partition_responses[0].error_code == NOT_LEADER
    client.create_topic("next")
    assert client.produce("next", batch(b"x")).error_code == NONE


def test_a_client_may_leave_while_its_slow_batch_is_checked(held):
    broker, client, threads = held
    client.close()
    threads.release()
    with broker.connect() as other:
        assert other.produce("slow", batch(b"x")).error_code == NONE


def test_a_broker_stops_while_a_slow_batch_is_checked(held):
    broker, _, threads = held
    broker.stop()
    assert threads.held.is_set()
    assert (Path(broker.config.log_dirs[0]) / ".kafka_cleanshutdown").exists()


def record_of_zeros(size):
    """One record with a value of `size` zeros, in pieces."""
    value_size = encode_varint(size)
    # Attributes, timestamp delta, offset delta and "no key" before the value, no headers behind it.
    yield encode_varint(4 + len(value_size) + size + 1) + b"\x00\x00\x00\x01" + value_size
    piece = bytes(1 << 20)
    for start in range(0, size, len(piece)):
        yield piece[: size - start]
    yield b"\x00"


def encode_varint(number):
    """A zigzag varint, as records have them."""
    number <<= 1
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*out, number])
