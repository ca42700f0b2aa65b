"""TLS over the wire: certificates of clients, limits of handshakes, and the encrypted connection."""

import os
import random
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from queue import SimpleQueue

import pytest

from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.server.authentication import handshakes, places
from tests.fix_broker import TIMEOUT_S, UNFLUSHED_TOPIC, batch, fetch_request, frame, produce_request, records_in
from tests.fix_cold import evict_file
from tests.fix_tls import StartSecured, connect, is_served, log_in, principal
from tests.judge.secured_listeners import Pki


def test_certificate_gives_principal(start_secured: StartSecured, pki: Pki) -> None:
    broker = start_secured({"listener.name.ssl.ssl.principal.mapping.rules": "RULE:CN=(a.*)/$1/U"})
    for listener, own, name in (
        ("SSL", pki.alice, "ALICE"),
        ("OPTIONAL", pki.alice, "CN=alice"),
        ("OPTIONAL", None, "ANONYMOUS"),
    ):
        with connect(broker, listener, pki.context(own)) as client:
            assert principal(broker, client) == f"User:{name}"
    with connect(broker, "SSL", pki.context(pki.broker)) as without_rule:
        assert not is_served(without_rule)


def test_refused_certificates_free_their_places(start_secured: StartSecured, pki: Pki, other_pki: Pki) -> None:
    broker = start_secured()
    for listener, own in (("SSL", None), ("SSL", pki.expired), ("SSL", other_pki.alice), ("OPTIONAL", other_pki.alice)):
        with connect(broker, listener, pki.context(own)) as client:
            assert not is_served(client)
    broker.wait_for(lambda app: app.listeners._limits.total == 0)


def test_failed_handshake_names_the_expired_certificate(
    start_secured: StartSecured, pki: Pki, caplog: pytest.LogCaptureFixture
) -> None:
    broker = start_secured()
    with pytest.raises(ssl.SSLError):
        connect(broker, "EXPIRED", pki.context(pki.alice))
    broker.wait_for(lambda _app: "this listener's certificate 'CN=broker' has expired" in caplog.text)


def test_sasl_ssl_can_require_certificate_and_login(start_secured: StartSecured, pki: Pki) -> None:
    broker = start_secured({"listener.name.sasl_ssl.ssl.client.auth": "required"})
    with connect(broker, "SASL_SSL", pki.context()) as client, pytest.raises((ssl.SSLError, ConnectionError)):
        log_in(client)
    with connect(broker, "SASL_SSL", pki.context(pki.broker)) as client:
        assert not is_served(client)
    with connect(broker, "SASL_SSL", pki.context(pki.broker)) as client:
        log_in(client)
        assert principal(broker, client) == "User:alice"


def test_stalled_handshake_loses_its_place(
    start_secured: StartSecured, pki: Pki, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(places, "MAX_PLACES", 1)
    monkeypatch.setattr(places, "CONTENDED_TIMEOUT_MS", 0)
    monkeypatch.setattr("kstore.server.authentication.authenticator.TIMEOUT_MS", 300_000)
    broker = start_secured()
    with connect(broker, "SSL") as stalled:
        stalled.socket.sendall(b"\x16\x03")
        broker.wait_for(lambda app: bool(app.listeners.authenticator._client_places.stalled_ms))
        with connect(broker, "SSL", pki.context(pki.alice)) as client:
            assert is_served(client)
        assert stalled.is_closed_by_the_broker()
    with connect(broker, "SASL_SSL", pki.context()) as stalled, connect(broker, "OPTIONAL", pki.context()) as client:
        assert is_served(client)
        assert stalled.is_closed_by_the_broker()


def test_handshake_keeps_its_place_while_the_broker_is_slow(
    start_secured: StartSecured, pki: Pki, monkeypatch: pytest.MonkeyPatch
) -> None:
    has_begun, may_compute, advance = threading.Event(), threading.Event(), handshakes._advance

    def advance_late(session: ssl.SSLObject) -> object:
        has_begun.set()
        may_compute.wait(TIMEOUT_S)
        return advance(session)

    monkeypatch.setattr(handshakes, "_advance", advance_late)
    monkeypatch.setattr(places, "MAX_PLACES", 1)
    monkeypatch.setattr(places, "CONTENDED_TIMEOUT_MS", 300_000)
    broker = start_secured()
    with ThreadPoolExecutor(1) as thread, connect(broker, "SSL") as waiting:
        connecting = thread.submit(connect, broker, "OPTIONAL", pki.context())
        assert has_begun.wait(TIMEOUT_S)
        waiting.socket.sendall(b"\x16\x03")
        broker.wait_for(lambda app: bool(app.listeners.authenticator._client_places.waiting))
        for _ in range(2):
            broker.call(lambda app: app.listeners.authenticator.sweep(places.CONTENDED_TIMEOUT_MS))
        may_compute.set()
        with connecting.result() as client:
            assert is_served(client)


def test_hello_in_single_bytes_cannot_hold_a_place(
    start_secured: StartSecured, monkeypatch: pytest.MonkeyPatch
) -> None:
    excused, advance = SimpleQueue(), handshakes._advance

    def note_step(session: ssl.SSLObject) -> object:
        (place,) = broker.app.listeners.authenticator._client_places.stalled_ms
        excused.put(place.is_computing)
        return advance(session)

    monkeypatch.setattr(handshakes, "_advance", note_step)
    broker = start_secured()
    with connect(broker, "SSL") as client:
        for step, byte in enumerate(b"\x16\x03\x01\x10\x00".ljust(12)):
            client.socket.sendall(bytes([byte]))
            assert excused.get(timeout=TIMEOUT_S) == (step < handshakes.MAX_EXCUSED_STEPS)


def test_endless_handshake_is_refused(start_secured: StartSecured, caplog: pytest.LogCaptureFixture) -> None:
    with connect(start_secured(), "SSL") as client:
        client.socket.sendall((b"\x16\x03\x01\x10\x00" + b"\x01\x02\x00\x00\x03\x03".ljust(0x1000)) * 16)
        assert client.is_closed_by_the_broker()
    assert "the handshake has more than 65536 bytes" in caplog.text


def test_sessions_are_not_kept(start_secured: StartSecured, pki: Pki) -> None:
    broker, context = start_secured(), pki.context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_TICKET
    with connect(broker, "OPTIONAL", context) as client:
        assert is_served(client)
        assert broker.app.context.secured_listeners.by_name["OPTIONAL"].tls.context.session_stats()["number"] == 0


@pytest.mark.full
def test_connection_outlives_key_update(start_secured: StartSecured) -> None:
    address = f"127.0.0.1:{start_secured().app.context.advertised['OPTIONAL'].port}"
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(["openssl", "s_client", "-brief", "-connect", address], bufsize=0, **pipes) as client:
        client.stdin.write(b"K\n")
        assert any(b"KEYUPDATE" in line for line in client.stderr)
        client.stdin.write(frame(ApiVersionsRequest(), 0, correlation_id=77))
        assert client.stdout.read(8)[4:] == (77).to_bytes(4)


def test_handshakes_count_as_connections_and_end_with_broker(start_secured: StartSecured) -> None:
    broker = start_secured({"max.connections": 1})
    with connect(broker, "SSL") as first, connect(broker, "SSL") as second:
        assert second.is_closed_by_the_broker()
        broker.stop()
        assert first.is_closed_by_the_broker()


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_pipelined_requests_of_all_sizes(start_secured: StartSecured, pki: Pki, version: ssl.TLSVersion) -> None:
    rng, context = random.Random(version), pki.context()
    context.maximum_version = version
    values = [rng.randbytes(int(2 ** rng.uniform(0, 19.9))) for _ in range(100)]
    with connect(start_secured(), "OPTIONAL", context) as client:
        client.create_topic("t", segment_bytes=str(1 << 30), **UNFLUSHED_TOPIC)  # A fetch reads one segment.
        for value in values:
            client.send(produce_request({("t", 0): batch(value)}), 9)
        for _ in range(3):
            client.send(fetch_request({("t", 0): 0}, partition_max_bytes=1 << 30), 12)
        assert [client.receive().responses[0].partition_responses[0].base_offset for _ in values] == list(range(100))
        for _ in range(3):
            assert [each.value for each in records_in(client.receive().responses[0].partitions[0].records)] == values


@pytest.mark.parametrize("piece", [3, 1 << 20])
def test_requests_may_arrive_with_handshake(start_secured: StartSecured, pki: Pki, piece: int) -> None:
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = pki.context().wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    broker = start_secured()
    with connect(broker, "OPTIONAL") as client:
        while True:
            try:
                session.do_handshake()
                break
            except ssl.SSLWantReadError:
                client.socket.sendall(outgoing.read())
                assert incoming.write(client.socket.recv(1 << 16))
        # The second one is larger than the first buffer of a connection.
        for size in (1, 12_000, 1):
            session.write(frame(ApiVersionsRequest(), 0, client_id="c" * size))
        while data := outgoing.read(piece):
            client.socket.sendall(data)
        broker.wait_for(lambda app: [each.requests for each in app.listeners.connections] == [3])


@pytest.mark.parametrize("record", [b"\x17\x03\x03\x00\x20" + bytes(32), b"\x17\x03\x03\xff\xff"])
def test_forged_record_closes_connection(start_secured: StartSecured, pki: Pki, record: bytes) -> None:
    broker = start_secured()
    with connect(broker, "OPTIONAL", pki.context()) as client:
        assert is_served(client)
        os.write(client.socket.fileno(), record)
        broker.wait_for(lambda app: not app.listeners.connections)


def test_close_notify_is_answered(start_secured: StartSecured, pki: Pki) -> None:
    with connect(start_secured(), "OPTIONAL", pki.context()) as client:
        assert isinstance(client.socket, ssl.SSLSocket)
        assert client.socket.unwrap().recv(1) == b""


def test_records_outside_page_cache_are_sent(start_secured: StartSecured, pki: Pki, cold_path: Path) -> None:
    broker, values = start_secured(), [os.urandom(900_000) for _ in range(5)]
    with connect(broker, "OPTIONAL", pki.context()) as client:
        client.create_topic("t")
        for value in values:
            client.produce("t", batch(value))
        client.fetch("t", 0)
        evict_file(next((cold_path / "data" / "t-0").glob("*.log")))
        records = client.fetch("t", 0, partition_max_bytes=1 << 30).records
        assert [each.value for each in records_in(records)] == values
