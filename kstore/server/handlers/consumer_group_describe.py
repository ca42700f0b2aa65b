"""ConsumerGroupDescribe

API 69, versions 0-1
KIP-848
Kafka: KafkaApis.handleConsumerGroupDescribe, ConsumerGroupDescribeRequest.json

The answer is that of a Kafka whose group.version is 0: groups have the classic protocol alone, and clients go on to
DescribeGroups.
"""

from kstore._native.network.connection import Request
from kstore.errors import UnsupportedVersionError
from kstore.protocol.messages.consumer_group_describe import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
)
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = ConsumerGroupDescribeRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    groups = [
        ConsumerGroupDescribeResponse.DescribedGroup(group_id=group_id, error_code=UnsupportedVersionError.code)
        for group_id in dict.fromkeys(asked.group_ids)
    ]
    return respond(request, ConsumerGroupDescribeResponse(groups=groups))
