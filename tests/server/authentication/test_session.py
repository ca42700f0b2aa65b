"""The end of SASL sessions, and re-authentication (KIP-368)."""

import asyncio
from collections.abc import Iterator
from contextlib import closing

import pytest
import uvloop

from kstore.cli.clients.pool import Pool
from kstore.client.broker_client import BrokerClient
from kstore.client.connection_core import Requester
from kstore.clock import ManualClock
from kstore.cluster.image import BrokerEndpoint
from kstore.errors import BrokerUnreachableError, SaslAuthenticationError
from kstore.protocol.api_keys import Api
from kstore.protocol.messages import schema
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest
from kstore.security.client_security import ClientSecurity
from kstore.security.jaas import PLAIN_MODULE, Login
from kstore.server.apis import APIS
from kstore.server.authentication.login_gate import TIMEOUT_MS
from tests.fix_broker import Broker, Client, batch, fetch_request, frame, produce_request
from tests.fix_metrics import collect
from tests.fix_tls import StartSecured, connect, is_served, log_in
from tests.judge.secured_listeners import MECHANISMS, PASSWORD, USER, Pki, add_scram_user, alter_broker, jaas

LIFETIME_MS = 60_000
PLAIN_JAAS = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
HANDSHAKE = SaslHandshakeRequest(mechanism="PLAIN")
METADATA = MetadataRequest(topics=[])
WAITING_FETCH = fetch_request({("empty", 0): 0}, max_wait_ms=600_000, min_bytes=1)
SECURITY = ClientSecurity(None, "PLAIN", Login(USER, PASSWORD))


def plain(password: str = PASSWORD) -> SaslAuthenticateRequest:
    return SaslAuthenticateRequest(auth_bytes=f"\0{USER}\0{password}".encode())


def count(broker: Broker, name: str) -> float:
    metrics = broker.call(lambda app: list(collect(app.context, app.listeners)))
    (family,) = (each for each in metrics if each.name.endswith(name))
    return sum(sample.value for sample in family.samples)


class Asking(Requester):
    def __init__(self, next_request) -> None:
        self.next_request = next_request


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def broker(start_secured: StartSecured, clock: ManualClock) -> Broker:
    broker = start_secured({"connections.max.reauth.ms": LIFETIME_MS}, clock)
    admin = broker.connect()
    add_scram_user(admin)
    for topic in ("t", "empty"):
        admin.create_topic(topic)
    return broker


@pytest.fixture
def client(broker: Broker, pki: Pki) -> Iterator[Client]:
    with connect(broker, "SASL_SSL", pki.context()) as client:
        log_in(client)
        yield client


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_session_is_renewed_before_and_after_its_end(
    broker: Broker, clock: ManualClock, pki: Pki, mechanism: str
) -> None:
    with connect(broker, "SASL_SSL", pki.context()) as client:
        for idle_ms in (0, 0, 5 * LIFETIME_MS):
            clock.advance(idle_ms)
            log_in(client, mechanism)
            clock.advance(LIFETIME_MS - 1)
            assert is_served(client)
        clock.advance(1)
        assert not is_served(client)
    assert (count(broker, "successful_reauthentication"), count(broker, "connections_killed")) == (2, 1)


@pytest.mark.parametrize(
    ("prefix", "value", "lifetime_ms"),
    [
        ("sasl_plaintext", 7, 7),
        ("sasl_plaintext.plain", 0, 0),
        ("sasl_plaintext.scram-sha-512", 7, 9),
        ("sasl_ssl", 7, 9),
    ],
)
def test_most_specific_key_decides(start_secured: StartSecured, prefix: str, value: int, lifetime_ms: int) -> None:
    broker = start_secured({"connections.max.reauth.ms": 9, f"listener.name.{prefix}.connections.max.reauth.ms": value})
    assert "reauth" not in str([broker.app.config.notes, broker.app.config.warnings])
    with connect(broker, "SASL_PLAINTEXT") as client:
        client.ask(HANDSHAKE, 1)
        assert client.ask(plain(), 1).session_lifetime_ms == lifetime_ms


@pytest.mark.parametrize("allowed", [Api.SASL_HANDSHAKE, Api.SASL_AUTHENTICATE], ids=["ended", "renewing"])
def test_no_other_api_is_served(broker: Broker, clock: ManualClock, allowed: int) -> None:
    for api_key in APIS.keys() - {allowed}:
        with connect(broker, "SASL_PLAINTEXT") as client:
            log_in(client)
            if allowed == Api.SASL_HANDSHAKE:
                clock.advance(LIFETIME_MS)
            else:
                client.ask(HANDSHAKE, 1)
            client.send(schema(api_key)[0](), APIS[api_key][2])
            assert client.is_closed_by_the_broker(), api_key


def test_earlier_requests_are_answered_after_the_end(broker: Broker, clock: ManualClock, client: Client) -> None:
    admin = broker.connect()
    client.send(WAITING_FETCH, 12)
    for _ in range(3):
        client.send(produce_request({("t", 0): batch(b"early")}), 9)
    broker.wait_for(lambda app: any(each.requests == 6 for each in app.listeners.connections))
    clock.advance(LIFETIME_MS)
    client.send(produce_request({("t", 0): batch(b"late")}), 9)
    assert client.receive().error_code == 0
    assert [client.receive().responses[0].partition_responses[0].base_offset for _ in range(3)] == [0, 1, 2]
    assert client.is_closed_by_the_broker()
    assert admin.values("t") == [b"early"] * 3


def test_unread_requests_do_not_destroy_a_response_on_its_way(
    broker: Broker, clock: ManualClock, client: Client
) -> None:
    admin = broker.connect()
    admin.produce("t", batch(bytes(500_000)))
    client.send(fetch_request({("t", 0): 0}), 12)
    broker.wait_for(
        lambda app: any(each.requests == 3 and each.principal == "User:alice" for each in app.listeners.connections)
    )
    clock.advance(LIFETIME_MS)
    client.socket.sendall(frame(produce_request({("empty", 0): batch(b"late")}), 9) * 400)
    broker.wait_for(lambda app: bool(app.listeners.authenticator.expiries))
    assert len(client.receive().responses[0].partitions[0].records) > 500_000
    assert client.is_closed_by_the_broker()
    client.close()
    broker.wait_for(lambda app: all(each.principal != "User:alice" for each in app.listeners.connections))
    assert admin.values("empty") == []


def test_renewal_responds_after_a_waiting_fetch(broker: Broker, client: Client) -> None:
    for request, version in ((WAITING_FETCH, 12), (HANDSHAKE, 1), (plain(), 1)):
        client.send(request, version)
    broker.wait_for(lambda app: bool(app.listeners.authenticator.renewals))
    broker.connect().produce("empty", batch(b"v"))
    assert client.receive().responses[0].partitions[0].records
    assert [client.receive().error_code for _ in range(2)] == [0, 0]
    assert is_served(client)


def test_refusal_responds_in_order_and_ends_the_connection(broker: Broker, client: Client) -> None:
    for request, version in ((WAITING_FETCH, 12), (HANDSHAKE, 1), (plain("wrong"), 1)):
        client.send(request, version)
    assert [client.receive().error_code for _ in range(3)] == [0, 0, 58]
    assert client.is_closed_by_the_broker()
    assert count(broker, "failed_reauthentication") == 1


def test_mechanism_cannot_change(client: Client) -> None:
    with pytest.raises(SaslAuthenticationError, match="Cannot change mechanisms"):
        log_in(client, "SCRAM-SHA-512")
    assert client.is_closed_by_the_broker()


def test_renewal_has_the_size_limit_of_a_login(client: Client) -> None:
    client.ask(HANDSHAKE, 1)
    client.send(plain("x" * 600_000), 1)
    assert client.is_closed_by_the_broker()


def test_second_renewal_within_a_second_is_refused(client: Client, clock: ManualClock) -> None:
    log_in(client)
    clock.advance(999)
    assert client.ask(HANDSHAKE, 1).error_code == 34
    assert is_served(client)


def test_broker_client_renews_on_the_same_connection(
    start_secured: StartSecured, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kstore.client.login.RENEWAL_FRACTION", 0)  # before each request
    for module in ("client.login", "server.authentication.session"):
        monkeypatch.setattr(f"kstore.{module}.MIN_RENEWAL_INTERVAL_MS", 50)
    broker = start_secured({"connections.max.reauth.ms": LIFETIME_MS})
    endpoint = BrokerEndpoint(*broker.app.context.advertised["SASL_PLAINTEXT"])

    async def use() -> None:
        with closing(BrokerClient.to(endpoint, lambda _: SECURITY, client_id="test")) as client:
            responses = await asyncio.gather(*(client.ask(METADATA, 9, timeout_ms=30_000) for _ in range(3)))

            def next_request(response: object) -> MetadataRequest | None:
                responses.append(response)
                return METADATA if len(responses) < 6 else None

            await client.ask_series(METADATA, 9, Asking(next_request), timeout_ms=30_000)
            assert [len(each.brokers) for each in responses] == [1] * 6
            assert not alter_broker(broker.connect(), 1, {PLAIN_JAAS: jaas("PLAIN", "changed")})
            with pytest.raises(BrokerUnreachableError, match=r"failed re-authentication .* Invalid username"):
                await client.ask(METADATA, 9, timeout_ms=30_000)

    uvloop.run(use())
    assert (count(broker, "successful_authentication"), count(broker, "successful_reauthentication")) == (1, 6)


def test_command_line_does_not_use_an_ending_session(
    broker: Broker, clock: ManualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kstore.client.login.RENEWAL_FRACTION", 0)
    with closing(Pool(f"127.0.0.1:{broker.app.context.advertised['SASL_PLAINTEXT'].port}", 30, SECURITY)) as pool:
        for _ in range(2):
            assert pool.metadata().brokers
            clock.advance(LIFETIME_MS)
    assert count(broker, "connections_killed") == 0


def test_late_step_of_a_renewal_is_refused(broker: Broker, client: Client, clock: ManualClock) -> None:
    client.ask(HANDSHAKE, 1)
    clock.advance(TIMEOUT_MS)
    client.send(plain(), 1)
    assert client.is_closed_by_the_broker()
    assert count(broker, "failed_reauthentication") == 1


def test_request_during_a_renewal_is_logged(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    client.ask(HANDSHAKE, 1)
    assert not is_served(client)
    assert "after SaslHandshake" in caplog.text
    assert "security.protocol" not in caplog.text


@pytest.mark.parametrize("is_series", [False, True])
@pytest.mark.parametrize(("user", "connections"), [(USER, 1), ("other", 2)])
def test_broker_client_uses_the_current_login(
    broker: Broker, monkeypatch: pytest.MonkeyPatch, user: str, connections: int, is_series: bool
) -> None:
    monkeypatch.setattr("kstore.client.login.RENEWAL_FRACTION", 0)
    for module in ("client.login", "server.authentication.session"):
        monkeypatch.setattr(f"kstore.{module}.MIN_RENEWAL_INTERVAL_MS", 0)
    endpoint, security = BrokerEndpoint(*broker.app.context.advertised["SASL_PLAINTEXT"]), SECURITY

    def rotate_once(_response: object) -> MetadataRequest | None:
        nonlocal security
        if security is not SECURITY:
            return None
        assert not alter_broker(broker.connect(), 1, {PLAIN_JAAS: f'{PLAIN_MODULE} required user_{user}="new";'})
        security = ClientSecurity(None, "PLAIN", Login(user, "new"))
        return METADATA

    async def use() -> None:
        with closing(BrokerClient.to(endpoint, lambda _: security, client_id="test")) as client:
            if is_series:
                await client.ask_series(METADATA, 9, Asking(rotate_once), timeout_ms=30_000)
            else:
                rotate_once(await client.ask(METADATA, 9, timeout_ms=30_000))
            await asyncio.gather(*(client.ask(METADATA, 9, timeout_ms=30_000) for _ in range(2)))

    uvloop.run(use())
    assert count(broker, "successful_authentication") == connections


def test_broker_client_keeps_its_login_while_the_new_one_fails(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kstore.client.login.RENEWAL_FRACTION", 0)
    for module in ("client.login", "server.authentication.session"):
        monkeypatch.setattr(f"kstore.{module}.MIN_RENEWAL_INTERVAL_MS", 0)
    endpoint, logins = BrokerEndpoint(*broker.app.context.advertised["SASL_PLAINTEXT"]), [SECURITY]

    async def use() -> None:
        with closing(BrokerClient.to(endpoint, lambda _: logins[-1], client_id="test")) as client:
            await client.ask(METADATA, 9, timeout_ms=30_000)
            logins.append(ClientSecurity(None, "PLAIN", Login("unknown", "new")))
            assert (await client.ask(METADATA, 9, timeout_ms=30_000)).brokers

    uvloop.run(use())
