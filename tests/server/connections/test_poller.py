"""Several sockets are handled by one callback of the event loop."""

import asyncio
import socket
import time
from collections import Counter

import pytest

from kstore.protocol import api_keys  # noqa: F401 - tells the header decoder which requests are flexible
from kstore.server.connections.connection import Connection
from kstore.server.connections.memory_budget import MemoryBudget
from kstore.server.connections.poller import Poller
from tests.server.connections.test_connection import answer, frame, untimed_scheduler


class Polled:
    """A poller on an event loop, and what happened."""

    def __init__(self, loop=None):
        self.loop = loop or asyncio.new_event_loop()
        self.loop.set_exception_handler(lambda loop, context: self.events.append(str(context["exception"])))
        self.events = []
        self.end_turn = lambda: self.events.append("end")
        self.turns = untimed_scheduler(self.loop, lambda: self.end_turn())
        self.poller = Poller(self.loop, self.turns)
        self.sockets = []
        self.connections = []

    def pair(self):
        pair = socket.socketpair()
        self.sockets += pair
        for each in pair:
            each.setblocking(False)
        return pair

    def run_once(self):
        self.loop.call_soon(self.loop.stop)
        self.loop.run_forever()

    def close(self):
        for connection in self.connections:
            connection.close()
        self.poller.close()
        for each in self.sockets:
            each.close()
        self.loop.close()


def connect(polled, dispatch):
    """The client's socket."""
    ours, client = polled.pair()
    connection = Connection(
        sock=ours,
        peer=("test", 1),
        listener_name="PLAINTEXT",
        loop=polled.poller,
        dispatch=dispatch,
        turns=polled.turns,
        on_close=lambda *_: None,
        budget=MemoryBudget(1 << 20),
        max_frame=1 << 20,
    )
    connection.open()
    polled.connections.append(connection)
    return client


@pytest.fixture
def polled():
    polled = Polled()
    yield polled
    polled.close()


def test_callbacks_follow_what_is_ready(polled):
    ours, theirs = polled.pair()
    polled.poller.add_reader(ours.fileno(), lambda: polled.events.append(ours.recv(9)))
    polled.run_once()
    assert polled.events == []
    theirs.send(b"a")
    polled.run_once()
    polled.poller.add_writer(ours.fileno(), lambda: polled.events.append("writable"))
    polled.run_once()
    polled.poller.remove_writer(ours.fileno())
    polled.poller.remove_reader(ours.fileno())
    theirs.send(b"b")
    polled.run_once()
    assert polled.events == [b"a", "writable"]


def test_unwatched_socket_does_not_keep_the_loop_busy(polled):
    """epoll reports the end of a connection for every socket in it."""
    ours, theirs = polled.pair()
    polled.poller.add_reader(ours.fileno(), lambda: None)
    polled.poller.remove_reader(ours.fileno())
    theirs.close()
    other, sender = polled.pair()
    polled.poller.add_reader(other.fileno(), lambda: polled.events.append(other.recv(9)))
    polled.run_once()
    sender.send(b"a")
    polled.run_once()
    # Two ready sockets would have ended a common turn.
    assert polled.events == [b"a"]


def test_callback_may_remove_the_next_one(polled):
    pairs = [polled.pair() for _ in range(2)]

    def remove_all():
        polled.events.append("called")
        for ours, _ in pairs:
            polled.poller.remove_reader(ours.fileno())

    for ours, theirs in pairs:
        polled.poller.add_reader(ours.fileno(), remove_all)
        theirs.send(b"a")
    polled.run_once()
    assert polled.events.count("called") == 1
    assert polled.events[-1] == "end"


def test_failed_callback_does_not_keep_others_from_theirs(polled):
    def fail():
        raise RuntimeError("broken")

    for callback in (fail, lambda: polled.events.append("called")):
        ours, theirs = polled.pair()
        polled.poller.add_reader(ours.fileno(), callback)
        theirs.send(b"a")
    polled.run_once()
    # On a busy machine the turn also ends between the two callbacks.
    assert sorted(event for event in polled.events if event != "end") == ["broken", "called"]
    assert polled.events[-1] == "end"


def test_connection_whose_callback_fails_is_closed(polled):
    def dispatch(request):
        raise RuntimeError("broken")

    connect(polled, dispatch).send(frame(1))
    polled.run_once()
    assert ("broken" in polled.events, polled.connections[0].closed) == (True, True)


def test_requests_that_arrive_together_are_handled_before_a_response_is_sent(polled):
    clients = []

    def dispatch(request):
        for client in clients:
            with pytest.raises(BlockingIOError):
                client.recv(1)
        polled.events.append(request.correlation_id)
        return answer(request.correlation_id)

    # On a busy machine a turn may end after the first request, because turns are short.
    for _ in range(20):
        clients.clear()
        polled.events.clear()
        for number in range(3):
            clients.append(connect(polled, dispatch))
            clients[-1].send(frame(number))
        polled.run_once()
        if "end" not in polled.events[:3]:
            break
    assert sorted(polled.events[:3]) == [0, 1, 2]
    assert [client.recv(99) for client in clients] == [answer(0), answer(1), answer(2)]


def test_more_sockets_than_one_call_handles(polled):
    count = 1100
    for number in range(count):
        ours, theirs = polled.pair()

        def read(ours=ours, number=number):
            polled.events.append((number, ours.recv(9)))

        polled.poller.add_reader(ours.fileno(), read)
        theirs.send(b"a")
    for _ in range(4):
        polled.run_once()
    assert sorted(event for event in polled.events if event != "end") == [(number, b"a") for number in range(count)]


def test_sockets_that_stay_ready_do_not_starve_others(polled):
    """Each callback takes longer than the turn may last."""
    called = Counter()
    for number in range(30):
        ours, theirs = polled.pair()
        theirs.send(b"a")

        def work(number=number):
            called[number] += 1
            end = time.monotonic() + 0.002
            while time.monotonic() < end:
                pass

        polled.poller.add_reader(ours.fileno(), work)
    for _ in range(2):
        polled.run_once()
    assert [called[number] for number in range(30)] == [2] * 30


def test_new_socket_with_the_number_of_a_closed_one(polled):
    ours, _ = polled.pair()
    polled.poller.add_reader(ours.fileno(), lambda: polled.events.append("old"))
    number = ours.fileno()
    polled.poller.remove_reader(number)
    ours.close()
    new, sender = polled.pair()
    assert number in (new.fileno(), sender.fileno())
    polled.poller.add_reader(number, lambda: polled.events.append("new"))
    (sender if number == new.fileno() else new).send(b"a")
    polled.run_once()
    assert polled.events == ["new"]


def test_responses_are_sent_although_the_end_of_the_turn_fails(polled):
    def fail():
        raise RuntimeError("broken")

    polled.turns = untimed_scheduler(polled.loop, fail)
    polled.poller.close()
    polled.poller = Poller(polled.loop, polled.turns)
    clients = [connect(polled, lambda request: answer(request.correlation_id)) for _ in range(2)]
    for number, client in enumerate(clients):
        client.send(frame(number))
    for _ in clients:
        polled.run_once()  # on a busy machine a turn may end after the first request
    assert [client.recv(99) for client in clients] == [answer(0), answer(1)]
    assert set(polled.events) == {"broken"}
