"""Version 2 of transactions against a live broker: it adds the partitions itself (KIP-890)."""

import asyncio
from functools import partial

import pytest

from kstore._native.compression_types import GZIP
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import Marker
from kstore.errors import TransactionAbortableError
from kstore.protocol.messages.end_txn import EndTxnRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.server.transactions.marker_appends import MarkerAppends
from tests.fix_broker import batch, produce_request
from tests.judge.java import wait_until
from tests.server.handlers.raw_member import Member
from tests.server.handlers.test_update_features import TRANSACTION_VERSION, update
from tests.server.transactions.test_transactions import NONE, TransactionalProducer, commit_offset, committed_values

PRODUCE, END = 12, 5


class Producer(TransactionalProducer):
    def produce_to(self, *partitions, value=b"x"):
        """Error codes in the order of the partitions."""
        answer = self.client.ask(self.request(*partitions, value=value), PRODUCE)
        self.sequence += 1
        return [each.error_code for each in answer.responses[0].partition_responses]

    def finish(self, *, commit):
        answer = self.client.ask(EndTxnRequest(committed=commit, **self.identity), END)
        self.id, self.epoch, self.sequence = answer.producer_id, answer.producer_epoch, 0
        return answer.error_code


def start(start_broker, **overrides):
    """A broker at version 2 with a topic. Our producer does not retry, so the broker waits long for earlier markers."""
    overrides.setdefault("add.partitions.to.txn.retry.backoff.max.ms", "20000")
    broker = start_broker(overrides={"transaction.state.log.num.partitions": "3", **overrides})
    client = broker.connect()
    assert update(client, (TRANSACTION_VERSION, 2)).error_code == NONE
    client.create_topic("orders", 3)
    return broker


def can_initialize(client, name):
    request = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=60_000)
    return client.ask(request, 5).error_code == NONE


@pytest.mark.parametrize("flush_messages", ["1", "9223372036854775807"])
def test_only_committed_records_are_read(start_broker, flush_messages):
    client = start(start_broker, **{"log.flush.interval.messages": flush_messages}).connect()
    producer = Producer(client)
    for value, commit in ((b"a", True), (b"b", False), (b"c", True)):
        # The markers of the last transaction may not be written yet.
        assert producer.produce_to(0, 1, value=value) == [NONE, NONE]
        assert producer.produce_to(2, 0, value=value) == [45, NONE]  # partition 2 expects sequence 0
        assert producer.finish(commit=commit) == NONE
    assert producer.produce_to(1) == [NONE]
    assert committed_values(client) == [b"a", b"a", b"c", b"c"]


def test_offsets_are_committed_with_the_transaction(start_broker):
    client = start(start_broker).connect()
    group = Member(client, "g")
    group.find()
    producer = Producer(client)
    assert commit_offset(producer, "g", 5, version=5) == NONE
    assert producer.finish(commit=True) == NONE
    wait_until(lambda: group.fetch(("orders", 0))[1][("orders", 0)][0] == 5, timeout=20, what="the offset is committed")


def test_late_batch_of_an_ended_transaction_is_refused(start_broker):
    client = start(start_broker).connect()
    producer = Producer(client)
    assert producer.produce_to(0) == [NONE]
    late = producer.request(1)
    assert producer.finish(commit=True) == NONE
    assert client.ask(late, PRODUCE).responses[0].partition_responses[0].error_code != NONE
    assert producer.produce_to(0) == [NONE]


class OtherCoordinator:
    """Stands for a coordinator on another broker, which adds all partitions and denies each verification."""

    def __init__(self, context, monkeypatch, *, aborts):
        """With `aborts`, the marker of the transaction overtakes the response to the addition."""
        self.context, self.aborts, self.requests = context, aborts, []
        monkeypatch.setattr(context.transactions, "partition_for", lambda _name: 99)
        monkeypatch.setattr(context, "other_brokers", self)

    async def add_partitions(self, _coordinator, _name, producer, partitions, *, verify_only):
        self.requests.append("verify" if verify_only else "add")
        if self.aborts and not verify_only:
            # The marker has the producer's own epoch, so that fencing does not refuse the batch.
            context, marker, written = self.context, Marker(producer, 0, False, 0), asyncio.Event()
            MarkerAppends(context, context.groups, marker, PartitionSet(partitions), lambda *_: written.set()).start()
            await written.wait()
        return dict.fromkeys(partitions, TransactionAbortableError.code if verify_only else NONE)


@pytest.mark.parametrize("is_offset", [False, True])
@pytest.mark.parametrize(
    ("aborts", "requests", "code"), [(False, ["add"], NONE), (True, ["add", "verify"], TransactionAbortableError.code)]
)
def test_addition_counts_as_verification_until_a_marker(start_broker, monkeypatch, is_offset, aborts, requests, code):
    broker = start(start_broker)
    producer = Producer(broker.connect())
    producer.client.produce("orders", batch(b"the first append waits for the disk"))
    Member(producer.client, "g").find()
    other = OtherCoordinator(broker.app.context, monkeypatch, aborts=aborts)
    assert (commit_offset(producer, "g", 5, version=5) if is_offset else producer.produce_to(0)[0]) == code
    assert other.requests == requests


def test_batch_with_a_slow_check_is_verified_after_its_addition(start_broker, monkeypatch):
    broker = start(start_broker)
    client = broker.connect()
    client.produce("orders", batch(b"the first append waits for the disk"))
    other = OtherCoordinator(broker.app.context, monkeypatch, aborts=False)
    fields = {"producer_id": 1, "producer_epoch": 0, "base_sequence": 0, "is_transactional": True}
    batches = {("orders", 0): batch(bytes(20_000_000), compression=GZIP, **fields)}
    (topic,) = client.ask(produce_request(batches, transactional_id="t"), PRODUCE).responses
    assert topic.partition_responses[0].error_code == TransactionAbortableError.code
    assert other.requests == ["add", "verify"]


def test_addition_does_not_verify_the_batch_of_another_producer(start_broker, monkeypatch):
    broker = start(start_broker)
    for index in range(2):
        broker.connect().produce("orders", batch(b"the first append waits for the disk"), partition=index)
    OtherCoordinator(broker.app.context, monkeypatch, aborts=False)
    fields = {"producer_epoch": 0, "base_sequence": 0, "is_transactional": True}
    batches = {("orders", index): batch(b"x", producer_id=index, **fields) for index in range(2)}
    (topic,) = broker.connect().ask(produce_request(batches, transactional_id="t"), PRODUCE).responses
    assert [each.error_code for each in topic.partition_responses] == [NONE, TransactionAbortableError.code]


def test_broker_stops_while_partitions_are_added(start_broker):
    broker = start(start_broker, **{"log.flush.interval.messages": "1"})
    producers = [Producer(broker.connect(), f"t{number}") for number in range(5)]
    for producer in producers:
        producer.client.send(producer.request(0, 1), PRODUCE)
    broker.stop()
    broker = start_broker()
    broker.wait_for(lambda app: all(each.shard.is_loaded for each in app.context.transactions._runners.values()))
    client = broker.connect()
    for number in range(5):
        wait_until(partial(can_initialize, client, f"t{number}"), timeout=20, what="the transaction is aborted")
        assert Producer(client, f"t{number}").produce_to(0) == [NONE]
