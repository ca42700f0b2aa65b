"""AllocateProducerIds

API 67, version 0
KIP-730
Kafka: KafkaController.allocateProducerIds, AllocateProducerIdsRequest.json
"""

from kstore.cluster.producer_id_blocks import BLOCK_SIZE
from kstore.cluster.zk.client_calls import zookeeper_call
from kstore.errors import KafkaError
from kstore.protocol.messages.allocate_producer_ids import AllocateProducerIdsRequest, AllocateProducerIdsResponse
from kstore.server.backends.zookeeper.backend import member_of
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later


def handle(context: Context, request: Request) -> object:
    asked = AllocateProducerIdsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, answer(context, asked))


async def answer(context: Context, asked: AllocateProducerIdsRequest) -> AllocateProducerIdsResponse:
    now_ms = context.clock.now_ms()
    try:
        async with zookeeper_call():
            start = await member_of(context).controller.api.claim_producer_ids(asked.broker_id, now_ms=now_ms)
    except KafkaError as error:
        return AllocateProducerIdsResponse(error_code=error.code)
    return AllocateProducerIdsResponse(producer_id_start=start, producer_id_len=BLOCK_SIZE)
