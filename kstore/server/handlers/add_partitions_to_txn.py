"""AddPartitionsToTxn

API 24, versions 0-5
KIP-98, KIP-890 brokers ask for many transactions (4)
Kafka: KafkaApis.handleAddPartitionsToTxnRequest, AddPartitionsToTxnRequest.json

A producer adds partitions to its transaction. From version 4 on other brokers also ask whether partitions belong to
one, before they append a producer's first batch.
"""

from asyncio.tasks import sleep
from collections.abc import Sequence
from typing import NamedTuple

from kstore._native.network.connection import PENDING, Request
from kstore._native.partition_set import PartitionSet
from kstore.cluster.topic_names import INTERNAL_TOPICS
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    NONE,
    KafkaError,
    OperationNotAttemptedError,
    TopicAuthorizationError,
    TransactionAbortableError,
    UnknownTopicOrPartitionError,
)
from kstore.model import TopicPartition
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnResponse
from kstore.protocol.schema import as_structs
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
    partitions: PartitionSet
    verify_only: bool


class PartitionResult(NamedTuple):
    partition_index: int
    partition_error_code: int


class TopicResult(NamedTuple):
    name: str
    results_by_partition: list[PartitionResult]


def handle(context: Context, request: Request) -> object:
    asked = AddPartitionsToTxnRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if request.api_version >= MANY_FROM and (denial := context.authorizer.denial(request, CLUSTER_ACTION)):
        return respond(request, AddPartitionsToTxnResponse(error_code=denial.code))
    return Additions(context, request, asked_transactions(asked, request.api_version)).start()


def asked_transactions(asked: AddPartitionsToTxnRequest, version: int) -> list[AskedTransaction]:
    if version < MANY_FROM:
        producer = ProducerEpoch(asked.v3_and_below_producer_id, asked.v3_and_below_producer_epoch)
        partitions = PartitionSet.of_topics(asked.v3_and_below_topics, "partitions")
        return [AskedTransaction(asked.v3_and_below_transactional_id, producer, partitions, False)]
    return [
        AskedTransaction(
            each.transactional_id,
            ProducerEpoch(each.producer_id, each.producer_epoch),
            PartitionSet.of_topics(each.topics, "partitions"),
            each.verify_only,
        )
        for each in asked.transactions
    ]


class Addition:
    """One transaction of a request, and the error codes of its partitions."""

    def __init__(self, additions: "Additions", asked: AskedTransaction) -> None:
        self._additions = additions
        self.asked = asked
        self.results: list[AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult] = []

    def complete(self, result: object) -> None:
        """Takes the coordinator's result. `result` is None, or the KafkaError of all partitions."""
        self.finish(transaction_error_code(result, self._additions.request.api_version, fenced_from=FENCED_FROM))

    def finish(self, code: int, other_codes: dict[TopicPartition, int] | None = None) -> None:
        rows = self.asked.partitions.results(TopicResult, PartitionResult, code, other_codes)
        self.results = as_structs(AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult, rows)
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
        asked, context = part.asked, self._context
        unknown = asked.partitions.missing_in(context.topics.image.topics)
        codes = dict.fromkeys(unknown, UnknownTopicOrPartitionError.code)
        if self.request.api_version < MANY_FROM:
            if denial := context.authorizer.denial(self.request, WRITE_TRANSACTIONAL_ID, asked.transactional_id):
                part.complete(denial)
                return
            if denied := self._denied_topics(asked.partitions.topic_names()):
                codes |= {key: TopicAuthorizationError.code for key in asked.partitions if key.topic in denied}
        if codes:
            part.finish(OperationNotAttemptedError.code, codes)
        elif asked.verify_only:
            self._verify(part)
        else:
            self._add(part)

    def _verify(self, part: Addition) -> None:
        transactional_id, producer, partitions, _ = part.asked
        try:
            runner = self._context.transactions.runner_for(transactional_id)
            missing = runner.ask(lambda shard, _: shard.verify_partitions(transactional_id, producer, partitions))
        except KafkaError as error:
            part.complete(error)
        else:
            part.finish(NONE, dict.fromkeys(missing, TransactionAbortableError.code))

    def _add(self, part: Addition) -> None:
        transactional_id, producer, partitions, _ = part.asked
        # The request of a broker does not wait, because it would delay those for other producers on its connection.
        is_from_broker = self.request.api_version >= MANY_FROM
        max_wait_ms = 0 if is_from_broker else self._context.config.add_partitions_to_txn_retry_backoff_max_ms
        self._context.transactions.decide(
            transactional_id,
            part,
            lambda shard, monotonic_ms: shard.add_partitions(
                part, transactional_id, producer, partitions, monotonic_ms, max_wait_ms=max_wait_ms
            ),
        )

    def _denied_topics(self, topics: list[str]) -> set[str]:
        """The topics whose partitions the client may not add.

        A client adds the partition of a group with AddOffsetsToTxn, and never names an internal topic.
        """
        others = [topic for topic in topics if topic not in INTERNAL_TOPICS]
        return {
            *INTERNAL_TOPICS.intersection(topics),
            *self._context.authorizer.denials(self.request, WRITE_TOPIC, others),
        }

    def on_finished(self) -> None:
        self._outstanding -= 1
        if self._is_started and not self._outstanding:
            self.request.complete(self._response())

    def _response(self) -> bytes:
        if self.request.api_version < MANY_FROM:
            (part,) = self._parts
            return respond(self.request, AddPartitionsToTxnResponse(results_by_topic_v3_and_below=part.results))
        results = [
            AddPartitionsToTxnResponse.AddPartitionsToTxnResult(
                transactional_id=part.asked.transactional_id, topic_results=part.results
            )
            for part in self._parts
        ]
        return respond(self.request, AddPartitionsToTxnResponse(error_code=NONE, results_by_transaction=results))
