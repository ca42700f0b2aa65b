"""kstore has no delegation tokens. It responds as a Kafka without `delegation.token.secret.key` does."""

from kstore._native.network.connection import Request
from kstore.errors import DelegationTokenAuthDisabledError, DelegationTokenRequestNotAllowedError


def token_error_code(request: Request) -> int:
    is_anonymous = request.connection.principal == "User:ANONYMOUS"
    return DelegationTokenRequestNotAllowedError.code if is_anonymous else DelegationTokenAuthDisabledError.code
