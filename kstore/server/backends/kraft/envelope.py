"""Wraps a request with the principal and the address of a client, which the controller then authorizes (KIP-590)."""

import socket

from kstore.protocol.messages.envelope import DefaultPrincipalData, EnvelopeRequest
from kstore.server.connections.connection import Connection

VERSION = 0
PRINCIPAL_VERSION = 0


def envelope(client: Connection, header_and_body: bytes) -> EnvelopeRequest:
    kind, _, name = client.principal.partition(":")
    principal = PRINCIPAL_VERSION.to_bytes(2) + DefaultPrincipalData(type=kind, name=name).encode(PRINCIPAL_VERSION)
    host = client.peer[0].partition("%")[0]
    return EnvelopeRequest(
        request_data=header_and_body,
        request_principal=principal,
        client_host_address=socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host),
    )
