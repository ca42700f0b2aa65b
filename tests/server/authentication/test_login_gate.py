"""SASL logins over the wire."""

import logging
import struct
import time
from pathlib import Path

import pytest

from kstore.errors import SaslAuthenticationError
from kstore.protocol.api_keys import Api
from kstore.protocol.messages import schema
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest
from kstore.security.jaas import Login
from kstore.security.sasl import SaslClient
from kstore.server.apis import APIS, CLUSTER_APIS
from tests.fix_broker import batch, frame
from tests.fix_metrics import collect
from tests.fix_tls import StartSecured, connect, is_served, log_in, principal
from tests.judge.secured_listeners import MECHANISMS, PASSWORD, USER, Pki, add_scram_user, jaas


def plain(password: str) -> bytes:
    return frame(SaslAuthenticateRequest(auth_bytes=f"\0{USER}\0{password}".encode()), 1)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_login_sets_principal_with_both_handshakes(start_secured: StartSecured, pki: Pki, mechanism: str) -> None:
    broker = start_secured()
    add_scram_user(broker.connect())
    with connect(broker, "SASL_SSL", pki.context()) as client:
        log_in(client, mechanism)
        assert principal(broker, client) == "User:alice"
        assert client.ask(SaslHandshakeRequest(mechanism=mechanism), 1).error_code == 34
    with connect(broker, "SASL_SSL", pki.context()) as client:
        assert client.ask(SaslHandshakeRequest(mechanism=mechanism), 0).error_code == 0
        sasl = SaslClient(mechanism, Login(USER, PASSWORD))
        token: bytes | None = sasl.first_token()
        while token is not None:
            client.socket.sendall(struct.pack(">i", len(token)) + token)
            token = sasl.respond(client.receive_frame())
        assert principal(broker, client) == "User:alice"


@pytest.mark.parametrize("handshake", [None, 0, 1])
def test_no_other_api_is_served_before_login(start_secured: StartSecured, handshake: int | None) -> None:
    broker = start_secured()
    allowed = {None: (Api.API_VERSIONS, Api.SASL_HANDSHAKE), 0: (), 1: (Api.SASL_AUTHENTICATE,)}[handshake]
    for api_key, (_, _, version) in (APIS | CLUSTER_APIS).items():
        if api_key not in allowed:
            with connect(broker, "SASL_PLAINTEXT") as client:
                if handshake is not None:
                    client.ask(SaslHandshakeRequest(mechanism="PLAIN"), handshake)
                client.send(schema(api_key)[0](), version)
                assert client.is_closed_by_the_broker(), api_key


def test_requests_behind_wrong_password_are_not_handled(start_secured: StartSecured) -> None:
    with connect(start_secured(), "SASL_PLAINTEXT") as client:
        client.ask(SaslHandshakeRequest(mechanism="PLAIN"), 1)
        client.socket.sendall(plain("wrong") + plain(PASSWORD) + frame(MetadataRequest(topics=[]), 9))
        assert b"Invalid username or password" in client.receive_frame()
        assert client.is_closed_by_the_broker()


def test_refusal_is_delayed_counted_and_logged(start_secured: StartSecured, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    broker = start_secured({"connection.failed.authentication.delay.ms": None})
    with connect(broker, "SASL_PLAINTEXT") as client:
        began = time.monotonic()
        with pytest.raises(SaslAuthenticationError):
            log_in(client, password="mistyped-secret")
        assert time.monotonic() - began > 0.09
    metrics = broker.call(lambda app: list(collect(app.context, app.listeners)))
    (failed,) = (each for each in metrics if each.name.endswith("failed_authentication"))
    counted = [(each.labels, each.value) for each in failed.samples if each.value]
    assert counted == [({"listener": "SASL_PLAINTEXT", "mechanism": "PLAIN"}, 1)]
    assert "listener=SASL_PLAINTEXT mechanism=PLAIN: Authentication failed" in caplog.text
    assert "-secret" not in caplog.text


def test_login_has_its_own_size_limit_and_memory(start_secured: StartSecured) -> None:
    broker = start_secured()
    with connect(broker, "SASL_PLAINTEXT") as client:
        client.socket.sendall(struct.pack(">i", 600_000))
        assert client.is_closed_by_the_broker()
    with connect(broker, "SASL_PLAINTEXT") as client:
        client.client_id = "c" * 30_000
        client.ask(ApiVersionsRequest(), 0)
        assert broker.call(lambda app: app.listeners.request_memory) == 0
        log_in(client)
        client.create_topic("t")
        assert client.produce("t", batch(bytes(600_000))).error_code == 0
    broker.wait_for(lambda app: not app.listeners.connections)
    assert broker.call(lambda app: app.listeners.request_memory) == 0


@pytest.mark.parametrize("listener", ["SASL_PLAINTEXT", "SSL"])
def test_unfinished_login_has_a_deadline(
    start_secured: StartSecured, monkeypatch: pytest.MonkeyPatch, listener: str
) -> None:
    monkeypatch.setattr("kstore.server.authentication.authenticator.TIMEOUT_MS", 50)
    broker = start_secured()
    with connect(broker, listener) as silent, connect(broker, listener) as slow:
        slow.socket.sendall(b"\x16\x03")
        assert silent.is_closed_by_the_broker()
        assert slow.is_closed_by_the_broker()


def test_listener_section_of_jaas_file_comes_first(
    start_secured: StartSecured, pki: Pki, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "jaas.conf"
    file.write_text(
        f"KafkaServer {{ {jaas('PLAIN', 'a//b')} }};\nsasl_ssl.KafkaServer {{ {jaas('PLAIN', '${own}')} }};"
    )
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={file} -Down=other")
    broker = start_secured({f"listener.name.sasl_{each}.plain.sasl.jaas.config": None for each in ("ssl", "plaintext")})
    with connect(broker, "SASL_PLAINTEXT") as common, connect(broker, "SASL_SSL", pki.context()) as own:
        log_in(common, password="a//b")
        log_in(own, password="other")
        assert is_served(common)
        assert is_served(own)
