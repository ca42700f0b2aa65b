"""The mechanisms, without a connection."""

import pytest

from kstore.errors import SaslAuthenticationError
from kstore.security.jaas import Login
from kstore.security.sasl import PlainServer, SaslClient, ScramServer
from kstore.security.scram_credential import ScramCredential

MECHANISM, LOGIN = "SCRAM-SHA-256", Login("a,b=2C", "p\u00e4ss\u00a0word")
CREDENTIAL = ScramCredential.from_password(MECHANISM, LOGIN.password)


def scram_server() -> ScramServer:
    return ScramServer(MECHANISM, lambda name, _: CREDENTIAL if name in ("a", LOGIN.username) else None)


def test_scram_proves_both_sides_and_cannot_be_replayed() -> None:
    client, server, second = SaslClient(MECHANISM, LOGIN), scram_server(), scram_server()
    proof = client.respond(server.respond(client.first_token()))
    assert proof is not None
    assert client.respond(server.respond(proof)) is None
    with pytest.raises(SaslAuthenticationError, match="has not proven"):
        client.respond(b"v=AAAA")
    second.respond(client.first_token())
    with pytest.raises(SaslAuthenticationError):
        second.respond(proof)
    assert (server.user_name, second.user_name) == (LOGIN.username, None)


@pytest.mark.parametrize("token", [b"", b"n,,n=b,r=x", b"n,a=b,n=a,r=x", b"n,,n=a,r=x,tokenauth=true", b"p=t,,n=a,r=x"])
def test_scram_refuses_first_message(token: bytes) -> None:
    with pytest.raises(SaslAuthenticationError):
        scram_server().respond(token)


@pytest.mark.parametrize("token", [b"", b"\0a\0", b"\0unknown\0", b"\0empty\0", b"\0a\0q", b"b\0a\0p", b"\0a\0p\0"])
def test_plain_refuses(token: bytes) -> None:
    with pytest.raises(SaslAuthenticationError):
        PlainServer({"a": "p", "empty": ""}).respond(token)
