"""The memory of a broker with thousands of idle, unfinished or refused connections. `pytest -s` prints the figures."""

import os
import socket
import ssl
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from kstore.server.descriptors import raise_descriptor_limit
from tests.fix_broker import Client, batch
from tests.fix_tls import connect, is_served, log_in
from tests.fuzz.target import Target
from tests.judge.java import wait_until
from tests.judge.secured_listeners import Pki, free_ports, secured_config

# 2,000 handshakes in a row take half a minute, and ten times as long on a saturated machine.
pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(900)]

CROWD = 2000
MAX_MB = 144
# The peak depends on how the threads reuse memory. Without a limit, huge hellos alone would take 260 MB.
MAX_STALLED_MB = 176
# A MemoryBIO keeps the room for the largest record that it has held.
KEPT_RECORD_MB = 0.022
# A session takes 11 KB more in OpenSSL 3.6 than in 3.0, mostly for the post-quantum key that 3.5 has added.
LARGER_SESSION_MB = 0.012 if ssl.OPENSSL_VERSION_INFO >= (3, 5) else 0
Ports = dict[str, int]


@pytest.fixture
def ports() -> Ports:
    return free_ports()


@pytest.fixture
def server(pki: Pki, ports: Ports, tmp_path: Path) -> Iterator[Target]:
    raise_descriptor_limit()
    overrides = secured_config(pki, ports) | {"socket.listen.backlog.size": "4096"}
    with Target(tmp_path / "data", port=ports["PLAINTEXT"], overrides=overrides) as server:
        yield server
        assert "Traceback" not in server.log_text()


def peak_mb(server: Target) -> float:
    peak = server.status("VmHWM") / 1e6
    print(f"peak resident memory: {peak:.0f} MB")
    return peak


@pytest.mark.parametrize(("listener", "size"), [("SSL", 0), ("SASL_SSL", 0), ("SASL_SSL", 100_000)])
def test_idle_connections_fit(server: Target, ports: Ports, pki: Pki, listener: str, size: int) -> None:
    """With a size, half of them have produced so many bytes before, and the other half have fetched them."""
    context, records = pki.context(pki.alice), batch(os.urandom(size))
    with ExitStack() as stack:
        stack.enter_context(connect(ports, "PLAINTEXT")).create_topic("t")
        for number in range(CROWD):
            client = stack.enter_context(connect(ports, listener, context))
            if listener == "SASL_SSL":
                log_in(client)
            assert is_served(client)
            if size:
                assert (client.fetch("t", number // 2) if number % 2 else client.produce("t", records)).error_code == 0
        assert server.open_files() > CROWD
        assert peak_mb(server) < MAX_MB + CROWD * (LARGER_SESSION_MB + (KEPT_RECORD_MB if size else 0))


def test_unfinished_logins_over_tls_are_bounded(server: Target, ports: Ports, pki: Pki) -> None:
    def stall(_number: int) -> Client:
        client = connect(ports, "SASL_SSL", context)
        client.socket.sendall(struct.pack(">i", 500_000) + bytes(60_000))
        return client

    context = pki.context()
    with ExitStack() as stack, ThreadPoolExecutor(250) as threads:
        for _ in range(CROWD // 250):
            for client in threads.map(stall, range(250)):
                stack.enter_context(client)
        assert peak_mb(server) < MAX_MB


def client_hello(pki: Pki) -> bytes:
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        pki.context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="127.0.0.1").do_handshake()
    return outgoing.read()


def wait_until_accepted(ports: Ports, listener: str) -> None:
    """A listener accepts in order, and closes a connection that ends without a byte."""
    with connect(ports, listener) as last:
        last.socket.shutdown(socket.SHUT_WR)
        assert last.is_closed_by_the_broker()


@pytest.mark.parametrize("kind", ["hello", "huge hello", "no hello", "huge login"])
def test_unfinished_connections_are_bounded(server: Target, ports: Ports, pki: Pki, kind: str) -> None:
    listener, data = {
        "hello": ("SSL", client_hello(pki)),
        "huge hello": ("SSL", b"\x16\x03\x01\x10\x00" + b"\x01\x02\x00\x00\x03\x03".ljust(0x1000)),
        "no hello": ("SSL", b"GET / HTTP/1.1\r\n\r\n"),
        "huge login": ("SASL_PLAINTEXT", struct.pack(">i", 500_000) + bytes(60_000)),
    }[kind]
    with ExitStack() as stack:
        for _ in range(CROWD):
            stack.enter_context(connect(ports, listener)).socket.sendall(data)
        wait_until_accepted(ports, listener)  # because later members of the crowd get their places before the login
        began = time.monotonic()
        server.serves()
        with connect(ports, "SASL_SSL", pki.context()) as client:
            log_in(client)
        print(f"a login in the crowd: {time.monotonic() - began:.1f} s")
        wait_until(lambda: server.open_files() < 100, timeout=60, what="the broker closes the crowd", interval=0.5)
        assert peak_mb(server) < MAX_STALLED_MB
