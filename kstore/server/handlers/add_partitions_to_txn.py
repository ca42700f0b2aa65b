"""AddPartitionsToTxn

API 24, versions 0-5
KIP-98, KIP-890 brokers ask for many transactions (4)
Kafka: KafkaApis.handleAddPartitionsToTxnRequest, AddPartitionsToTxnRequest.json

A producer adds partitions to its transaction. From version 4 on other brokers also ask whether partitions belong to
one, before they append a producer's first batch.
"""

from asyncio.tasks import sleep
from collections.abc import Sequence
from functools import cache
from typing import override

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    NONE,
    KafkaError,
    OperationNotAttemptedError,
    TopicAuthorizationError,
    TransactionAbortableError,
    UnknownTopicOrPartitionError,
)
from kstore.model import INTERNAL_TOPICS, TopicPartition
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import CLUSTER_ACTION, WRITE_TOPIC, WRITE_TRANSACTIONAL_ID
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.handlers.add_partitions_to_txn_core import PartitionResult, ProducerAdditionCore, TopicResult
from kstore.server.responses.respond import respond, run_for
from kstore.server.responses.transaction_errors import transaction_error_code

MANY_FROM = 4
FENCED_FROM = 2
TRANSACTIONS_PER_TURN = 100


type Results = list[AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult]
type Codes = dict[TopicPartition, int]


def handle(context: Context, request: Request) -> object:
    asked = AddPartitionsToTxnRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if request.api_version < MANY_FROM:
        return ProducerAddition(context, request, asked).start()
    if denial := context.authorizer.denial(request, CLUSTER_ACTION):
        return respond(request, AddPartitionsToTxnResponse(error_code=denial.code))
    return Additions(context, request, asked.transactions).start()


def unknown_partitions(context: Context, partitions: PartitionSet) -> Codes:
    unknown = partitions.missing_in(context.topics.image.topics)
    return dict.fromkeys(unknown, UnknownTopicOrPartitionError.code) if unknown else {}


# --- the request of a producer ---


class ProducerAddition(ProducerAdditionCore):
    __slots__ = ()

    producer_type = ProducerEpoch
    internal_topics = INTERNAL_TOPICS
    response_program = staticmethod(cache(AddPartitionsToTxnResponse.program))

    @override
    def refuse(self) -> bytes | None:
        if denial := self.context.authorizer.denial(self.request, WRITE_TRANSACTIONAL_ID, self.transactional_id):
            return self.response(denial.code, None)
        codes = unknown_partitions(self.context, self.partitions) | self._denied_partitions()
        return self.response(OperationNotAttemptedError.code, codes) if codes else None

    def _denied_partitions(self) -> Codes:
        """A client adds the partition of a group with AddOffsetsToTxn, and never names an internal topic."""
        topics = set(self.partitions.topic_names())
        denials = self.context.authorizer.denials(self.request, WRITE_TOPIC, sorted(topics - INTERNAL_TOPICS))
        denied = (topics & INTERNAL_TOPICS).union(denials)
        return {key: TopicAuthorizationError.code for key in self.partitions if key.topic in denied} if denied else {}

    @override
    def error_code(self, error: KafkaError) -> int:
        return transaction_error_code(error, self.request.api_version, fenced_from=FENCED_FROM)


# --- the request of a broker ---


class Addition:
    """One transaction of a request, and the results of its partitions."""

    def __init__(self, additions: Additions, asked: AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction) -> None:
        self._additions = additions
        self.transactional_id = asked.transactional_id
        self._producer = ProducerEpoch(asked.producer_id, asked.producer_epoch)
        self._partitions = PartitionSet.of_topics(asked.topics, "partitions")
        self._verify_only = asked.verify_only
        self.results: Results = []

    def start(self, context: Context) -> None:
        name, producer, partitions = self.transactional_id, self._producer, self._partitions
        if codes := unknown_partitions(context, partitions):
            self._finish(OperationNotAttemptedError.code, codes)
        elif self._verify_only:
            self._verify(context)
        else:
            # It does not wait for the last transaction, because that would delay other producers on this connection.
            context.transactions.decide(
                name,
                self,
                lambda shard, monotonic_ms: shard.add_partitions(self, name, producer, partitions, monotonic_ms),
            )

    def _verify(self, context: Context) -> None:
        name = self.transactional_id
        try:
            runner = context.transactions.runner_for(name)
            missing = runner.ask(lambda shard, _: shard.verify_partitions(name, self._producer, self._partitions))
        except KafkaError as error:
            self.complete(error)
        else:
            self._finish(NONE, dict.fromkeys(missing, TransactionAbortableError.code))

    def complete(self, result: KafkaError | None) -> None:
        """Takes the coordinator's result, which counts for all partitions."""
        self._finish(NONE if result is None else result.code)

    def _finish(self, code: int, other_codes: Codes | None = None) -> None:
        rows = self._partitions.results(TopicResult, PartitionResult, code, other_codes)
        self.results = as_structs(AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult, rows)
        self._additions.on_finished()


class Additions:
    """All transactions of a request. The response is sent when the last one is finished."""

    def __init__(
        self,
        context: Context,
        request: Request,
        asked: Sequence[AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction],
    ) -> None:
        self._request = request
        self._context = context
        self._parts = [Addition(self, each) for each in asked]
        self._outstanding = len(self._parts)
        self._is_started = False

    def start(self) -> object:
        if len(self._parts) > TRANSACTIONS_PER_TURN:
            run_for(self._context, self._request, self._start_in_turns())
            return PENDING
        for part in self._parts:
            part.start(self._context)
        self._is_started = True
        return PENDING if self._outstanding else self._response()

    async def _start_in_turns(self) -> None:
        """Starts the additions, and gives other clients a turn after every 100 transactions."""
        for number, part in enumerate(self._parts, 1):
            part.start(self._context)
            if number % TRANSACTIONS_PER_TURN == 0:
                await sleep(0)
        self._is_started = True
        if not self._outstanding:
            self._request.complete(self._response())

    def on_finished(self) -> None:
        self._outstanding -= 1
        if self._is_started and not self._outstanding:
            self._request.complete(self._response())

    def _response(self) -> bytes:
        results = [
            AddPartitionsToTxnResponse.AddPartitionsToTxnResult(
                transactional_id=part.transactional_id, topic_results=part.results
            )
            for part in self._parts
        ]
        return respond(self._request, AddPartitionsToTxnResponse(error_code=NONE, results_by_transaction=results))
