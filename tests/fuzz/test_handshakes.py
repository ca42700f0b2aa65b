"""Mutated TLS handshakes, TLS records and SASL logins: the broker closes each connection and admits no client."""

import logging
import os
import random
import socket
import ssl
from contextlib import suppress

import pytest

from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest
from tests.fix_broker import frame
from tests.fix_tls import StartSecured, connect, is_served, log_in
from tests.judge.secured_listeners import Pki, add_scram_user
from tests.protocol.test_hostile import mutate

# A connection takes much longer than a call of a parser.
RUNS = max(150, int(os.environ.get("KSTORE_FUZZ_RUNS", "0")) // 40)


def wrong_login(rng: random.Random) -> bytes:
    mechanism, token = rng.choice([("PLAIN", b"\0alice\0wrong"), ("SCRAM-SHA-512", b"n,,n=alice,r=abc")])
    version = rng.randrange(2)
    data = frame(ApiVersionsRequest(), 0) + frame(SaslHandshakeRequest(mechanism=mechanism), version)
    data += (
        frame(SaslAuthenticateRequest(auth_bytes=token), rng.randrange(3))
        if version
        else len(token).to_bytes(4) + token
    )
    return data + frame(MetadataRequest(topics=[]), 9)


def last_flight(sock: socket.socket, context: ssl.SSLContext, rng: random.Random) -> bytes:
    """Runs a handshake up to a random point, and returns the bytes that the client would send next."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    context.maximum_version = rng.choice([ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
    session = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    while True:
        try:
            session.write(wrong_login(rng))
        except ssl.SSLWantReadError:
            if rng.random() < 0.7:
                sock.sendall(outgoing.read())
                assert incoming.write(sock.recv(1 << 16))
                continue
        return outgoing.read()


@pytest.mark.extended
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("listener", ["SASL_PLAINTEXT", "SASL_SSL"])
def test_mutated_handshakes_admit_no_client(
    start_secured: StartSecured, pki: Pki, caplog: pytest.LogCaptureFixture, listener: str
) -> None:
    broker = start_secured({"listener.name.sasl_ssl.ssl.client.auth": "required"})
    rng, context = random.Random(listener), pki.context(pki.alice)
    with broker.connect() as admin:
        add_scram_user(admin)
    for _ in range(RUNS):
        with connect(broker, listener) as client, suppress(ConnectionError):
            data = last_flight(client.socket, context, rng) if listener == "SASL_SSL" else wrong_login(rng)
            client.socket.sendall(mutate(data, rng))
            with suppress(OSError):  # the broker has reset the connection
                client.socket.shutdown(socket.SHUT_WR)
            while client.socket.recv(1 << 16):
                pass
    broker.wait_for(lambda app: app.listeners._limits.total == 0)
    assert broker.app.listeners.durations[MetadataRequest.api_key].count == 0
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]
    with connect(broker, "SASL_SSL", context) as client:
        log_in(client)
        assert is_served(client)
