"""The limit on the memory of all responses that clients have not read."""

import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from kstore.protocol.api_keys import Api
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.server.network import unsent_responses
from kstore.server.network.unsent_responses import MIN_LIMIT_BYTES, RESUMED_AT_ONCE, STALL_S, UnsentResponses
from tests.fix_broker import batch, frame

MIB = 1 << 20
TOPIC_RESOURCE = 2


class FakeLoop:
    def __init__(self) -> None:
        self.now_s = 0.0
        self.callbacks = []

    def time(self) -> float:
        return self.now_s

    def call_later(self, _delay_s, callback):
        self.callbacks.append(callback)
        return callback

    def advance(self, seconds: float) -> None:
        self.now_s += seconds
        due, self.callbacks = self.callbacks, []
        for callback in due:
            callback()


class FakeConnection:
    def __init__(self, unsent: UnsentResponses, size: int) -> None:
        self.unsent = unsent
        self.reason: str | None = None
        self.sent_bytes = 0
        self.fd = -1
        self.is_held = self.fails_to_close = False
        unsent.on_change(self, size)

    def hold(self) -> None:
        self.is_held = True

    def end_hold(self) -> None:
        self.is_held = False

    def close(self, reason: str) -> None:
        if self.fails_to_close:
            raise MemoryError
        self.reason = reason
        self.unsent.on_change(self, 0)


def test_only_connections_without_progress_are_closed() -> None:
    unsent = UnsentResponses(-1, loop := FakeLoop())
    stalled, *readers = (FakeConnection(unsent, 10 * MIB) for _ in range(20))
    for is_due in (False, True, True):
        for reader in readers:
            reader.sent_bytes += 1
        loop.advance(STALL_S / 2)
        assert (stalled.reason is not None) == is_due
    assert f"has not read {10 * MIB} bytes of responses" in stalled.reason
    assert ({each.reason for each in readers}, unsent.size) == ({None}, 190 * MIB)


def test_requests_wait_for_room_and_continue_in_portions() -> None:
    unsent = UnsentResponses(-1, loop := FakeLoop())
    large = [FakeConnection(unsent, 2 * MIN_LIMIT_BYTES) for _ in range(2)]
    waiting = [FakeConnection(unsent, 0) for _ in range(RESUMED_AT_ONCE + 1)]
    for connection in waiting:
        unsent.delay_request(connection, Api.FETCH)
    loop.advance(0)
    assert all(each.is_held for each in waiting)
    unsent.on_change(large[0], 0)
    assert [each for each in waiting if each.is_held] == waiting[-1:]
    loop.advance(0)
    loop.advance(0)
    assert (waiting[-1].is_held, loop.callbacks) == (False, [])


def test_connection_that_fails_to_close_no_longer_counts() -> None:
    unsent = UnsentResponses(-1, loop := FakeLoop())
    connections = [FakeConnection(unsent, 2 * MIN_LIMIT_BYTES) for _ in range(2)]
    connections[0].fails_to_close = True
    with pytest.raises(MemoryError):
        loop.advance(STALL_S)
    assert (unsent.size, unsent.is_exceeded) == (2 * MIN_LIMIT_BYTES, False)


def test_one_response_may_have_any_size() -> None:
    unsent = UnsentResponses(-1, loop := FakeLoop())
    connections = [FakeConnection(unsent, size) for size in (3 * MIN_LIMIT_BYTES, MIB)]
    loop.advance(STALL_S)
    assert [each.reason for each in connections] == [None, None]


def test_limit_grows_with_the_memory_for_requests() -> None:
    assert UnsentResponses(1000 * MIB, FakeLoop()).limit == 500 * MIB


@pytest.fixture
def tight_broker(start_broker, monkeypatch):
    """One `large_request` exceeds its limit. No client stalls, however busy the machine is."""
    monkeypatch.setattr(unsent_responses, "STALL_S", 60)
    broker = start_broker(overrides={"socket.send.buffer.bytes": "16384"})
    broker.call(lambda app: setattr(app.listeners.unsent_responses, "limit", 100_000))
    return broker


def large_request(count: int = 1000) -> DescribeConfigsRequest:
    """Its response has about 600 bytes for each resource."""
    resources = [
        DescribeConfigsRequest.DescribeConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=f"{number:0240}")
        for number in range(count)
    ]
    return DescribeConfigsRequest(resources=resources)


def leave_response_unread(broker):
    client = broker.connect()
    client.socket.sendall(frame(large_request(), 4))
    client.socket.recv(1, socket.MSG_PEEK)
    return client


@pytest.mark.extended
def test_many_clients_that_read_are_all_served(tight_broker) -> None:
    def read(client) -> list[int]:
        counts = []
        for _ in range(3):
            client.send(large_request(), 4)
            time.sleep(0.05)
            counts.append(len(client.receive().results))
        return counts

    clients = [tight_broker.connect() for _ in range(20)]
    with ThreadPoolExecutor(len(clients)) as threads:
        assert list(threads.map(read, clients)) == [[1000] * 3] * len(clients)


@pytest.mark.extended
def test_slow_reader_behind_a_large_socket_buffer_stays_connected(start_broker, monkeypatch) -> None:
    """The socket takes more bytes only after a third of its buffer is free, which needs longer than STALL_S here."""
    monkeypatch.setattr(unsent_responses, "STALL_S", 1)
    broker = start_broker()
    broker.call(lambda app: setattr(app.listeners.unsent_responses, "limit", 100_000))
    clients = [broker.connect() for _ in range(2)]
    for client in clients:
        client.socket.sendall(frame(large_request(12_000), 4))
    broker.wait_for(lambda app: app.listeners.unsent_responses.is_exceeded)
    for _ in range(50):
        for client in clients:
            client.socket.recv(20_000)
        time.sleep(0.05)
    assert broker.call(lambda app: app.listeners.unsent_responses.is_exceeded)


def test_producers_continue_while_other_requests_wait(tight_broker) -> None:
    producer, waiting = tight_broker.connect(), tight_broker.connect()
    producer.create_topic("t")
    unread = [leave_response_unread(tight_broker) for _ in range(2)]
    tight_broker.wait_for(lambda app: app.listeners.unsent_responses.is_exceeded)
    waiting.send(large_request(), 4)
    tight_broker.wait_for(lambda app: any("HELD" in each.state_names() for each in app.listeners.connections))
    assert producer.produce("t", batch(b"a")).base_offset == 0
    unread[0].receive_frame()
    assert len(waiting.receive().results) == 1000


def test_connections_of_brokers_are_outside_the_limit(tight_broker, monkeypatch) -> None:
    monkeypatch.setattr("kstore.server.network.listener.is_reserved_for_brokers", lambda *_: True)
    for _ in range(3):
        leave_response_unread(tight_broker)
    assert tight_broker.call(lambda app: app.listeners.unsent_responses.size) == 0


def test_follower_on_a_listener_of_clients_leaves_the_limit(tight_broker, monkeypatch) -> None:
    monkeypatch.setattr("kstore.server.handlers.fetch.may_be_from_broker", lambda *_: True)
    follower = tight_broker.connect()
    follower.create_topic("t")
    follower.fetch("t", 0, replica_id=2)
    follower.send(large_request(), 4)
    follower.socket.recv(1, socket.MSG_PEEK)
    assert tight_broker.call(lambda app: app.listeners.unsent_responses.size) == 0
