"""Logins with tokens over the wire, and a configuration for them that Kafka and kstore both accept."""

from typing import Any

from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest
from kstore.security.jaas import OAUTH_MODULE
from kstore.server.config.oauth.classes import SIGNED_HANDLER
from tests.fix_broker import Client

HANDSHAKE = SaslHandshakeRequest(mechanism="OAUTHBEARER")
ALLOWED_URLS = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls"
# Kafka's broker makes a token for itself, also if it never uses one.
JAAS = f'{OAUTH_MODULE} required unsecuredLoginStringClaim_sub="unused"'


def listener_config(
    name: str, settings: dict[str, str], handler: str = SIGNED_HANDLER, options: str = ""
) -> dict[str, str]:
    prefix = f"listener.name.{name.lower()}"
    return {
        f"{prefix}.sasl.enabled.mechanisms": "OAUTHBEARER",
        f"{prefix}.oauthbearer.sasl.jaas.config": f"{JAAS} {options};",
        f"{prefix}.oauthbearer.sasl.server.callback.handler.class": handler,
        **{f"{prefix}.oauthbearer.sasl.oauthbearer.{key}": value for key, value in settings.items()},
    }


def bearer(token: str, identity: str = "", extensions: str = "") -> SaslAuthenticateRequest:
    return SaslAuthenticateRequest(auth_bytes=f"n,{identity},\1auth=Bearer {token}\1{extensions}\1".encode())


def present(client: Client, token: str | SaslAuthenticateRequest) -> Any:
    """The response to the first message of a login."""
    assert client.ask(HANDSHAKE, 1).error_code == 0
    return client.ask(bearer(token) if isinstance(token, str) else token, 2)


def verdict(port: int, token: str | SaslAuthenticateRequest) -> str:
    """`accepted`, `refused` in two rounds, or `failed` in one."""
    with Client(port) as client:
        response = present(client, token)
        if response.error_code:
            assert response.error_code == 58
            return "failed"
        if not response.auth_bytes:
            return "accepted"
        last = client.ask(SaslAuthenticateRequest(auth_bytes=b"\1"), 2)
        assert (last.error_code, last.error_message) == (58, bytes(response.auth_bytes).decode())
        assert client.is_closed_by_the_broker()
        return "refused"
