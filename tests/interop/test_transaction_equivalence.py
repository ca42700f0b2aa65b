"""Seeded sequences of transactional requests, valid and invalid, get the same answers from Kafka and kstore.

Both brokers get the same requests from the same producers. Producer ids are compared by the order in which they were
given out. A request is repeated while its answer asks for that, because markers are written after the answer. All
fields of the answers are compared except times and messages, and at the end the bytes of the partitions.

`KSTORE_TRANSACTION_STEPS` and `KSTORE_TRANSACTION_SEEDS` (1,2,5) ask more than `make test` does.
"""

import os
import random
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest
from kafka.protocol.admin import (
    DescribeProducersRequest,
    DescribeTransactionsRequest,
    ListTransactionsRequest,
)
from kafka.protocol.consumer import ListOffsetsRequest, OffsetFetchRequest
from kafka.protocol.metadata import FindCoordinatorRequest
from kafka.protocol.producer import (
    AddOffsetsToTxnRequest,
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    InitProducerIdRequest,
    ProduceRequest,
    TxnOffsetCommitRequest,
)

from kstore._native.batches.batch import iter_batches
from tests.fix_broker import Client
from tests.fix_kafka import StartKafka
from tests.fix_kstore import StartKstore
from tests.judge.features import set_transaction_version
from tests.judge.home import KAFKA_4
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient, batch, message
from tests.marks import amount

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(600)]

STEPS = int(os.environ.get("KSTORE_TRANSACTION_STEPS", amount(200, long=1000)))
SEEDS = [int(seed) for seed in os.environ.get("KSTORE_TRANSACTION_SEEDS", "1").split(",")]
SETTINGS = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}
TOPIC, PARTITIONS, GROUP = "orders", 3, "g"
IDS = ("t0", "t1", "t2")
REPEATED = {14, 15, 16, 51}  # loading, not available, not coordinator, concurrent transactions
PATIENCE_S = 20.0
MASKED = ("error_message", "last_timestamp", "transaction_start_time_ms")


class Identity(NamedTuple):
    """A producer as both brokers know it: `label` is the number of its id."""

    transactional_id: str
    label: int
    epoch: int


class RecordingClient(WireClient):
    last_answer: dict[str, Any]

    def ask(self, request: Any, version: int, **options: Any) -> dict[str, Any]:
        self.last_answer = super().ask(request, version, **options)
        return self.last_answer


class Side:
    def __init__(self, port: int) -> None:
        self.port = port
        self.client = RecordingClient(port)
        self.ids: list[int] = []

    def label(self, producer_id: int) -> int:
        if producer_id < 0:
            return producer_id
        if producer_id not in self.ids:
            self.ids.append(producer_id)
        return self.ids.index(producer_id)

    def fields(self, identity: Identity, prefix: str = "") -> dict[str, Any]:
        known = 0 <= identity.label < len(self.ids)
        return {
            f"{prefix}transactional_id": identity.transactional_id,
            f"{prefix}producer_id": self.ids[identity.label] if known else 999_999,
            f"{prefix}producer_epoch": identity.epoch,
        }

    def masked(self, value: Any, name: str = "") -> Any:
        if isinstance(value, dict):
            if value.get("error_code") and "log_start_offset" in value:
                # Kafka has -1 here after a failed verification, kstore the real offset. Clients do not read it then.
                value = value | {"log_start_offset": -1}
            return {key: self.masked(each, key) for key, each in value.items() if key not in MASKED}
        if isinstance(value, list):
            return sorted(map(self.masked, value), key=repr)
        return self.ids.index(value) if name == "producer_id" and value in self.ids else value

    def batches(self, partition: int) -> list[tuple[int, bytes]]:
        """The producer and the bytes of each batch, without its CRC, timestamps and producer id."""
        with Client(self.port) as reader:
            found = [
                (each.producer_id, each.to_bytes())
                for each in iter_batches(reader.fetch(TOPIC, 0, partition=partition).records)
            ]
        return [(self.label(producer_id), data[:17] + data[21:27] + data[51:]) for producer_id, data in found]

    def repeat(self, ask: Any) -> Any:
        """The answer, once none of its codes asks to repeat the request."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            answer = ask()
            if not REPEATED & set(codes_in(answer)) or time.monotonic() > deadline:
                return answer
            time.sleep(0.01)


class Code(int):
    """An error code, among other numbers of an answer."""


def codes_in(answer: Any) -> list[int]:
    if isinstance(answer, list | tuple):
        return [code for value in answer for code in codes_in(value)]
    return [answer] if isinstance(answer, Code) else []


class Steps:
    """Chooses requests, sends each to both sides and compares the answers."""

    def __init__(self, kafka: Side, kstore: Side, seed: int, *, has_epoch_per_transaction: bool = False) -> None:
        """In transaction version 2 a producer leaves it to the broker to add partitions, and gets a new epoch with the
        end of each transaction (KIP-890)."""
        self.has_epoch_per_transaction = has_epoch_per_transaction
        self.sides = kafka, kstore
        self.choose = random.Random(seed)
        self.producers: list[Identity] = [Identity("t0", 77, 0)]  # an unknown one
        self.sequences: dict[tuple[int, int, int], int] = {}
        self.refused: set[tuple[int, int, int]] = set()
        self.story: list[str] = []
        self.differences: dict[tuple[str, str], str] = {}

    def both(self, what: str, ask: Any, *, corrected: tuple[Any, Any] | None = None) -> Any:
        """`corrected` is a result of Kafka, and another one that kstore may have in its place."""
        theirs, ours = (side.repeat(lambda side=side: ask(side)) for side in self.sides)
        self.story.append(f"{what}: {theirs}")
        if (theirs, ours) == corrected:
            return theirs
        assert ours == theirs, "\n".join([*self.story[-40:], f"kstore: {ours}"])
        kafka, kstore = (side.masked(side.client.last_answer) for side in self.sides)
        if kafka != kstore:
            self.differences[what.split()[0], str(codes_in(theirs))] = f"{what}\n Kafka:  {kafka}\n kstore: {kstore}"
        return theirs

    def run(self) -> None:
        for _ in range(STEPS):
            self.step()
        self.look()
        assert not self.differences, "\n".join(self.differences.values())
        kafka, kstore = ([side.batches(partition) for partition in range(PARTITIONS)] for side in self.sides)
        assert kstore == kafka

    def step(self) -> None:
        kinds = [self.init, self.produce, self.produce, self.produce, self.end, self.end]
        if not self.has_epoch_per_transaction:
            kinds += [self.add, self.add]
        self.choose.choice([*kinds, self.add_offsets, self.commit_offsets, self.look])()

    def producer(self) -> Identity:
        """Mostly one of the latest, sometimes one that is fenced or wrong."""
        found = self.choose.choice(self.producers[-4:] if self.choose.random() < 0.9 else self.producers)
        if self.choose.random() < 0.05:
            return found._replace(epoch=found.epoch - 1)
        # Kafka 3.9 and 4.3 differ in which of two faults they report, a wrong id or an old epoch.
        if self.choose.random() < 0.03 and not self.is_fenced(found):
            return found._replace(transactional_id=self.choose.choice((*IDS, "unknown", "")))
        return found

    def is_fenced(self, producer: Identity) -> bool:
        return any(each.label == producer.label and each.epoch > producer.epoch for each in self.producers)

    def init(self) -> None:
        name = self.choose.choice(IDS)
        timeout_ms = self.choose.choice((600_000, 600_000, 600_000, 0, 10**9))
        expected = self.producer() if self.choose.random() < 0.4 else None

        def ask(side: Side) -> Any:
            own = {} if expected is None else side.fields(expected)
            own.pop("transactional_id", None)
            request = message(InitProducerIdRequest, transactional_id=name, transaction_timeout_ms=timeout_ms, **own)
            answer = side.client.ask(request, 4)
            return Code(answer["error_code"]), side.label(answer["producer_id"]), answer["producer_epoch"]

        code, label, epoch = self.both(f"init {name} {timeout_ms} {expected}", ask)
        if code == 0:
            self.producers.append(Identity(name, label, epoch))

    def add(self) -> None:
        producer = self.producer()
        partitions = self.choose.sample(range(PARTITIONS + (self.choose.random() < 0.1)), self.choose.choice((1, 1, 2)))
        version = self.choose.choice((0, 2, 3))

        def ask(side: Side) -> Any:
            topics = [{"name": TOPIC, "partitions": partitions}]
            request = message(
                AddPartitionsToTxnRequest,
                v3_and_below_topics=topics,
                **side.fields(producer, "v3_and_below_"),
            )
            answer = side.client.ask(request, version)["results_by_topic_v3_and_below"]
            return sorted(
                (part["partition_index"], Code(part["partition_error_code"]))
                for topic in answer
                for part in topic["results_by_partition"]
            )

        self.both(f"add {producer} {partitions} v{version}", ask)

    def produce(self) -> None:
        producer = self.producer()
        partition = self.choose.randrange(PARTITIONS)
        key = (producer.label, producer.epoch, partition)
        # After a refused batch Kafka refuses later sequences until the transaction ends, kstore while the first one may
        # come again.
        has_gap = self.choose.random() < 0.05 and key not in self.refused
        sequence = self.sequences.get(key, 0) + has_gap
        version = 12 if self.has_epoch_per_transaction else self.choose.choice((9, 11))
        transactional = self.choose.random() < 0.95 or key in self.refused

        def ask(side: Side) -> Any:
            own = side.fields(producer)
            records = batch(
                [(int(time.time() * 1000), b"k", b"v")],
                producer_id=own["producer_id"],
                producer_epoch=producer.epoch,
                base_sequence=sequence,
                is_transactional=transactional,
            )
            data = [{"name": TOPIC, "partition_data": [{"index": partition, "records": records}]}]
            request = message(
                ProduceRequest,
                transactional_id=producer.transactional_id,
                acks=-1,
                timeout_ms=5000,
                topic_data=data,
            )
            (part,) = side.client.ask(request, version)["responses"][0]["partition_responses"]
            return Code(part["error_code"]), part["base_offset"]

        code, _ = self.both(f"produce {producer} {partition} #{sequence} v{version} {transactional}", ask)
        if code == 0:
            self.sequences[key] = sequence + 1
            if transactional:
                self.refused.discard(key)
        else:
            self.refused.add(key)

    def end(self) -> None:
        producer, commit, version = self.producer(), self.choose.random() < 0.6, self.choose.choice((0, 3))
        if self.has_epoch_per_transaction:
            version = 5

        def ask(side: Side) -> Any:
            request = message(EndTxnRequest, committed=commit, **side.fields(producer))
            answer = side.client.ask(request, version)
            if version < 5:
                return Code(answer["error_code"]), None, None
            return Code(answer["error_code"]), side.label(answer["producer_id"]), answer["producer_epoch"]

        # The commit of an aborted transaction is fenced (KAFKA-20785).
        fenced = ((48, -1, -1), (90, -1, -1)) if commit and version >= 5 else None
        code, label, epoch = self.both(f"end {producer} {commit} v{version}", ask, corrected=fenced)
        if code == 0 and version >= 5:
            self.producers.append(Identity(producer.transactional_id, label, epoch))
        self.wait_for_markers()

    def wait_for_markers(self) -> None:
        """A producer that goes on at once gets CONCURRENT_TRANSACTIONS from Kafka."""

        def ask(side: Side) -> Any:
            request = message(ListTransactionsRequest, state_filters=["PrepareCommit", "PrepareAbort"])
            answer = side.client.ask(request, 0)
            return [Code(51)] * len(answer["transaction_states"])

        self.both("markers", ask)

    def add_offsets(self) -> None:
        producer = self.producer()

        def ask(side: Side) -> Any:
            request = message(AddOffsetsToTxnRequest, group_id=GROUP, **side.fields(producer))
            return Code(side.client.ask(request, 3)["error_code"])

        self.both(f"add offsets {producer}", ask)

    def commit_offsets(self) -> None:
        producer, offset, version = self.producer(), self.choose.randrange(100), self.choose.choice((2, 3, 4))
        if self.has_epoch_per_transaction:
            version = 5
        # When Kafka refuses the commit of a fenced producer, it forgets the open one of its successor, which then lacks
        # until the next start of the coordinator.
        group = "fenced" if self.is_fenced(producer) else GROUP

        def ask(side: Side) -> Any:
            part = {"partition_index": 0, "committed_offset": offset, "committed_metadata": ""}
            topics = [{"name": TOPIC, "partitions": [part]}]
            request = message(TxnOffsetCommitRequest, group_id=group, topics=topics, **side.fields(producer))
            return Code(side.client.ask(request, version)["topics"][0]["partitions"][0]["error_code"])

        self.both(f"commit offset {producer} {offset} v{version}", ask)

    def look(self) -> None:
        """States, stable ends of the partitions and committed offsets."""

        def transactions(side: Side) -> Any:
            answer = side.client.ask(message(DescribeTransactionsRequest, transactional_ids=[*IDS, "unknown"]), 0)
            return [
                (
                    state["error_code"],
                    state["transaction_state"],
                    side.label(state["producer_id"]) if not state["error_code"] else None,
                    state["producer_epoch"],
                    sorted((topic["topic"], sorted(topic["partitions"])) for topic in state["topics"]),
                )
                for state in answer["transaction_states"]
            ]

        def ends(side: Side) -> Any:
            parts = [{"partition_index": index, "timestamp": -1} for index in range(PARTITIONS)]
            return [
                sorted(
                    (part["partition_index"], part["offset"])
                    for part in side.client.ask(
                        message(
                            ListOffsetsRequest,
                            replica_id=-1,
                            isolation_level=isolation,
                            topics=[{"name": TOPIC, "partitions": parts}],
                        ),
                        5,
                    )["topics"][0]["partitions"]
                )
                for isolation in (0, 1)
            ]

        def offsets(side: Side) -> Any:
            topics = [{"name": TOPIC, "partition_indexes": [0]}]
            answer = side.client.ask(message(OffsetFetchRequest, group_id=GROUP, topics=topics, require_stable=True), 7)
            (part,) = answer["topics"][0]["partitions"]
            return Code(part["error_code"]), part["committed_offset"]

        def producers(side: Side) -> Any:
            topics = [{"name": TOPIC, "partition_indexes": list(range(PARTITIONS))}]
            answer = side.client.ask(message(DescribeProducersRequest, topics=topics), 0)
            return [
                sorted(
                    (
                        side.label(each["producer_id"]),
                        each["producer_epoch"],
                        each["last_sequence"],
                        each["current_txn_start_offset"],
                    )
                    for each in part["active_producers"]
                )
                for part in sorted(answer["topics"][0]["partitions"], key=lambda part: part["partition_index"])
            ]

        self.both("transactions", transactions)
        self.both("ends", ends)
        self.both("offsets", offsets)
        self.both("producers", producers)


@pytest.fixture
def pair(start_kafka: StartKafka, start_kstore: StartKstore) -> Iterator[Callable[[str], tuple[Side, Side]]]:
    """Starts a Kafka of a version and a kstore."""
    sides: list[Side] = []

    def started(version: str) -> tuple[Side, Side]:
        kafka, kstore = start_kafka(version, overrides=SETTINGS), start_kstore(overrides=SETTINGS)
        sides.extend((Side(kafka.port), Side(kstore.port)))
        for side in sides:
            create_topic(side.client, TOPIC, PARTITIONS, {})
            for key_type, key in enumerate((GROUP, IDS[0])):
                find = message(FindCoordinatorRequest, key=key, key_type=key_type)
                side.repeat(lambda side=side, find=find: Code(side.client.ask(find, 2)["error_code"]))
        return sides[0], sides[1]

    yield started
    for side in sides:
        side.client.close()


@pytest.mark.extended
@pytest.mark.parametrize("seed", SEEDS)
def test_same_requests_get_same_answers(pair: Callable[[str], tuple[Side, Side]], seed: int) -> None:
    steps = Steps(*pair("3.9.1"), seed)
    steps.run()


@pytest.mark.extended
@pytest.mark.parametrize("seed", SEEDS)
def test_same_answers_in_transaction_version_2(pair: Callable[[str], tuple[Side, Side]], seed: int) -> None:
    kafka, kstore = pair(KAFKA_4)
    set_transaction_version(kstore.port, 2)
    steps = Steps(kafka, kstore, seed, has_epoch_per_transaction=True)
    steps.run()
