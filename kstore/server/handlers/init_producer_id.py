"""InitProducerId

API 22, versions 0-5
KIP-98, KIP-360 the producer's own id and epoch, which count for transactions only (3), KIP-588 PRODUCER_FENCED (4)
Kafka: KafkaApis.handleInitProducerIdRequest, TransactionCoordinator.handleInitProducerId, InitProducerIdRequest.json
"""

from kstore.coordinator.transaction.requests import InitRequest
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    InvalidRequestError,
    KafkaError,
)
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from kstore.server.access.actions import IDEMPOTENT_WRITE, WRITE_TOPIC, WRITE_TRANSACTIONAL_ID
from kstore.server.access.authorizer import Authorizer
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.new_producer_id import with_producer_id
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond
from kstore.server.responses.transaction_errors import transaction_error_code

FENCED_FROM = 4


def handle(context: Context, request: Request) -> object:
    asked = InitProducerIdRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if denial := denial_of(context.authorizer, request, asked.transactional_id):
        return respond(request, refused(denial.code))
    if (asked.producer_id == -1) != (asked.producer_epoch == -1):
        return respond(request, refused(InvalidRequestError.code))
    return with_producer_id(context, request, lambda: answer(context, request, asked))


def denial_of(authorizer: Authorizer, request: Request, transactional_id: str | None) -> KafkaError | None:
    if transactional_id is not None:
        return authorizer.denial(request, WRITE_TRANSACTIONAL_ID, transactional_id)
    # A client that may write to some topic may do it with idempotence (KIP-679).
    return None if authorizer.allows_some(request, WRITE_TOPIC) else authorizer.denial(request, IDEMPOTENT_WRITE)


def answer(context: Context, request: Request, asked: InitProducerIdRequest) -> object:
    new_id = context.producer_ids.take
    if asked.transactional_id is None:
        return respond(request, InitProducerIdResponse(producer_id=new_id(), producer_epoch=0))
    expected = None if asked.producer_id == -1 else ProducerEpoch(asked.producer_id, asked.producer_epoch)
    init = InitRequest(asked.transactional_id, asked.transaction_timeout_ms, expected)
    pending = PendingResponse(request, lambda result: initialized(result, request.api_version))
    context.transactions.decide(
        init.transactional_id,
        pending,
        lambda shard, monotonic_ms: shard.init_producer_id(pending, init, new_id, monotonic_ms),
    )
    return pending.response_or_pending()


def initialized(result: ProducerEpoch | KafkaError, version: int) -> InitProducerIdResponse:
    if isinstance(result, KafkaError):
        return refused(transaction_error_code(result, version, fenced_from=FENCED_FROM))
    return InitProducerIdResponse(producer_id=result.id, producer_epoch=result.epoch)


def refused(error_code: int) -> InitProducerIdResponse:
    return InitProducerIdResponse(error_code=error_code, producer_id=-1, producer_epoch=-1)
