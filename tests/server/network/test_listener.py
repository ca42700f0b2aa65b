"""Listeners of a live broker: their addresses, and the handling of idle, slow and vanished clients."""

import errno
import os
import socket
import struct
import threading
from types import SimpleNamespace

import pytest

from kstore.protocol.messages.metadata import MetadataRequest
from kstore.server.connections.connection import Connection
from kstore.server.network import listener
from tests.fix_broker import batch, fetch_request, frame, produce_request

MIB = 1 << 20


def sweep(broker, times):
    broker.call(lambda app: [app.listeners.sweep() for _ in range(times)])


LISTENERS = ("PLAINTEXT://:0", "PLAINTEXT://0.0.0.0:0", "PLAINTEXT://[::]:0", "PLAINTEXT://localhost:0", None)


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="the kernel has no IPv6")
@pytest.mark.parametrize("listeners", LISTENERS)
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_clients_of_both_families_are_served(start_broker, host, listeners):
    """With `listeners` set to None, the broker is configured by --port alone."""
    overrides = {"max.connections.per.ip.overrides": "127.0.0.1:1"}
    if listeners is not None:
        overrides |= {"listeners": listeners, "advertised.listeners": "PLAINTEXT://localhost:0"}
    broker = start_broker(overrides=overrides)
    with socket.create_connection((host, broker.port), timeout=30) as client:
        client.sendall(frame(MetadataRequest(topics=[]), 4))
        assert client.recv(4)
        assert broker.call(lambda app: [connection.peer[0] for connection in app.listeners.connections]) == [host]


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="the kernel has no IPv6")
@pytest.mark.parametrize("hosts", [("0.0.0.0", "[::]"), ("localhost", "[::1]"), ("localhost", "[0:0::1]")])
def test_two_listeners_share_a_port_with_a_family_each(start_broker, hosts):
    with socket.create_server(("", 0), family=socket.AF_INET6, dualstack_ipv6=True) as free:
        port = free.getsockname()[1]
    listeners = f"A://{hosts[0]}:{port},B://{hosts[1]}:{port}"
    protocols = "A:PLAINTEXT,B:PLAINTEXT"
    overrides = {"listeners": listeners, "listener.security.protocol.map": protocols}
    told = f"A://127.0.0.1:{port},B://[::1]:{port}"
    broker = start_broker(overrides={**overrides, "advertised.listeners": told, "inter.broker.listener.name": "A"})
    for host, name in (("127.0.0.1", "A"), ("::1", "B")):
        with socket.create_connection((host, port), timeout=30) as client:
            client.sendall(frame(MetadataRequest(topics=[]), 4))
            assert client.recv(4)
            assert broker.call(lambda app: [each.listener_name for each in app.listeners.connections][-1]) == name


def test_names_of_hosts_are_limited_at_the_start_and_at_run_time(start_broker):
    key = "max.connections.per.ip.overrides"
    broker = start_broker(overrides={key: "localhost:1"})
    client = broker.connect()
    client.create_topic("t")
    broker.wait_for(lambda app: app.listeners._limits.of_hosts.get("127.0.0.1") == 1)
    with broker.connect() as second:
        assert second.is_closed_by_the_broker()
    broker.call(lambda app: setattr(app.listeners, "config", app.config.with_dynamic({key: "localhost:2"}, {})))
    sweep(broker, 1)
    broker.wait_for(lambda app: app.listeners._limits.of_hosts.get("127.0.0.1") == 2)
    with broker.connect() as second, broker.connect() as third:
        assert third.is_closed_by_the_broker()
        second.create_topic("u")


def test_slow_name_server_does_not_hold_up_the_start(start_broker, monkeypatch):
    is_served = threading.Event()

    def look_up(names):
        assert is_served.wait(30)
        return dict.fromkeys(["127.0.0.1"], names["slow.example"])

    monkeypatch.setattr(listener, "limits_of_hosts", look_up)
    broker = start_broker(overrides={"max.connections.per.ip.overrides": "slow.example:7"})
    broker.connect().create_topic("t")
    is_served.set()
    broker.wait_for(lambda app: app.listeners._limits.of_hosts == {"127.0.0.1": 7})


def test_clients_whose_machine_is_gone_are_noticed(start_broker, monkeypatch):
    options = []

    def connection(*, sock, **others):
        options.append(sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE))
        return Connection(sock=sock, **others)

    monkeypatch.setattr(listener, "Connection", connection)
    with start_broker().connect() as client:
        client.create_topic("t")
    assert options == [1]


def test_connection_that_is_reset_before_its_options_are_set_is_dropped(start_broker, monkeypatch, caplog):
    """On macOS setsockopt fails then."""

    def refuse(*_):
        raise OSError(errno.EINVAL, "reset")

    broker = start_broker()
    with monkeypatch.context() as patch:
        patch.setattr(socket.socket, "setsockopt", refuse)
        with socket.create_connection(("127.0.0.1", broker.port), timeout=30) as client:
            assert client.recv(1) == b""
    assert (broker.call(lambda app: app.listeners._limits.total), "Traceback" in caplog.text) == (0, False)


def test_an_address_that_is_taken_is_named(start_broker, tmp_path):
    port = start_broker(tmp_path / "first").port
    with pytest.raises(OSError, match=f"127.0.0.1:{port}") as refused:
        start_broker(tmp_path / "second", overrides={"listeners": f"PLAINTEXT://127.0.0.1:{port}"})
    assert refused.value.errno == errno.EADDRINUSE


def test_incomplete_frame_is_closed_after_the_idle_timeout(start_broker):
    broker = start_broker(overrides={"connections.max.idle.ms": "5000"})
    with broker.connect() as half, broker.connect() as patient:
        patient.create_topic("t")
        half.socket.sendall(struct.pack(">i", 100) + b"half")
        patient.send(fetch_request({("t", 0): 0}, min_bytes=1, max_wait_ms=600_000), 12)
        broker.wait_for(lambda app: sum(connection.holds_part for connection in app.listeners.connections) == 1)
        broker.wait_for(lambda app: len(app.context.effects.fetches) == 1)
        sweep(broker, 10)
        assert half.is_closed_by_the_broker()
        with broker.connect() as other:
            other.produce("t", batch(b"x"))
        assert len(patient.receive().responses[0].partitions[0].records) > 0


def test_idle_timeout_can_be_disabled(start_broker):
    broker = start_broker(overrides={"connections.max.idle.ms": "-1"})
    with broker.connect() as client:
        client.create_topic("t")
        sweep(broker, 1000)
        assert client.produce("t", batch(b"x")).base_offset == 0


def test_frames_that_drip_do_not_hold_up_others_for_ever(start_broker):
    limits = {"socket.request.max.bytes": str(MIB), "queued.max.request.bytes": str(MIB)}
    broker = start_broker(overrides=limits)
    dripping = [broker.connect() for _ in range(3)]
    with broker.connect() as client:
        client.create_topic("t")
        for each in dripping:
            each.socket.sendall(struct.pack(">i", MIB - 100) + bytes(700_000))
        client.send(produce_request({("t", 0): batch(bytes(600_000))}, acks=1), 9)
        broker.wait_for(lambda app: app.listeners._budget.is_contended)
        for _ in range(200):
            for each in list(dripping):
                try:
                    each.socket.sendall(b"x")
                except ConnectionError:
                    dripping.remove(each)
            sweep(broker, 1)
        assert client.receive().responses[0].partition_responses[0].base_offset == 0


def test_silent_clients_lose_the_memory_that_others_wait_for(start_broker):
    broker = start_broker(overrides={"socket.request.max.bytes": str(MIB), "queued.max.request.bytes": str(MIB)})
    client = broker.connect()
    client.create_topic("t")
    for number in range(1, 4):  # Two fill the pool, and the third is privileged.
        broker.connect().socket.sendall(struct.pack(">i", 250_000) + bytes(200_000))
        broker.wait_for(lambda app, number=number: app.listeners.request_memory > number * 240_000)
    client.send(produce_request({("t", 0): batch(bytes(50_000))}, acks=1), 9)
    broker.wait_for(lambda app: app.listeners._budget.is_contended or len(app.listeners.connections) < 4)
    sweep(broker, 3)
    assert broker.call(lambda app: len(app.listeners.connections)) < 4
    assert client.receive().responses[0].partition_responses[0].base_offset == 0


def test_half_a_request_may_be_silent_for_less_than_two_seconds():
    budget = SimpleNamespace(is_awaited=lambda _buffer: True)
    listeners, connection = SimpleNamespace(_budget=budget), SimpleNamespace(buffer=None, is_waited_for=False)
    assert [listener.Listeners._holds_up_others(listeners, connection, ms) for ms in (1000, 2000)] == [False, True]


def test_connections_are_shut_down_without_a_turn_of_the_loop(start_broker):
    broker = start_broker()
    client = broker.connect()
    client.create_topic("t")

    def while_stuck(app):
        with socket.create_connection(("127.0.0.1", broker.port), timeout=30) as in_backlog:
            app.listeners.is_refusing = True
            app.listeners.shut_down_connections()
            return client.is_closed_by_the_broker(), in_backlog.recv(1)

    assert broker.call(while_stuck) == (True, b"")
    with broker.connect() as later:
        assert later.is_closed_by_the_broker()


def test_reused_descriptor_of_a_closed_connection_is_not_shut_down(monkeypatch):
    ours, theirs = socket.socketpair()
    with ours, theirs:
        connection = SimpleNamespace(fd=ours.fileno(), closed=False)

        def dup_after_the_close(descriptor):
            connection.closed = True
            return os.dup(descriptor)

        monkeypatch.setattr(listener, "os", SimpleNamespace(dup=dup_after_the_close, close=os.close))
        listener.shut_down(connection)
        ours.sendall(b"x")
        assert theirs.recv(1) == b"x"
