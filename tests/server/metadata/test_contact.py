"""When failed or unanswered requests count as a lost contact."""

import math
from types import SimpleNamespace

import pytest

from kstore.server.metadata import contact
from kstore.server.metadata.contact import LOST_AFTER_S, Contact


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    found = SimpleNamespace(now_s=100)
    monkeypatch.setattr(contact, "get_running_loop", lambda: SimpleNamespace(time=lambda: found.now_s))
    return found


def losses(of: Contact, due_s: float = math.inf) -> list[str]:
    return [str(each) for each in of.losses(due_s)]


def test_lasting_failures_are_reported_with_the_last_error_until_a_success(clock: SimpleNamespace) -> None:
    leader = Contact(2, "fetching from")
    leader.on_failure("closed")
    clock.now_s += LOST_AFTER_S
    assert not losses(leader)
    leader.on_failure("wrong password")
    assert losses(leader) == ["fetching from broker 2 fails: wrong password"]
    leader.on_success()
    assert not losses(leader)


def test_silence_is_reported_before_the_request_times_out(clock: SimpleNamespace) -> None:
    controller = Contact(None, "asking")
    assert not losses(controller, due_s=clock.now_s - LOST_AFTER_S + 1)
    assert losses(controller, due_s=clock.now_s - LOST_AFTER_S) == ["asking the controller fails: no response"]


def test_failures_that_are_not_repeated_lapse(clock: SimpleNamespace) -> None:
    leader = Contact(2, "sending markers to", lapse_s=15)
    for pause_s, is_lost in ((12, False), (15, True), (1, True), (16, False), (1, False)):
        leader.on_failure("closed")
        clock.now_s += pause_s
        assert bool(losses(leader)) == is_lost
