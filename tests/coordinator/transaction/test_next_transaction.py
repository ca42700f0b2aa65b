"""The first request of a transaction waits for the end of the last one."""

import pytest

from kstore.errors import (
    ConcurrentTransactionsError,
    NotCoordinatorError,
    NotEnoughReplicasError,
    ProducerFencedError,
)
from tests.coordinator.transaction.harness import PARTITIONS, Coordinator

WAIT_MS = 100


def add(coordinator, producer, ticket="next"):
    shard = coordinator.shard
    coordinator.carry_out(
        shard.add_partitions(ticket, "t", producer, PARTITIONS, coordinator.now_ms, max_wait_ms=WAIT_MS)
    )


@pytest.fixture
def coordinator():
    return Coordinator()


@pytest.fixture
def producer(coordinator):
    """Its transaction is open."""
    producer = coordinator.init()
    coordinator.add(producer)
    return producer


@pytest.fixture
def waiting(coordinator, producer):
    coordinator.end(producer, commit=True)
    add(coordinator, producer)
    assert "next" not in coordinator.responses
    assert coordinator.shard.completion_retries == 0


def test_next_transaction_begins_when_the_last_is_complete(coordinator, waiting):
    coordinator.holds = True
    coordinator.mark_all()
    assert "next" not in coordinator.responses
    coordinator.finish_writes()
    assert (coordinator.responses.pop("next"), coordinator.state()) == (None, "Ongoing")
    coordinator.advance(WAIT_MS)
    assert "next" not in coordinator.responses


@pytest.mark.parametrize("is_marked", [False, True])
def test_wait_ends_in_time(coordinator, waiting, is_marked):
    if is_marked:
        coordinator.error = NotEnoughReplicasError("the completion cannot be written")
        coordinator.mark_all()
    coordinator.advance(WAIT_MS - 1)
    assert "next" not in coordinator.responses
    coordinator.advance(1)
    assert isinstance(coordinator.responses["next"], ConcurrentTransactionsError)
    coordinator.error = None
    coordinator.mark_all()
    coordinator.advance(WAIT_MS)
    assert coordinator.state() == "CompleteCommit"


def test_only_one_request_waits(coordinator, producer, waiting):
    add(coordinator, producer, "second")
    assert isinstance(coordinator.responses["second"], ConcurrentTransactionsError)


def test_unloading_ends_the_wait(coordinator, waiting):
    coordinator.carry_out(coordinator.shard.unload())
    assert isinstance(coordinator.responses["next"], NotCoordinatorError)


def test_producer_that_was_fenced_begins_nothing(coordinator, producer):
    with pytest.raises(ConcurrentTransactionsError):
        coordinator.init()
    add(coordinator, producer)
    coordinator.mark_all()
    assert isinstance(coordinator.responses["next"], ProducerFencedError)
    assert coordinator.state() == "CompleteAbort"
