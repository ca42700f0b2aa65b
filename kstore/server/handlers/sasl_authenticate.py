"""SaslAuthenticate

API 36, versions 0-2
KIP-152, KIP-368 the end of a session (1)
Kafka: KafkaApis.handleSaslAuthenticateRequest, SaslAuthenticateRequest.json

A login is handled by authentication/login_gate.py. A request gets here only after it, or on a listener without SASL.
"""

from kstore.errors import IllegalSaslStateError
from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    SaslAuthenticateRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    message = "this listener has no login, or the login is complete"
    return respond(request, SaslAuthenticateResponse(error_code=IllegalSaslStateError.code, error_message=message))
