"""Connections for which a turn has no time wait in a queue: the cheapest and the oldest go first."""

import select
import time

import pytest

from kstore.protocol.api_keys import Api
from kstore.server.connections.connection import PENDING
from tests.server.connections.test_connection import answer, frame
from tests.server.connections.test_poller import Polled, connect

BUDGET_NS = 100_000
EXPENSIVE_NS = 30 * BUDGET_NS


class Clients:
    def __init__(self):
        self.polled, self.handled = Polled(), []
        self.polled.turns.budget_ns = BUDGET_NS
        self.on_request = lambda: None

    def connect(self, name, cost_ns):
        def dispatch(request):
            end_ns = time.monotonic_ns() + cost_ns
            self.handled.append((name, request.correlation_id))
            self.on_request()
            while time.monotonic_ns() < end_ns:
                pass
            return answer(request.correlation_id)

        return connect(self.polled, dispatch)

    def run_until(self, count):
        """Handles all `count` requests that the clients have sent."""
        handled = self.run_at_least(count)
        assert len(handled) == count
        return handled

    def run_at_least(self, count):
        """One iteration of the loop may serve the cheapest and the oldest connection, depending on the real clock."""
        for _ in range(10 * count):
            if len(self.handled) < count:
                self.polled.run_once()
        handled, self.handled = self.handled, []
        assert len(handled) >= count
        return handled


@pytest.fixture
def clients():
    clients = Clients()
    yield clients
    clients.polled.close()


def place_of_a_cheap_request(clients, cheap, api_keys, crowd):
    """The cheap client sends while the broker handles the first request of the crowd."""
    for api_key in api_keys:
        cheap.send(frame(1, api_key=api_key))
        clients.run_until(1)
    for client in crowd:
        client.send(frame(1))
    clients.on_request = lambda: len(clients.handled) == 1 and cheap.send(frame(3))
    place = clients.run_until(len(crowd) + 1).index(("cheap", 3))
    clients.on_request = lambda: None
    return place


@pytest.mark.parametrize("api_keys", [(0, 0, 0), (0, 24, 0, 24)])
@pytest.mark.parametrize("is_crowd_known", [False, True])
def test_cheap_client_does_not_wait_for_a_crowd_of_expensive_ones(clients, api_keys, is_crowd_known):
    def place():
        crowd = [clients.connect(number, EXPENSIVE_NS) for number in range(10)]
        for client in crowd * 2 * is_crowd_known:
            client.send(frame(0))
            clients.run_until(1)
        return place_of_a_cheap_request(clients, clients.connect("cheap", 0), api_keys, crowd)

    # On a busy machine a cheap request can seem expensive, because the clock is real.
    assert any(place() <= 2 for _ in range(20))


@pytest.mark.parametrize("api", [Api.PRODUCE, Api.FETCH])
@pytest.mark.parametrize("is_new", [False, True])
def test_records_do_not_wait_for_a_crowd_of_cheaper_requests(clients, api, is_new):
    clients.polled.turns.budget_ns = 0
    crowd = [clients.connect(number, 0) for number in range(30)]
    for client in crowd * 2:
        client.send(frame(0, api_key=Api.METADATA))
        clients.run_until(1)
    records = clients.connect("records", EXPENSIVE_NS)
    for _ in range(0 if is_new else 2):
        records.send(frame(0, api_key=api))
        clients.run_until(1)
    for client in crowd:
        client.send(frame(1, api_key=Api.METADATA))
    clients.on_request = lambda: len(clients.handled) == 1 and records.send(frame(1, api_key=api))
    assert clients.run_until(len(crowd) + 1).index(("records", 1)) <= 4


def test_other_requests_get_their_turns_among_producers_that_never_pause(clients):
    clients.polled.turns.budget_ns = 0
    for client in [clients.connect("producer", 0) for _ in range(5)]:
        client.send(b"".join(frame(number, api_key=Api.PRODUCE) for number in range(100)))
    clients.connect("monitor", EXPENSIVE_NS).send(b"".join(frame(number, api_key=Api.METADATA) for number in range(3)))
    assert clients.run_until(503).index(("monitor", 2)) < 100


def test_expensive_client_gets_its_turn_among_cheap_ones_that_never_pause(clients):
    cheap = [clients.connect("cheap", BUDGET_NS // 2) for _ in range(5)]
    expensive = clients.connect("expensive", EXPENSIVE_NS)
    for client in cheap:
        client.send(b"".join(frame(number) for number in range(100)))
    expensive.send(frame(1) + frame(2) + frame(3))
    assert clients.run_until(503).index(("expensive", 3)) < 250


def test_place_in_the_queue_is_reached_after_one_round_although_the_queue_stays(clients):
    turns = clients.polled.turns
    turns.budget_ns = 0
    for client in [clients.connect(name, 0) for name in "abcde"]:
        client.send(b"".join(frame(number) for number in range(50)))
    clients.run_at_least(10)
    place = turns.place_in_queue()
    assert not turns.has_reached(place)
    clients.run_at_least(40)
    assert (turns.has_reached(place), turns.has_work) == (True, True)


def test_each_connection_keeps_its_order_without_any_budget(clients):
    clients.polled.turns.budget_ns = 0
    sockets = {name: clients.connect(name, 0) for name in "abc"}
    for client in sockets.values():
        client.send(b"".join(frame(number) for number in range(20)))
    handled = clients.run_until(60)
    for name, client in sockets.items():
        assert [number for each, number in handled if each == name] == list(range(20))
        assert client.recv(10_000) == b"".join(answer(number) for number in range(20))


def test_requests_of_a_client_that_leaves_during_its_wait_are_handled(clients):
    clients.polled.turns.budget_ns = 0
    for name in "abc":
        client = clients.connect(name, 0)
        client.send(frame(1) + frame(2))
        client.close()
    assert sorted(clients.run_until(6)) == [(name, number) for name in "abc" for number in (1, 2)]


def test_connection_that_is_closed_during_its_wait_gets_no_turn(clients):
    clients.polled.turns.budget_ns = 0
    for name in "ab":
        clients.connect(name, 0).send(frame(1))
    clients.polled.poller.handle_events()
    clients.polled.connections[0].close()
    assert clients.run_until(1) == [("b", 1)]


def test_large_responses_beyond_the_budget_are_sent_in_later_turns(clients):
    polled, large = clients.polled, answer(1) + bytes(100_000)
    polled.turns.budget_ns = 0
    waiting = []
    sockets = [connect(polled, lambda request: waiting.append(request) or PENDING) for _ in range(4)]
    for client in sockets:
        client.send(frame(1))
        polled.run_once()
    for request, response in zip(waiting, (large, large, large, answer(1)), strict=True):
        request.complete(response)
    polled.run_once()
    assert [bool(select.select([client], [], [], 0)[0]) for client in sockets] == [True, False, False, True]
    for _ in range(5):
        polled.run_once()
    assert [client.recv(len(large)) for client in sockets] == [large, large, large, answer(1)]
