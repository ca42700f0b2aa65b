"""DescribeDelegationToken

API 41, versions 0-3
KIP-48, KIP-373 tokens of another owner (3)
Kafka: KafkaApis.handleDescribeTokensRequest, DescribeDelegationTokenRequest.json
"""

from kstore.protocol.messages.describe_delegation_token import (
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
)
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.create_delegation_token import token_error_code
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    DescribeDelegationTokenRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond(request, DescribeDelegationTokenResponse(error_code=token_error_code(request)))
