"""The requests of transactional producers against a live broker, in all their versions."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from confluent_kafka import KafkaException, Producer

from kstore._native.batches.batch import iter_batches
from kstore._native.batches.builder import BatchBuilder
from kstore.clock import ManualClock
from kstore.coordinator.transaction.records import transaction_key, transaction_record
from kstore.errors import (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    InvalidTopicError,
    NotLeaderOrFollowerError,
    TopicAuthorizationError,
    UnknownProducerIdError,
)
from kstore.log.partition.append import COORDINATOR
from kstore.log.partition.durability import Change
from kstore.log.partition.flush_job import FlushJob
from kstore.model import TRANSACTIONS_TOPIC
from kstore.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from kstore.protocol.messages.describe_transactions import DescribeTransactionsRequest
from kstore.protocol.messages.end_txn import EndTxnRequest
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.protocol.messages.list_transactions import ListTransactionsRequest
from kstore.protocol.messages.transaction_records import TransactionLogValue
from kstore.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest
from kstore.replica.peer_questions import marker_client_id
from kstore.server.descriptors import raise_descriptor_limit
from kstore.server.metrics.transaction_metrics import partition_transactions
from tests.fix_broker import UNFLUSHED, batch, produce_request
from tests.fix_metrics import families
from tests.judge.java import wait_until
from tests.server.handlers.raw_member import Member

NONE, UNKNOWN_TOPIC, INVALID_EPOCH, INVALID_STATE, NO_PRODUCER = 0, 3, 47, 48, 49
NOT_ATTEMPTED, FENCED, NOT_FOUND, ABORTABLE, INVALID_REQUEST = 55, 90, 105, 120, 42
TRANSACTION = 1


class TransactionalProducer:
    """A producer that sends the requests itself."""

    def __init__(self, client, name="t", topic="orders"):
        self.client = client
        self.topic = topic
        self.name = name
        found = client.ask(FindCoordinatorRequest(key_type=TRANSACTION, coordinator_keys=[name]), 4)
        assert found.coordinators[0].error_code == NONE
        answer = client.ask(InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=60_000), 5)
        assert answer.error_code == NONE
        self.id, self.epoch, self.sequence = answer.producer_id, answer.producer_epoch, 0

    @property
    def identity(self):
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch}

    def add(self, *partitions, version=3, topic=None):
        """Error code by partition."""
        name = topic or self.topic
        topics = [AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name=name, partitions=list(partitions))]
        if version < 4:
            fields = {f"v3_and_below_{key}": value for key, value in self.identity.items()}
            answer = self.client.ask(AddPartitionsToTxnRequest(v3_and_below_topics=topics, **fields), version)
            (told,) = answer.results_by_topic_v3_and_below
        else:
            transaction = AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction(topics=topics, **self.identity)
            answer = self.client.ask(AddPartitionsToTxnRequest(transactions=[transaction]), version)
            (told,) = answer.results_by_transaction[0].topic_results
        return {each.partition_index: each.partition_error_code for each in told.results_by_partition}

    def request(self, *partitions, value=b"x", transactional=True):
        """A Produce request with the next batch."""
        data = batch(
            value,
            timestamp=int(time.time() * 1000),  # an old one would begin a new segment at the marker
            producer_id=self.id,
            producer_epoch=self.epoch,
            base_sequence=self.sequence,
            is_transactional=transactional,
        )
        return produce_request({(self.topic, each): data for each in partitions}, transactional_id=self.name)

    def produce(self, partition, value=b"x", *, version=11, transactional=True):
        request = self.request(partition, value=value, transactional=transactional)
        code = self.client.ask(request, version).responses[0].partition_responses[0].error_code
        self.sequence += code == NONE
        return code

    def end(self, *, commit, version=4):
        return self.client.ask(EndTxnRequest(committed=commit, **self.identity), version).error_code

    def wait_until_ended(self):
        """The markers are written and flushed after the response to EndTxn."""
        request = DescribeTransactionsRequest(transactional_ids=[self.name])

        def has_ended():
            return not self.client.ask(request, 0).transaction_states[0].transaction_state.startswith("Prepare")

        wait_until(has_ended, timeout=30, what="the transaction has ended", interval=0.002)


def committed_values(client):
    """Returns the values of partition 0 that a consumer with `read_committed` delivers."""
    answer = client.fetch("orders", 0, isolation_level=1)
    opened = sorted((each.first_offset, each.producer_id) for each in answer.aborted_transactions or ())
    values, aborted = [], set()
    for found in iter_batches(bytes(answer.records or b"")):
        while opened and opened[0][0] <= found.last_offset:
            aborted.add(opened.pop(0)[1])
        if found.is_control:
            aborted.discard(found.producer_id)
        elif found.producer_id not in aborted:
            values += [record.value for record in found.records()]
    return values


@pytest.fixture
def client(start_broker):
    """Its broker does not flush, so a transaction has ended by the time of the next request."""
    overrides = UNFLUSHED | {"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
    client = start_broker(overrides=overrides).connect()
    client.create_topic("orders", 2)
    return client


@pytest.mark.parametrize("version", range(6))
def test_partitions_are_added_in_every_version(client, version):
    producer = TransactionalProducer(client)
    assert producer.add(0, 1, version=version) == {0: NONE, 1: NONE}
    assert producer.add(0, 7, version=version) == {0: NOT_ATTEMPTED, 7: UNKNOWN_TOPIC}
    assert producer.add(1, topic="unknown", version=version) == {1: UNKNOWN_TOPIC}


@pytest.mark.parametrize("stranger", [{"producer_id": 1 << 40}, {"producer_epoch": 9}])
def test_each_batch_of_a_request_is_verified_for_its_own_partition_and_producer(client, stranger):
    client.create_topic("wide", 4)
    producer = TransactionalProducer(client, topic="wide")
    producer.add(0, 2, 3)
    own = {"producer_id": producer.id, "producer_epoch": producer.epoch, "base_sequence": 0, "is_transactional": True}
    batches = {("wide", index): batch(b"x", **own | (stranger if index == 2 else {})) for index in range(4)}
    (topic,) = client.ask(produce_request(batches, transactional_id=producer.name), 11).responses
    refusal = NO_PRODUCER if "producer_id" in stranger else INVALID_EPOCH
    assert [each.error_code for each in topic.partition_responses] == [NONE, ABORTABLE, refusal, NONE]


def test_only_committed_records_are_read(client):
    producer = TransactionalProducer(client)
    for value, commit in ((b"a", True), (b"b", False), (b"c", True)):
        producer.add(0)
        assert producer.produce(0, value) == NONE
        assert committed_values(client) == [b"a"] * (value != b"a")
        assert producer.end(commit=commit) == NONE
    assert committed_values(client) == [b"a", b"c"]


@pytest.mark.parametrize("has_stored_a_batch", [False, True])
def test_batch_with_the_sequence_of_an_aborted_one_is_no_duplicate(client, has_stored_a_batch):
    producer = TransactionalProducer(client)
    producer.add(0)
    assert producer.produce(0, b"aborted") == NONE
    producer.sequence = 0
    assert producer.produce(0, b"aborted") == NONE, "a retry within its transaction"
    assert producer.end(commit=False) == NONE
    producer.add(0)
    if has_stored_a_batch:
        assert producer.produce(0, b"next") == NONE
    producer.sequence = 0
    assert producer.produce(0, b"new") == UnknownProducerIdError.code


def test_librdkafka_commits_no_transaction_without_its_records_after_an_unanswered_batch(kstore_broker):
    """The abort drops the batch while it waits for its retry, and the next batch gets the same sequence."""
    kstore_broker.create_topic("orders")
    settings = {"transactional.id": "t", "retry.backoff.ms": 200, "retry.backoff.max.ms": 200, "log_level": 0}
    producer = Producer({"bootstrap.servers": kstore_broker.bootstrap_servers, **settings})
    producer.init_transactions(60)
    lost = kstore_broker.faults.error("REQUEST_TIMED_OUT", after_work=True, api="Produce", times=None)
    producer.begin_transaction()
    producer.produce("orders", b"aborted")
    wait_until(lambda: producer.poll(0) >= 0 and lost.count > 1, timeout=60, what="a retry", interval=0.01)

    def has_aborted():
        with suppress(KafkaException):  # The batch was in flight, so it is still there.
            producer.abort_transaction(1)
            return True

    wait_until(has_aborted, timeout=60, what="the abort", interval=0)
    lost.remove()
    producer.begin_transaction()
    producer.produce("orders", b"kept")
    with pytest.raises(KafkaException) as refusal:
        producer.commit_transaction(60)
    assert refusal.value.args[0].txn_requires_abort()
    producer.abort_transaction(60)
    producer.begin_transaction()
    producer.produce("orders", b"kept")
    producer.commit_transaction(60)
    assert [each.value for each in kstore_broker.read("orders")][-1] == b"kept"


@pytest.mark.parametrize(("version", "code"), [(10, INVALID_STATE), (11, ABORTABLE)])
def test_partition_has_to_be_added_first(client, version, code):
    """KIP-890: a late batch would otherwise open a transaction that never ends."""
    producer = TransactionalProducer(client)
    assert producer.produce(0, version=version) == code
    producer.add(1)
    assert producer.produce(0, version=version) == code
    assert producer.produce(1, version=version) == NONE
    producer.end(commit=True)
    assert producer.produce(1, version=version) == code


def test_verification_can_be_switched_off(client):
    producer = TransactionalProducer(client)
    assert producer.produce(0) == ABORTABLE
    alter = IncrementalAlterConfigsRequest
    config = alter.AlterableConfig(name="transaction.partition.verification.enable", config_operation=0, value="false")
    resource = alter.AlterConfigsResource(resource_type=4, resource_name="", configs=[config])
    assert client.ask(alter(resources=[resource]), 1).responses[0].error_code == NONE
    assert producer.produce(0) == NONE


def test_fenced_producer_gets_an_error_that_its_version_knows(client):
    old = TransactionalProducer(client)
    old.add(0)
    assert old.produce(0) == NONE
    with pytest.raises(AssertionError):
        TransactionalProducer(client)  # it has to wait until the transaction is aborted
    new = TransactionalProducer(client)
    assert (new.id, new.epoch) == (old.id, 2)
    assert old.produce(0) == INVALID_EPOCH
    assert old.add(0, version=1) == {0: INVALID_EPOCH}
    assert old.add(0, version=2) == {0: FENCED}
    assert old.end(commit=True, version=1) == INVALID_EPOCH
    assert old.end(commit=True, version=2) == FENCED


def test_unknown_transactional_ids(client):
    TransactionalProducer(client)
    stranger = {"transactional_id": "unknown", "producer_id": 4, "producer_epoch": 0}
    for version in range(5):
        assert client.ask(AddOffsetsToTxnRequest(group_id="g", **stranger), version).error_code == NO_PRODUCER
    for version in range(6):
        assert client.ask(EndTxnRequest(**stranger), version).error_code == NO_PRODUCER
    answer = client.ask(DescribeTransactionsRequest(transactional_ids=["unknown", ""]), 0)
    assert [each.error_code for each in answer.transaction_states] == [NOT_FOUND, INVALID_REQUEST]


# Offsets


def commit_offset(producer, group_id, offset, version=3, **member):
    part = TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=offset)
    topic = TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic(name="orders", partitions=[part])
    request = TxnOffsetCommitRequest(group_id=group_id, topics=[topic], **producer.identity, **member)
    return producer.client.ask(request, version).topics[0].partitions[0].error_code


@pytest.mark.parametrize("version", range(6))
def test_offsets_are_committed_with_the_transaction(client, version):
    group = Member(client, "g")
    group.find()
    producer = TransactionalProducer(client)
    for offset, commit, expected in ((5, True, 5), (9, False, 5)):
        assert client.ask(AddOffsetsToTxnRequest(group_id="g", **producer.identity), 4).error_code == NONE
        assert commit_offset(producer, "g", offset, version) == NONE
        before = group.fetch(("orders", 0))[1][("orders", 0)][0]
        assert before == (-1 if offset == 5 else 5)
        assert producer.end(commit=commit) == NONE
        assert group.fetch(("orders", 0))[1][("orders", 0)][0] == expected


def test_offsets_of_a_group_that_was_not_added_are_refused(client):
    Member(client, "g").find()
    producer = TransactionalProducer(client)
    assert commit_offset(producer, "g", 5, version=3) == INVALID_STATE
    assert commit_offset(producer, "g", 5, version=4) == ABORTABLE


def test_member_of_an_old_generation_is_fenced(client):
    """Offsets in a transaction are fenced by the group's generation (KIP-447)."""
    member = Member(client, "g")
    member.find()
    member.settle()
    producer = TransactionalProducer(client)
    client.ask(AddOffsetsToTxnRequest(group_id="g", **producer.identity), 4)
    now = {"member_id": member.member_id, "generation_id": member.generation}
    assert commit_offset(producer, "g", 1, **now | {"generation_id": member.generation + 1}) == 22
    assert commit_offset(producer, "g", 1, **now | {"member_id": "another"}) == 25
    assert commit_offset(producer, "g", 1, **now) == NONE


# Tools


def test_transactions_are_listed_and_described(client):
    producer = TransactionalProducer(client)
    TransactionalProducer(client, "idle")
    producer.add(0, 1)
    answer = client.ask(ListTransactionsRequest(state_filters=["Ongoing"]), 2)
    assert [(each.transactional_id, each.producer_id) for each in answer.transaction_states] == [("t", producer.id)]
    answer = client.ask(ListTransactionsRequest(transactional_id_pattern="i.*"), 2)
    assert [(each.transactional_id, each.transaction_state) for each in answer.transaction_states] == [
        ("idle", "Empty")
    ]
    (found,) = client.ask(DescribeTransactionsRequest(transactional_ids=["t"]), 0).transaction_states
    assert (found.transaction_state, found.producer_id, found.transaction_timeout_ms) == (
        "Ongoing",
        producer.id,
        60_000,
    )
    assert [(topic.topic, topic.partitions) for topic in found.topics] == [("orders", [0, 1])]


@pytest.mark.parametrize("version", range(2))
def test_administrator_aborts_a_hanging_transaction(client, version):
    producer = TransactionalProducer(client)
    producer.add(0)
    assert producer.produce(0) == NONE
    topics = [WriteTxnMarkersRequest.WritableTxnMarkerTopic(name="orders", partition_indexes=[0, 5])]
    marker = WriteTxnMarkersRequest.WritableTxnMarker(
        producer_id=producer.id, producer_epoch=producer.epoch, transaction_result=False, topics=topics
    )
    (result,) = client.ask(WriteTxnMarkersRequest(markers=[marker]), version).markers
    codes = {each.partition_index: each.error_code for each in result.topics[0].partitions}
    assert (result.producer_id, codes) == (producer.id, {0: NONE, 5: UNKNOWN_TOPIC})
    assert client.ask(WriteTxnMarkersRequest(markers=[]), version).markers == []
    assert committed_values(client) == []


def test_marker_on_an_abandoned_connection_does_not_end_the_next_transaction(client):
    def send_abort_marker(connection_number):
        topics = [WriteTxnMarkersRequest.WritableTxnMarkerTopic(name="orders", partition_indexes=[0])]
        marker = WriteTxnMarkersRequest.WritableTxnMarker(producer_id=producer.id, topics=topics)
        client.client_id = marker_client_id(2, 30, connection_number)
        return client.ask(WriteTxnMarkersRequest(markers=[marker]), 1).markers[0].topics[0].partitions[0].error_code

    producer = TransactionalProducer(client)
    assert send_abort_marker(10) == NONE
    producer.add(0)
    assert producer.produce(0, b"next") == NONE
    assert send_abort_marker(9) == NotLeaderOrFollowerError.code
    assert producer.end(commit=True) == NONE
    wait_until(lambda: committed_values(client) == [b"next"], timeout=20, what="the commit")


def test_transactions_survive_a_restart(start_broker):
    broker = start_broker()
    client = broker.connect()
    client.create_topic("orders", 1)
    producer = TransactionalProducer(client)
    producer.add(0)
    assert producer.produce(0, b"kept") == NONE
    broker.stop()
    broker = start_broker()
    broker.wait_for(lambda app: all(each.shard.is_loaded for each in app.context.transactions._runners.values()))
    producer.client = broker.connect()
    assert producer.end(commit=True) == NONE
    producer.wait_until_ended()
    assert committed_values(producer.client) == [b"kept"]


@pytest.mark.extended
@pytest.mark.parametrize("count", [2000, pytest.param(10_000, marks=pytest.mark.slow)])
def test_transaction_with_thousands_of_partitions(monkeypatch, start_broker, count):
    monkeypatch.setattr(os, "fsync", lambda _: None)  # the first record of each partition is synced
    raise_descriptor_limit()
    broker = start_broker(overrides={"transaction.state.log.num.partitions": "1"})
    client, other = broker.connect(), broker.connect()
    producer = TransactionalProducer(client, topic="t0")
    topics = [f"t{number}" for number in range(count // 1000)]
    for topic in topics:
        client.create_topic(topic, 1000)
    for topic in topics:
        assert set(producer.add(*range(1000), topic=topic).values()) == {NONE}
    assert producer.produce(0, b"a") == NONE
    assert producer.end(commit=True) == NONE
    answers = 0
    while other.ask(ListTransactionsRequest(state_filters=["PrepareCommit"]), 0).transaction_states:
        answers += 1
    assert answers > 0 or count < 10_000, "other clients are served while the markers are written"
    ends = broker.call(
        lambda app: [
            app.context.replicas.get(topic, each).log.log_end_offset for topic in topics for each in range(1000)
        ]
    )
    assert ends == [2] + [1] * (count - 1)


def test_damaged_records_of_the_coordinator_are_passed_over(start_broker):
    broker = start_broker(overrides={"transaction.state.log.num.partitions": "1"})
    client = broker.connect()
    client.create_topic("orders", 1)
    producer = TransactionalProducer(client)
    assert producer.add(0) == {0: NONE}
    assert producer.produce(0, b"kept") == NONE

    def write(app):
        records = BatchBuilder()
        value = TransactionLogValue(producer_id=1, transaction_status=99).encode(0)
        records.append(1, transaction_key("unknown state"), b"\0\0" + value)
        records.append(1, transaction_key("cut"), b"\0\0\0")
        records.append(1, transaction_key("newer version"), b"\0\x63")
        records.append(1, transaction_key("t"), b"\0\0\0")
        records.append(1, b"", b"")
        records.append(1, b"\0\x63", b"a record of a newer version")
        data = records.build()
        app.context.replicas.get(TRANSACTIONS_TOPIC, 0).append_as_leader(
            data, 0, len(data), required_acks=1, now_ms=1, origin=COORDINATOR
        )

    broker.call(write)
    broker.stop()
    broker = start_broker()
    broker.wait_for(lambda app: app.context.transactions.runner_at(0).shard.is_loaded)
    producer.client = broker.connect()
    assert [each.transactional_id for each in producer.client.ask(ListTransactionsRequest(), 2).transaction_states] == [
        "t"
    ]
    assert producer.end(commit=True) == NONE
    producer.wait_until_ended()
    assert committed_values(producer.client) == [b"kept"]


def test_many_transactions_time_out_together(start_broker):
    clock = ManualClock()
    broker = start_broker(overrides={"transaction.state.log.num.partitions": "1"}, clock=clock)
    client = broker.connect()
    client.create_topic("orders", 1)
    producers = [TransactionalProducer(client, f"t{number}") for number in range(300)]
    for producer in producers:
        assert producer.add(0) == {0: NONE}
    assert producers[0].produce(0) == NONE
    clock.advance(seconds=100)

    def states(app):
        runner = app.context.transactions.runner_at(0)
        runner.tick()
        clock.advance(1)
        return {metadata.state.value for _, metadata in runner.shard.listed()}

    broker.wait_for(lambda app: states(app) == {"CompleteAbort"})
    assert committed_values(client) == []


def test_coordinator_does_not_load_past_a_batch_with_a_wrong_crc(start_broker, tmp_path, caplog):
    broker = start_broker(overrides={"transaction.state.log.num.partitions": "1"})
    for name in ("damaged", "intact"):
        TransactionalProducer(broker.connect(), name)
    broker.stop()
    (segment,) = (tmp_path / "data" / f"{TRANSACTIONS_TOPIC}-0").glob("*.log")
    segment.write_bytes(segment.read_bytes().replace(b"damaged", b"changed"))
    broker = start_broker()
    broker.wait_for(lambda _: "cannot be loaded: offsets 0 to 0 are damaged" in caplog.text)
    assert not broker.call(lambda app: app.context.transactions.runner_at(0).shard.is_loaded)


def test_new_coordinator_writes_no_marker_before_the_decision_is_committed(start_broker):
    broker = start_broker(overrides={"transaction.state.log.num.partitions": "1"})
    client = broker.connect()
    client.create_topic("orders", 1)
    producer = TransactionalProducer(client)
    producer.add(0)
    assert producer.produce(0) == NONE

    def elect_with_uncommitted_decision(app):
        coordinator, partition = app.context.transactions, app.context.replicas.get(TRANSACTIONS_TOPIC, 0)
        decided = coordinator.runner_at(0).shard.describe("t").ended(commit=True, now_ms=1)
        key, value = transaction_record("t", decided, 0)
        data = bytearray(batch(value, key=key))
        partition.log.append_as_leader(data, 0, len(data), leader_epoch=partition.leader_epoch, now_ms=1)
        coordinator.on_resigned(0)
        coordinator.on_elected(0, partition.leader_epoch)

    broker.call(elect_with_uncommitted_decision)
    broker.wait_for(lambda app: not app.context.transactions._loading)
    assert producer.end(commit=True) == CoordinatorLoadInProgressError.code
    assert committed_values(client) == []
    broker.call(lambda app: app.context.effects.deliver(app.context.replicas.get(TRANSACTIONS_TOPIC, 0).on_flush()))
    broker.wait_for(lambda app: app.context.replicas.get("orders", 0).log.last_stable_offset == 2)
    assert committed_values(client) == [b"x"]


def test_client_cannot_add_an_internal_topic(client):
    producer = TransactionalProducer(client, topic=TRANSACTIONS_TOPIC)
    assert producer.add(0) == {0: TopicAuthorizationError.code}
    assert producer.produce(0, version=12) == InvalidTopicError.code
    assert client.ask(DescribeTransactionsRequest(transactional_ids=["t"]), 0).transaction_states[0].topics == []


@pytest.mark.parametrize(("pattern", "expected"), [(r"\Qa.b\E", ["a.b"]), (r"\pL+\z", ["a" * 99]), ("(a*)*b", [])])
def test_patterns_are_those_of_re2(client, pattern, expected):
    for name in ("a.b", "a-b", "a" * 99):
        TransactionalProducer(client, name)
    found = client.ask(ListTransactionsRequest(transactional_id_pattern=pattern), 2).transaction_states
    assert [each.transactional_id for each in found] == expected


def test_metrics_show_held_back_offsets_late_transactions_and_failed_verifications(start_broker):
    clock = ManualClock(int(time.time() * 1000))
    broker = start_broker(overrides={"transaction.state.log.num.partitions": "1"}, clock=clock)
    client = broker.connect()
    client.create_topic("orders", 1)
    producer = TransactionalProducer(client)
    assert producer.produce(0) == ABORTABLE
    producer.add(0)
    assert [producer.produce(0), producer.produce(0)] == [NONE, NONE]

    def values(app):
        return [sum(sample.value for sample in each.samples) for each in families(partition_transactions(app.context))]

    assert broker.call(values) == [2, 1, 0, 1, 0]
    clock.step_wall(3_600_000)
    assert broker.call(values) == [2, 1, 1, 1, 0]


def test_late_offset_commit_does_not_follow_a_marker_that_waits_for_the_disk(start_broker, monkeypatch):
    broker = start_broker(overrides={"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"})
    client = broker.connect()
    client.create_topic("orders")
    Member(client, "g").find()
    producer = TransactionalProducer(client)
    assert client.ask(AddOffsetsToTxnRequest(group_id="g", **producer.identity), 4).error_code == NONE
    assert commit_offset(producer, "g", 5) == NONE
    log = broker.call(lambda app: app.context.replicas.get("__consumer_offsets", 0).log)
    release, run = threading.Event(), FlushJob.run
    monkeypatch.setattr(FlushJob, "run", lambda job: (job.directory is log.directory and release.wait(30), run(job)))
    broker.call(lambda _: log.sync_before_append(Change.NAMES))
    assert producer.end(commit=False) == NONE
    with ThreadPoolExecutor() as threads:
        late = threads.submit(commit_offset, producer, "g", 9)
        broker.wait_for(lambda app: len(app.context.flusher._syncing.get(log, ())) == 2)
        release.set()
    assert late.result() == CoordinatorNotAvailableError.code
    assert not log.producer_state.has_open_transaction(producer.id, producer.epoch)
