"""ConsumerGroupHeartbeat

API 68, versions 0-1
KIP-848
Kafka: KafkaApis.handleConsumerGroupHeartbeat, ConsumerGroupHeartbeatRequest.json

The answer is that of a Kafka whose group.version is 0: groups have the classic protocol alone.
"""

from kstore._native.network.connection import Request
from kstore.errors import UnsupportedVersionError
from kstore.protocol.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    ConsumerGroupHeartbeatRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond(request, ConsumerGroupHeartbeatResponse(error_code=UnsupportedVersionError.code))
