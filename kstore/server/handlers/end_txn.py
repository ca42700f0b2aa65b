"""EndTxn

API 26, versions 0-5
KIP-98, KIP-890 the next epoch of the producer (5)
Kafka: KafkaApis.handleEndTxnRequest, EndTxnRequest.json
"""

from typing import TYPE_CHECKING

from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import KafkaError
from kstore.protocol.messages.end_txn import EndTxnRequest, EndTxnResponse
from kstore.server.access.actions import WRITE_TRANSACTIONAL_ID
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.new_producer_id import with_producer_id
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond
from kstore.server.responses.transaction_errors import transaction_error_code

if TYPE_CHECKING:
    from kstore.coordinator.transaction.shard import TransactionShard
    from kstore.coordinator.transaction.transaction import Decision

FENCED_FROM = 2
NEXT_EPOCH_FROM = 5


def handle(context: Context, request: Request) -> object:
    asked = EndTxnRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if denial := context.authorizer.denial(request, WRITE_TRANSACTIONAL_ID, asked.transactional_id):
        return respond(request, answer(denial, request.api_version))
    if request.api_version >= NEXT_EPOCH_FROM:
        return with_producer_id(context, request, lambda: end(context, request, asked))
    return end(context, request, asked)


def end(context: Context, request: Request, asked: EndTxnRequest) -> object:
    producer = ProducerEpoch(asked.producer_id, asked.producer_epoch)
    pending = PendingResponse(request, lambda result: answer(result, request.api_version))

    def decide(shard: TransactionShard, monotonic_ms: int) -> Decision:
        name, commit = asked.transactional_id, asked.committed
        if request.api_version < NEXT_EPOCH_FROM:
            return shard.end_transaction(pending, name, producer, commit=commit, monotonic_ms=monotonic_ms)
        new_id = context.producer_ids.take
        return shard.end_and_continue(pending, name, producer, new_id, commit=commit, monotonic_ms=monotonic_ms)

    context.transactions.decide(asked.transactional_id, pending, decide)
    return pending.response_or_pending()


def answer(result: ProducerEpoch | KafkaError | None, version: int) -> EndTxnResponse:
    if isinstance(result, ProducerEpoch):
        return EndTxnResponse(producer_id=result.id, producer_epoch=result.epoch)
    return EndTxnResponse(error_code=transaction_error_code(result, version, fenced_from=FENCED_FROM))
