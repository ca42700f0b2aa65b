"""Certificates, and brokers in the test's process that have a listener for each security protocol."""

import ssl
from collections.abc import Callable, Mapping

import pytest

from kstore.client.login import VERSION, LoginRequests
from kstore.clock import Clock
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.security.jaas import Login
from kstore.security.sasl import SaslClient
from tests.fix_broker import Broker, Client, StartBroker
from tests.judge.secured_listeners import PASSWORD, PROTOCOLS, USER, Pki, secured_config

StartSecured = Callable[..., Broker]


@pytest.fixture(scope="session")
def pki(tmp_path_factory: pytest.TempPathFactory) -> Pki:
    return Pki(tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="session")
def other_pki(tmp_path_factory: pytest.TempPathFactory) -> Pki:
    return Pki(tmp_path_factory.mktemp("other-pki"), "other")


@pytest.fixture
def start_secured(start_broker: StartBroker, pki: Pki) -> StartSecured:
    def start(overrides: Mapping[str, object] | None = None, clock: Clock | None = None) -> Broker:
        """None as a value removes a key."""
        own = {"node.id": "1", "connection.failed.authentication.delay.ms": "0", **(overrides or {})}
        config = secured_config(pki, dict.fromkeys(PROTOCOLS, 0)) | own
        return start_broker(overrides={key: value for key, value in config.items() if value is not None}, clock=clock)

    return start


def connect(target: Broker | Mapping[str, int], listener: str, context: ssl.SSLContext | None = None) -> Client:
    client = Client(target.app.context.advertised[listener].port if isinstance(target, Broker) else target[listener])
    if context is not None:
        client.socket = context.wrap_socket(client.socket, server_hostname="127.0.0.1")
    return client


def log_in(client: Client, mechanism: str = "PLAIN", password: str = PASSWORD, name: str = USER) -> None:
    requests, response = LoginRequests(SaslClient(mechanism, Login(name, password))), None
    while (request := requests.next_request(response)) is not None:
        response = client.ask(request, VERSION)


def principal(broker: Broker, client: Client) -> str:
    assert is_served(client)
    peer = client.socket.getsockname()
    return broker.call(lambda app: [each.principal for each in app.listeners.connections if each.peer == peer])[-1]


def is_served(client: Client) -> bool:
    try:
        return bool(client.ask(MetadataRequest(topics=[]), 9).brokers)
    except ConnectionError, ssl.SSLError:
        return False
