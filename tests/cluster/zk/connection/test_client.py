"""The workarounds for kazoo, each against a server that provokes its fault."""

import queue
import ssl
import threading
from collections.abc import Callable, Iterator
from itertools import islice

import pytest
from kazoo.exceptions import ConnectionLoss, SessionExpiredError
from kazoo.protocol.connection import ConnectionHandler
from kazoo.protocol.states import KazooState, KeeperState

from kstore.cluster import host_names
from kstore.cluster.zk.connection.client import Client
from kstore.cluster.zk.security import NO_SECURITY, Login, Security, Tls
from tests.cluster.zk.connection.scripted_server import SESSION_ID, Peer, ScriptedServer, response, serve, stay_silent

pytestmark = pytest.mark.timeout(120)

PATIENCE_S = 30
# The client sends no ping within the patience of a test.
LONG_SESSION_MS = 600_000


class Watched(Client):
    def __init__(self, connect: str, security: Security = NO_SECURITY, timeout_ms: int = LONG_SESSION_MS) -> None:
        super().__init__(connect, security, timeout_ms, timeout_ms)
        self._states: queue.Queue[str] = queue.Queue()
        self.add_listener(self._states.put)

    def next_states(self, count: int) -> list[str]:
        return [self._states.get(timeout=PATIENCE_S) for _ in range(count)]


RECONNECT = [KazooState.CONNECTED, KazooState.SUSPENDED, KazooState.CONNECTED]


@pytest.fixture
def connect() -> Iterator[Callable[..., Watched]]:
    clients: list[Watched] = []

    def start(server: ScriptedServer, **options) -> Watched:
        server.start()
        clients.append(client := Watched(server.address, **options))
        client.start(PATIENCE_S)
        return client

    yield start
    for client in clients:
        client.stop()
        client.close()


def test_calls_without_a_connection_do_not_block_and_are_sent_later() -> None:
    server = ScriptedServer(serve)
    client = Watched(server.address)
    client._session_callback(KeeperState.CONNECTING)
    client.start_async()
    results = [client.exists_async("/") for _ in range(2000)]
    server.start()
    assert [each.get(timeout=PATIENCE_S) for each in results] == [None] * 2000
    client.stop()
    client.close()


@pytest.mark.extended
def test_first_connection_without_an_answer_is_replaced() -> None:
    server = ScriptedServer(serve, ignored=1)
    server.start()
    client = Client(server.address, NO_SECURITY, LONG_SESSION_MS, connection_timeout_ms=4000)
    client.start(PATIENCE_S)
    assert client.client_id[0] == SESSION_ID
    client.stop()
    client.close()


def test_silent_server_is_left_while_calls_are_made(connect) -> None:
    client = connect(ScriptedServer(stay_silent, serve), timeout_ms=3000)
    first = client.exists_async("/")
    while not first.wait(0.1):
        client.exists_async("/")
    assert isinstance(first.exception, ConnectionLoss)
    assert (client.next_states(3), client.client_id[0]) == (RECONNECT, SESSION_ID)


@pytest.mark.parametrize("garbage", [b"short", response(xid=999)], ids=["short", "wrong xid"])
def test_client_connects_again_after_a_malformed_response(connect, garbage: bytes) -> None:
    def respond_with_garbage(peer: Peer) -> None:
        for _ in peer.requests():
            peer.send(garbage)

    client = connect(ScriptedServer(respond_with_garbage, serve))
    with pytest.raises((ConnectionLoss, RuntimeError)):
        client.exists("/")
    assert client.next_states(3) == RECONNECT
    assert client.exists("/") is None


def test_connection_that_ends_during_a_later_login_is_not_a_refusal(connect, monkeypatch) -> None:
    def end_after_a_request(peer: Peer) -> None:
        next(peer.requests())

    # Only the second connection really logs in.
    logins = iter([lambda *_: None, ConnectionHandler._authenticate_with_sasl, lambda *_: None])
    monkeypatch.setattr(ConnectionHandler, "_authenticate_with_sasl", lambda *arguments: next(logins)(*arguments))
    server = ScriptedServer(end_after_a_request, end_after_a_request, serve)
    client = connect(server, security=Security(login=Login("broker", "secret")))
    client.exists_async("/")
    assert client.next_states(5) == [*RECONNECT, *RECONNECT[1:]]


def test_responses_in_one_tls_record_all_arrive(connect, pki) -> None:
    def respond_together(peer: Peer) -> None:
        peer.send(*(response(xid) for xid, _ in islice(peer.requests(), 3)))
        serve(peer)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pki.broker)
    client = connect(ScriptedServer(respond_together, tls=tls), security=Security(Tls(truststore=str(pki.trust))))
    results = [client.exists_async("/") for _ in range(3)]
    assert [each.get(timeout=PATIENCE_S) for each in results] == [None] * 3


def test_server_of_the_last_connection_is_tried_last() -> None:
    client = Watched("127.0.0.1:1,127.0.0.1:2,127.0.0.1:3")
    client._connection._last_server = last = ("127.0.0.1", "127.0.0.1", 2)
    orders = {tuple(client._connection._expand_client_hosts()) for _ in range(100)}
    assert [order[-1] for order in orders] == [last, last]


def test_outdated_address_is_tried_after_all_others(monkeypatch) -> None:
    monkeypatch.setattr(host_names, "_failed", {"127.0.0.2"})
    client = Watched("127.0.0.1:1,127.0.0.2:1")
    client._connection._last_server = last = ("127.0.0.1", "127.0.0.1", 1)
    assert client._connection._expand_client_hosts()[0] == last


def test_call_during_the_expiry_of_its_session_gets_a_result() -> None:
    client = Watched("127.0.0.1:1")
    client._session_callback(KeeperState.CONNECTING)
    expiry = threading.Thread(target=client._session_callback, args=[KeeperState.EXPIRED_SESSION])

    class Queue(type(client._queue)):
        def append(self, call: object) -> None:
            """The call has seen a live session. The expiry gets its chance to finish first."""
            expiry.start()
            expiry.join(0.1)
            super().append(call)

    client._queue = Queue()
    client._connection._write_sock = wakeups = client.handler.create_socket_pair()[0]
    result = client.exists_async("/")
    expiry.join()
    wakeups.close()
    assert isinstance(result.exception, SessionExpiredError)
