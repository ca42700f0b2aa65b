"""Finds out why a broker closes the connections of a client without TLS and without a login."""

import socket
import ssl
from contextlib import closing, suppress

from kstore.cli.clients.broker_connection import Address, BrokerConnection, parse_addresses
from kstore.cli.terminal.errors import CommandError
from kstore.errors.names import ERROR_CODES
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest

TIMEOUT_S = 2
CURE = "pass --config with a client.properties that sets"


def missing_security(bootstrap: str) -> str | None:
    """The message for a listener with TLS or SASL. None for any other address."""
    with suppress(CommandError):
        for address in parse_addresses(bootstrap):
            with suppress(OSError, UnicodeError):
                return _ask(address)
    return None


def _ask(address: Address) -> str | None:
    """Raises OSError if nothing accepts a connection there."""
    socket.create_connection(address, TIMEOUT_S).close()
    try:
        with closing(BrokerConnection(address, TIMEOUT_S)) as link:
            response = link.send(SaslHandshakeRequest(mechanism=""), 1)
    except OSError, CommandError:
        return f"{address} needs TLS: {CURE} security.protocol=SSL or SASL_SSL" if _speaks_tls(address) else None
    if response.error_code != ERROR_CODES["UNSUPPORTED_SASL_MECHANISM"]:
        return None
    return f"{address} needs a login with {' or '.join(response.mechanisms)}: {CURE} security.protocol=SASL_PLAINTEXT"


def _speaks_tls(address: Address) -> bool:
    """The certificate is not checked, because nothing is sent after the handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        with socket.create_connection(address, TIMEOUT_S) as plain, context.wrap_socket(plain):
            return True
    except OSError as error:
        return "ALERT" in str(getattr(error, "reason", ""))
