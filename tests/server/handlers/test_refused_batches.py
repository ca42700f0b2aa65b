"""After every refusal that a client retries, the producer's later batches wait for the refused one."""

import os
from contextlib import contextmanager
from inspect import getmembers, isclass

import pytest

from kstore import errors
from kstore.clock import ManualClock
from kstore.errors import KafkaError, KafkaStorageError, OutOfOrderSequenceError, RetriableError
from kstore.log.partition import rolling
from kstore.log.partition.partition_log import PartitionLog
from kstore.replica.refused_batches import REMEMBERED_MS
from kstore.server.transactions.transaction_coordinator import TransactionCoordinator
from kstore.server.transactions.verification import Verification
from tests.fix_broker import batch, produce_request
from tests.server.access.requests import ask

ALL_ERRORS = [kind for _, kind in getmembers(errors, isclass) if issubclass(kind, KafkaError)]
RETRIABLE = [kind for kind in ALL_ERRORS if issubclass(kind, RetriableError) and kind.code > 0]
WAITS = (KafkaStorageError.code, errors.NotEnoughReplicasError.code)


class Producer:
    """Sends batches of two records to a topic of its own."""

    def __init__(self, broker, topic):
        self.broker, self.topic, self.client = broker, topic, broker.connect()
        self.acks, self.transactional_id, self.is_damaged = 1, None, False
        self.client.create_topic(topic)

    def send(self, number, *, epoch=0, producer_id=7):
        identity = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": 2 * number}
        data = batch(b"%d" % number, b"", is_transactional=self.transactional_id is not None, **identity)
        records = {(self.topic, 0): data[:-1] + b"?" if self.is_damaged else data}
        request = produce_request(records, acks=self.acks, transactional_id=self.transactional_id)
        return self.client.ask(request, 11).responses[0].partition_responses[0].error_code

    def stored(self):
        return [int(value) for value in self.client.values(self.topic) if value]

    def on_partition(self, change):
        return self.broker.call(lambda app: change(app.context.replicas.get(self.topic, 0)))


def raising(error):
    def fail(*_arguments, **_options):
        raise error

    return fail


def unknown_partition(producer, _patch):
    key = (producer.topic, 0)
    partition = producer.broker.call(lambda app: app.context.replicas.remove(key))
    yield errors.UnknownTopicOrPartitionError
    producer.broker.call(lambda app: app.context.replicas.add(partition))


def not_leader(producer, _patch):
    leader = producer.on_partition(lambda partition: partition.leader)
    producer.on_partition(lambda partition: setattr(partition, "leader", None))
    yield errors.NotLeaderOrFollowerError
    producer.on_partition(lambda partition: setattr(partition, "leader", leader))


def expired_session(producer, patch):
    patch.setattr(type(producer.broker.app.context.backend), "may_lead", False)
    yield errors.NotLeaderOrFollowerError


def too_few_replicas(producer, patch):
    patch.setattr(producer.on_partition(lambda partition: partition.leader), "isr", frozenset())
    producer.acks = -1
    yield errors.NotEnoughReplicasError


def full_disk(producer, patch):
    """The write fails in the system call, between the passes of the request."""
    records = producer.on_partition(lambda partition: partition.log.segments.active.records)
    saved = os.dup(records.fileno())
    with open("/dev/full", "wb") as full:
        os.dup2(full.fileno(), records.fileno())
    yield KafkaStorageError
    os.dup2(saved, records.fileno())
    os.close(saved)


def failed_roll(producer, patch):
    patch.setattr(producer.on_partition(lambda partition: partition.log.segments.active), "_index_full", True)
    patch.setattr(rolling, "roll", raising(KafkaStorageError("no file descriptor")))
    yield KafkaStorageError


def wrong_checksum(producer, _patch):
    producer.is_damaged = True
    yield errors.CorruptRecordError
    producer.is_damaged = False


def too_large(producer, patch):
    patch.setattr(producer.on_partition(lambda partition: partition.log._rules), "max_message_bytes", 1)
    yield errors.MessageTooLargeError


def absent_coordinator(producer, _patch):
    producer.transactional_id = "id"
    yield errors.NotEnoughReplicasError
    producer.transactional_id = None


def silent_coordinator_on_another_broker(producer, patch):
    async def ask(_coordinator, _name, verifications):
        for each in verifications:
            each.response = errors.CoordinatorNotAvailableError("no response")

    def verify(_coordinator, partition, name, epoch, _addition, **options):
        return Verification(partition, name, epoch, **options)

    patch.setattr(TransactionCoordinator, "verify", verify)
    patch.setattr(TransactionCoordinator, "ask_other_coordinator", ask)
    yield from absent_coordinator(producer, patch)


REFUSALS = [
    unknown_partition,
    not_leader,
    expired_session,
    too_few_replicas,
    full_disk,
    failed_roll,
    wrong_checksum,
    too_large,
    absent_coordinator,
    silent_coordinator_on_another_broker,
]


def refuse(producer, refusal, *numbers):
    with pytest.MonkeyPatch.context() as patch, contextmanager(refusal)(producer, patch) as error:
        assert [producer.send(number) for number in numbers] == [error.code] * len(numbers)


def any_error(kind):
    def refusal(producer, patch):
        patch.setattr(producer.on_partition(lambda partition: partition.log), "_unsynced", True)
        patch.setattr(PartitionLog, "prepare_append", raising(kind("refused")))
        yield kind

    refusal.__name__ = kind.__name__
    return refusal


@pytest.fixture
def producer(broker, request):
    return Producer(broker, "".join(filter(str.isalnum, request.node.name)))


@pytest.mark.parametrize("first", [0, 2], ids=["unknown producer", "known producer"])
@pytest.mark.parametrize("refusal", [*REFUSALS, *map(any_error, RETRIABLE)], ids=lambda each: each.__name__)
def test_later_batches_wait(producer, refusal, first):
    for number in range(first):
        assert producer.send(number) == 0
    refuse(producer, refusal, first)
    assert producer.send(first + 1) in WAITS
    assert producer.send(first + 2) in WAITS
    assert [producer.send(number) for number in range(first, first + 3)] == [0, 0, 0]
    assert producer.stored() == list(range(first + 3))
    assert producer.send(first + 9) == OutOfOrderSequenceError.code


def test_lowest_refused_sequence_counts(producer):
    refuse(producer, not_leader, 2, 1, 3)
    assert producer.send(2) in WAITS
    assert producer.send(1) == 0


def test_other_producers_and_epochs_do_not_wait(producer):
    refuse(producer, not_leader, 0)
    assert producer.send(5, producer_id=8) == 0
    assert producer.send(5, epoch=1) == 0
    assert producer.send(1) == errors.InvalidProducerEpochError.code


def test_nothing_waits_for_a_batch_that_the_client_drops(producer):
    refuse(producer, any_error(errors.InvalidTimestampError), 0)
    assert producer.send(1) == 0


def test_nothing_waits_for_a_refused_duplicate(producer):
    """The duplicate is never appended, so the wait would not end. The log remembers only the last five batches."""
    for number in range(7):
        producer.send(number)
    refuse(producer, not_leader, 0)
    assert producer.send(1) == OutOfOrderSequenceError.code
    refuse(producer, not_leader, 6, 7)
    assert producer.send(8) in WAITS
    assert producer.send(7) == 0


def test_wait_ends_when_the_client_has_given_the_batch_up(start_broker):
    clock = ManualClock()
    producer = Producer(start_broker(clock=clock), "t")
    refuse(producer, not_leader, 0)
    clock.advance(REMEMBERED_MS - 1)
    assert producer.send(1) in WAITS
    clock.advance(1)
    assert producer.send(1) == 0
    assert not producer.broker.app.context.replicas.refused_batches.waiting


def test_number_of_remembered_refusals_is_limited(start_broker, monkeypatch):
    monkeypatch.setattr("kstore.replica.refused_batches.MAX_REFUSALS", 2)
    producer = Producer(start_broker(), "t")
    with contextmanager(not_leader)(producer, None):
        for producer_id in range(3):
            producer.send(0, producer_id=producer_id)
    assert [producer.send(1, producer_id=each) in WAITS for each in range(3)] == [False, True, True]


@pytest.mark.parametrize("behind", ["metadata", "log"])
def test_batch_waits_for_one_whose_topic_id_was_not_known(broker, client, monkeypatch, behind):
    def send(number):
        records = batch(b"%d" % number, producer_id=7, producer_epoch=0, base_sequence=number)
        topics = [{"topic_id": each, "partition_data": [{"records": records}]} for each in (b"x" * 16, topic_id)]
        unknown, known = ask(client, "Produce", 13, acks=1, topic_data=topics).responses
        assert (unknown.topic_id, known.topic_id) == (b"x" * 16, topic_id)
        return known.partition_responses[0].error_code

    topic_id, context = client.create_topic(topic := f"late-{behind}"), broker.app.context
    with monkeypatch.context() as patch:
        if behind == "log":
            patch.setattr(context.replicas.get(topic, 0).log, "topic_id", b"o" * 16)
        else:
            patch.delitem(context.topics.image.topic_names, topic_id)
        assert send(0) == errors.UnknownTopicIdError.code
    assert [send(1), send(0), send(1)] == [KafkaStorageError.code, 0, 0]
    assert client.values(topic) == [b"0", b"1"]
