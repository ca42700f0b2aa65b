"""Adding partitions to a transaction for the producer: retries, and the coordinator on another broker."""

import asyncio
from types import SimpleNamespace

import pytest

from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    ConcurrentTransactionsError,
    InvalidProducerIdMappingError,
    NotCoordinatorError,
    OperationNotAttemptedError,
    UnknownTopicOrPartitionError,
)
from kstore.model import TopicPartition
from kstore.server.transactions.addition import Addition

FIRST, SECOND = TopicPartition("orders", 0), TopicPartition("orders", 1)


class Partition:
    def __init__(self, key):
        self.topic_partition = key
        self.log = SimpleNamespace(producer_state=SimpleNamespace(producers={}))


class Coordinator:
    """Responds with `results`, the last one again and again."""

    topic = SimpleNamespace(name="__transaction_state")

    def __init__(self, *results):
        self.results = results
        self.calls = 0

    def partition_for(self, _name):
        return 0

    def decide(self, _name, ticket, _call):
        self.calls += 1
        ticket.complete(self.results[min(self.calls, len(self.results)) - 1])


def add(coordinator, others=None, *, longest_ms=10_000):
    """The error, or None."""
    config = SimpleNamespace(
        add_partitions_to_txn_retry_backoff_ms=1, add_partitions_to_txn_retry_backoff_max_ms=longest_ms
    )

    async def finished():
        addition = Addition(
            config, coordinator, others, "t", ProducerEpoch(1, 0), [Partition(FIRST), Partition(SECOND)]
        )
        await addition.finish()
        return addition.error

    return asyncio.run(finished())


def test_addition_waits_until_the_last_transaction_has_ended():
    concurrent = ConcurrentTransactionsError("the last transaction is being ended")
    coordinator = Coordinator(concurrent, concurrent, concurrent, None)
    assert (add(coordinator), coordinator.calls) == (None, 4)
    coordinator = Coordinator(concurrent)
    assert add(coordinator, longest_ms=0) is concurrent
    assert coordinator.calls == 1


def test_other_errors_are_final():
    error = InvalidProducerIdMappingError("unknown")
    coordinator = Coordinator(error, None)
    assert add(coordinator) is error


@pytest.mark.parametrize(
    ("codes", "expected"),
    [
        ({FIRST: 0, SECOND: 0}, type(None)),
        ({FIRST: OperationNotAttemptedError.code, SECOND: 3}, UnknownTopicOrPartitionError),
    ],
)
def test_coordinator_on_another_broker_adds_the_partitions(codes, expected):
    class Others:
        async def add_partitions(self, _coordinator, _name, _producer, partitions, *, verify_only):
            assert (partitions, verify_only) == ({FIRST, SECOND}, False)
            return codes

    assert isinstance(add(Coordinator(NotCoordinatorError("another broker")), Others()), expected)
