"""Connections that share a scheduler: a turn of one connection sends the responses that it completed for the others."""

import asyncio
import socket

import pytest

from kstore.protocol import api_keys  # noqa: F401 - tells the header decoder which requests are flexible
from kstore.server.connections.connection import PENDING, Connection
from kstore.server.connections.memory_budget import MemoryBudget
from tests.server.connections.test_connection import answer, frame, untimed_scheduler

WAITS, COMPLETES_OTHERS = 2, 1


class Broker:
    """Connections of one event loop. Requests with the correlation id WAITS wait, until the end of a turn that has
    received COMPLETES_OTHERS."""

    def __init__(self):
        self.loop = asyncio.new_event_loop()
        self.loop.set_exception_handler(lambda loop, context: self.errors.append(str(context["exception"])))
        self.errors = []
        self.turns = untimed_scheduler(self.loop, self.end_turn)
        self.clients = []
        self.connections = []
        self.waiting = []
        self.must_complete = False
        self.turn_error = self.close_error = None

    def connect(self):
        """The client's socket."""
        client, ours = socket.socketpair()
        for sock in (client, ours):
            sock.setblocking(False)
        connection = Connection(
            sock=ours,
            peer=("test", 1),
            listener_name="PLAINTEXT",
            loop=self.loop,
            dispatch=self.dispatch,
            turns=self.turns,
            on_close=self.on_close,
            budget=MemoryBudget(1 << 20),
            max_frame=1 << 20,
        )
        connection.open()
        self.clients.append(client)
        self.connections.append(connection)
        return client

    def connect_waiting(self):
        """A client whose request waits."""
        client = self.connect()
        client.send(frame(WAITS))
        self.connections[-1].on_readable()
        return client

    def dispatch(self, request):
        if request.correlation_id == WAITS:
            self.waiting.append(request)
            return PENDING
        self.must_complete = True
        return answer(request.correlation_id)

    def end_turn(self):
        if self.must_complete:
            self.must_complete = False
            self.complete_all()
            if self.turn_error is not None:
                raise self.turn_error

    def complete_all(self):
        for request in self.waiting:
            request.complete(answer(request.correlation_id))

    def on_close(self, connection, reason):
        if self.close_error is not None:
            raise self.close_error

    def run_once(self):
        self.loop.call_soon(self.loop.stop)
        self.loop.run_forever()

    def close(self):
        self.close_error = None
        for connection in self.connections:
            connection.close()
        for client in self.clients:
            client.close()
        self.loop.close()


@pytest.fixture
def broker():
    broker = Broker()
    yield broker
    broker.close()


def test_turn_sends_the_responses_that_it_completed(broker):
    waiting = [broker.connect_waiting() for _ in range(3)]
    producer = broker.connect()
    producer.send(frame(COMPLETES_OTHERS))
    broker.connections[-1].on_readable()
    # The event loop has not run since.
    assert producer.recv(100) == answer(COMPLETES_OTHERS)
    assert [client.recv(100) for client in waiting] == [answer(WAITS)] * 3


def test_responses_that_complete_outside_of_a_turn_are_sent_by_the_loop(broker):
    waiting = [broker.connect_waiting() for _ in range(3)]
    broker.complete_all()
    with pytest.raises(BlockingIOError):
        waiting[0].recv(100)
    broker.run_once()
    assert [client.recv(100) for client in waiting] == [answer(WAITS)] * 3


def test_client_that_has_left_does_not_keep_others_from_their_responses(broker):
    waiting = [broker.connect_waiting() for _ in range(3)]
    producer = broker.connect()
    waiting.pop(0).close()
    producer.send(frame(COMPLETES_OTHERS))
    broker.connections[-1].on_readable()
    assert [client.recv(100) for client in waiting] == [answer(WAITS)] * 2
    broker.run_once()
    assert [connection.closed for connection in broker.connections] == [True, False, False, False]


def test_connection_that_fails_does_not_keep_others_from_their_responses(broker):
    waiting = [broker.connect_waiting() for _ in range(3)]
    producer = broker.connect()
    waiting.pop(1).close()
    broker.close_error = RuntimeError("cannot close")
    producer.send(frame(COMPLETES_OTHERS))
    broker.run_once()
    broker.run_once()
    assert broker.errors == ["cannot close"]
    assert [client.recv(100) for client in waiting] == [answer(WAITS)] * 2


def test_turn_that_fails_does_not_keep_others_from_their_responses(broker):
    waiting = [broker.connect_waiting() for _ in range(3)]
    producer = broker.connect()
    broker.turn_error = RuntimeError("cannot end the turn")
    producer.send(frame(COMPLETES_OTHERS))
    broker.run_once()
    broker.run_once()
    assert broker.errors == ["cannot end the turn"]
    assert [client.recv(100) for client in waiting] == [answer(WAITS)] * 3


def test_connection_whose_queued_turn_fails_is_closed(broker):
    def dispatch(request):
        if request.correlation_id != WAITS:
            raise RuntimeError("broken")
        request.connection.mute()

    broker.dispatch = dispatch
    broker.connect().send(frame(WAITS) + frame(COMPLETES_OTHERS))
    connection = broker.connections[0]
    connection.on_readable()
    connection.unmute()
    broker.run_once()
    assert (connection.closed, broker.errors) == (True, ["broken"])


def test_connection_whose_deferred_response_fails_is_closed(broker):
    broker.connect_waiting()
    broker.waiting.pop().complete([object()])
    broker.run_once()
    assert (broker.connections[0].closed, len(broker.errors)) == (True, 1)
