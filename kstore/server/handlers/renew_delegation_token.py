"""RenewDelegationToken

API 39, versions 0-2
KIP-48
Kafka: KafkaApis.handleRenewTokenRequest, RenewDelegationTokenRequest.json
"""

from kstore.protocol.messages.renew_delegation_token import RenewDelegationTokenRequest, RenewDelegationTokenResponse
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.create_delegation_token import token_error_code
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    RenewDelegationTokenRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    code = token_error_code(request)
    return respond(request, RenewDelegationTokenResponse(error_code=code, expiry_timestamp_ms=-1))
