"""AddPartitionsToTxn

API 24, versions 0-5
KIP-98, KIP-890 brokers ask for many transactions (4)
Kafka: KafkaApis.handleAddPartitionsToTxnRequest, AddPartitionsToTxnRequest.json

A producer adds partitions to its transaction. From version 4 on other brokers also ask whether partitions belong to
one, before they append a producer's first batch.
"""

from asyncio.tasks import sleep
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kstore._native.network.connection import PENDING, Request
from kstore.cluster.topic_names import INTERNAL_TOPICS
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    NONE,
    KafkaError,
    OperationNotAttemptedError,
    TopicAuthorizationError,
    UnknownTopicOrPartitionError,
)
from kstore.model import TopicPartition
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnResponse
from kstore.server.access.actions import CLUSTER_ACTION, WRITE_TOPIC, WRITE_TRANSACTIONAL_ID
from kstore.server.context import Context
from kstore.server.responses.respond import respond, run_for
from kstore.server.responses.transaction_errors import transaction_error_code

MANY_FROM = 4
FENCED_FROM = 2
TRANSACTIONS_PER_TURN = 100


class AskedTransaction(NamedTuple):
    transactional_id: str
    producer: ProducerEpoch
    partitions: Sequence[TopicPartition]
    verify_only: bool


def handle(context: Context, request: Request) -> object:
    asked = AddPartitionsToTxnRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if request.api_version >= MANY_FROM and (denial := context.authorizer.denial(request, CLUSTER_ACTION)):
        return respond(request, AddPartitionsToTxnResponse(error_code=denial.code))
    return Additions(context, request, asked_transactions(asked, request.api_version)).start()


def asked_transactions(asked: AddPartitionsToTxnRequest, version: int) -> list[AskedTransaction]:
    if version < MANY_FROM:
        producer = ProducerEpoch(asked.v3_and_below_producer_id, asked.v3_and_below_producer_epoch)
        partitions = partitions_of(asked.v3_and_below_topics)
        return [AskedTransaction(asked.v3_and_below_transactional_id, producer, partitions, False)]
    return [
        AskedTransaction(
            each.transactional_id,
            ProducerEpoch(each.producer_id, each.producer_epoch),
            partitions_of(each.topics),
            each.verify_only,
        )
        for each in asked.transactions
    ]


def partitions_of(topics: Sequence[AddPartitionsToTxnRequest.AddPartitionsToTxnTopic]) -> list[TopicPartition]:
    return list(dict.fromkeys(TopicPartition(topic.name, index) for topic in topics for index in topic.partitions))


class Addition:
    """One transaction of a request, and the error codes of its partitions."""

    def __init__(self, additions: "Additions", asked: AskedTransaction) -> None:
        self._additions = additions
        self.asked = asked
        self.codes: Mapping[TopicPartition, int] = {}

    def complete(self, result: object) -> None:
        """Takes the coordinator's result. `result` is None, or the KafkaError of all partitions."""
        code = transaction_error_code(result, self._additions.request.api_version, fenced_from=FENCED_FROM)
        self.finish(dict.fromkeys(self.asked.partitions, code))

    def finish(self, codes: Mapping[TopicPartition, int]) -> None:
        self.codes = codes
        self._additions.on_finished()


class Additions:
    """All transactions of a request. The response is sent when the last one is finished."""

    def __init__(self, context: Context, request: Request, asked: Sequence[AskedTransaction]) -> None:
        self.request = request
        self._context = context
        self._parts = [Addition(self, each) for each in asked]
        self._outstanding = len(self._parts)
        self._is_started = False

    def start(self) -> object:
        if len(self._parts) > TRANSACTIONS_PER_TURN:
            run_for(self._context, self.request, self._start_in_turns())
            return PENDING
        for part in self._parts:
            self._start(part)
        self._is_started = True
        return PENDING if self._outstanding else self._response()

    async def _start_in_turns(self) -> None:
        """Starts the additions, and gives other clients a turn after every 100 transactions."""
        for number, part in enumerate(self._parts, 1):
            self._start(part)
            if number % TRANSACTIONS_PER_TURN == 0:
                await sleep(0)
        self._is_started = True
        if not self._outstanding:
            self.request.complete(self._response())

    def _start(self, part: Addition) -> None:
        asked, image = part.asked, self._context.topics.image
        codes = {key: UnknownTopicOrPartitionError.code for key in asked.partitions if not image.has_partition(key)}
        if self.request.api_version < MANY_FROM:
            if denial := self._context.authorizer.denial(self.request, WRITE_TRANSACTIONAL_ID, asked.transactional_id):
                part.complete(denial)
                return
            denied = set(filter(self._is_denied, dict.fromkeys(topic for topic, _ in asked.partitions)))
            codes |= {key: TopicAuthorizationError.code for key in asked.partitions if key.topic in denied}
        if codes:
            part.finish(dict.fromkeys(asked.partitions, OperationNotAttemptedError.code) | codes)
        elif asked.verify_only:
            try:
                runner = self._context.transactions.runner_for(asked.transactional_id)
                part.finish(
                    runner.ask(
                        lambda shard, _: shard.verify_partitions(
                            asked.transactional_id, asked.producer, asked.partitions
                        )
                    )
                )
            except KafkaError as error:
                part.complete(error)
        else:
            self._add(part)

    def _add(self, part: Addition) -> None:
        transactional_id, producer, partitions, _ = part.asked
        # The request of a broker does not wait, because it would delay those for other producers on its connection.
        is_from_broker = self.request.api_version >= MANY_FROM
        max_wait_ms = 0 if is_from_broker else self._context.config.add_partitions_to_txn_retry_backoff_max_ms
        self._context.transactions.decide(
            transactional_id,
            part,
            lambda shard, monotonic_ms: shard.add_partitions(
                part, transactional_id, producer, frozenset(partitions), monotonic_ms, max_wait_ms=max_wait_ms
            ),
        )

    def _is_denied(self, topic: str) -> bool:
        """True if the client may not add partitions of this topic.

        A client adds the partition of a group with AddOffsetsToTxn, and never names an internal topic.
        """
        return topic in INTERNAL_TOPICS or self._context.authorizer.denial(self.request, WRITE_TOPIC, topic) is not None

    def on_finished(self) -> None:
        self._outstanding -= 1
        if self._is_started and not self._outstanding:
            self.request.complete(self._response())

    def _response(self) -> bytes:
        if self.request.api_version < MANY_FROM:
            (part,) = self._parts
            return respond(
                self.request, AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topic_results(part.codes))
            )
        results = [
            AddPartitionsToTxnResponse.AddPartitionsToTxnResult(
                transactional_id=part.asked.transactional_id, topic_results=topic_results(part.codes)
            )
            for part in self._parts
        ]
        return respond(self.request, AddPartitionsToTxnResponse(error_code=NONE, results_by_transaction=results))


def topic_results(
    codes: Mapping[TopicPartition, int],
) -> list[AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult]:
    topics: dict[str, list[AddPartitionsToTxnResponse.AddPartitionsToTxnPartitionResult]] = {}
    result = AddPartitionsToTxnResponse.AddPartitionsToTxnPartitionResult
    for (topic, index), code in codes.items():
        topics.setdefault(topic, []).append(result(partition_index=index, partition_error_code=code))
    return [
        AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult(name=name, results_by_partition=partitions)
        for name, partitions in topics.items()
    ]
