"""A Produce request that takes long lets other clients have their turns between its appends."""

from itertools import count

import pytest

from kstore._native.system_clock import SystemClock
from kstore.errors import NONE, NotLeaderOrFollowerError
from kstore.server.handlers import produce
from kstore.server.network import listener
from tests.fix_broker import Client, batch, produce_request

PARTITIONS = range(6)
LARGE = 2000


class HurriedClock(SystemClock):
    """Its monotonic time jumps with each reading while `is_hurried`, so that each large batch ends a turn."""

    is_hurried, jumps = False, count(0, 10)

    def monotonic_ms(self):
        self.ahead_ms = next(self.jumps) if self.is_hurried else getattr(self, "ahead_ms", 0)
        return super().monotonic_ms() + self.ahead_ms


@pytest.fixture
def broker(start_broker):
    broker = start_broker(clock=(clock := HurriedClock()))
    with broker.connect() as client:
        client.create_topic("wide", len(PARTITIONS))
        client.ask(request(b"0"), 9)
    clock.is_hurried = True
    return broker


def request(digit, **options):
    return produce_request({("wide", index): batch(digit * LARGE) for index in PARTITIONS}, **options)


def between_slices(monkeypatch, action):
    next_slice = produce.next_slice

    async def act_first():
        action()
        await next_slice()

    monkeypatch.setattr(produce, "next_slice", act_first)


@pytest.mark.parametrize("acks", [0, 1, -1])
def test_later_requests_of_the_connection_wait_for_all_slices(broker, monkeypatch, acks):
    pauses, client = [], broker.connect()
    between_slices(monkeypatch, lambda: pauses.append(None))
    client.send(request(b"1", acks=acks), 9, answered=acks != 0)
    client.send(request(b"2"), 9)
    responses = [client.receive() for _ in range(1 + bool(acks))]
    assert [each.base_offset for each in responses[-1].responses[0].partition_responses] == [2] * len(PARTITIONS)
    assert len(pauses) >= len(PARTITIONS)
    for index in PARTITIONS:
        assert client.values("wide", partition=index) == [digit * LARGE for digit in (b"0", b"1", b"2")]


def test_all_batches_of_a_client_that_has_left_are_appended(broker):
    with broker.connect() as client:
        client.send(request(b"1", acks=0), 9, answered=False)
    broker.wait_for(lambda app: all(each.log.log_end_offset == 2 for each in app.context.replicas))


def test_batches_after_the_loss_of_the_session_are_refused(broker, monkeypatch):
    backend = broker.call(lambda app: type(app.context.backend))
    between_slices(monkeypatch, lambda: monkeypatch.setattr(backend, "may_lead", False))
    first, *rest = broker.connect().ask(request(b"1", acks=1), 9).responses[0].partition_responses
    assert (first.error_code, {each.error_code for each in rest}) == (NONE, {NotLeaderOrFollowerError.code})


def test_stop_lets_a_request_finish_its_slices_and_respond(broker, monkeypatch):
    monkeypatch.setattr(listener, "LAST_TURNS_S", 60)
    monkeypatch.setattr("kstore.server.app.LAST_FLUSHES_S", 60)
    actions = iter([broker.begin_stop])
    between_slices(monkeypatch, lambda: next(actions, bool)())
    with Client(broker.port) as client:
        responses = client.ask(request(b"1", acks=1), 9).responses[0].partition_responses
    assert [(each.error_code, each.base_offset) for each in responses] == [(NONE, 1)] * len(PARTITIONS)
