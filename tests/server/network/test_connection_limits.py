"""Limits on open connections: in total, per listener and per address."""

import socket
from types import SimpleNamespace

import pytest

from kstore.cluster.image import BrokerEndpoint
from kstore.server.config.server_config import ServerConfig
from kstore.server.network.connection_limits import ConnectionLimits, host_names, limits_of_hosts
from tests.judge.java import wait_until


def config(*overrides):
    return ServerConfig.from_arguments("/nowhere", 0, overrides)


def let_in(limits, settings, *clients):
    """Tries to open a connection for each (ip, listener), and returns whether each was accepted."""
    outcomes = []
    for ip, listener in clients:
        refusal = limits.refusal(ip, listener, settings)
        if refusal is None:
            limits.opened(ip, listener)
        outcomes.append(refusal is None)
    return outcomes


def test_all_together_have_a_limit():
    limits, settings = ConnectionLimits(), config("max.connections=2")
    assert let_in(limits, settings, ("1", "A"), ("2", "B"), ("3", "A")) == [True, True, False]
    limits.closed("1", "A")
    assert let_in(limits, settings, ("3", "A"), ("4", "A")) == [True, False]


def test_an_address_has_a_limit():
    limits, settings = ConnectionLimits(), config("max.connections.per.ip=1")
    assert let_in(limits, settings, ("1", "A"), ("1", "B"), ("2", "A")) == [True, False, True]
    limits.closed("1", "A")
    assert let_in(limits, settings, ("1", "B")) == [True]


def test_an_address_may_have_a_limit_of_its_own():
    settings = config("max.connections.per.ip=1", "max.connections.per.ip.overrides=10.0.0.1:2,10.0.0.2:0")
    clients = [("10.0.0.1", "A"), ("10.0.0.1", "A"), ("10.0.0.1", "A"), ("10.0.0.2", "A"), ("10.0.0.3", "A")]
    assert let_in(ConnectionLimits(), settings, *clients) == [True, True, False, False, True]


def test_a_host_may_have_a_limit_by_its_name(monkeypatch, caplog):
    def resolve(host, *_arguments, **_options):
        if host != "clients.example":
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(0, 0, 0, "", ("10.0.0.1", 0)), (0, 0, 0, "", ("2001:db8::1", 0, 0, 0))]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    overrides = "clients.example:2,nowhere.example:3,10.0.0.2:0,[2001:DB8:0::2]:0"
    settings = config("max.connections.per.ip=1", f"max.connections.per.ip.overrides={overrides}")
    limits = ConnectionLimits()
    names = host_names(settings.ip_connection_limits)
    assert names == {"clients.example": 2, "nowhere.example": 3}
    limits.of_hosts = limits_of_hosts(names)
    assert "nowhere.example has no effect" in caplog.text
    clients = [(ip, "A") for ip in ("10.0.0.1", "10.0.0.1", "10.0.0.1", "2001:db8::1", "2001:db8::1", "2001:db8::1")]
    assert let_in(limits, settings, *clients) == [True, True, False] * 2
    assert let_in(limits, settings, ("10.0.0.2", "A"), ("2001:db8::2", "A")) == [False, False]


def test_a_listener_may_have_a_limit_of_its_own():
    settings = config("listener.name.inside.max.connections=1")
    clients = [("1", "INSIDE"), ("2", "INSIDE"), ("3", "OUTSIDE"), ("4", "OUTSIDE")]
    assert let_in(ConnectionLimits(), settings, *clients) == [True, False, True, True]


def test_an_ipv4_client_of_an_ipv6_socket_is_the_same_client():
    limits, settings = ConnectionLimits(), config("max.connections.per.ip=1")
    assert let_in(limits, settings, ("10.0.0.1", "A"), ("::ffff:10.0.0.1", "B")) == [True, False]


@pytest.mark.parametrize("key", ["max.connections", "max.connections.per.ip"])
def test_the_default_limit_is_finite(key):
    assert 0 < config().value(key) <= 10_000


def test_closed_connections_leave_no_state():
    limits, settings = ConnectionLimits(), config()
    for number in range(1000):
        let_in(limits, settings, (str(number), "A"))
        limits.closed(str(number), "A")
    assert not limits._by_ip


def cluster_config(listeners, *overrides):
    return config(
        "zookeeper.connect=127.0.0.1:2181",
        "listeners=" + ",".join(f"{name}://127.0.0.1:{9092 + index}" for index, name in enumerate(listeners)),
        "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT",
        "inter.broker.listener.name=B",
        *overrides,
    )


@pytest.mark.parametrize("limit", ["max.connections=1", "max.connections.per.ip=1"])
def test_clients_do_not_lock_brokers_out_of_their_own_listeners(limit):
    settings = cluster_config("ABC", "control.plane.listener.name=C", limit)
    clients = [("1", "A"), ("1", "A"), ("1", "B"), ("1", "C")]
    assert let_in(ConnectionLimits(), settings, *clients) == [True, False, True, True]


def test_listener_that_brokers_share_with_clients_is_limited():
    settings = cluster_config("BC", "control.plane.listener.name=C", "max.connections=1")
    assert let_in(ConnectionLimits(), settings, ("1", "B"), ("2", "B"), ("3", "C")) == [True, False, True]


def test_listener_for_brokers_keeps_its_own_limit():
    settings = cluster_config("AB", "listener.name.b.max.connections=1")
    assert let_in(ConnectionLimits(), settings, ("1", "B"), ("2", "B")) == [True, False]


@pytest.mark.parametrize("overrides", [(), ("max.connections=10000",)])
def test_default_limit_spares_the_machines_of_brokers_on_a_shared_listener(overrides):
    broker = SimpleNamespace(endpoint_of=lambda name: BrokerEndpoint(name, "10.0.0.2", 9092))
    limits, settings = ConnectionLimits(lambda: [broker]), cluster_config("B", *overrides)
    for number in range(settings.max_connections):
        limits.opened(f"10.0.1.{number % 4}", "B")
    assert let_in(limits, settings, ("10.0.1.9", "B"), ("10.0.0.2", "B")) == [False, not overrides]


def test_broker_is_spared_under_a_name_that_was_never_looked_up(monkeypatch):
    monkeypatch.setattr("kstore.cluster.host_names._last_answers", {})
    broker = SimpleNamespace(endpoint_of=lambda name: BrokerEndpoint(name, "localhost", 9092))
    limits, settings = ConnectionLimits(lambda: [broker]), cluster_config("B")
    for number in range(settings.max_connections):
        limits.opened(f"10.0.1.{number % 4}", "B")
    wait_until(lambda: limits.refusal("127.0.0.1", "B", settings) is None, timeout=30, what="the broker is let in")
