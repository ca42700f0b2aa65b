"""SaslHandshake

API 17, versions 0-1
KIP-43, KIP-152
Kafka: KafkaApis.handleSaslHandshakeRequest, SaslHandshakeRequest.json

A login is handled by authentication/login_gate.py. A request gets here only after it, or on a listener without SASL.
"""

from kstore.errors import IllegalSaslStateError
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    SaslHandshakeRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond(request, SaslHandshakeResponse(error_code=IllegalSaslStateError.code))
