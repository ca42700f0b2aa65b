"""CreateDelegationToken

API 38, versions 0-3
KIP-48, KIP-373 tokens of another owner (3)
Kafka: KafkaApis.handleCreateTokenRequest, CreateDelegationTokenRequest.json
"""

from kstore.errors import DelegationTokenAuthDisabledError, DelegationTokenRequestNotAllowedError
from kstore.protocol.messages.create_delegation_token import CreateDelegationTokenRequest, CreateDelegationTokenResponse
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond

REQUESTER_FROM = 3


def handle(context: Context, request: Request) -> object:
    CreateDelegationTokenRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    refusal = CreateDelegationTokenResponse(
        error_code=token_error_code(request),
        principal_type="User",
        principal_name=request.connection.principal.removeprefix("User:"),
        issue_timestamp_ms=-1,
        expiry_timestamp_ms=-1,
        max_timestamp_ms=-1,
    )
    if request.api_version >= REQUESTER_FROM:
        refusal.token_requester_principal_type = refusal.principal_type
        refusal.token_requester_principal_name = refusal.principal_name
    return respond(request, refusal)


def token_error_code(request: Request) -> int:
    """kstore has no delegation tokens. It responds as a Kafka without `delegation.token.secret.key` does."""
    is_anonymous = request.connection.principal == "User:ANONYMOUS"
    return DelegationTokenRequestNotAllowedError.code if is_anonymous else DelegationTokenAuthDisabledError.code
