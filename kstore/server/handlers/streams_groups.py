"""StreamsGroupHeartbeat, StreamsGroupDescribe and StreamsGroupTopologyDescriptionUpdate

APIs 88 and 89, versions 0-1; API 93, version 0
KIP-1071
Kafka: KafkaApis.handleStreamsGroupHeartbeat

kstore has no streams groups. It refuses them as a Kafka broker without `streams` in
group.coordinator.rebalance.protocols does, so that an application stops with a clear error.
"""

import logging

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import (
    UnsupportedVersionError,
)
from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.messages import schema
from kstore.protocol.schema import MessageStruct
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import error_fields, respond

refusals = RateLimitedLogger(logging.getLogger(__name__))

REASON = "kstore has no streams groups: set group.protocol=classic in the application"


def handle(context: Context, request: Request) -> object:
    kind: MessageStruct
    request_kind, kind = schema(request.api_key)
    asked: MessageStruct = request_kind.decode(request.buffer, request.position, request.limit, request.api_version)
    host, _ = request.connection.peer
    refusals.log(host, logging.WARNING, "%s: %s is refused, %s", host, api_name(request.api_key), REASON)
    error = error_fields(UnsupportedVersionError(REASON))
    if request.api_key != Api.STREAMS_GROUP_DESCRIBE:
        return respond(request, kind(**error))
    groups = [kind.DescribedGroup(group_id=group_id, **error) for group_id in dict.fromkeys(asked.group_ids)]
    return respond(request, kind(groups=groups))
